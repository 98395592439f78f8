/** Parses the numbers and durations in command-line options and HTTP query parameters. */

const MS_PER_UNIT: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};
const MAX_DURATION_MS = 24 * 3_600_000;

/** The result of parsing user input: a value, or in `rule` the requirement that it violates. */
export type Parsed<T> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly rule: string };

/** Creates a failed parse result. `rule` tells the user what valid input looks like. */
export function parseFailure(rule: string): { readonly ok: false; readonly rule: string } {
  return { ok: false, rule };
}

/**
 * Parses a decimal integer from `min` to `max`, both inclusive.
 *
 * @param subject - The subject of the error message, such as "a port".
 */
export function parseInteger(
  text: string,
  subject: string,
  min: number,
  max: number,
): Parsed<number> {
  const number = /^\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (number >= min && number <= max) return { ok: true, value: number };
  return parseFailure(
    max === Number.MAX_SAFE_INTEGER
      ? `${subject} must be an integer of at least ${min}`
      : `${subject} must be an integer from ${min} to ${max}`,
  );
}

/**
 * Parses a duration such as `500ms`, `1.5s`, `5m`, `12h` or `1d` into milliseconds. A number
 * without a unit is in milliseconds. The default range is 1 ms to one day.
 */
export function parseDuration(text: string, minMs = 1, maxMs = MAX_DURATION_MS): Parsed<number> {
  const match = /^(\d{1,12}(?:\.\d{1,6})?)(ms|[smhd])?$/.exec(text);
  if (match === null)
    return parseFailure("expected a duration with the unit ms, s, m, h or d, such as 30s");
  const durationMs = Math.round(Number(match[1]) * MS_PER_UNIT[match[2] ?? "ms"]!);
  if (durationMs >= minMs && durationMs <= maxMs) return { ok: true, value: durationMs };
  const unit = match[2] === undefined ? ", and a number without a unit means milliseconds" : "";
  return parseFailure(
    `the duration must be from ${formatDurationArgument(minMs)} to ${formatDurationArgument(maxMs)}${unit}`,
  );
}

/** Formats a duration as {@link parseDuration} accepts it: "5s" or "250ms". */
export function formatDurationArgument(durationMs: number): string {
  return durationMs % 1_000 === 0 ? `${durationMs / 1_000}s` : `${durationMs}ms`;
}

/**
 * Parses a timeout as {@link parseDuration} does, but rejects a number below 100 without a unit,
 * because the user probably meant seconds.
 */
export function parseTimeout(text: string, minMs = 1, maxMs = MAX_DURATION_MS): Parsed<number> {
  if (!/^[1-9]\d?$/.test(text)) return parseDuration(text, minMs, maxMs);
  return parseFailure(`add a unit, either ${text}s for seconds or ${text}ms for milliseconds`);
}

/** Parses the value of an option that is either on or off, in any letter case. */
export function parseSwitch(text: string): Parsed<boolean> {
  if (/^(on|true|1)$/i.test(text)) return { ok: true, value: true };
  if (/^(off|false|0)$/i.test(text)) return { ok: true, value: false };
  return parseFailure("expected on or off");
}
