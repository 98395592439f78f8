/** Tests the entries and the first crash of a `raft simulate` run without a scenario. */

import { describe, expect, it } from "vitest";
import {
  demonstrate,
  type DemonstrationOptions,
} from "../../src/teaching/simulator/demonstration.ts";
import type { SimulationEvent } from "../../src/teaching/simulator/simulation.ts";

async function eventsOf(options: Partial<DemonstrationOptions>): Promise<SimulationEvent[]> {
  const events: SimulationEvent[] = [];
  const noFaults = { loss: 0, duplicate: 0, reorder: 0, crashes: 0, partitions: 0 };
  await demonstrate(
    { seed: 7, nodes: 3, entries: 10, ...noFaults, ...options },
    { onEvent: (event) => events.push(event), flush: async () => {}, isAborted: () => false },
  );
  return events;
}

describe("demonstrate", () => {
  it("appends distinct short words, which cannot be mistaken for indexes", async () => {
    const events = await eventsOf({ entries: 45 });
    const texts = events.flatMap((event) => (event.type === "request" ? [event.text] : []));
    expect(new Set(texts).size).toBe(45);
    expect(texts.filter((text) => !/^[a-z]{3}[A-Z]?$/.test(text))).toEqual([]);
  });

  it.each([1, 2, 3, 7])("crashes the leader first (seed %i)", async (seed) => {
    const events = await eventsOf({ seed, crashes: 1 });
    const leaders = events.filter((event) => "state" in event && event.state.role === "leader");
    const crash = events.find(({ type }) => type === "down");
    expect(leaders[0]).toMatchObject({ node: (crash as { node: number }).node });
    expect(leaders.at(-1)).toMatchObject({ state: { term: 2 } });
  });

  it("crashes another node if no leader is ever elected", async () => {
    const events = await eventsOf({ loss: 1, crashes: 1, entries: 1 });
    expect(events.filter(({ type }) => type === "down")).toHaveLength(1);
  });
});
