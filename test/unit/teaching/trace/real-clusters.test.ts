/** Tests the replay of what only real clusters produce: inexact clocks and missing last events. */

import { describe, expect, it } from "vitest";
import type { NodeId } from "../../../../src/base/types.ts";
import type { TraceEvent } from "../../../../src/formats/trace/events.ts";
import { buildReplay } from "../../../../src/teaching/trace/replay.ts";
import type { Step } from "../../../../src/teaching/trace/steps.ts";
import {
  nodeEvent,
  receiveEvent,
  recordingOf,
  sendEvent,
  stateEvent,
  timeoutEvent,
} from "../../../support/trace/sample-events.ts";

const stepsOf = (...events: TraceEvent[]): readonly Step[] =>
  buildReplay(recordingOf(events)).steps;
const sentencesOf = (...events: TraceEvent[]) => stepsOf(...events).map(({ sentence }) => sentence);
const kill = (node: NodeId, timeMs: number) =>
  ({ type: "down", node, cause: "killed", timeMs }) as const;

/** Returns a reply that acknowledges the entries up to `matchIndex`. */
function acknowledgment(term: number, matchIndex: number) {
  const indexes = {
    prevLogIndex: matchIndex,
    matchIndex,
    hintIndex: matchIndex,
    hintTerm: 0,
    durableIndex: matchIndex,
  };
  return { type: "appendReply", term, round: 1, result: "matched", ...indexes } as const;
}

describe("the steps of a client", () => {
  const text = "hello";
  const append = nodeEvent(
    1,
    5_000,
    { type: "append", firstIndex: 2, lastIndex: 2 },
    { state: { lastIndex: 2 }, entries: [{ index: 2, term: 1, kind: "entry", text }] },
  );
  const commit = receiveEvent([2, 1], 5_002, acknowledgment(1, 2), {
    state: {
      lastIndex: 2,
      durableIndex: 2,
      commitIndex: 2,
      matchIndexes: [{ id: 2, matchIndex: 2 }],
    },
  });
  const subjectsOf = (...events: TraceEvent[]) =>
    sentencesOf(...events).map((sentence) => /client \w+|appends|commits/.exec(sentence)?.[0]);

  it.each([-2_000, -3, 3, 2_000])("surround the commit if its clock is off by %i ms", (errorMs) => {
    const request = { type: "request", timeMs: 4_999 + errorMs, text } as const;
    const response = { type: "response", timeMs: 5_003 + errorMs, text, index: 2 } as const;
    expect(subjectsOf(request, response, append, commit)).toEqual([
      "client asks",
      "appends",
      "commits",
      "client learns",
    ]);
  });

  it.each([
    [5_003, ["client asks", "appends"]],
    [9_000, ["appends", "client asks"]],
  ])("link an unacknowledged request at %i ms only to a nearby append", (timeMs, subjects) => {
    expect(subjectsOf(append, { type: "request", timeMs, text })).toEqual(subjects);
  });

  it("distinguish a failure from an unknown outcome", () => {
    const response = { type: "response", timeMs: 0, text, index: null } as const;
    expect(sentencesOf({ ...response, hasFailed: true }, response)).toEqual([
      `The append fails: the client knows that "${text}" will never be committed, so it is safe to retry.`,
      `The client stops waiting, and the outcome is unknown: "${text}" may be committed or lost (§8).`,
    ]);
  });
});

describe("a node whose last events are missing", () => {
  const termRuns = [1, 2].map((term) => ({ firstIndex: term, term }));
  const leader = { term: 2, termRuns, lastIndex: 2, durableIndex: 2 };
  const before = [stateEvent(2, 0), stateEvent(1, 1, { state: leader })];
  const commit = receiveEvent([2, 1], 2, acknowledgment(2, 2), {
    state: { ...leader, commitIndex: 2, matchIndexes: [{ id: 2, matchIndex: 2 }] },
  });

  it("gets a step that says so, and the term and log that its acknowledgment proves", () => {
    const [notice, committed] = stepsOf(...before, commit, kill(2, 3));
    expect(notice!.sentence).toMatch(/^The last events of node 2 are missing/);
    expect(committed!.scene.nodes[1]).toMatchObject({
      isLastKnown: true,
      state: { ...leader, role: "follower", leader: 1, votedFor: null, commitIndex: 1 },
    });
  });

  it("gets the entries that it has sent as the leader, but not on its disk", () => {
    const fields = { term: 1, round: 1, prevLogIndex: 1, prevLogTerm: 1, leaderCommit: 1 };
    const message = { type: "append", ...fields, lastIndex: 2 } as const;
    const receipt = receiveEvent([1, 2], 1, message, { state: { lastIndex: 2 } });
    const [last] = stepsOf(stateEvent(1, 0), receipt, kill(1, 2)).at(-1)!.scene.nodes;
    expect(last!.state).toMatchObject({ role: "leader", lastIndex: 2, durableIndex: 1 });
  });

  it("is not reported while its events may still arrive", () => {
    expect(sentencesOf(...before, commit).join()).not.toContain("missing");
  });

  it("is marked from its outage to its restart, even if no message proves a loss", () => {
    const steps = stepsOf(stateEvent(2, 0), kill(2, 1), nodeEvent(2, 2, { type: "start" }));
    expect(steps.map(({ scene }) => scene.nodes[1]!.isLastKnown)).toEqual([true, false]);
  });
});

describe("the loss of the quorum", () => {
  const preVote = { type: "preVote", term: 2, round: 1, lastLogIndex: 1, lastLogTerm: 1 } as const;
  const asking = { state: { role: "pre-candidate", leader: null } } as const;
  const campaign = [timeoutEvent(2, 300, 300), sendEvent([2, 3], 300, preVote, asking)];
  const start = [stateEvent(1, 0), stateEvent(2, 0), stateEvent(3, 0), kill(1, 1)];

  it("says once that there can be no leader, and why the campaign ends", () => {
    const reason = "a restored or recovered cluster may have replaced this cluster";
    const changes = [{ type: "role", role: "follower", term: 1, reason, votes: [] }] as const;
    const end = stateEvent(2, 900, { changes, state: { leader: null } });
    expect(sentencesOf(...start, kill(3, 2), ...campaign, end).slice(3)).toEqual([
      "Node 2 starts a pre-vote: it asks node 3 whether it could win term 2, but has no connection to node 1 (thesis §9.6).",
      "Without nodes 1 and 3, no majority of the 3 voters can answer, so no leader can be elected and nothing can be committed (§5.2).",
      expect.stringMatching(/^Node 2 stops campaigning .* \(not in the paper\)/),
    ]);
  });

  it("is not reported while a majority is running", () => {
    expect(sentencesOf(...start, ...campaign).join()).not.toContain("no majority");
  });
});
