/** Tests the actions of the playground and its branches, by the steps that the page would show. */

import { describe, expect, it } from "vitest";
import { messagesInFlight, sentMessageOf } from "../../src/teaching/playground/branch.ts";
import { SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import { parseLink } from "../../src/teaching/playground/link.ts";
import {
  InvalidRun,
  RUN_LIMITS,
  type TimedAction,
  type UserAction,
} from "../../src/teaching/playground/run.ts";
import { safetyAt } from "../../src/teaching/playground/safety.ts";
import { simulate } from "../../src/teaching/simulator/simulate.ts";
import { Player, playRandomly } from "../support/playground.ts";

const NO_FAULTS = { crashes: 0, partitions: 0, loss: 0, duplicate: 0, reorder: 0 };

async function afterActions(...actions: UserAction[]): Promise<Player> {
  return (await Player.open("sandbox-3")).act(...actions);
}

/** Returns a player at the step in which "ant" is on its way to both followers. */
async function withEntryInFlight(): Promise<Player> {
  return (await afterActions({ type: "send", node: 1, text: "ant" })).goTo(/appends "ant"/);
}

const statesOf = ({ step }: Player) => step.scene.nodes.map(({ state }) => state!);

/** Returns the time at which a node has first received an AppendEntries message of term 1. */
function receiptMs({ outcome }: Player, node: number): number | undefined {
  return outcome.recording.events.find(
    (event) =>
      event.type === "receive" &&
      event.node === node &&
      event.message.type === "append" &&
      event.message.term === 1,
  )?.timeMs;
}

describe("an action", () => {
  it("sends an entry through a follower, and reads it from another", async () => {
    const player = await afterActions({ type: "send", node: 2, text: "ant" });
    player.goTo(/client learns that "ant" is committed/);
    await player.act({ type: "read", node: 3 });
    expect(player.future).toContain('reads "ant" from node 3');
  });

  it("reaches no other node with an entry for a crashed one", async () => {
    const player = await afterActions(
      { type: "crash", node: 2 },
      { type: "send", node: 2, text: "ant" },
    );
    expect(statesOf(player.goToEnd()).map(({ lastIndex }) => lastIndex)).toEqual([1, 1, 1]);
  });

  it("pauses a leader, which keeps its role until it resumes", async () => {
    const player = (await afterActions({ type: "pause", node: 1 })).goToEnd();
    expect(player.step.scene.nodes[0]).toMatchObject({ down: "paused", isOldLeader: true });
    await player.act({ type: "resume", node: 1 });
    expect(statesOf(player.goToEnd())[0]).toMatchObject({ role: "follower", term: 2 });
  });

  it.each([2, 3])("times out node %i, which then replaces a crashed leader", async (node) => {
    const player = await afterActions({ type: "crash", node: 1 }, { type: "timeout", node });
    expect(player.step.timeMs).toBe(player.steps[0]!.timeMs);
    expect(statesOf(player)[node - 1]!.role).toBe("pre-candidate");
    expect(statesOf(player.goToEnd())[node - 1]!.role).toBe("leader");
  });

  it("drops one message of a broadcast, and leaves the other in flight", async () => {
    const player = await withEntryInFlight();
    await player.act({ type: "drop", message: player.message(1, 2) });
    expect(messagesInFlight(player.outcome, player.step)).toMatchObject([{ to: 3 }]);
    await player.act({ type: "crash", node: 1 });
    expect(receiptMs(player, 2)).toBeUndefined();
    expect(receiptMs(player, 3)).toBeDefined();
  });

  it("drops a message that has just arrived, by going back to before its arrival", async () => {
    const player = (await withEntryInFlight()).goTo(/Nodes 2 and 3 append/);
    await player.act({ type: "drop", message: player.message(1, 2) }, { type: "crash", node: 1 });
    expect(receiptMs(player, 2)).toBeUndefined();
  });

  it("cannot drop a message that has waited at a paused node since before another action", async () => {
    const player = await (await withEntryInFlight()).act({ type: "pause", node: 2 });
    await player.goToEnd().act({ type: "resume", node: 2 });
    const { outcome, step } = player.goTo(/Node 2 appends/);
    expect(sentMessageOf(outcome, step, step.scene.arrows[0]!)).toBeNull();
  });

  it("delays a message by the chosen time, even into a later term", async () => {
    const player = await withEntryInFlight();
    await player.act(
      { type: "delay", message: player.message(1, 2), delayMs: 3_000 },
      { type: "crash", node: 1 },
    );
    expect(receiptMs(player, 2)! - receiptMs(player, 3)!).toBeCloseTo(3_000, 0);
  });

  it("cuts a link together with the message on it, and heals it", async () => {
    const player = await withEntryInFlight();
    await player.act({ type: "cut", node: 1, peer: 2 });
    expect(statesOf(player.goToEnd()).map(({ commitIndex }) => commitIndex)).toEqual([2, 1, 2]);
    await player.act({ type: "heal", node: 2, peer: 1 });
    expect(statesOf(player.goToEnd()).map(({ commitIndex }) => commitIndex)).toEqual([2, 2, 2]);
  });
});

describe("a branch", () => {
  it("saves entry 2 in Figure 8 if the user takes over before node 1 crashes again", async () => {
    const player = (await Player.open("figure-8")).goTo(/turning point/);
    await player.act({ type: "read", node: 1 });
    expect(player.future).not.toContain("crashes");
    for (const state of statesOf(player.goToEnd()))
      expect(state).toMatchObject({ term: 4, commitIndex: 3 });
  });

  it("replaces the later actions, and keeps the earlier ones", async () => {
    const player = await afterActions({ type: "crash", node: 2 }, { type: "crash", node: 3 });
    player.position -= 1;
    await player.act({ type: "pause", node: 1 });
    expect(player.run.actions).toMatchObject([{ node: 2 }, { type: "pause" }]);
  });

  it("ends the random faults and entries of a run without a script", async () => {
    const player = await Player.open({ ...NO_FAULTS, nodes: 3, entries: 9, crashes: 3, loss: 0.1 });
    await player.goTo(/becomes the leader/).act({ type: "read", node: 1 });
    expect(player.future).not.toMatch(/crashes|loses|"ant"/);
  });
});

describe("a run with random actions", () => {
  const seedCount = Number(process.env["RAFT_SEEDS"] ?? SCENARIO_NAMES.length + 1);
  const seeds = Array.from({ length: seedCount }, (_, seed) => seed);

  it.each(seeds)("keeps its past, stays safe, and recovers (seed %i)", async (seed) => {
    const player = await playRandomly(seed, 6, async (current, action) => {
      const { events } = current.outcome.recording;
      const seen = current.steps.slice(0, current.position).map(({ sentence }) => sentence);
      await current.act(action);
      const { at } = current.run.actions.at(-1)!;
      expect(current.outcome.recording.events.slice(0, at.events)).toEqual(
        events.slice(0, at.events),
      );
      expect(current.step.landmark).toBe("action");
      // An action on a message can go back by a few steps.
      if ("node" in action)
        expect(current.steps.slice(0, seen.length).map(({ sentence }) => sentence)).toEqual(seen);
    });
    expect(parseLink(player.link)).toMatchObject({ value: { run: player.run } });

    const { scene, moment: at } = player.goToEnd().step;
    const repairs = (["restart", "resume", "reconnect"] as const).flatMap((type) =>
      scene.nodes.map(({ id }) => ({ type, node: id, at })),
    );
    const { result } = await simulate({
      ...player.run,
      actions: [...player.run.actions, ...repairs],
    });
    expect(result.violations, player.link).toEqual([]);
    expect(result.lastIndex, player.link).not.toBeNull();
  });
});

describe("simulate", () => {
  const at = { events: 4, timeMs: 0 };
  const crash = { type: "crash", node: 1, at } as const;

  it.each<[string, TimedAction[]]>([
    ["does not have", [{ ...crash, node: 4 }]],
    ["not in flight", [{ type: "drop", message: 2, at }]],
    ["before the moment of action 2", [crash, { ...crash, at: { ...at, events: 9_999 } }]],
    ["at most 200 actions", Array.from({ length: RUN_LIMITS.actions + 1 }, () => crash)],
  ])('rejects a run with the reason "%s"', async (reason, actions) => {
    const outcome = simulate({ scenario: "sandbox-3", seed: 1, rulesOff: [], actions });
    await expect(outcome).rejects.toThrow(InvalidRun);
    await expect(outcome).rejects.toThrow(reason);
  });

  it("ends a run at the limit for events, with one note", async () => {
    const scenario = {
      ...NO_FAULTS,
      nodes: 9,
      entries: RUN_LIMITS.entries,
      duplicate: 1,
      reorder: 1,
    };
    const { isTruncated, recording } = await simulate({
      scenario,
      seed: 1,
      rulesOff: [],
      actions: [],
    });
    expect(isTruncated).toBe(true);
    expect(recording.events.length / RUN_LIMITS.events).toBeCloseTo(1, 2);
    expect(recording.events.filter(({ type }) => type === "note")).toEqual([
      recording.events.at(-1),
    ]);
  });

  it("stops at a checkpoint that rejects, as after Ctrl-C", async () => {
    const interrupt = () => Promise.reject(new Error("interrupted"));
    const random = {
      scenario: { ...NO_FAULTS, nodes: 1, entries: 1 },
      seed: 1,
      rulesOff: [],
      actions: [],
    };
    for (const run of [
      random,
      { scenario: "sandbox-3", seed: 1, rulesOff: [], actions: [crash] } as const,
    ])
      await expect(simulate(run, interrupt)).rejects.toThrow("interrupted");
  });

  it("records the nextIndex and matchIndex of a leader", async () => {
    const player = (await withEntryInFlight()).goToEnd();
    expect(statesOf(player)[0]!.matchIndexes).toContainEqual({
      id: 2,
      matchIndex: 2,
      nextIndex: 3,
    });
  });

  it("counts a check of Election Safety at the step in which a node wins", async () => {
    const { outcome, steps, position } = (await Player.open("election")).goTo(/becomes the leader/);
    expect(safetyAt(outcome, steps[position - 1]!)[0]).toMatchObject({ checks: 1 });
    expect(safetyAt(outcome, steps[position]!)[0]).toMatchObject({ checks: 2, violation: null });
  });
});
