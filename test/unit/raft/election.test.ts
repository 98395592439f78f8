/**
 * Tests leader election (§5.1, §5.2, §5.4.1), including pre-vote (thesis §9.6) and deferred votes
 * (thesis §4.2.3).
 */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import { ClusterFixture } from "../../support/raft/cluster-fixture.ts";
import {
  append,
  heartbeat,
  preVote,
  recordOf,
  CoreFixture,
  vote,
} from "../../support/raft/core-fixture.ts";
import { identityOf, membersOf, TIMINGS } from "../../support/raft/node-fixture.ts";

describe("Raft terms (§5.1)", () => {
  it("makes a leader step down when a reply has a higher term", () => {
    const node = new CoreFixture().becomeLeader();
    node.step(3, { type: "heartbeatReply", term: 9, round: 1, durableIndex: 0, commitIndex: 0 });
    expect([node.core.role, node.core.term, node.core.leader]).toEqual(["follower", 9, null]);
  });

  it("rejects a request from an older term and replies with the current term", () => {
    const node = new CoreFixture({ term: 4 });
    expect(node.step(2, append(3, 0, 0, [3]))).toMatchObject([
      { type: "appendReply", term: 4, result: "conflict" },
    ]);
    expect(node.step(2, heartbeat(3, 0))).toMatchObject([{ type: "heartbeatReply", term: 4 }]);
    expect(node.step(2, vote(3, 9, 3))).toMatchObject([
      { type: "voteReply", term: 4, result: "rejected" },
    ]);
    expect(node.core.leader).toBeNull();
    expect(node.core.lastIndex).toBe(0);
  });
});

describe("Raft leader election (§5.2)", () => {
  it("elects the only voter immediately, in a new term after every restart", () => {
    const cluster = new ClusterFixture({ voters: [1] });
    cluster.run(10);
    expect([cluster.core(1).role, cluster.core(1).term]).toEqual(["leader", 1]);
    cluster.propose(1);
    expect(cluster.core(1).commitIndex).toBe(2);
    cluster.restart(1);
    cluster.run(10);
    expect([cluster.core(1).term, cluster.core(1).commitIndex]).toEqual([2, 3]);
  });

  it("elects a leader within four election timeouts when three of seven voters are down and 30% of messages are lost", () => {
    const late = Array.from({ length: 2_000 }, (_, seed) => seed).filter((seed) => {
      const cluster = new ClusterFixture({ voters: [1, 2, 3, 4, 5, 6, 7], seed });
      for (const id of [5, 6, 7]) cluster.crash(id);
      const random = seededRandom(seed);
      const endMs = cluster.nowMs + 4 * TIMINGS.electionMaxMs;
      while (cluster.leaders().length === 0 && cluster.nowMs < endMs)
        cluster.run(TIMINGS.heartbeatMs, () => random() < 0.3);
      return cluster.leaders().length === 0;
    });
    expect(late).toEqual([]);
  });
});

describe("Core.expireElectionTimer", () => {
  it("starts a pre-vote before the timeout, and leaves the term unchanged", () => {
    const node = new CoreFixture({ term: 4 });
    node.step(2, heartbeat(4, 0));
    expect(node.core.expireElectionTimer(node.nowMs)).toBe(true);
    expect(node.drain()).toMatchObject([{ type: "preVote" }, { type: "preVote" }]);
    expect([node.core.role, node.core.term, node.core.leader]).toEqual(["pre-candidate", 4, null]);
  });

  it("does nothing on a leader, a learner or a node that abstains", () => {
    const abstainer = new CoreFixture();
    abstainer.core.setAbstaining(true);
    const learner = new CoreFixture({ voters: [2, 3], learners: [1] });
    for (const node of [new CoreFixture().becomeLeader(), learner, abstainer]) {
      const { role } = node.core;
      expect(node.core.expireElectionTimer(node.nowMs)).toBe(false);
      expect([node.core.role, node.drain()]).toEqual([role, []]);
    }
  });

  it("does nothing until the node's vote is on disk", () => {
    const node = new CoreFixture();
    node.autoSync = false;
    node.advance(TIMINGS.electionMaxMs);
    node.grantLast(2, "preVote");
    expect(node.core.expireElectionTimer(node.nowMs)).toBe(false);
    expect(node.core.role).toBe("candidate");
    node.finishHardStateWrite();
    expect(node.core.expireElectionTimer(node.nowMs)).toBe(true);
  });
});

describe("a pre-vote that the node gives up in order to abstain", () => {
  it("lengthens the election timeout if its votes arrive late", () => {
    const node = new CoreFixture();
    node.advance(TIMINGS.electionMaxMs);
    node.core.setAbstaining(true);
    node.advance(3 * TIMINGS.electionMinMs);
    node.grantLast(2, "preVote");
    expect(node.core.role).toBe("follower");
    expect(node.core.timings.electionMinMs).toBe(4 * TIMINGS.electionMinMs);
  });
});

describe("Raft election restriction (§5.4.1)", () => {
  it.each([
    [
      "grants a vote to a candidate with a higher last term and a shorter log",
      vote(9, 1, 6),
      "granted",
    ],
    ["rejects a candidate with a lower last term and a longer log", vote(9, 99, 4), "rejected"],
    [
      "grants a vote to a candidate with the same last term and a longer log",
      vote(9, 4, 5),
      "granted",
    ],
    [
      "grants a vote to a candidate with the same last term and last index",
      vote(9, 3, 5),
      "granted",
    ],
    ["rejects a candidate with the same last term and a shorter log", vote(9, 2, 5), "rejected"],
  ])("%s", (_, request, result) => {
    const node = new CoreFixture({ log: [1, 5, 5] });
    expect(node.step(2, request)).toMatchObject([{ type: "voteReply", result, term: 9 }]);
  });
});

describe("Raft pre-vote (thesis §9.6)", () => {
  it("tells a node the current term if its pre-vote request has an old term", () => {
    const node = new CoreFixture({ term: 8 });
    expect(node.step(2, preVote(6, 0, 0))).toMatchObject([
      { result: "rejected", term: 8, requestTerm: 6 },
    ]);
    const requester = new CoreFixture({ term: 5 });
    requester.advance(TIMINGS.electionMaxMs);
    requester.step(2, {
      type: "preVoteReply",
      term: 8,
      round: 1,
      result: "rejected",
      requestTerm: 6,
    });
    expect([requester.core.role, requester.core.term]).toEqual(["follower", 8]);
  });

  it.each([
    ["the follower has a live leader", 1, 2, preVote(2, 1, 1)],
    ["the follower has not heard from a leader in its term", 0, 2, preVote(2, 1, 1)],
    ["the requester is not a voter", TIMINGS.electionMinMs, 9, preVote(2, 1, 1)],
    ["the requester's term is too old", TIMINGS.electionMinMs, 2, preVote(1, 1, 1)],
  ])(
    "does not start a campaign in response to a pre-vote request with a shorter log if %s",
    (_, elapsedMs, requester, request) => {
      const node = new CoreFixture({ log: [1, 1] });
      if (elapsedMs > 0) node.step(3, heartbeat(1, 0));
      node.nowMs += elapsedMs;
      node.step(requester, request);
      expect(node.core.role).toBe("follower");
    },
  );

  it("delays a node's election briefly to avoid a split vote with a candidate that has a lower ID", () => {
    const node = new CoreFixture({ id: 2 });
    node.advance(TIMINGS.electionMaxMs);
    node.step(1, preVote(1, 0, 0));
    node.grantLast(1, "preVote");
    expect(node.core.role).toBe("pre-candidate");
    expect(node.core.nextDeadlineMs()).toBeLessThanOrEqual(node.nowMs + TIMINGS.heartbeatMs);
    node.step(1, preVote(1, 0, 0));
    node.advance(TIMINGS.heartbeatMs);
    expect([node.core.role, node.core.term]).toEqual(["candidate", 1]);
  });
});

describe("Raft protection against disruptive candidates (thesis §4.2.3)", () => {
  it("makes a follower refuse votes and pre-votes while it is in contact with its leader", () => {
    const node = new CoreFixture();
    node.step(2, heartbeat(1, 0));
    expect(node.step(3, preVote(2, 9, 9))).toMatchObject([{ result: "deferred" }]);
    expect(node.step(3, vote(2, 9, 9))).toMatchObject([{ result: "deferred", term: 1 }]);
    expect([node.core.term, node.core.leader]).toEqual([1, 2]);
    node.nowMs += TIMINGS.electionMinMs;
    expect(node.step(3, vote(2, 9, 9))).toMatchObject([{ result: "granted", term: 2 }]);
  });

  it("grants a pre-vote to the follower's own leader after that leader restarts", () => {
    const node = new CoreFixture();
    node.step(2, heartbeat(1, 0));
    expect(node.step(identityOf(2, "i2", "b2-again"), preVote(2, 9, 9))).toMatchObject([
      { result: "granted" },
    ]);
  });
});

describe("Raft eligibility to vote and campaign", () => {
  it("lets a learner grant a vote but never campaign", () => {
    const node = new CoreFixture({ id: 4, learners: [4] });
    expect(node.step(2, vote(1, 0, 0))).toMatchObject([{ result: "granted" }]);
    node.advance(10 * TIMINGS.electionMaxMs);
    expect(node.core.role).toBe("follower");
  });

  it("grants a vote to a candidate that is not in the local configuration", () => {
    expect(new CoreFixture().step(9, vote(1, 0, 0))).toMatchObject([{ result: "granted" }]);
  });

  it("lets a node with corrupt entries vote only once those entries are known to be committed", () => {
    const node = new CoreFixture({ log: [1, 1], minCommitIndexToVote: 2 });
    expect(node.core.status().votingDisabledReason).toMatch(/corrupt/);
    expect(node.step(2, vote(2, 2, 1))).toMatchObject([{ result: "rejected", term: 2 }]);
    node.advance(TIMINGS.electionMaxMs);
    expect(node.core.role).toBe("follower");
    expect(node.step(3, append(3, 2, 1, [3], 3))).toMatchObject([
      { result: "matched", matchIndex: 3 },
    ]);
    expect(node.core.status().votingDisabledReason).toBeNull();
    node.advance(TIMINGS.electionMaxMs);
    expect(node.core.role).toBe("pre-candidate");
  });

  it("stops a node from voting if a corrupt entry might contain a membership change", () => {
    const initial = { index: 0, members: membersOf([1, 2, 3, 4, 5]) };
    const later = { index: 1, members: membersOf([1, 2, 3, 4]) };
    const configurations = [initial];
    const node = new CoreFixture({
      configurations,
      isLogStateKnown: false,
      termRuns: [],
      lastIndex: 1,
      term: 1,
    });
    const { core } = node;
    node.advance(TIMINGS.electionMaxMs);
    expect(core.role).toBe("follower");
    expect(node.step(2, vote(2, 9, 2))).toMatchObject([{ result: "rejected", term: 2 }]);
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [initial, later], false);
    node.drain();
    expect([core.termAt(1), core.configuration]).toEqual([1, later]);
    expect(core.status().votingDisabledReason).toBeNull();
    node.advance(TIMINGS.electionMaxMs);
    expect(core.role).toBe("pre-candidate");
    expect(node.lastTo(4, "preVote")).toBeDefined();
    expect(node.lastTo(5, "preVote")).toBeUndefined();
  });

  it("ends a node's campaign if the node finds corruption in its log", () => {
    const node = new CoreFixture({ log: [1, 1] });
    const { core } = node;
    node.advance(TIMINGS.electionMaxMs);
    expect(core.role).toBe("pre-candidate");
    core.reportLogCorrupt(true);
    expect(core.role).toBe("follower");
    node.advance(10 * TIMINGS.electionMaxMs);
    expect(core.role).toBe("follower");
    expect(node.step(2, vote(2, 2, 1))).toMatchObject([{ result: "rejected" }]);
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [core.configuration], true);
    node.advance(2 * TIMINGS.electionMaxMs);
    expect(core.role).not.toBe("follower");
  });

  it("lets the leader overwrite a follower's entries if corruption has made their terms uncertain", () => {
    // Entries 2 and 3 are corrupt, so the node can only estimate their terms.
    const runs = [
      { firstIndex: 1, term: 1 },
      { firstIndex: 4, term: 2 },
    ];
    const node = new CoreFixture({
      isLogStateKnown: false,
      termRuns: runs,
      lastIndex: 4,
      term: 2,
    });
    node.step(2, append(3, 1, 1, [recordOf(2, 1, 4)]));
    expect(node.appendAction).toEqual({ truncateFrom: 2, appendFrom: 2, installSnapshot: false });
    expect([node.core.termAt(4), node.core.lastIndex]).toEqual([1, 4]);
  });

  it("lets a node vote again once its corrupt log is fully repaired, even if the commit index has not advanced", () => {
    const node = new CoreFixture({ log: [1, 1], minCommitIndexToVote: 2 });
    const { core } = node;
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [core.configuration], false);
    expect(node.step(2, vote(2, 2, 1))).toMatchObject([{ result: "rejected" }]);
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [core.configuration], true);
    expect(node.step(2, vote(3, 2, 1))).toMatchObject([{ result: "granted" }]);
  });
});

describe("CoreStatus.longestContactGapMs", () => {
  it("is the longest time between two messages from the leader in the current term", () => {
    const node = new CoreFixture();
    node.step(2, heartbeat(1, 0));
    for (const [ms, longestMs] of [
      [40, 40],
      [90, 90],
      [60, 90],
    ] as const) {
      node.nowMs += ms;
      node.step(2, heartbeat(1, 0));
      expect(node.core.status().longestContactGapMs).toBe(longestMs);
    }
    node.nowMs += 70;
    node.step(3, heartbeat(2, 0));
    expect(node.core.status().longestContactGapMs).toBe(0);
  });

  it("counts a gap between heartbeats even if the follower started a pre-vote during the gap", () => {
    const node = new CoreFixture();
    node.step(2, heartbeat(1, 0));
    node.advance(TIMINGS.electionMaxMs);
    expect(node.core.role).toBe("pre-candidate");
    node.advance(20);
    node.step(2, heartbeat(1, 0));
    expect(node.core.status().longestContactGapMs).toBe(TIMINGS.electionMaxMs + 20);
  });
});
