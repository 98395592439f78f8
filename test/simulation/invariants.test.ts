/** Every invariant can fail: each is shown what must never be, and says so. */

import { expect, test } from "vitest";
import type { Vote } from "../../src/raft/types.ts";
import {
  configurationOf,
  DoctoredMember,
  DoctoredWorld,
  incarnationOf,
  recordOf,
} from "../support/simulator/fake-observations.ts";
import * as ours from "../support/simulator/invariants/ours.ts";
import * as paper from "../support/simulator/invariants/paper.ts";

function voteFor(id: number): Vote {
  return { id, incarnation: incarnationOf(id), bootId: "b".repeat(32) };
}

test("Figure 3: two leaders in a term are found", () => {
  const world = new DoctoredWorld(paper.figure3);
  expect(world.turned(new DoctoredMember({ role: "leader" }))).toBeNull();
  const found = world.turned(new DoctoredMember({ role: "leader" }), 2);
  expect(found).toBe("Election Safety: nodes 1 and 2 were both elected leader in term 1");
});

test("Votes are durable: a leader by votes that are on no disk is found", () => {
  const world = new DoctoredWorld(paper.durableVotes);
  world.votes.set(1, new Map([[1, [voteFor(1)]]]));
  expect(world.turned(new DoctoredMember({ role: "leader" }))).toContain("1 durable votes of 3");
  world.votes.set(2, new Map([[1, [voteFor(1)]]]));
  expect(world.turned(new DoctoredMember({ role: "leader" }))).toBeNull();
});

test("One vote a term: a second name in a term is found, and a forgotten one", () => {
  const world = new DoctoredWorld(paper.hardState);
  world.votes.set(1, new Map([[3, [voteFor(1)]]]));
  world.hardState = { term: 3, votedFor: voteFor(1) };
  expect(world.synced()).toBeNull();
  world.hardState = { term: 3, votedFor: null };
  expect(world.synced()).toContain("forgot it");
  world.votes.set(1, new Map([[3, [voteFor(1), voteFor(2)]]]));
  expect(world.synced()).toContain("1 (bbbbbbbb) and 2 (bbbbbbbb) in term 3");
});

test.each([
  ["its contents", recordOf(5, 2, 51), recordOf(5, 2, 52)],
  ["its chain", recordOf(5, 2, 51, { bodyHash: "" }), recordOf(5, 2, 52, { bodyHash: "" })],
  ["what is before it", recordOf(5, 2, 51), recordOf(5, 2, 51, { before: recordOf(4, 2, 42) })],
])(
  "Log Matching: two entries of one index and term that differ in %s are found",
  (what, ...two) => {
    const world = new DoctoredWorld(paper.logMatching);
    expect(world.synced()).toBeNull();
    world.conflicts.push(two);
    expect(world.synced()).toBe(`two disks hold entry 5 of term 2 and differ in ${what}`);
  },
);

test("Committed is durable: an entry on a minority of disks is found, on none, and half a record", () => {
  const world = new DoctoredWorld(paper.committedIsDurable);
  const record = recordOf(1, 1, 11);
  const commit = { record, fresh: [record] };
  world.logs.set(1, [record]);
  expect(world.committed(commit)).toContain("on 1 of 3 voters' disks");
  world.logs.set(3, [record]);
  expect(world.committed(commit)).toBeNull();
  expect(world.committed({})).toContain("on no disk");
  expect(world.committed({ ...commit, recordEnd: 4 })).toContain("ends at 4");
});

test("Durable index: what a core counts and its disk does not hold is found", () => {
  const world = new DoctoredWorld(paper.durableIndex);
  world.logs.set(1, [recordOf(1, 1, 11)]);
  const member = new DoctoredMember({ durableIndex: 1, chains: [11, 12] });
  expect(world.turned(member)).toBeNull();
  member.durableIndex = 2;
  expect(world.turned(member)).toContain("its disk holds nothing there");
});

test("Known terms: a core that takes an entry for one of another term is found", () => {
  const world = new DoctoredWorld(ours.knownTerms);
  world.logs.set(1, [recordOf(1, 1, 11), recordOf(2, 2, 12)]);
  const member = new DoctoredMember({ durableIndex: 1, chains: [11, 12] });
  expect(world.turned(member)).toBeNull();
  member.durableIndex = 2;
  expect(world.turned(member)).toBeNull();
  const wrong = "node 1 takes entry 2 for one of term 1; its disk has one of term 2";
  expect(world.sampled(member)).toBe(wrong);
  const started = new DoctoredMember({ durableIndex: 2, chains: [11, 12], areTermsKnown: false });
  expect(world.turned(started)).toBeNull();
  started.areTermsKnown = true;
  expect(world.turned(started)).toBe(wrong);
});

test.each([paper.durableIndex, paper.matchIndex, paper.committedIsDurable])(
  "$name: an entry that cannot be read though nothing is damaged is found",
  (invariant) => {
    const world = new DoctoredWorld(invariant);
    world.logs.set(1, [recordOf(1, 1, 11)]);
    const member = new DoctoredMember({ role: "leader", chains: [11] });
    const countOn = (index: number): void => {
      member.durableIndex = member.commitIndex = index;
      member.matched.set(1, index);
    };
    countOn(1);
    expect(world.turned(member)).toBeNull();
    countOn(2);
    expect(world.turned(member)).toContain("cannot read it, and knows of no damage");
  },
);

test("matchIndex: one that falls is found, and one that is not on that disk", () => {
  const world = new DoctoredWorld(paper.matchIndex);
  world.logs.set(2, [recordOf(1, 1, 11), recordOf(2, 1, 12)]);
  const member = new DoctoredMember({ role: "leader", chains: [11, 12, 13] });
  member.matched.set(2, 2);
  expect(world.turned(member)).toBeNull();
  member.matched.set(2, 3);
  expect(world.turned(member)).toContain("whose disk does not hold it");
  member.matched.set(2, 1);
  expect(world.turned(member)).toContain("from 3 to 1");
});

test("Monotonic term and commitIndex: what falls is found", () => {
  const world = new DoctoredWorld(paper.monotonic);
  const member = new DoctoredMember({ term: 4, commitIndex: 7 });
  expect(world.turned(member)).toBeNull();
  member.term = 3;
  expect(world.turned(member)).toContain("from term 4 to 3");
  member.commitIndex = 6;
  expect(world.turned(member)).toContain("from 7 to 6");
  world.hardState = { term: 4, votedFor: null };
  expect(world.synced()).toBeNull();
  world.hardState = { term: 3, votedFor: null };
  expect(world.synced()).toContain("from term 4 to 3");
});

test("First entry: one that falls is found, and one that no committed trim names", () => {
  const world = new DoctoredWorld(ours.firstEntry);
  const member = new DoctoredMember({ firstEntry: 5 });
  world.committed({ fresh: [recordOf(9, 1, 9, { firstEntry: 5 })] });
  expect(world.turned(member)).toBeNull();
  expect(world.turned(new DoctoredMember(), 2)).toBeNull();
  member.firstEntry = 4;
  expect(world.turned(member)).toContain("lowered its first entry from 5 to 4");
  member.firstEntry = 6;
  expect(world.turned(member)).toContain("before 6 go; committed is 5");
});

test("Session uniqueness: a sequence that comes twice is found, and one that is skipped", () => {
  const world = new DoctoredWorld(paper.sessions);
  const say = (index: number, sequence: number) =>
    world.committed({ fresh: [recordOf(index, 1, index, { sequence })] });
  expect([say(1, 1), say(2, 2)]).toEqual([null, null]);
  expect(say(3, 2)).toContain("again: 3 was next");
  expect(say(4, 4)).toContain("too early: 3 was next");
});

test("One voter at a time: a larger step is found, and one that comes too early", () => {
  const world = new DoctoredWorld(paper.oneVoter);
  const founded = recordOf(1, 2, 11, { configuration: configurationOf(0, 1, 2, 3) });
  world.tip = founded;
  const next = (index: number, term: number, before: typeof founded, ...ids: number[]) => {
    const configuration = configurationOf(index, ...ids);
    world.configurations.push(recordOf(index, term, index, { before, configuration }));
    return world.synced();
  };
  expect(next(2, 2, founded, 1, 2)).toBeNull();
  expect(next(2, 2, founded, 1)).toContain("changes 2 voters at once");
  expect(next(2, 3, founded, 1, 2)).toContain("before an entry of that term was committed");
  const late = recordOf(2, 2, 12, { configuration: configurationOf(2, 1, 2) });
  expect(next(3, 2, late, 1, 2, 3)).toContain("follows 2, which is not committed");
});

test("Bounded memory: too much of anything is found", () => {
  const world = new DoctoredWorld(ours.boundedMemory);
  const sampled = (sizes: DoctoredMember["sizes"]) => world.sampled(new DoctoredMember({ sizes }));
  expect(sampled({ sessions: 64 })).toBeNull();
  expect(sampled({ sessions: 65 })).toContain("65 sessions, at most 64");
  expect(sampled({ held: 5_000 })).toContain("5000 requests held");
});

test("Bounded traffic: a storm is found, and not what a leader appended before and has under way", () => {
  const world = new DoctoredWorld(ours.boundedTraffic);
  const after = (member: DoctoredMember, ms: number, datagramsOut: number) => {
    world.nowMs += ms;
    member.sizes = { connections: 2, datagramsOut };
    return world.sampled(member);
  };
  const follower = new DoctoredMember();
  expect([after(follower, 0, 0), after(follower, 3_000, 500)]).toEqual([null, null]);
  expect(after(follower, 3_000, 100_000)).toContain("sent 99500 datagrams in 3000 ms");
  const leader = new DoctoredMember({ role: "leader", chains: [1] });
  expect(after(leader, 0, 0)).toBeNull();
  leader.commitIndex = 1;
  expect(after(leader, 3_000, 6_000)).toBeNull();
  expect(after(leader, 3_000, 12_000)).toContain("idle, sent 6000 datagrams");
});

test("No key, no effect: what somebody without a key has achieved is found", () => {
  const world = new DoctoredWorld(ours.noKey);
  const said = () => [world.sampled(new DoctoredMember()), world.ended()];
  expect(said()).toEqual([null, null]);
  world.breach = "believed";
  expect(said()).toEqual(["believed", "believed"]);
});
