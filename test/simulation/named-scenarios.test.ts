/** Tests the scenarios of `raft simulate --scenario`, by what their recordings show. */

import { describe, expect, it } from "vitest";
import type { NodeId } from "../../src/base/types.ts";
import { SCENARIO_NAMES, type ScenarioName } from "../../src/teaching/playground/lessons.ts";
import { Script } from "../../src/teaching/simulator/script.ts";
import type { DetailedOutcome } from "../../src/teaching/simulator/simulate.ts";
import type { NodeState, NodeTraceEvent, TraceEvent } from "../../src/formats/trace/events.ts";
import { foldPreVotes } from "../../src/teaching/trace/folding.ts";
import { termAt } from "../../src/teaching/trace/node-state.ts";
import { buildReplay, formatNote } from "../../src/teaching/trace/replay.ts";
import { NO_INPUT, Player, runScenario } from "../support/playground.ts";

const runs = new Map<ScenarioName, Promise<DetailedOutcome>>();

/** Runs a scenario once, as `raft simulate` does. */
function runOnce(name: ScenarioName): Promise<DetailedOutcome> {
  if (!runs.has(name)) runs.set(name, runScenario(name));
  return runs.get(name)!;
}

const eventsOf = async (name: ScenarioName) => (await runOnce(name)).recording.events;

const nodeEvents = (events: readonly TraceEvent[]): NodeTraceEvent[] =>
  events.filter((event) => "state" in event);

/** Returns the events before the note with the given title. */
function before(events: readonly TraceEvent[], title: string): readonly TraceEvent[] {
  const position = events.findIndex((event) => event.type === "note" && event.title === title);
  expect(position, `the note "${title}"`).toBeGreaterThan(0);
  return events.slice(0, position);
}

/** Returns the last state of each node, by ascending ID. */
function lastStates(events: readonly TraceEvent[]): NodeState[] {
  const states = new Map(nodeEvents(events).map(({ node, state }) => [node, state]));
  return [...states].toSorted(([a], [b]) => a - b).map(([, state]) => state);
}

/** Returns the terms of the entries that each node has on disk. */
const disks = (events: readonly TraceEvent[]): string[] =>
  lastStates(events).map((state) =>
    Array.from({ length: state.durableIndex }, (_, at) => termAt(state, at + 1)).join(" "),
  );

/** Returns the node and term of each election that was won. */
const winners = (events: readonly TraceEvent[]): [NodeId, number][] =>
  nodeEvents(events).flatMap(({ node, changes }) =>
    changes.flatMap((change): [NodeId, number][] =>
      change.type === "role" && change.role === "leader" ? [[node, change.term]] : [],
    ),
  );

const responses = (events: readonly TraceEvent[]) =>
  events.flatMap((event) => (event.type === "response" ? [[event.text, event.index]] : []));

/** The scenarios that leave a crashed node or an uncommitted entry to the user. */
const UNREPAIRED: readonly ScenarioName[] = [
  "one-server",
  "three-servers",
  "figure-8",
  "figure-8e",
  "lost-entry",
  "overwritten-majority",
  "double-vote",
  "outdated-leader",
  "mismatched-logs",
  "early-commit",
];

describe.each(SCENARIO_NAMES)("the scenario %s", (name) => {
  const seeds = Number(process.env["RAFT_SEEDS"] ?? 3);

  it("reaches its situations, stays safe and ends as planned with every seed", async () => {
    for (let seed = 1; seed <= seeds; seed++) {
      const { failures, result } = await (seed === 1 ? runOnce(name) : runScenario(name, seed));
      expect({ seed, failures, violations: result.violations }).toEqual({
        seed,
        failures: [],
        violations: [],
      });
      expect(result.lastIndex === null).toBe(UNREPAIRED.includes(name));
    }
  });

  it("begins with the state of every node and a note, ends with a note, and keeps notes short", async () => {
    const events = await eventsOf(name);
    const { voters } = lastStates(events)[0]!;
    expect(events.slice(0, voters.length + 1)).toMatchObject([
      ...voters.map((node) => ({ node, state: {} })),
      { type: "note" },
    ]);
    const notes = events.filter((event) => event.type === "note");
    expect(
      notes.filter((note) => note.headline.length > 130 || formatNote(note).length > 200),
    ).toEqual([]);
    expect(events.at(-1)).toBe(notes.at(-1));
  });

  it("announces a later step only at the step of the note itself", async () => {
    const { steps } = buildReplay((await runOnce(name)).recording);
    const texts = steps.flatMap(({ landmark, note }) => (landmark !== "note" && note?.text) || []);
    expect(texts.filter((text) => /\b(Next|will|about to)\b/.test(text))).toEqual([]);
  });

  it("has a label for every entry, and a time that never decreases", async () => {
    const { events, labels } = (await runOnce(name)).recording;
    const known = [...labels, ...nodeEvents(events).flatMap(({ entries }) => entries)];
    const keys = new Set(known.map(({ index, term }) => `${index} ${term}`));
    for (const { state } of nodeEvents(events))
      for (let index = 1; index <= state.lastIndex; index++)
        expect(keys).toContain(`${index} ${termAt(state, index)}`);
    const times = events.map(({ timeMs }) => timeMs);
    expect(times).toEqual(times.toSorted((a, b) => a - b));
  });
});

describe("the recordings of the scenarios", () => {
  it("split-vote: has two candidates with two votes each in term 2, and a leader only in term 3", async () => {
    const events = await eventsOf("split-vote");
    const [, second, , , fifth] = lastStates(before(events, "Random timeouts break the tie"));
    expect(second).toMatchObject({ role: "candidate", term: 2, votes: { length: 2 } });
    expect(fifth).toMatchObject({ role: "candidate", term: 2, votes: { length: 2 } });
    expect(winners(events)).toEqual([[3, 3]]);
  });

  it("partitioned-leader: has two leaders at once, and acknowledges only the majority's entry", async () => {
    const events = await eventsOf("partitioned-leader");
    const roles = lastStates(before(events, "The logs conflict")).map(({ role }) => role);
    expect(roles).toEqual(["leader", "leader", "follower"]);
    expect(responses(events)).toEqual([
      ["bee", null],
      ["cat", 4],
    ]);
  });

  it("figure-7: starts with the logs of the paper, and ends with the leader's log everywhere", async () => {
    const events = await eventsOf("figure-7");
    expect(disks(before(events, "The leader repairs the logs"))).toEqual([
      "1 1 1 4 4 5 5 6 6 6",
      "1 1 1 4 4 5 5 6 6",
      "1 1 1 4",
      "1 1 1 4 4 5 5 6 6 6 6",
      "1 1 1 4 4 5 5 6 6 6 7 7",
      "1 1 1 4 4 4 4",
      "1 1 1 2 2 2 3 3 3 3 3",
    ]);
    expect(winners(events)).toEqual([[1, 8]]);
    expect(disks(events)).toEqual(Array(7).fill("1 1 1 4 4 5 5 6 6 6 8"));
  });

  it("figure-8: has the indexes and terms of the paper, and overwrites an entry on a majority", async () => {
    const events = await eventsOf("figure-8");
    const untilA = before(events, "Figure 8 (a): two copies");
    expect(disks(untilA)).toEqual(["1 2", "1 2", "1", "1", "1"]);
    const untilB = before(events, "Figure 8 (b): a rival entry");
    expect(disks(untilB)).toEqual(["1 2", "1 2", "1", "1", "1 3"]);

    const untilC = before(events, "Figure 8 (c): on a majority, but not committed");
    expect(disks(untilC)).toEqual(["1 2 4", "1 2 4", "1 2", "1", "1 3"]);
    const leader = lastStates(untilC)[0]!;
    expect(leader).toMatchObject({ role: "leader", term: 4 });
    const holders = leader.matchIndexes.filter(({ matchIndex }) => matchIndex >= 2);
    expect(holders.map(({ id }) => id)).toEqual([2, 3]);
    expect(Math.max(...nodeEvents(untilC).map(({ state }) => state.commitIndex))).toBe(1);

    expect(winners(events)).toEqual([
      [5, 3],
      [1, 4],
      [5, 5],
    ]);
    expect(disks(events)).toEqual(["1 3", "1 3", "1 3", "1 3 5", "1 3 5"]);
  });

  it("figure-8: loses a committed entry without the rule of §5.4.2, and its notes say so", async () => {
    const { outcome, future } = await Player.open("figure-8", 1, ["own-term-commit"]);
    expect(outcome.failures).toEqual([]);
    expect(outcome.violation).toMatchObject({
      property: "Leader Completeness",
      lostEntry: { index: 2, term: 2 },
    });
    expect(future).toContain("and has committed it");
    expect(future).not.toMatch(/does not commit|never committed/);
  });

  it("figure-8e: commits the entry, after which a majority rejects node 5 for its log", async () => {
    const events = await eventsOf("figure-8e");
    const untilCommit = before(events, "Figure 8 (e): committed");
    expect(lastStates(untilCommit)[0]).toMatchObject({ term: 4, commitIndex: 3 });
    const rejecters = nodeEvents(events.slice(untilCommit.length)).filter(({ changes }) =>
      changes.some(
        (change) =>
          change.type === "vote" && change.candidate === 5 && change.reason === "log outdated",
      ),
    );
    expect(rejecters.map(({ node }) => node)).toEqual([1, 2, 3]);
    expect(disks(events)).toEqual(["1 2 4", "1 2 4", "1 2 4", "1", "1 3"]);
  });

  it.each([
    ["figure-8", 47],
    ["figure-8e", 41],
  ] as const)("%s: takes at most %i steps on the page", async (name, limit) => {
    const { steps } = foldPreVotes(buildReplay((await runOnce(name)).recording));
    expect(steps.length).toBeLessThanOrEqual(limit);
  });

  it("one-server: shows no internal entry, even after a restart", async () => {
    const player = (await Player.open("one-server")).goToEnd();
    await player.act({ type: "restart", node: 1 });
    await player.goToEnd().act({ type: "send", node: 1, text: "x = 6" });
    player.position = 0;
    expect(player.future).not.toMatch(/no-op|internal|entry 3/);
    expect(player.future).toMatch(
      /"x = 5" as entry 1.*all entries on its disk.*"x = 6" as entry 2/s,
    );
    expect(player.future).toContain('"x = 6" is committed as entry 2');
    expect(disks(player.outcome.recording.events)).toEqual(["1 2"]);
  });
});

describe("Script", () => {
  it("continues after a failed check, and stops at a condition that never holds", async () => {
    const run = async (script: Script): Promise<void> => {
      await script.untilLeader(1, 2);
      script.crash(1);
      await script.untilLeader(1, 3);
      script.check("the script has continued", false);
    };
    const { failures } = await Script.run({ description: "", nodes: 1, run }, 1, NO_INPUT);
    expect(failures).toEqual(["node 1 leads term 2", "node 1 is elected"]);
  });
});
