/** Leader election by the sentences of §5.1, §5.2 and §5.4.1, with pre-vote and withheld votes
 *  (thesis §4.2.3, §9.6). */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import { Cluster } from "../../support/raft/cluster-fixture.ts";
import {
  append,
  heartbeat,
  preVote,
  recordOf,
  Solo,
  vote,
} from "../../support/raft/core-fixture.ts";
import { identityOf, membersOf, TIMINGS } from "../../support/raft/node-fixture.ts";

describe("§5.1 terms", () => {
  it("a leader learns of a newer term from an answer, too", () => {
    const solo = new Solo().lead();
    solo.step(3, { type: "heartbeatReply", term: 9, round: 1, durableIndex: 0, commitIndex: 0 });
    expect([solo.core.role, solo.core.term, solo.core.leader]).toEqual(["follower", 9, null]);
  });

  it("a request with a stale term is refused with the current one", () => {
    const solo = new Solo({ term: 4 });
    expect(solo.step(2, append(3, 0, 0, [3]))).toMatchObject([
      { type: "appendReply", term: 4, result: "conflict" },
    ]);
    expect(solo.step(2, heartbeat(3, 0))).toMatchObject([{ type: "heartbeatReply", term: 4 }]);
    expect(solo.step(2, vote(3, 9, 3))).toMatchObject([
      { type: "voteReply", term: 4, result: "rejected" },
    ]);
    expect(solo.core.leader).toBeNull();
    expect(solo.core.lastIndex).toBe(0);
  });
});

describe("§5.2 leader election", () => {
  it("a leader alone in its cluster leads at once, in a new term after every start", () => {
    const cluster = new Cluster({ voters: [1] });
    cluster.run(10);
    expect([cluster.core(1).role, cluster.core(1).term]).toEqual(["leader", 1]);
    cluster.propose(1);
    expect(cluster.core(1).commitIndex).toBe(2);
    cluster.restart(1);
    cluster.run(10);
    expect([cluster.core(1).term, cluster.core(1).commitIndex]).toEqual([2, 3]);
  });

  it("four of seven, each of whom is needed, elect soon though 30% of all messages are lost", () => {
    const late = Array.from({ length: 2_000 }, (_, seed) => seed).filter((seed) => {
      const cluster = new Cluster({ voters: [1, 2, 3, 4, 5, 6, 7], seed });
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

describe("§5.4.1 election restriction", () => {
  it.each([
    ["a later last term wins, however short the log", vote(9, 1, 6), "granted"],
    ["an earlier last term loses, however long the log", vote(9, 99, 4), "rejected"],
    ["with equal last terms a longer log wins", vote(9, 4, 5), "granted"],
    ["an equal log wins", vote(9, 3, 5), "granted"],
    ["with equal last terms a shorter log loses", vote(9, 2, 5), "rejected"],
  ])("%s", (_, request, answer) => {
    const solo = new Solo({ log: [1, 5, 5] });
    expect(solo.step(2, request)).toMatchObject([{ type: "voteReply", result: answer, term: 9 }]);
  });
});

describe("thesis §9.6 pre-vote", () => {
  it("is refused with the own term, which the asker adopts", () => {
    const solo = new Solo({ term: 8 });
    expect(solo.step(2, preVote(6, 0, 0))).toMatchObject([
      { result: "rejected", term: 8, requestTerm: 6 },
    ]);
    const asker = new Solo({ term: 5 });
    asker.pass(TIMINGS.electionMaxMs);
    asker.step(2, { type: "preVoteReply", term: 8, round: 1, result: "rejected", requestTerm: 6 });
    expect([asker.core.role, asker.core.term]).toEqual(["follower", 8]);
  });

  it.each([
    ["a leader is alive", 1, 2, preVote(2, 1, 1)],
    ["no leader of this term was heard: another may be winning it", 0, 2, preVote(2, 1, 1)],
    ["the asker is no voter", TIMINGS.electionMinMs, 9, preVote(2, 1, 1)],
    ["it is the asker's term that is too old", TIMINGS.electionMinMs, 2, preVote(1, 1, 1)],
  ])("whoever refuses waits on when %s", (_, silentMs, asker, request) => {
    const solo = new Solo({ log: [1, 1] });
    if (silentMs > 0) solo.step(3, heartbeat(1, 0));
    solo.nowMs += silentMs;
    solo.step(asker, request);
    expect(solo.core.role).toBe("follower");
  });

  it("and goes on soon when nothing comes of it, and does not step aside again", () => {
    const solo = new Solo({ id: 2 });
    solo.pass(TIMINGS.electionMaxMs);
    solo.step(1, preVote(1, 0, 0));
    solo.answerLast(1, "preVote");
    expect(solo.core.role).toBe("pre-candidate");
    expect(solo.core.nextDeadlineMs()).toBeLessThanOrEqual(solo.nowMs + TIMINGS.heartbeatMs);
    solo.step(1, preVote(1, 0, 0));
    solo.pass(TIMINGS.heartbeatMs);
    expect([solo.core.role, solo.core.term]).toEqual(["candidate", 1]);
  });
});

describe("thesis §4.2.3 withheld votes", () => {
  it("while a leader is alive neither vote nor pre-vote is given and no term adopted", () => {
    const solo = new Solo();
    solo.step(2, heartbeat(1, 0));
    expect(solo.step(3, preVote(2, 9, 9))).toMatchObject([{ result: "deferred" }]);
    expect(solo.step(3, vote(2, 9, 9))).toMatchObject([{ result: "deferred", term: 1 }]);
    expect([solo.core.term, solo.core.leader]).toEqual([1, 2]);
    solo.nowMs += TIMINGS.electionMinMs;
    expect(solo.step(3, vote(2, 9, 9))).toMatchObject([{ result: "granted", term: 2 }]);
  });

  it("the leader itself is believed when it campaigns: it leads no more", () => {
    const solo = new Solo();
    solo.step(2, heartbeat(1, 0));
    expect(solo.step(identityOf(2, "i2", "b2-again"), preVote(2, 9, 9))).toMatchObject([
      { result: "granted" },
    ]);
  });
});

describe("who answers and who campaigns", () => {
  it("a learner answers by its term and log, and never campaigns", () => {
    const solo = new Solo({ id: 4, learners: [4] });
    expect(solo.step(2, vote(1, 0, 0))).toMatchObject([{ result: "granted" }]);
    solo.pass(10 * TIMINGS.electionMaxMs);
    expect(solo.core.role).toBe("follower");
  });

  it("a candidate that this node's configuration does not know is answered all the same", () => {
    expect(new Solo().step(9, vote(1, 0, 0))).toMatchObject([{ result: "granted" }]);
  });

  it("a damaged node follows and acknowledges, but neither votes nor campaigns until the damage is passed", () => {
    const solo = new Solo({ log: [1, 1], minCommitIndexToVote: 2 });
    expect(solo.core.status().votingDisabledReason).toMatch(/corrupt/);
    expect(solo.step(2, vote(2, 2, 1))).toMatchObject([{ result: "rejected", term: 2 }]);
    solo.pass(TIMINGS.electionMaxMs);
    expect(solo.core.role).toBe("follower");
    expect(solo.step(3, append(3, 2, 1, [3], 3))).toMatchObject([
      { result: "matched", matchIndex: 3 },
    ]);
    expect(solo.core.status().votingDisabledReason).toBeNull();
    solo.pass(TIMINGS.electionMaxMs);
    expect(solo.core.role).toBe("pre-candidate");
  });

  it("a node whose damage may hide other members neither votes nor campaigns before it is healed", () => {
    const founding = { index: 0, members: membersOf([1, 2, 3, 4, 5]) };
    const later = { index: 1, members: membersOf([1, 2, 3, 4]) };
    const configurations = [founding];
    const solo = new Solo({
      configurations,
      isMembershipKnown: false,
      termRuns: [],
      lastIndex: 1,
      term: 1,
    });
    const { core } = solo;
    solo.pass(TIMINGS.electionMaxMs);
    expect(core.role).toBe("follower");
    expect(solo.step(2, vote(2, 9, 2))).toMatchObject([{ result: "rejected", term: 2 }]);
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [founding, later], false);
    solo.settle();
    expect([core.termAt(1), core.configuration]).toEqual([1, later]);
    expect(core.status().votingDisabledReason).toBeNull();
    solo.pass(TIMINGS.electionMaxMs);
    expect(core.role).toBe("pre-candidate");
    expect(solo.lastTo(4, "preVote")).toBeDefined();
    expect(solo.lastTo(5, "preVote")).toBeUndefined();
  });

  it("a node whose truncation reached back behind damage campaigns no more before it is healed", () => {
    const solo = new Solo({ log: [1, 1] });
    const { core } = solo;
    solo.pass(TIMINGS.electionMaxMs);
    expect(core.role).toBe("pre-candidate");
    core.reportLogCorrupt(true);
    expect(core.role).toBe("follower");
    solo.pass(10 * TIMINGS.electionMaxMs);
    expect(core.role).toBe("follower");
    expect(solo.step(2, vote(2, 2, 1))).toMatchObject([{ result: "rejected" }]);
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [core.configuration], true);
    solo.pass(2 * TIMINGS.electionMaxMs);
    expect(core.role).not.toBe("follower");
  });

  it("a term that was guessed, because damage hides the entry, gives way to the leader's", () => {
    // Entries 2 and 3 are hidden, and were of term 2 like entry 4.
    const runs = [
      { firstIndex: 1, term: 1 },
      { firstIndex: 4, term: 2 },
    ];
    const solo = new Solo({ isMembershipKnown: false, termRuns: runs, lastIndex: 4, term: 2 });
    solo.step(2, append(3, 1, 1, [recordOf(2, 1, 4)]));
    expect(solo.order).toEqual({ truncateFrom: 2, appendFrom: 2, installSnapshot: false });
    expect([solo.core.termAt(4), solo.core.lastIndex]).toEqual([1, 4]);
  });

  it("a damaged node votes again once it is whole, though nobody can tell it a commit index", () => {
    const solo = new Solo({ log: [1, 1], minCommitIndexToVote: 2 });
    const { core } = solo;
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [core.configuration], false);
    expect(solo.step(2, vote(2, 2, 1))).toMatchObject([{ result: "rejected" }]);
    core.reportLogRepaired([{ firstIndex: 1, term: 1 }], [core.configuration], true);
    expect(solo.step(2, vote(3, 2, 1))).toMatchObject([{ result: "granted" }]);
  });
});

describe("the longest silence of a leader", () => {
  it("is the longest time between two of its messages, of whatever kind, in its term", () => {
    const solo = new Solo();
    solo.step(2, heartbeat(1, 0));
    for (const [ms, longestMs] of [
      [40, 40],
      [90, 90],
      [60, 90],
    ] as const) {
      solo.nowMs += ms;
      solo.step(2, heartbeat(1, 0));
      expect(solo.core.status().longestContactGapMs).toBe(longestMs);
    }
    solo.nowMs += 70;
    solo.step(3, heartbeat(2, 0));
    expect(solo.core.status().longestContactGapMs).toBe(0);
  });

  it("counts one in which an election was tried and not wanted by the others", () => {
    const solo = new Solo();
    solo.step(2, heartbeat(1, 0));
    solo.pass(TIMINGS.electionMaxMs);
    expect(solo.core.role).toBe("pre-candidate");
    solo.pass(20);
    solo.step(2, heartbeat(1, 0));
    expect(solo.core.status().longestContactGapMs).toBe(TIMINGS.electionMaxMs + 20);
  });
});
