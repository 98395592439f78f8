/**
 * Decides when a node reports a diagnostic, which is a detected problem together with its remedy.
 *
 * A problem is first reported after it has lasted 2 s without interruption, because incomplete
 * information can briefly suggest a problem that does not exist. It is reported again after 10 s,
 * after 1 min, and then every 10 min. Its end is reported too.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Diagnostic } from "../diagnostics/diagnostics.ts";
import type { DiagnosticEvent } from "./events.ts";

/** The times of the first reports, measured from the start of the problem. */
const REPORT_DELAYS_MS = [2_000, 10_000, 60_000] as const;
/** The interval between reports of a problem that has outlasted `REPORT_DELAYS_MS`. */
const REPEAT_INTERVAL_MS = 600_000;

/**
 * The diagnostics that are first reported after 10 s instead of 2 s. They are normal while the user
 * is still starting the other nodes.
 */
const DELAYED_TYPES: ReadonlySet<Diagnostic["type"]> = new Set([
  "multicast blocked",
  "discovery failed",
  "peer blocked",
  "cluster name mismatch",
  "undiscovered",
]);

/** The names of all fields of `T`, at any depth. */
type FieldOf<T> = T extends readonly (infer Item)[]
  ? FieldOf<Item>
  : T extends object
    ? { [Key in keyof T]-?: Key | FieldOf<T[Key]> }[keyof T]
    : never;

/**
 * The fields that are ignored when two diagnostics are compared. A change of address, time or size
 * does not make a problem a new one.
 */
const VOLATILE_FIELDS: ReadonlySet<string> = new Set<FieldOf<Diagnostic>>([
  "host",
  "discovered",
  "suggestedHost",
  "localHost",
  "address",
  "userHost",
  "dataDir",
  "entries",
  "createdAtMs",
  "sinceMs",
  "unresponsiveMs",
  "freeBytes",
  "logBytes",
  "diskBytes",
  "headroomBytes",
  "retainedBytes",
  "firstIndex",
  "dataBytes",
  "diskLimitBytes",
  "problem",
  "clockMs",
  "logTimeMs",
]);

/** A problem that exists now, and the state of its reporting. */
interface ActiveDiagnostic {
  readonly diagnostic: Diagnostic;
  readonly sinceMs: MonotonicMs;
  isReported: boolean;
  /**
   * Whether this diagnostic replaced a reported one of the same type without a report of its end.
   */
  readonly continues: boolean;
  /** The position of the next report in the schedule that starts with `REPORT_DELAYS_MS`. */
  step: number;
}

/** Turns the current list of problems into events when they begin, persist and end. */
export class DiagnosticTracker {
  readonly #active = new Map<string, ActiveDiagnostic>();

  /** The problems that have been reported and still exist. */
  get reported(): readonly Diagnostic[] {
    return [...this.#active.values()].flatMap(({ diagnostic, isReported }) =>
      isReported ? [diagnostic] : [],
    );
  }

  /**
   * Replaces the list of current problems with `diagnostics`, and returns the events that are due.
   */
  update(diagnostics: readonly Diagnostic[], nowMs: MonotonicMs): readonly DiagnosticEvent[] {
    const current = new Map(diagnostics.map((diagnostic) => [keyOf(diagnostic), diagnostic]));
    const events: DiagnosticEvent[] = [];
    const continued: Diagnostic["type"][] = [];
    for (const [key, { diagnostic, isReported, continues }] of this.#active) {
      if (current.has(key)) continue;
      this.#active.delete(key);
      if (!isReported && !continues) continue;
      // The problem is not over if only its details have changed, such as the affected nodes.
      const hasChanged = [...current].some(
        ([other, { type }]) => type === diagnostic.type && !this.#active.has(other),
      );
      if (hasChanged) continued.push(diagnostic.type);
      else events.push({ type: "diagnostic resolved", diagnostic });
    }
    for (const [key, diagnostic] of current) {
      const step = DELAYED_TYPES.has(diagnostic.type) ? 1 : 0;
      const active = this.#active.get(key) ?? {
        diagnostic,
        sinceMs: nowMs,
        isReported: false,
        step,
        continues: continued.includes(diagnostic.type),
      };
      this.#active.set(key, active);
      const lastedMs = nowMs - active.sinceMs;
      const dueMs =
        REPORT_DELAYS_MS[active.step] ??
        (active.step - REPORT_DELAYS_MS.length + 1) * REPEAT_INTERVAL_MS;
      // Report corruption only once, because its diagnostic remains active even after the repair.
      const isReportedOnce =
        diagnostic.type === "corrupt entries" || diagnostic.type === "headers repaired";
      if (lastedMs < dueMs || (active.isReported && isReportedOnce)) continue;
      active.isReported = true;
      active.step += 1;
      events.push({
        type: "diagnostic",
        diagnostic,
        durationSeconds: Math.round(lastedMs / 1_000),
      });
    }
    return events;
  }
}

/** Returns the text that identifies a problem across checks. */
function keyOf(diagnostic: Diagnostic): string {
  return JSON.stringify(diagnostic, (name, value: unknown) =>
    VOLATILE_FIELDS.has(name) ? undefined : value,
  );
}
