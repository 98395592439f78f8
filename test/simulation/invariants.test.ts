/**
 * Tests that the simulator's invariant checks can fail. Each test gives one check a fake state that
 * violates the invariant, and expects a report.
 */

import { describe, expect, it } from "vitest";
import type { Vote } from "../../src/raft/types.ts";
import { configurationOf, FakeReplica, incarnationOf } from "../support/simulator/fake-replica.ts";
import { InvariantFixture, recordOf } from "../support/simulator/invariant-fixture.ts";
import * as ours from "../support/simulator/invariants/implementation.ts";
import * as paper from "../support/simulator/invariants/paper.ts";

function voteFor(id: number): Vote {
  return { id, incarnation: incarnationOf(id), bootId: "b".repeat(32) };
}

describe("the Figure 3 invariants", () => {
  it("report two leaders in the same term", () => {
    const world = new InvariantFixture(paper.figure3);
    expect(world.onStateChange(new FakeReplica({ role: "leader" }))).toBeNull();
    const found = world.onStateChange(new FakeReplica({ role: "leader" }), 2);
    expect(found).toBe("Election Safety: nodes 1 and 2 were both elected leader in term 1");
  });
});

describe("the durable votes invariant", () => {
  it("reports a leader whose votes are not on the disks of a quorum", () => {
    const world = new InvariantFixture(paper.durableVotes);
    world.votes.set(1, new Map([[1, [voteFor(1)]]]));
    expect(world.onStateChange(new FakeReplica({ role: "leader" }))).toContain(
      "1 durable votes of 3",
    );
    world.votes.set(2, new Map([[1, [voteFor(1)]]]));
    expect(world.onStateChange(new FakeReplica({ role: "leader" }))).toBeNull();
  });
});

describe("the one vote per term invariant", () => {
  it("reports a forgotten vote, and votes for two candidates in the same term", () => {
    const world = new InvariantFixture(paper.oneVotePerTerm);
    world.votes.set(1, new Map([[3, [voteFor(1)]]]));
    world.hardState = { term: 3, votedFor: voteFor(1) };
    expect(world.onSync()).toBeNull();
    world.hardState = { term: 3, votedFor: null };
    expect(world.onSync()).toContain("forgot it");
    world.votes.set(1, new Map([[3, [voteFor(1), voteFor(2)]]]));
    expect(world.onSync()).toContain("1 (bbbbbbbb) and 2 (bbbbbbbb) in term 3");
  });
});

describe("the Log Matching invariant", () => {
  it.each([
    ["its contents", recordOf(5, 2, 51), recordOf(5, 2, 52)],
    ["its chain", recordOf(5, 2, 51, { bodyHash: "" }), recordOf(5, 2, 52, { bodyHash: "" })],
    ["what is before it", recordOf(5, 2, 51), recordOf(5, 2, 51, { previous: recordOf(4, 2, 42) })],
  ])("reports two entries with the same index and term that differ in %s", (what, ...two) => {
    const world = new InvariantFixture(paper.logMatching);
    expect(world.onSync()).toBeNull();
    world.conflicts.push(two);
    expect(world.onSync()).toBe(`two disks hold entry 5 of term 2 and differ in ${what}`);
  });
});

describe("the invariant that committed entries are durable", () => {
  it("reports a committed entry that is not on a quorum of disks, and a partly committed record", () => {
    const world = new InvariantFixture(paper.committedIsDurable);
    const record = recordOf(1, 1, 11);
    const commit = { record, newRecords: [record] };
    world.logs.set(1, [record]);
    expect(world.onCommit(commit)).toContain("on 1 of 3 voters' disks");
    world.logs.set(3, [record]);
    expect(world.onCommit(commit)).toBeNull();
    expect(world.onCommit({})).toContain("on no disk");
    expect(world.onCommit({ ...commit, recordEnd: 4 })).toContain("ends at 4");
  });
});

describe("the durable index invariant", () => {
  it("reports a durable index whose entry is not on the node's disk", () => {
    const world = new InvariantFixture(paper.durableIndex);
    world.logs.set(1, [recordOf(1, 1, 11)]);
    const member = new FakeReplica({ durableIndex: 1, checksums: [11, 12] });
    expect(world.onStateChange(member)).toBeNull();
    member.durableIndex = 2;
    expect(world.onStateChange(member)).toContain("its disk holds nothing there");
  });
});

describe("the known terms invariant", () => {
  it("reports an entry whose term in the core differs from its term on disk", () => {
    const world = new InvariantFixture(ours.knownTerms);
    world.logs.set(1, [recordOf(1, 1, 11), recordOf(2, 2, 12)]);
    const member = new FakeReplica({ durableIndex: 1, checksums: [11, 12] });
    expect(world.onStateChange(member)).toBeNull();
    member.durableIndex = 2;
    expect(world.onStateChange(member)).toBeNull();
    const wrong = "node 1 takes entry 2 for one of term 1; its disk has one of term 2";
    expect(world.onSample(member)).toBe(wrong);
    const started = new FakeReplica({ durableIndex: 2, checksums: [11, 12], areTermsKnown: false });
    expect(world.onStateChange(started)).toBeNull();
    started.areTermsKnown = true;
    expect(world.onStateChange(started)).toBe(wrong);
  });
});

describe("an invariant that reads the log", () => {
  it.each([paper.durableIndex, paper.matchIndex, paper.committedIsDurable])(
    "reports an unreadable entry if no corruption is known ($name)",
    (invariant) => {
      const world = new InvariantFixture(invariant);
      world.logs.set(1, [recordOf(1, 1, 11)]);
      const member = new FakeReplica({ role: "leader", checksums: [11] });
      const countOn = (index: number): void => {
        member.durableIndex = member.commitIndex = index;
        member.matchIndexes.set(1, index);
      };
      countOn(1);
      expect(world.onStateChange(member)).toBeNull();
      countOn(2);
      expect(world.onStateChange(member)).toContain("cannot read it, and knows of no damage");
    },
  );
});

describe("the matchIndex invariant", () => {
  it("reports a matchIndex that decreases, or whose entry is not on the follower's disk", () => {
    const world = new InvariantFixture(paper.matchIndex);
    world.logs.set(2, [recordOf(1, 1, 11), recordOf(2, 1, 12)]);
    const member = new FakeReplica({ role: "leader", checksums: [11, 12, 13] });
    member.matchIndexes.set(2, 2);
    expect(world.onStateChange(member)).toBeNull();
    member.matchIndexes.set(2, 3);
    expect(world.onStateChange(member)).toContain("whose disk does not hold it");
    member.matchIndexes.set(2, 1);
    expect(world.onStateChange(member)).toContain("from 3 to 1");
  });
});

describe("the monotonicity invariant", () => {
  it("reports a term or commit index that decreases", () => {
    const world = new InvariantFixture(paper.monotonic);
    const member = new FakeReplica({ term: 4, commitIndex: 7 });
    expect(world.onStateChange(member)).toBeNull();
    member.term = 3;
    expect(world.onStateChange(member)).toContain("from term 4 to 3");
    member.commitIndex = 6;
    expect(world.onStateChange(member)).toContain("from 7 to 6");
    world.hardState = { term: 4, votedFor: null };
    expect(world.onSync()).toBeNull();
    world.hardState = { term: 3, votedFor: null };
    expect(world.onSync()).toContain("from term 4 to 3");
  });
});

describe("the first entry invariant", () => {
  it("reports a first index that decreases, or that is beyond the last committed trim", () => {
    const world = new InvariantFixture(ours.firstEntry);
    const member = new FakeReplica({ firstEntry: 5 });
    world.onCommit({ newRecords: [recordOf(9, 1, 9, { firstEntry: 5 })] });
    expect(world.onStateChange(member)).toBeNull();
    expect(world.onStateChange(new FakeReplica(), 2)).toBeNull();
    member.firstEntry = 4;
    expect(world.onStateChange(member)).toContain("lowered its first entry from 5 to 4");
    member.firstEntry = 6;
    expect(world.onStateChange(member)).toContain("before 6 go; committed is 5");
  });
});

describe("the session invariant", () => {
  it("reports a repeated or skipped sequence number", () => {
    const world = new InvariantFixture(paper.sessions);
    const say = (index: number, sequence: number) =>
      world.onCommit({ newRecords: [recordOf(index, 1, index, { sequence })] });
    expect([say(1, 1), say(2, 2)]).toEqual([null, null]);
    expect(say(3, 2)).toContain("again: 3 was next");
    expect(say(4, 4)).toContain("too early: 3 was next");
  });
});

describe("the invariant for membership changes", () => {
  it("reports a change of two voters at once, and a change that the leader makes too early", () => {
    const world = new InvariantFixture(paper.singleVoterChange);
    const founded = recordOf(1, 2, 11, { configuration: configurationOf(0, 1, 2, 3) });
    world.tip = founded;
    const next = (index: number, term: number, before: typeof founded, ...ids: number[]) => {
      const configuration = configurationOf(index, ...ids);
      world.configurations.push(recordOf(index, term, index, { previous: before, configuration }));
      return world.onSync();
    };
    expect(next(2, 2, founded, 1, 2)).toBeNull();
    expect(next(2, 2, founded, 1)).toContain("changes 2 voters at once");
    expect(next(2, 3, founded, 1, 2)).toContain("before an entry of that term was committed");
    const late = recordOf(2, 2, 12, { configuration: configurationOf(2, 1, 2) });
    expect(next(3, 2, late, 1, 2, 3)).toContain("follows 2, which is not committed");
  });
});

describe("the bounded memory invariant", () => {
  it("reports too many sessions or too many held requests", () => {
    const world = new InvariantFixture(ours.boundedMemory);
    const sampled = (sizes: FakeReplica["sizes"]) => world.onSample(new FakeReplica({ sizes }));
    expect(sampled({ sessions: 64 })).toBeNull();
    expect(sampled({ sessions: 65 })).toContain("65 sessions, at most 64");
    expect(sampled({ held: 5_000 })).toContain("5000 requests held");
  });
});

describe("the bounded traffic invariant", () => {
  it("reports a flood of datagrams, but allows for the traffic of entries that were in flight", () => {
    const world = new InvariantFixture(ours.boundedTraffic);
    const after = (member: FakeReplica, ms: number, datagramsOut: number) => {
      world.nowMs += ms;
      member.sizes = { connections: 2, datagramsOut };
      return world.onSample(member);
    };
    const follower = new FakeReplica();
    expect([after(follower, 0, 0), after(follower, 3_000, 500)]).toEqual([null, null]);
    expect(after(follower, 3_000, 100_000)).toContain("sent 99500 datagrams in 3000 ms");
    const leader = new FakeReplica({ role: "leader", checksums: [1] });
    expect(after(leader, 0, 0)).toBeNull();
    leader.commitIndex = 1;
    expect(after(leader, 3_000, 6_000)).toBeNull();
    expect(after(leader, 3_000, 12_000)).toContain("idle, sent 6000 datagrams");
  });
});

describe("the invariant that an attacker has no effect", () => {
  it("reports a security breach during a run and at its end", () => {
    const world = new InvariantFixture(ours.attackerHasNoEffect);
    const said = () => [world.onSample(new FakeReplica()), world.onRunEnd()];
    expect(said()).toEqual([null, null]);
    world.securityBreach = "accepted a forged datagram";
    expect(said()).toEqual(["accepted a forged datagram", "accepted a forged datagram"]);
  });
});
