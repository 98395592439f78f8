/**
 * When a node tells a fact: once it has held for 2 s without a break, as what arrives bit by bit
 * shows for a moment what is not so; again after 10 s, after 1 min, then every 10 min; and its
 * end.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Fact } from "../diagnostics/diagnostics.ts";
import type { ToldFact } from "./events.ts";

const AFTER_MS = [2_000, 10_000, 60_000] as const;
const EVERY_MS = 600_000;

/** Told from the second time on: others are not here yet, and may be about to be started. */
const TOLD_LATER: ReadonlySet<Fact["type"]> = new Set([
  "own multicast unheard",
  "problem",
  "not between them",
  "other clusters",
  "unheard",
]);

/** What does not make a fact another one: where somebody is, and how much he holds. */
const DETAILS: ReadonlySet<string> = new Set([
  ...["host", "heard", "tryHost", "ownHost", "address", "userHost", "dataDir"],
  ...["entries", "createdAtMs", "sinceMs", "silentMs"],
  ...["leftBytes", "logBytes", "diskBytes", "keepBytes"],
]);

interface Standing {
  readonly fact: Fact;
  readonly sinceMs: MonotonicMs;
  isTold: boolean;
  /** Whether it took the place of a reported fact of the same type, whose end was not reported. */
  readonly continues: boolean;
  /** When it is told next. */
  at: number;
}

export class DiagnosticTracker {
  readonly #standing = new Map<string, Standing>();

  /** What was told and holds still. */
  get reported(): readonly Fact[] {
    return [...this.#standing.values()].flatMap(({ fact, isTold }) => (isTold ? [fact] : []));
  }

  /** Takes all facts that hold now, and returns what to tell. */
  update(facts: readonly Fact[], nowMs: MonotonicMs): readonly ToldFact[] {
    const found = new Map(facts.map((fact) => [keyOf(fact), fact]));
    const reported: ToldFact[] = [];
    const continued: Fact["type"][] = [];
    for (const [key, { fact, isTold, continues }] of this.#standing) {
      if (found.has(key)) continue;
      this.#standing.delete(key);
      if (!isTold && !continues) continue;
      // The problem is not over if only its details have changed, such as the affected nodes.
      const hasChanged = [...found].some(
        ([other, { type }]) => type === fact.type && !this.#standing.has(other),
      );
      if (hasChanged) continued.push(fact.type);
      else reported.push({ type: "over", fact });
    }
    for (const [key, fact] of found) {
      const at = TOLD_LATER.has(fact.type) ? 1 : 0;
      const standing = this.#standing.get(key) ?? {
        ...{ fact, sinceMs: nowMs, isTold: false, at },
        continues: continued.includes(fact.type),
      };
      this.#standing.set(key, standing);
      const lastedMs = nowMs - standing.sinceMs;
      const dueMs = AFTER_MS[standing.at] ?? (standing.at - AFTER_MS.length + 1) * EVERY_MS;
      // What is over, and only good to know, is told once.
      const isToldOnce = fact.type === "rot" || fact.type === "headers repaired";
      if (lastedMs < dueMs || (standing.isTold && isToldOnce)) continue;
      standing.isTold = true;
      standing.at += 1;
      reported.push({ type: "fact", fact, seconds: Math.round(lastedMs / 1_000) });
    }
    return reported;
  }
}

function keyOf(fact: Fact): string {
  return JSON.stringify(fact, (name, value: unknown) => (DETAILS.has(name) ? undefined : value));
}
