/** Tests the events in which the core explains its replies to requests for votes and pre-votes. */

import { describe, expect, it } from "vitest";
import type { RaftMessage } from "../../../src/raft/messages.ts";
import { CoreFixture, heartbeat, preVote, vote } from "../../support/raft/core-fixture.ts";
import { TIMINGS } from "../../support/raft/node-fixture.ts";

/** Delivers a request from node 2, and returns the decision after comparing it with the reply. */
function decisionOn(node: CoreFixture, request: RaftMessage) {
  const [reply] = node.step(2, request);
  const event = node.events.findLast((each) => each.type === "vote");
  const isPreVote = request.type === "preVote";
  expect(event).toMatchObject({ isPreVote, candidate: 2, term: request.term });
  expect(reply).toMatchObject({ result: event?.result });
  return event;
}

describe.each([
  ["a vote", vote],
  ["a pre-vote", preVote],
])("the decision on %s", (_, request) => {
  it.each([
    ["granted", "log up to date", 4],
    ["rejected", "log outdated", 2],
  ])("is %s with the last entries of both logs (%s)", (result, reason, candidateLastTerm) => {
    const node = new CoreFixture({ log: [1, 3] });
    const logs = { candidateLastTerm, candidateLastIndex: 7, voterLastTerm: 3, voterLastIndex: 2 };
    expect(decisionOn(node, request(5, 7, candidateLastTerm))).toMatchObject({
      result,
      reason,
      ...logs,
    });
  });

  it("names the current term if the requested term is stale", () => {
    const decision = decisionOn(new CoreFixture({ term: 6 }), request(5, 0, 0));
    expect(decision).toMatchObject({ reason: "stale term", currentTerm: 6 });
  });

  it("names the live leader for which it is deferred", () => {
    const node = new CoreFixture();
    node.step(3, heartbeat(1, 0));
    expect(decisionOn(node, request(2, 0, 0))).toMatchObject({ reason: "live leader", leader: 3 });
    const leader = new CoreFixture().becomeLeader();
    expect(decisionOn(leader, request(2, 9, 1))).toMatchObject({
      reason: "live leader",
      leader: 1,
    });
  });

  it("says why voting is disabled", () => {
    const node = new CoreFixture({ log: [1], minCommitIndexToVote: 1 });
    const detail = expect.stringContaining("corruption was found");
    expect(decisionOn(node, request(2, 1, 1))).toMatchObject({ reason: "voting disabled", detail });
  });

  it("says that the node is abstaining", () => {
    const node = new CoreFixture();
    node.core.setAbstaining(true);
    expect(decisionOn(node, request(1, 0, 0))).toMatchObject({ reason: "abstaining" });
  });
});

describe("the decision on a later vote in the same term", () => {
  it.each([
    [2, { result: "granted", reason: "repeated request" }],
    [3, { result: "rejected", reason: "already voted", votedFor: 3 }],
  ])("refers to the earlier vote for node %i", (first, expected) => {
    const node = new CoreFixture();
    node.step(first, vote(1, 0, 0));
    expect(decisionOn(node, vote(1, 0, 0))).toMatchObject(expected);
  });

  it("names the leader of the term, even if that leader is no longer live", () => {
    const node = new CoreFixture();
    node.step(3, heartbeat(1, 0));
    node.nowMs += TIMINGS.electionMinMs;
    expect(decisionOn(node, vote(1, 0, 0))).toMatchObject({ reason: "term has leader", leader: 3 });
  });
});
