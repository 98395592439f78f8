/** Every invariant can fail: each is shown what must never be, and says so. */

import { expect, test } from "vitest";
import type { Vote } from "../../src/raft/types.ts";
import { configurationOf, FakeReplica, incarnationOf } from "../support/simulator/fake-replica.ts";
import { InvariantFixture, recordOf } from "../support/simulator/invariant-fixture.ts";
import * as ours from "../support/simulator/invariants/implementation.ts";
import * as paper from "../support/simulator/invariants/paper.ts";

function voteFor(id: number): Vote {
  return { id, incarnation: incarnationOf(id), bootId: "b".repeat(32) };
}

test("Figure 3: two leaders in a term are found", () => {
  const world = new InvariantFixture(paper.figure3);
  expect(world.onStateChange(new FakeReplica({ role: "leader" }))).toBeNull();
  const found = world.onStateChange(new FakeReplica({ role: "leader" }), 2);
  expect(found).toBe("Election Safety: nodes 1 and 2 were both elected leader in term 1");
});

test("Votes are durable: a leader by votes that are on no disk is found", () => {
  const world = new InvariantFixture(paper.durableVotes);
  world.votes.set(1, new Map([[1, [voteFor(1)]]]));
  expect(world.onStateChange(new FakeReplica({ role: "leader" }))).toContain(
    "1 durable votes of 3",
  );
  world.votes.set(2, new Map([[1, [voteFor(1)]]]));
  expect(world.onStateChange(new FakeReplica({ role: "leader" }))).toBeNull();
});

test("One vote a term: a second name in a term is found, and a forgotten one", () => {
  const world = new InvariantFixture(paper.oneVotePerTerm);
  world.votes.set(1, new Map([[3, [voteFor(1)]]]));
  world.hardState = { term: 3, votedFor: voteFor(1) };
  expect(world.onSync()).toBeNull();
  world.hardState = { term: 3, votedFor: null };
  expect(world.onSync()).toContain("forgot it");
  world.votes.set(1, new Map([[3, [voteFor(1), voteFor(2)]]]));
  expect(world.onSync()).toContain("1 (bbbbbbbb) and 2 (bbbbbbbb) in term 3");
});

test.each([
  ["its contents", recordOf(5, 2, 51), recordOf(5, 2, 52)],
  ["its chain", recordOf(5, 2, 51, { bodyHash: "" }), recordOf(5, 2, 52, { bodyHash: "" })],
  ["what is before it", recordOf(5, 2, 51), recordOf(5, 2, 51, { previous: recordOf(4, 2, 42) })],
])(
  "Log Matching: two entries of one index and term that differ in %s are found",
  (what, ...two) => {
    const world = new InvariantFixture(paper.logMatching);
    expect(world.onSync()).toBeNull();
    world.conflicts.push(two);
    expect(world.onSync()).toBe(`two disks hold entry 5 of term 2 and differ in ${what}`);
  },
);

test("Committed is durable: an entry on a minority of disks is found, on none, and half a record", () => {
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

test("Durable index: what a core counts and its disk does not hold is found", () => {
  const world = new InvariantFixture(paper.durableIndex);
  world.logs.set(1, [recordOf(1, 1, 11)]);
  const member = new FakeReplica({ durableIndex: 1, checksums: [11, 12] });
  expect(world.onStateChange(member)).toBeNull();
  member.durableIndex = 2;
  expect(world.onStateChange(member)).toContain("its disk holds nothing there");
});

test("Known terms: a core that takes an entry for one of another term is found", () => {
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

test.each([paper.durableIndex, paper.matchIndex, paper.committedIsDurable])(
  "$name: an entry that cannot be read though nothing is damaged is found",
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

test("matchIndex: one that falls is found, and one that is not on that disk", () => {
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

test("Monotonic term and commitIndex: what falls is found", () => {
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

test("First entry: one that falls is found, and one that no committed trim names", () => {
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

test("Session uniqueness: a sequence that comes twice is found, and one that is skipped", () => {
  const world = new InvariantFixture(paper.sessions);
  const say = (index: number, sequence: number) =>
    world.onCommit({ newRecords: [recordOf(index, 1, index, { sequence })] });
  expect([say(1, 1), say(2, 2)]).toEqual([null, null]);
  expect(say(3, 2)).toContain("again: 3 was next");
  expect(say(4, 4)).toContain("too early: 3 was next");
});

test("One voter at a time: a larger step is found, and one that comes too early", () => {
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

test("Bounded memory: too much of anything is found", () => {
  const world = new InvariantFixture(ours.boundedMemory);
  const sampled = (sizes: FakeReplica["sizes"]) => world.onSample(new FakeReplica({ sizes }));
  expect(sampled({ sessions: 64 })).toBeNull();
  expect(sampled({ sessions: 65 })).toContain("65 sessions, at most 64");
  expect(sampled({ held: 5_000 })).toContain("5000 requests held");
});

test("Bounded traffic: a storm is found, and not what a leader appended before and has under way", () => {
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

test("No key, no effect: what somebody without a key has achieved is found", () => {
  const world = new InvariantFixture(ours.attackerHasNoEffect);
  const said = () => [world.onSample(new FakeReplica()), world.onRunEnd()];
  expect(said()).toEqual([null, null]);
  world.securityBreach = "believed";
  expect(said()).toEqual(["believed", "believed"]);
});
