/** Tests the lines that `raft up --verbose` and `raft simulate --trace` print. */

import { describe, expect, it } from "vitest";
import {
  formatCoreEvent,
  formatMessage,
  formatNodeEvent,
} from "../../../../src/formats/trace/format.ts";
import type { TracedMessage } from "../../../../src/formats/trace/events.ts";
import { TRACE_REPORT, VOTE_DECISIONS } from "../../../support/fuzz/sample-trace.ts";

const common = { term: 3, round: 1 } as const;

describe("formatMessage", () => {
  const last = { lastLogIndex: 7, lastLogTerm: 2 };
  const indexes = { prevLogIndex: 9, matchIndex: 8, hintIndex: 4, hintTerm: 1, durableIndex: 5 };
  const reply = { type: "appendReply", ...common, ...indexes } as const;

  it.each<[string, TracedMessage]>([
    ["PreVote  term=3 lastLogIndex=7 lastLogTerm=2", { type: "preVote", ...common, ...last }],
    [
      "RequestVote  term=3 lastLogIndex=7 lastLogTerm=2",
      { type: "vote", ...common, ...last, isLeadershipTransfer: false },
    ],
    [
      "RequestVote reply  term=3 voteGranted=true",
      { type: "voteReply", ...common, result: "granted" },
    ],
    [
      "RequestVote reply  term=3 voteGranted=false",
      { type: "voteReply", ...common, result: "rejected" },
    ],
    [
      "PreVote reply  term=3 voteGranted=false (the voter still has a leader, or is abstaining)",
      { type: "preVoteReply", ...common, result: "deferred", requestTerm: 3 },
    ],
    [
      "AppendEntries  term=3 prevLogIndex=7 prevLogTerm=2 entries=[] leaderCommit=6",
      { type: "append", ...common, prevLogIndex: 7, prevLogTerm: 2, leaderCommit: 6, lastIndex: 7 },
    ],
    ["AppendEntries reply  term=3 success=true matchIndex=8", { ...reply, result: "matched" }],
    [
      "AppendEntries reply  term=3 success=false prevLogIndex=9 hintIndex=4 hintTerm=1",
      { ...reply, result: "conflict" },
    ],
    [
      "InstallSnapshot  term=3 lastIncludedIndex=7 lastIncludedTerm=2",
      {
        type: "installSnapshot",
        ...common,
        lastIncludedIndex: 7,
        lastIncludedTerm: 2,
        configuration: { index: 0, members: [] },
      },
    ],
    ["TimeoutNow  term=3", { type: "timeoutNow", ...common }],
  ])("formats a message with the names from the Raft paper: %s", (line, message) => {
    expect(formatMessage(message)).toBe(line);
  });
});

describe("formatNodeEvent", () => {
  const start = TRACE_REPORT.events[0]!;
  const message = { type: "heartbeat", ...common, leaderCommit: 39 } as const;

  it("prints a received message with its sender and receiver, and then the changes", () => {
    const changes = [{ type: "leader", leader: 2, term: 3, reason: "" }] as const;
    expect(formatNodeEvent({ ...start, type: "receive", from: 2, message, changes })).toEqual([
      { source: "message", text: "2 -> 1  AppendEntries (heartbeat)  term=3 leaderCommit=39" },
      { source: "core", text: "recognizes node 2 as the leader of term 3" },
    ]);
  });

  it("prints neither a sent message nor that a leader recognizes itself", () => {
    const changes = [{ type: "leader", leader: 1, term: 3, reason: "" }] as const;
    expect(formatNodeEvent({ ...start, type: "send", to: 2, message, changes })).toEqual([]);
  });
});

describe("formatCoreEvent", () => {
  it("gives the reason for each vote decision", () => {
    const request = { type: "vote", isPreVote: false, candidate: 2, term: 5 } as const;
    const lines = VOTE_DECISIONS.map((decision) => formatCoreEvent({ ...request, ...decision }));
    expect(lines.map((line) => line.replace(" the vote for node 2 in term 5", ""))).toEqual([
      "grants: the candidate's log is up to date",
      "grants: it has already voted for this candidate",
      "rejects: its last entry has term 3, but the candidate's has term 2",
      "rejects: it is already in term 6",
      "rejects: it has already voted for node 3",
      "rejects: node 3 is already the leader of that term",
      "rejects: its disk lost entry 7",
      "defers: node 3 is still the leader",
      "defers: a restored or recovered cluster may have replaced this cluster",
    ]);
  });

  it("shows a pre-candidate's proposed term instead of its current term", () => {
    const role = { type: "role", votes: [], reason: "timeout" } as const;
    expect(formatCoreEvent({ ...role, role: "pre-candidate", term: 3 })).toContain("for term 4");
    expect(formatCoreEvent({ ...role, role: "leader", term: 3 })).toContain("in term 3");
  });
});
