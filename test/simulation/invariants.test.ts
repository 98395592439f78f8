/**
 * Tests that the simulator's invariant checks can fail. Each test gives one check a fake state that
 * violates the invariant, and expects a report.
 */

import { describe, expect, it } from "vitest";
import { RECORD_KIND, type RecordKind } from "../../src/formats/record.ts";
import { encodeChunk } from "../../src/formats/store-log.ts";
import type { TracedMessage } from "../../src/formats/trace/events.ts";
import type { Vote } from "../../src/raft/types.ts";
import { configurationOf, FakeReplica, incarnationOf } from "../support/simulator/fake-replica.ts";
import { InvariantFixture, recordOf } from "../support/simulator/invariant-fixture.ts";
import * as implementation from "../support/simulator/invariants/implementation.ts";
import * as paper from "../support/simulator/invariants/paper.ts";
import { replicaCanStart } from "../support/simulator/invariants/store.ts";
import type { DurableRecord } from "../support/simulator/record-tree.ts";
import { stub } from "../support/stub.ts";

function voteFor(id: number): Vote {
  return { id, incarnation: incarnationOf(id), bootId: "b".repeat(32) };
}

describe("the simulator's check of Raft's safety properties", () => {
  it("reports two leaders in the same term", () => {
    const fixture = new InvariantFixture(paper.figure3);
    expect(fixture.onStateChange(new FakeReplica({ role: "leader" }))).toBeNull();
    const violation = fixture.onStateChange(new FakeReplica({ role: "leader" }), 2);
    expect(violation).toBe("Election Safety: nodes 1 and 2 were both elected leader in term 1");
  });
});

describe("the simulator's check that votes are durable", () => {
  it("reports a leader that was elected before a quorum had persisted their votes", () => {
    const fixture = new InvariantFixture(paper.durableVotes);
    fixture.votes.set(1, new Map([[1, [voteFor(1)]]]));
    expect(fixture.onStateChange(new FakeReplica({ role: "leader" }))).toContain(
      "1 durable votes of 3",
    );
    fixture.votes.set(2, new Map([[1, [voteFor(1)]]]));
    expect(fixture.onStateChange(new FakeReplica({ role: "leader" }))).toBeNull();
  });
});

describe("the simulator's check of one vote per term", () => {
  it("reports a node that forgets its vote or votes for two candidates in the same term", () => {
    const fixture = new InvariantFixture(paper.oneVotePerTerm);
    fixture.votes.set(1, new Map([[3, [voteFor(1)]]]));
    fixture.hardState = { term: 3, votedFor: voteFor(1) };
    expect(fixture.onSync()).toBeNull();
    fixture.hardState = { term: 3, votedFor: null };
    expect(fixture.onSync()).toContain("forgot it");
    fixture.votes.set(1, new Map([[3, [voteFor(1), voteFor(2)]]]));
    expect(fixture.onSync()).toContain("1 (bbbbbbbb) and 2 (bbbbbbbb) in term 3");
  });
});

describe("the simulator's Log Matching check", () => {
  it.each([
    ["its contents", recordOf(5, 2, 51), recordOf(5, 2, 52)],
    ["its checksum", recordOf(5, 2, 51, { bodyHash: "" }), recordOf(5, 2, 52, { bodyHash: "" })],
    [
      "the entries before it",
      recordOf(5, 2, 51),
      recordOf(5, 2, 51, { previous: recordOf(4, 2, 42) }),
    ],
  ])(
    "reports two copies of an entry that have the same index and term but differ (difference: %s)",
    (difference, ...records) => {
      const fixture = new InvariantFixture(paper.logMatching);
      expect(fixture.onSync()).toBeNull();
      fixture.conflicts.push(records);
      expect(fixture.onSync()).toBe(`two disks hold entry 5 of term 2 and differ in ${difference}`);
    },
  );
});

describe("the simulator's check that committed entries are durable", () => {
  it("reports a committed entry that is not stored on a quorum of disks", () => {
    const fixture = new InvariantFixture(paper.committedIsDurable);
    const record = recordOf(1, 1, 11);
    const commit = { record, newRecords: [record] };
    fixture.logs.set(1, [record]);
    expect(fixture.onCommit(commit)).toContain("on 1 of 3 voters' disks");
    fixture.logs.set(3, [record]);
    expect(fixture.onCommit(commit)).toBeNull();
    expect(fixture.onCommit({})).toContain("on no disk");
    expect(fixture.onCommit({ ...commit, recordEnd: 4 })).toContain("ends at 4");
  });
});

describe("the simulator's check of the durable index", () => {
  it("reports a node that considers an entry persisted although the entry is not on its disk", () => {
    const fixture = new InvariantFixture(paper.durableIndex);
    fixture.logs.set(1, [recordOf(1, 1, 11)]);
    const replica = new FakeReplica({ durableIndex: 1, checksums: [11, 12] });
    expect(fixture.onStateChange(replica)).toBeNull();
    replica.durableIndex = 2;
    expect(fixture.onStateChange(replica)).toContain("its disk holds nothing there");
  });

  it("also reports such an entry below a snapshot that is only in memory", () => {
    const fixture = new InvariantFixture(paper.durableIndex);
    fixture.logs.set(1, [recordOf(1, 1, 11)]);
    const below = (durableIndex: number) => new FakeReplica({ baseIndex: 10, durableIndex });
    expect(fixture.onStateChange(below(1))).toBeNull();
    expect(fixture.onStateChange(below(2))).toContain("entry 2 as durable; its disk ends at 1");
    expect(fixture.onStateChange(below(10))).toContain("entry 10 as durable; its disk ends at 1");
    fixture.tip = recordOf(1, 2, 12);
    expect(fixture.onStateChange(below(1))).toContain("its disk has term 1 there instead of 2");
  });
});

describe("the simulator's check of messages", () => {
  /** Returns a fixture in which node 1 has term 1, no vote and one entry on its disk. */
  function createFixture(): InvariantFixture {
    const fixture = new InvariantFixture(paper.durableMessages);
    fixture.hardState = { term: 1, votedFor: null };
    fixture.logs.set(1, [recordOf(1, 1, 11)]);
    return fixture;
  }
  const message = (fields: Partial<TracedMessage>) => stub<TracedMessage>({ term: 1, ...fields });

  it("reports a term that is not on disk, except in a pre-vote", () => {
    const fixture = createFixture();
    expect(fixture.onSend(message({ type: "heartbeat" }))).toBeNull();
    expect(fixture.onSend(message({ type: "preVote", term: 2 }))).toBeNull();
    const violation = "node 1 sends term 2; its disk has term 1";
    expect(fixture.onSend(message({ type: "heartbeat", term: 2 }))).toBe(violation);
  });

  it.each([
    [1, message({ type: "vote" })],
    [2, message({ type: "voteReply", result: "granted" })],
  ])("reports a vote for node %i that is not on disk", (candidate, vote) => {
    const fixture = createFixture();
    fixture.votes.set(1, new Map([[1, [voteFor(3)]]]));
    expect(fixture.onSend(vote)).toContain(
      `votes for node ${candidate} in term 1; its disk has no`,
    );
    fixture.votes.set(1, new Map([[1, [voteFor(candidate)]]]));
    expect(fixture.onSend(vote)).toBeNull();
  });

  it("reports an acknowledged entry that is not on disk, even below a snapshot in memory", () => {
    const fixture = createFixture();
    const ack = (matchIndex: number) =>
      message({ type: "appendReply", result: "matched", matchIndex });
    const installing = new FakeReplica({ baseIndex: 10 });
    expect(fixture.onSend(ack(1), installing)).toBeNull();
    expect(fixture.onSend(ack(2), installing)).toContain(
      "acknowledges entry 2; its disk ends at 1",
    );
    const replaced = new FakeReplica({ termRuns: [{ firstIndex: 1, term: 2 }] });
    expect(fixture.onSend(ack(1), replaced)).toContain("its disk has term 1 there instead of 2");
  });

  it("reports a durable index that the disk has never reached", () => {
    const fixture = createFixture();
    const reply = (durableIndex: number) => message({ type: "heartbeatReply", durableIndex });
    expect(fixture.onSend(reply(2))).toContain("reports entry 2 as durable; its disk ends at 1");
    fixture.onSync();
    fixture.logs.set(1, []);
    expect(fixture.onSend(reply(1))).toBeNull();
  });
});

describe("the simulator's check of entry terms", () => {
  it("reports an entry whose term in a node's memory differs from its term on disk", () => {
    const fixture = new InvariantFixture(implementation.knownTerms);
    fixture.logs.set(1, [recordOf(1, 1, 11), recordOf(2, 2, 12)]);
    const replica = new FakeReplica({ durableIndex: 1, checksums: [11, 12] });
    expect(fixture.onStateChange(replica)).toBeNull();
    replica.durableIndex = 2;
    expect(fixture.onStateChange(replica)).toBeNull();
    const violation =
      "node 1 believes that entry 2 has term 1, but on its disk the entry has term 2";
    expect(fixture.onSample(replica)).toBe(violation);
    const started = new FakeReplica({
      durableIndex: 2,
      checksums: [11, 12],
      isLogStateKnown: false,
    });
    expect(fixture.onStateChange(started)).toBeNull();
    started.isLogStateKnown = true;
    expect(fixture.onStateChange(started)).toBe(violation);
  });
});

describe("a simulator check that reads a node's log", () => {
  it.each([paper.durableIndex, paper.matchIndex, paper.committedIsDurable])(
    "fails if a node has an unreadable entry without knowing of any corruption (check: $name)",
    (invariant) => {
      const fixture = new InvariantFixture(invariant);
      fixture.logs.set(1, [recordOf(1, 1, 11)]);
      const replica = new FakeReplica({ role: "leader", checksums: [11] });
      const advanceTo = (index: number): void => {
        replica.durableIndex = replica.commitIndex = index;
        replica.matchIndexes.set(1, index);
      };
      advanceTo(1);
      expect(fixture.onStateChange(replica)).toBeNull();
      advanceTo(2);
      expect(fixture.onStateChange(replica)).toContain(
        "cannot read it, and knows of no corruption",
      );
    },
  );
});

describe("the simulator's matchIndex check", () => {
  it("reports a matchIndex that decreases, or whose entry is not on the follower's disk", () => {
    const fixture = new InvariantFixture(paper.matchIndex);
    fixture.logs.set(2, [recordOf(1, 1, 11), recordOf(2, 1, 12)]);
    const replica = new FakeReplica({ role: "leader", checksums: [11, 12, 13] });
    replica.matchIndexes.set(2, 2);
    expect(fixture.onStateChange(replica)).toBeNull();
    replica.matchIndexes.set(2, 3);
    expect(fixture.onStateChange(replica)).toContain("whose disk does not hold it");
    replica.matchIndexes.set(2, 1);
    expect(fixture.onStateChange(replica)).toContain("from 3 to 1");
  });
});

describe("the simulator's monotonicity check", () => {
  it("reports a term or commit index that decreases", () => {
    const fixture = new InvariantFixture(paper.monotonic);
    const replica = new FakeReplica({ term: 4, commitIndex: 7 });
    expect(fixture.onStateChange(replica)).toBeNull();
    replica.term = 3;
    expect(fixture.onStateChange(replica)).toContain("from term 4 to 3");
    replica.commitIndex = 6;
    expect(fixture.onStateChange(replica)).toContain("from 7 to 6");
    fixture.hardState = { term: 4, votedFor: null };
    expect(fixture.onSync()).toBeNull();
    fixture.hardState = { term: 3, votedFor: null };
    expect(fixture.onSync()).toContain("from term 4 to 3");
  });
});

describe("the simulator's check of log trimming", () => {
  it("reports a node that trims too many entries or moves its first index backward", () => {
    const fixture = new InvariantFixture(implementation.firstEntry);
    const replica = new FakeReplica({ firstReadableIndex: 5 });
    fixture.onCommit({ newRecords: [recordOf(9, 1, 9, { firstEntry: 5 })] });
    expect(fixture.onStateChange(replica)).toBeNull();
    expect(fixture.onStateChange(new FakeReplica(), 2)).toBeNull();
    replica.firstReadableIndex = 4;
    expect(fixture.onStateChange(replica)).toContain("lowered its first entry from 5 to 4");
    replica.firstReadableIndex = 6;
    expect(fixture.onStateChange(replica)).toContain("before 6, but committed trims reach only 5");
  });
});

describe("the simulator's check of client sessions", () => {
  it("reports a repeated or skipped sequence number", () => {
    const fixture = new InvariantFixture(paper.sessions);
    const commitSequence = (index: number, sequence: number) =>
      fixture.onCommit({ newRecords: [recordOf(index, 1, index, { sequence })] });
    expect([commitSequence(1, 1), commitSequence(2, 2)]).toEqual([null, null]);
    expect(commitSequence(3, 2)).toContain("is a duplicate (expected 3)");
    expect(commitSequence(4, 4)).toContain("leaves a gap (expected 3)");
  });
});

describe("the simulator's check of membership changes", () => {
  it("reports a leader that changes two voters at once, overlaps two changes, or makes a change before committing in its term", () => {
    const fixture = new InvariantFixture(paper.singleVoterChange);
    const initial = recordOf(1, 2, 11, { configuration: configurationOf(0, 1, 2, 3) });
    fixture.tip = initial;
    const next = (index: number, term: number, before: typeof initial, ...ids: number[]) => {
      const configuration = configurationOf(index, ...ids);
      fixture.configurations.push(
        recordOf(index, term, index, { previous: before, configuration }),
      );
      return fixture.onSync();
    };
    expect(next(2, 2, initial, 1, 2)).toBeNull();
    expect(next(2, 2, initial, 1)).toContain("changes 2 voters at once");
    expect(next(2, 3, initial, 1, 2)).toContain("before an entry of that term was committed");
    const late = recordOf(2, 2, 12, { configuration: configurationOf(2, 1, 2) });
    expect(next(3, 2, late, 1, 2, 3)).toContain("follows 2, which is not committed");
  });
});

describe("the simulator's check that memory is bounded", () => {
  it("reports a node with too many client sessions or too many waiting requests", () => {
    const fixture = new InvariantFixture(implementation.boundedMemory);
    const sampled = (sizes: FakeReplica["sizes"]) => fixture.onSample(new FakeReplica({ sizes }));
    expect(sampled({ sessions: 64 })).toBeNull();
    expect(sampled({ sessions: 65 })).toContain("65 sessions, at most 64");
    expect(sampled({ held: 5_000 })).toContain("5000 requests held");
  });
});

describe("the simulator's check that network traffic is bounded", () => {
  it("reports a node that sends far more datagrams than replication requires", () => {
    const fixture = new InvariantFixture(implementation.boundedTraffic);
    const sampleAfter = (replica: FakeReplica, ms: number, datagramsOut: number) => {
      fixture.nowMs += ms;
      replica.sizes = { connections: 2, datagramsOut };
      return fixture.onSample(replica);
    };
    const follower = new FakeReplica();
    expect([sampleAfter(follower, 0, 0), sampleAfter(follower, 3_000, 500)]).toEqual([null, null]);
    expect(sampleAfter(follower, 3_000, 100_000)).toContain("sent 99500 datagrams in 3000 ms");
    for (const role of ["leader", "follower"] as const) {
      const replica = new FakeReplica({ role, checksums: [1] });
      expect(sampleAfter(replica, 0, 0)).toBeNull();
      replica.commitIndex = 1;
      expect(sampleAfter(replica, 3_000, 6_000)).toBeNull();
      expect(sampleAfter(replica, 3_000, 12_000)).toContain("idle, sent 6000 datagrams");
    }
  });
});

describe("the simulator's check that an attacker has no effect", () => {
  it("fails the run if an attack succeeds, for example if a node accepts a forged datagram", () => {
    const fixture = new InvariantFixture(implementation.attackerHasNoEffect);
    const violations = () => [fixture.onSample(new FakeReplica()), fixture.onRunEnd()];
    expect(violations()).toEqual([null, null]);
    fixture.securityBreach = "accepted a forged datagram";
    expect(violations()).toEqual(["accepted a forged datagram", "accepted a forged datagram"]);
  });
});

describe("the simulator's check that a new replica can start", () => {
  const ofKind = (kind: RecordKind, record: DurableRecord): DurableRecord => {
    return { ...record, header: { ...record.header, kind } };
  };
  const command = ofKind(RECORD_KIND.command, recordOf(2, 1, 2));
  const snapshot = (lastIncludedIndex: number) => {
    const declaration = { attemptId: 7, lastIncludedIndex, bytes: 20, revision: 2 };
    return recordOf(5, 1, 5, { storeControl: { snapshot: declaration } });
  };
  const trim = (firstEntry: number) => recordOf(6, 1, 6, { firstEntry });
  const chunk = (index: number, counter: number): DurableRecord => {
    const bytes = encodeChunk({ attemptId: 7, counter, content: new Uint8Array(10) });
    return ofKind(
      RECORD_KIND.chunk,
      recordOf(index, 1, index, { storePayloads: [{ index, bytes }] }),
    );
  };
  const check = (...newRecords: DurableRecord[]) =>
    new InvariantFixture(replicaCanStart).onCommit({ newRecords: [command, ...newRecords] });

  it("reports a trim that passes the latest snapshot", () => {
    expect(check(chunk(3, 0), chunk(4, 1), snapshot(2), trim(3))).toBeNull();
    expect(check(chunk(3, 0), chunk(4, 1), snapshot(2), trim(4))).toContain("needs those from 3");
    expect(check(trim(3))).toContain("needs those from 2");
  });

  it("reports a snapshot with a chunk that is missing, only repeated, or may be trimmed", () => {
    expect(check(chunk(3, 0), snapshot(2))).toContain("chunks [0] with 10 bytes");
    expect(check(chunk(3, 0), chunk(4, 0), snapshot(2))).toContain("chunks [0] with 10 bytes");
    expect(check(chunk(3, 0), chunk(4, 1), snapshot(3))).toContain("chunks [1]");
  });
});
