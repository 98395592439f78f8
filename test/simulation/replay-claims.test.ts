/** Checks that the replay is true for random runs, and tolerates invalid events. */

import * as fc from "fast-check";
import { beforeAll, describe, expect, it } from "vitest";
import type { NodeTraceEvent } from "../../src/formats/trace/events.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import { runSeed } from "../support/simulator/swarm.ts";
import { findFalseSentences } from "../support/trace/claims.ts";
import { recordingOf } from "../support/trace/sample-events.ts";

/** The runs have slow disks, pauses, membership changes and lost data. */
const SEEDS = [3, 4, 5, 12];
const runs = new Map<number, NodeTraceEvent[]>();

beforeAll(async () => {
  for (const seed of SEEDS) {
    const events: NodeTraceEvent[] = [];
    const onTraceEvent = (_: unknown, event: NodeTraceEvent) => void events.push(event);
    await runSeed(seed, { elections: 25, quiet: true }, { onTraceEvent });
    runs.set(seed, events);
  }
}, 120_000);

describe("the replay of a run with random faults", () => {
  it.each(SEEDS)("has no sentence that its scene contradicts (seed %i)", (seed) => {
    expect(findFalseSentences(recordingOf(runs.get(seed)!))).toEqual([]);
  });

  it("is built even if a faulty node reports events that contradict themselves", async () => {
    const events = [...runs.values()].flat();
    const anyOf = (list: readonly NodeTraceEvent[]) =>
      fc.nat(list.length - 1).map((at) => list[at]!);
    const anyEvent = fc.oneof(anyOf(events), anyOf(events.filter((e) => e.changes.length > 0)));
    const emptyLists = { termRuns: fc.constant([]), voters: fc.constant([]) };
    const anyMixture = fc
      .tuple(anyEvent, anyEvent, anyEvent, fc.record(emptyLists, { requiredKeys: [] }))
      .map(([action, { state }, { changes }, lists]) => ({
        ...action,
        state: { ...state, ...lists },
        changes,
      }));
    const anyEvents = fc.array(fc.oneof(anyEvent, anyMixture), { maxLength: 60, size: "max" });
    const property = fc.property(anyEvents, (mixed) => void buildReplay(recordingOf(mixed)));
    await fc.assert(property, { numRuns: 500 });
  });
});
