/**
 * Decides when a node reports a diagnostic, which is a detected problem together with its remedy.
 *
 * A problem is first reported after it has lasted 2 s without interruption, because incomplete
 * information can briefly suggest a problem that does not exist. A brief reminder follows every
 * 10 min, and its end is reported too. The report is also brief while another problem may be the
 * cause. In that case, the full report follows if the problem outlasts its cause.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Diagnostic } from "../diagnostics/diagnostics.ts";
import { rankOf } from "../diagnostics/ranking.ts";
import type { DiagnosticEvent } from "./events.ts";

/** The time for which a problem must last before it is reported. */
const REPORT_DELAY_MS = 2_000;
/** The time that replaces `REPORT_DELAY_MS` for the `DELAYED_TYPES`. */
const LONG_REPORT_DELAY_MS = 10_000;
/** The interval between the reminders of a lasting problem. */
const REMINDER_INTERVAL_MS = 600_000;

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
  "entries",
  "createdAtMs",
  "sinceMs",
  "unresponsiveMs",
  "freeBytes",
  "logBytes",
  "diskBytes",
  "headroomBytes",
  "retainedBytes",
  "userBytes",
  "isLocked",
  "remedy",
  "firstIndex",
  "dataBytes",
  "leases",
  "diskLimitBytes",
  "problem",
  "clockMs",
  "logTimeMs",
  "unconfirmed",
]);

/** A problem that exists now, and the state of its reporting. */
interface ActiveDiagnostic {
  /** The problem as of the latest check. */
  diagnostic: Diagnostic;
  readonly sinceMs: MonotonicMs;
  /** The time of the latest report, or null if there has been none. */
  reportedMs: MonotonicMs | null;
  /** Whether a report has included the cause and the remedy. */
  isExplained: boolean;
  /** The last time at which another problem was a possible cause of this one. */
  symptomMs: MonotonicMs;
  /**
   * Whether this diagnostic replaced a reported one of the same type without a report of its end.
   */
  readonly continues: boolean;
}

/** Turns the current list of problems into events when they begin, persist and end. */
export class DiagnosticTracker {
  readonly #active = new Map<string, ActiveDiagnostic>();

  /** The problems that have been reported and still exist. */
  get reported(): readonly Diagnostic[] {
    return [...this.#active.values()].flatMap(({ diagnostic, reportedMs }) =>
      reportedMs === null ? [] : [diagnostic],
    );
  }

  /**
   * Replaces the list of current problems with `diagnostics`, and returns the events that are due.
   */
  update(diagnostics: readonly Diagnostic[], nowMs: MonotonicMs): readonly DiagnosticEvent[] {
    const current = new Map(diagnostics.map((diagnostic) => [keyOf(diagnostic), diagnostic]));
    const events: DiagnosticEvent[] = [];
    const continued: Diagnostic["type"][] = [];
    for (const [key, { diagnostic, reportedMs, continues }] of this.#active) {
      if (current.has(key)) continue;
      this.#active.delete(key);
      if (reportedMs === null && !continues) continue;
      // The problem is not over if only its details have changed, such as the affected nodes.
      const hasChanged = [...current].some(
        ([other, { type }]) => type === diagnostic.type && !this.#active.has(other),
      );
      if (hasChanged) continued.push(diagnostic.type);
      else events.push({ type: "diagnostic resolved", diagnostic });
    }
    for (const [key, diagnostic] of current)
      if (!this.#active.has(key))
        this.#active.set(key, {
          diagnostic,
          sinceMs: nowMs,
          reportedMs: null,
          isExplained: false,
          symptomMs: -Infinity,
          continues: continued.includes(diagnostic.type),
        });
    return [...events, ...this.#takeDueReports(current, nowMs)];
  }

  /** Returns the reports that are due, with causes before their symptoms. */
  #takeDueReports(
    current: ReadonlyMap<string, Diagnostic>,
    nowMs: MonotonicMs,
  ): readonly DiagnosticEvent[] {
    const events: DiagnosticEvent[] = [];
    let hasCause = false;
    const ranked = [...current].toSorted(([, a], [, b]) => rankOf(a.type) - rankOf(b.type));
    for (const [key, diagnostic] of ranked) {
      const { type } = diagnostic;
      const active = this.#active.get(key)!;
      active.diagnostic = diagnostic;
      const lastedMs = nowMs - active.sinceMs;
      const delayMs = reportDelayMs(type);
      // The types after "no quorum" also occur in a working cluster, so they are no symptoms.
      if (hasCause && rankOf(type) <= rankOf("no quorum")) active.symptomMs = nowMs;
      // A problem counts as a cause as soon as its own report is near.
      hasCause ||= lastedMs >= delayMs - REPORT_DELAY_MS;
      if (lastedMs < delayMs) continue;
      const explains = !active.isExplained && nowMs - active.symptomMs >= REPORT_DELAY_MS;
      // Report corruption only once, because its diagnostic remains active even after the repair.
      const hasReminders = type !== "corrupt entries" && type !== "headers repaired";
      const isDue =
        active.reportedMs === null ||
        (hasReminders && nowMs - active.reportedMs >= REMINDER_INTERVAL_MS);
      if (!explains && !isDue) continue;
      active.reportedMs = nowMs;
      active.isExplained ||= explains;
      const durationSeconds = Math.round(lastedMs / 1_000);
      events.push({ type: "diagnostic", diagnostic, durationSeconds, isBrief: !explains });
    }
    return events;
  }
}

function reportDelayMs(type: Diagnostic["type"]): number {
  return DELAYED_TYPES.has(type) ? LONG_REPORT_DELAY_MS : REPORT_DELAY_MS;
}

/** Returns the text that identifies a problem across checks. */
function keyOf(diagnostic: Diagnostic): string {
  return JSON.stringify(diagnostic, (name, value: unknown) =>
    VOLATILE_FIELDS.has(name) ? undefined : value,
  );
}
