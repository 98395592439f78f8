/** Tests the safety properties on scripted states, because a search mostly meets another first. */

import { describe, expect, it } from "vitest";
import type { Answer, Log } from "../../../../src/teaching/tester/protocol.ts";
import { TestRun } from "../../../../src/teaching/tester/run.ts";

type State = readonly [
  node: number,
  role: Answer["role"],
  term: number,
  log: Log,
  commitIndex?: number,
];

/** Lets three nodes report `states`, one after the other, and returns the violation's text. */
async function violationAfter(...states: State[]): Promise<string | undefined> {
  let state: State = [1, "follower", 0, []];
  const ask = async () => {
    const [, role, term, log, commitIndex = 0] = state;
    const answer = {
      send: [],
      resetTimer: false,
      role,
      commitIndex,
      disk: { term, votedFor: null, log },
    };
    return { line: JSON.stringify(answer), stderr: "" };
  };
  const run = await TestRun.start({ ask, reset: () => {} }, 3);
  for (state of states)
    await run.trigger(state[0], run.isLeader(state[0]) ? "heartbeat" : "timeout");
  return run.failure?.text;
}

const [A1, B1, C2] = [
  [1, "a"],
  [1, "b"],
  [2, "c"],
] as const;

describe("the checks of Figure 3", () => {
  it("report two leaders of one term, even if the first has stepped down", async () => {
    expect(
      await violationAfter([1, "leader", 1, []], [1, "follower", 2, []], [2, "leader", 1, []]),
    ).toBe("Election Safety is violated: nodes 1 and 2 have both won term 1.");
  });

  it("report a leader that removes an entry", async () => {
    expect(await violationAfter([1, "leader", 1, [A1, B1]], [1, "leader", 1, [A1]])).toBe(
      "Leader Append-Only is violated: node 1 leads term 1, and has removed b of term 1 from index 2 of its log.",
    );
  });

  it("report logs that differ before an entry that they share", async () => {
    expect(
      await violationAfter([1, "follower", 2, [A1, C2]], [2, "follower", 2, [[0, "z"], C2]]),
    ).toBe(
      "Log Matching is violated: nodes 2 and 1 both have an entry of term 2 at index 2, but at index 1, node 2 has z of term 0 and node 1 has a of term 1.",
    );
  });

  it("report a leader that lacks an entry which an earlier term commits afterward", async () => {
    expect(await violationAfter([2, "leader", 2, []], [1, "leader", 1, [A1], 1])).toBe(
      "Leader Completeness is violated: node 2 leads term 2, but lacks a of term 1, which node 1 has committed at index 1.",
    );
  });

  it("allow an old leader to lack an entry of a later term", async () => {
    expect(await violationAfter([1, "leader", 1, []], [2, "leader", 2, [C2], 1])).toBeUndefined();
  });

  it("report different entries that are committed at one index", async () => {
    expect(await violationAfter([1, "follower", 1, [A1], 1], [2, "follower", 2, [C2], 1])).toBe(
      "State Machine Safety is violated: at index 1, node 1 has committed a of term 1, and now node 2 has committed c of term 2.",
    );
  });
});
