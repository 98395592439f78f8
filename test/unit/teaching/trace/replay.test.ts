/**
 * Tests the steps for hand-written events, which cover what the simulated runs in
 * test/simulation/replay-*.test.ts do not produce.
 */

import { describe, expect, it } from "vitest";
import type { CoreEvent } from "../../../../src/raft/ready.ts";
import type { TraceEvent } from "../../../../src/formats/trace/events.ts";
import { buildReplay } from "../../../../src/teaching/trace/replay.ts";
import type { Step } from "../../../../src/teaching/trace/steps.ts";
import {
  type EventFields,
  heartbeat,
  nodeEvent,
  receiveEvent,
  recordingOf,
  sendEvent,
  stateEvent,
  timeoutEvent,
} from "../../../support/trace/sample-events.ts";

function stepsOf(...events: TraceEvent[]): readonly Step[] {
  return buildReplay(recordingOf(events)).steps;
}

function sentencesOf(...events: TraceEvent[]): string[] {
  return stepsOf(...events).map(({ sentence }) => sentence);
}

function request(timeMs: number, text = "x"): TraceEvent {
  return { type: "request", timeMs, text };
}

describe("the scenes of buildReplay", () => {
  it("shows the state after skipped events in the step that reports them", () => {
    const steps = stepsOf(stateEvent(1, 0), stateEvent(1, 9, { skipped: 5, state: { term: 2 } }));
    expect(steps).toMatchObject([{ scene: { nodes: [{ state: { term: 2 } }, {}, {}] } }]);
  });

  it("marks a state as last known while the node leaves out the events that change it", () => {
    const steps = stepsOf(stateEvent(1, 0), request(5, "a"), stateEvent(1, 9, { skipped: 5 }));
    expect(steps.map(({ scene }) => scene.nodes[0]!.isLastKnown)).toEqual([true, false]);
  });

  it("has no steps and no periods if there are no events", () => {
    expect(buildReplay(recordingOf([]))).toMatchObject({ steps: [], periods: [] });
  });

  it("shows the silence before a timeout, with every timer run down", () => {
    const [silence, preVote] = stepsOf(
      stateEvent(2, 0),
      stateEvent(3, 0, { state: { timer: { timeoutMs: 400, remainingMs: 400 } } }),
      timeoutEvent(2, 300, 300),
      stateEvent(3, 301),
    );
    expect(silence).toMatchObject({
      sentence: "No heartbeat reaches node 2 for 300 ms, and its election timer runs out (§5.2).",
      landmark: "election",
    });
    expect(silence!.scene.nodes).toMatchObject([
      { id: 1, state: null },
      { state: { role: "follower", timer: { remainingMs: 0 } } },
      { state: { timer: { remainingMs: 100 } } },
    ]);
    expect(preVote!.landmark).toBeNull();
    expect(preVote!.scene.nodes[1]!.state?.role).toBe("pre-candidate");
  });

  it("runs a timer down only after the last of the folded heartbeats", () => {
    const steps = stepsOf(
      stateEvent(2, 0),
      request(5_000),
      request(9_900),
      timeoutEvent(2, 10_000, 250, { folded: 380 }),
    );
    expect(steps.slice(0, 2).map(({ scene }) => scene.nodes[1]!.state?.timer)).toEqual([
      { timeoutMs: 300, remainingMs: 300 },
      { timeoutMs: 250, remainingMs: 100 },
    ]);
  });

  it("marks a deposed leader, and starts a period for its successor", () => {
    const state = { role: "leader", term: 2, leader: 2 } as const;
    const events = [stateEvent(1, 0), request(1), stateEvent(2, 2, { state }), request(3)];
    const { steps, periods } = buildReplay(recordingOf(events));
    expect(steps.map(({ scene }) => scene.nodes[0]!.isOldLeader)).toEqual([false, true]);
    expect(periods).toEqual([
      { firstStep: 0, stepCount: 1, term: 1, leader: 1 },
      { firstStep: 1, stepCount: 1, term: 2, leader: 2 },
    ]);
  });

  it("shows overwritten entries for six steps", () => {
    const termRuns = (term: number) => [
      { firstIndex: 1, term: 1 },
      { firstIndex: 2, term },
    ];
    const position = { prevLogIndex: 1, prevLogTerm: 1, lastIndex: 2, leaderCommit: 1 };
    const terms = { localEntryTerm: 2, leaderEntryTerm: 3 };
    const steps = stepsOf(
      stateEvent(2, 0, {
        state: { term: 2, termRuns: termRuns(2), lastIndex: 3, durableIndex: 3 },
      }),
      receiveEvent(
        [3, 2],
        1,
        { type: "append", term: 3, round: 1, ...position },
        {
          state: { term: 3, leader: 3, termRuns: termRuns(3), lastIndex: 2 },
          changes: [{ type: "truncated", firstIndex: 2, lastIndex: 3, ...terms }],
        },
      ),
      ...[2, 3, 4, 5, 6, 7].map((timeMs) => request(timeMs)),
    );
    const deleted = { firstIndex: 2, lastIndex: 3, termRuns: [{ firstIndex: 2, term: 2 }] };
    expect(steps.map(({ scene }) => scene.nodes[1]!.overwritten)).toEqual([
      ...Array.from({ length: 6 }, () => deleted),
      null,
    ]);
    expect(steps[0]!.sentence).toBe(
      "Node 2 replaces the uncommitted entries 2 and 3: the first has term 2, the leader's entry has term 3 (§5.3).",
    );
  });

  it("draws a message whose send is missing from its receipt", () => {
    expect(stepsOf(receiveEvent([1, 2], 0, heartbeat(5)))).toMatchObject([
      {
        details: ["1 -> 2  AppendEntries (heartbeat)  term=1 leaderCommit=1"],
        scene: { arrows: [{ from: 1, to: 2, label: "heartbeat", phase: "received" }] },
      },
    ]);
  });

  it("keeps an unreachable node down while it records events, until it responds again", () => {
    const steps = stepsOf(
      { type: "down", node: 2, cause: "unreachable", timeMs: 0 },
      timeoutEvent(2, 300, 300),
      { type: "up", node: 2, timeMs: 900 },
    );
    const downs = steps.map(({ scene }) => scene.nodes.find(({ id }) => id === 2)!.down);
    expect(downs).toEqual(["unreachable", "unreachable", "unreachable", null]);
  });
});

describe("the sentences of buildReplay", () => {
  it("reports sampling and an overflow", () => {
    expect(
      sentencesOf(stateEvent(2, 0, { skipped: 1_204 }), {
        type: "overflow",
        node: 2,
        count: 1,
        timeMs: 1,
      }),
    ).toEqual([
      "Node 2 was busy, so 1,204 of its events were not recorded.",
      "The event buffer of node 2 overflowed, so 1 of its events is missing here.",
    ]);
  });

  it("escapes and shortens the text of an entry", () => {
    expect(sentencesOf(request(0, "a\n\u202ebcdefghijklmnopqrstuvwxyz"))).toEqual([
      'A client asks the cluster to append "a\\n\\u202ebcdefghijk…".',
    ]);
  });

  it("tells a retry once, and again after the network has changed", () => {
    const message = {
      type: "preVote",
      term: 2,
      round: 1,
      lastLogIndex: 1,
      lastLogTerm: 1,
    } as const;
    const state = { role: "pre-candidate", leader: null } as const;
    const retry = (timeMs: number) => sendEvent([2, 3], timeMs, message, { state });
    const again =
      "Node 2 is not a candidate yet, so it asks node 3 for a pre-vote again (thesis §9.6).";
    const cut = { type: "partition", timeMs: 120, cuts: [[1, 2]] } as const;
    expect(sentencesOf(retry(0), retry(50), retry(100), cut, retry(150))).toEqual([
      "Node 2 asks node 3 whether it could win term 2 (thesis §9.6).",
      again,
      "Nodes 1 and 2 can no longer reach each other.",
      again,
    ]);
  });

  it("explains a snapshot, and a duplicate of it that changes nothing", () => {
    const configuration = { index: 0, members: [] };
    const last = { lastIncludedIndex: 90, lastIncludedTerm: 1, configuration };
    const snapshot = { type: "installSnapshot", term: 1, round: 1, ...last } as const;
    const changes = [{ type: "configuration", configuration, reason: "committed" }] as const;
    expect(
      sentencesOf(
        sendEvent([1, 2], 0, snapshot),
        receiveEvent([1, 2], 1, snapshot, { changes }),
        receiveEvent([1, 2], 2, snapshot),
      ),
    ).toEqual([
      "Leader 1 has trimmed entries that node 2 needs, so it sends a snapshot up to entry 90 (§7).",
      "Node 2 replaces its log with the snapshot from leader 1, which covers the entries up to 90 (§7).",
      "Node 2 keeps its log, and does not install the snapshot up to entry 90 (§7).",
    ]);
  });

  it("calls a vote split only if another node has campaigned in the same term", () => {
    const candidate = (id: number) =>
      stateEvent(id, 0, { state: { role: "candidate", leader: null, votedFor: id, votes: [id] } });
    expect(sentencesOf(candidate(2), candidate(3), timeoutEvent(2, 300, 300))[0]).toBe(
      "The vote in term 1 is split: node 2 has only 1 of the 2 votes that it needs when its timer runs out (§5.2).",
    );
    expect(sentencesOf(candidate(2), timeoutEvent(2, 300, 300))[0]).toBe(
      "Candidate 2 has only 1 of the 2 votes that it needs when its election timer runs out (§5.2).",
    );
  });

  const vote = { type: "vote", isPreVote: false, candidate: 3, term: 2 } as const;
  it("calls a vote request late if its candidate has won in the meantime", () => {
    const change = { ...vote, result: "deferred", reason: "live leader", leader: 1 } as const;
    const message = { type: "vote", term: 2, round: 1, lastLogIndex: 1, lastLogTerm: 1 } as const;
    const sentences = sentencesOf(
      stateEvent(3, 0, { state: { role: "leader", leader: 3, term: 2 } }),
      receiveEvent(
        [3, 1],
        3_000,
        { ...message, isLeadershipTransfer: false },
        { changes: [change] },
      ),
    );
    expect(sentences.at(-1)).toBe(
      "Node 1 declines a delayed vote request from node 3: it believes that it is still the leader (thesis §4.2.3).",
    );
  });

  const stepDown = { type: "role", role: "follower", term: 1, votes: [] } as const;
  const lostLeader = { type: "leader", leader: null, term: 1, reason: "" } as const;
  const loss = { type: "lostData", peer: 2, matchIndex: 9, durableIndex: 4 } as const;
  it.each<[string, number, CoreEvent, EventFields["state"]?]>([
    [
      "Node 2 declines the vote for node 3: it heard from leader 1 too recently to give up on it (thesis §4.2.3).",
      2,
      { ...vote, result: "deferred", reason: "live leader", leader: 1 },
    ],
    [
      "Node 1 declines the vote for node 3: it believes that it is still the leader (thesis §4.2.3).",
      1,
      { ...vote, result: "deferred", reason: "live leader", leader: 1 },
    ],
    [
      "Node 2 rejects the vote: its own log is corrupt or incomplete, so it must not vote.",
      2,
      { ...vote, result: "rejected", reason: "voting disabled", detail: "" },
    ],
    [
      "Leader 1 steps down, because its disk has stalled and another node may still be able to write.",
      1,
      { ...stepDown, reason: "this node's disk has not completed a write for 2000 ms" },
    ],
    [
      "Node 2 has not taken over in time, so leader 1 cancels the transfer and accepts entries again (thesis §3.10).",
      1,
      { type: "transfer", to: 2, outcome: "timed out" },
    ],
    [
      "No heartbeat reaches node 4, but a learner does not start an election (thesis §4.2.1).",
      4,
      lostLeader,
      { learners: [4] },
    ],
    [
      "No heartbeat reaches node 2, but it starts no election. A node holds back if it was just alone, was removed or has a bad disk (not in the paper).",
      2,
      lostLeader,
    ],
    [
      "Leader 1 finds that node 2 has lost the acknowledged entries 5 to 9, and no longer counts that node.",
      1,
      loss,
    ],
    [
      "Node 2 finds that its disk has lost the acknowledged entries 5 to 9, so it stops voting.",
      2,
      loss,
    ],
    [
      "Node 2 finds that its log and that of node 1 differ at the committed entry 1, so it stops voting and appending.",
      2,
      { type: "diverged", peer: 1, index: 1 },
    ],
  ])("says: %s", (sentence, node, change, state = {}) => {
    const event = nodeEvent(node, 0, { type: "timer" }, { changes: [change], state });
    expect(sentencesOf(event)).toEqual([sentence]);
  });
});

// A real node handles all waiting input before it sends what that input has caused.
describe("buildReplay, if a node's state changes before its message is sent", () => {
  const lastEntry = { lastLogIndex: 1, lastLogTerm: 1 };
  const preVote = { type: "preVote", term: 2, round: 1, ...lastEntry } as const;
  const vote = { ...preVote, type: "vote", round: 2, isLeadershipTransfer: false } as const;
  const preCandidate = { state: { role: "pre-candidate", leader: null } } as const;

  it.each([
    ["a pre-vote request of a candidate", preVote, { role: "candidate", term: 2 }],
    ["a pre-vote request of a follower", preVote, { role: "follower" }],
    ["a pre-vote request for an earlier term", preVote, { role: "pre-candidate", term: 2 }],
    ["a vote request of a leader", vote, { role: "leader", term: 2 }],
    ["a vote request of a follower", vote, { role: "follower", term: 2 }],
    ["a notice of a former leader", { type: "lostData", term: 1, round: 1, matchIndex: 1 }, {}],
  ] as const)("has no step for %s", (_, message, state) => {
    expect(sentencesOf(sendEvent([2, 3], 0, message, { state }))).toEqual([]);
  });

  it('says "again" only if the node has asked the same voter before', () => {
    const sentences = sentencesOf(
      timeoutEvent(2, 0, 300),
      sendEvent([2, 1], 0, preVote, preCandidate),
      sendEvent([2, 3], 500, preVote, preCandidate),
      sendEvent([2, 3], 1_000, { ...preVote, round: 2 }, preCandidate),
    );
    expect(sentences.slice(2)).toEqual([
      "Node 2 asks node 3 whether it could win term 2 (thesis §9.6).",
      "Node 2 is not a candidate yet, so it asks node 3 for a pre-vote again (thesis §9.6).",
    ]);
  });

  it.each([1, 2])("does not draw an earlier reply next to a decision (round %i)", (round) => {
    const reason = { result: "deferred", reason: "abstaining" } as const;
    const changes = [{ type: "vote", isPreVote: true, candidate: 2, term: 2, ...reason }] as const;
    const reply = { type: "preVoteReply", term: 2, requestTerm: 2, result: "granted" } as const;
    const [step] = stepsOf(
      receiveEvent([2, 3], 0, { ...preVote, round: 2 }, { changes }),
      sendEvent([3, 2], 0, { ...reply, round }),
    );
    expect(step!.scene.arrows).toMatchObject([{ label: "pre-vote?" }]);
  });
});

describe("the sentences of buildReplay about a change of leader", () => {
  const roleChange = (role: "leader" | "follower" | "pre-candidate", reason = "") =>
    [{ type: "role", role, term: 2, reason, votes: [1, 2] }] as const;

  it("does not call a vote split if a rival has a majority, but does not know it yet", () => {
    const voted = (votedFor: number) => ({ term: 2, leader: null, votedFor });
    const sentences = sentencesOf(
      stateEvent(1, 0, { state: { ...voted(3), role: "follower" } }),
      stateEvent(2, 0, { state: { ...voted(2), role: "candidate", votes: [2] } }),
      stateEvent(3, 0, { state: { ...voted(3), role: "candidate", votes: [3] } }),
      timeoutEvent(2, 300, 300),
    );
    expect(sentences[0]).toMatch(/^Candidate 2 has only 1 of the 2 votes/);
  });

  it("describes a victory with the vote of a node that has trimmed its whole log", () => {
    const sentences = sentencesOf(
      stateEvent(2, 0, { state: { termRuns: [], lastIndex: 9 } }),
      stateEvent(1, 1, { changes: roleChange("leader"), state: { term: 2 } }),
    );
    expect(sentences).toEqual([expect.stringMatching(/^Node 1 becomes the leader of term 2/)]);
  });

  it("says that a leader with a corrupt log steps down", () => {
    const changes = roleChange("follower", "this node's log has corrupt entries");
    expect(
      sentencesOf(stateEvent(1, 0), stateEvent(1, 1, { changes, state: { role: "follower" } })),
    ).toEqual(["Leader 1 steps down, because its log has corrupt entries."]);
  });

  it("does not present an entry that an earlier leader has committed as uncommitted", () => {
    const termRuns = [1, 2].map((term) => ({ firstIndex: term, term }));
    const leader = { term: 2, termRuns, lastIndex: 2, commitIndex: 0 };
    const sentences = sentencesOf(
      stateEvent(2, 0, { state: { commitIndex: 1 } }),
      stateEvent(1, 1, { state: leader }),
      stateEvent(1, 2, { state: { ...leader, matchIndexes: [{ id: 3, matchIndex: 1 }] } }),
    );
    expect(sentences).toEqual([
      "Entry 1 is already committed, but leader 1 cannot know that until it commits an entry of term 2 (§8).",
    ]);
  });
});
