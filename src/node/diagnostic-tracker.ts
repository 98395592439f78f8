/**
 * When a node tells a fact: once it has held for 2 s without a break, as what arrives bit by bit
 * shows for a moment what is not so; again after 10 s, after 1 min, then every 10 min; and its
 * end.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Fact } from "../diagnostics/diagnostics.ts";
import type { DiagnosticEvent } from "./events.ts";

const REPORT_DELAYS_MS = [2_000, 10_000, 60_000] as const;
const REPEAT_INTERVAL_MS = 600_000;

/** Told from the second time on: others are not here yet, and may be about to be started. */
const DELAYED_TYPES: ReadonlySet<Fact["type"]> = new Set([
  "own multicast unheard",
  "problem",
  "not between them",
  "other clusters",
  "unheard",
]);

/** What does not make a fact another one: where somebody is, and how much he holds. */
const VOLATILE_FIELDS: ReadonlySet<string> = new Set([
  ...["host", "heard", "tryHost", "ownHost", "address", "userHost", "dataDir"],
  ...["entries", "createdAtMs", "sinceMs", "silentMs"],
  ...["leftBytes", "logBytes", "diskBytes", "keepBytes"],
]);

interface ActiveDiagnostic {
  readonly diagnostic: Fact;
  readonly sinceMs: MonotonicMs;
  isReported: boolean;
  /** Whether it took the place of a reported fact of the same type, whose end was not reported. */
  readonly continues: boolean;
  /** When it is told next. */
  step: number;
}

export class DiagnosticTracker {
  readonly #active = new Map<string, ActiveDiagnostic>();

  /** What was told and holds still. */
  get reported(): readonly Fact[] {
    return [...this.#active.values()].flatMap(({ diagnostic: fact, isReported: isTold }) =>
      isTold ? [fact] : [],
    );
  }

  /** Takes all facts that hold now, and returns what to tell. */
  update(diagnostics: readonly Fact[], nowMs: MonotonicMs): readonly DiagnosticEvent[] {
    const current = new Map(diagnostics.map((diagnostic) => [keyOf(diagnostic), diagnostic]));
    const reported: DiagnosticEvent[] = [];
    const continued: Fact["type"][] = [];
    for (const [key, { diagnostic: fact, isReported: isTold, continues }] of this.#active) {
      if (current.has(key)) continue;
      this.#active.delete(key);
      if (!isTold && !continues) continue;
      // The problem is not over if only its details have changed, such as the affected nodes.
      const hasChanged = [...current].some(
        ([other, { type }]) => type === fact.type && !this.#active.has(other),
      );
      if (hasChanged) continued.push(fact.type);
      else reported.push({ type: "diagnostic resolved", diagnostic: fact });
    }
    for (const [key, fact] of current) {
      const step = DELAYED_TYPES.has(fact.type) ? 1 : 0;
      const active = this.#active.get(key) ?? {
        ...{ diagnostic: fact, sinceMs: nowMs, isReported: false, step },
        continues: continued.includes(fact.type),
      };
      this.#active.set(key, active);
      const lastedMs = nowMs - active.sinceMs;
      const dueMs =
        REPORT_DELAYS_MS[active.step] ??
        (active.step - REPORT_DELAYS_MS.length + 1) * REPEAT_INTERVAL_MS;
      // What is over, and only good to know, is told once.
      const isReportedOnce = fact.type === "rot" || fact.type === "headers repaired";
      if (lastedMs < dueMs || (active.isReported && isReportedOnce)) continue;
      active.isReported = true;
      active.step += 1;
      reported.push({
        type: "diagnostic",
        diagnostic: fact,
        durationSeconds: Math.round(lastedMs / 1_000),
      });
    }
    return reported;
  }
}

function keyOf(diagnostic: Fact): string {
  return JSON.stringify(diagnostic, (name, value: unknown) =>
    VOLATILE_FIELDS.has(name) ? undefined : value,
  );
}
