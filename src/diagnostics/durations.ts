/** Formats durations for messages and tables. */

const SECOND_MS = 1_000;
const MINUTE_MS = 60_000;
/** One hour in milliseconds. */
export const HOUR_MS = 3_600_000;
/** One day in milliseconds. */
export const DAY_MS = 86_400_000;

/** The units of a duration, from the largest to the smallest. */
const UNITS = [
  { ms: DAY_MS, symbol: "d", singular: "day", plural: "days" },
  { ms: HOUR_MS, symbol: "h", singular: "h", plural: "h" },
  { ms: MINUTE_MS, symbol: "m", singular: "min", plural: "min" },
  { ms: SECOND_MS, symbol: "s", singular: "s", plural: "s" },
] as const;

/**
 * Formats a duration of any length. A duration of a second or more is rounded down.
 *
 * - `sentence`: "12 ms", "41 s", "2 min", "3 h", "2 days"
 * - `short`: "12ms", "41s", "2m", "3h", "2d"
 * - `compact`: "12ms", "41s", "2m10s", "3h05m", "2d07h"
 */
export function formatDuration(
  durationMs: number,
  style: "sentence" | "short" | "compact" = "sentence",
): string {
  const [unit, nextUnit] = UNITS.filter(({ ms }) => durationMs >= ms);
  if (unit === undefined)
    return `${Math.max(0, Math.round(durationMs))}${style === "sentence" ? " " : ""}ms`;
  const count = Math.floor(durationMs / unit.ms);
  if (style === "sentence") return `${count} ${count === 1 ? unit.singular : unit.plural}`;
  if (style === "short" || nextUnit === undefined) return `${count}${unit.symbol}`;
  const remainder = Math.floor((durationMs % unit.ms) / nextUnit.ms);
  return `${count}${unit.symbol}${String(remainder).padStart(2, "0")}${nextUnit.symbol}`;
}

/**
 * Formats a short measured time, for which a tenth of a second matters.
 *
 * - `sentence`: "12 ms", "1.9 s"
 * - `compact`: "0.3ms", "12ms", "1.9s"
 */
export function formatLatency(
  latencyMs: number,
  style: "sentence" | "compact" = "sentence",
): string {
  if (style === "compact" && latencyMs < 9.95) return `${latencyMs.toFixed(1)}ms`;
  const space = style === "sentence" ? " " : "";
  return latencyMs < SECOND_MS
    ? `${Math.round(latencyMs)}${space}ms`
    : `${(latencyMs / SECOND_MS).toFixed(1)}${space}s`;
}
