/** Where bytes meet outlines: a follower verifies, compares chains, keeps what the core says. */

import { describe, expect, it } from "vitest";
import { DivergenceCheck } from "../../../src/node/replica/divergence-check.ts";
import { validateRaftFrame } from "../../../src/node/replica/frame-validation.ts";
import {
  Replication,
  type ReplicationDependencies,
} from "../../../src/node/replica/replication.ts";
import { encodeMembers } from "../../../src/protocol/control-command.ts";
import type { Frame } from "../../../src/protocol/frames.ts";
import {
  checksumSeed,
  encodePayloads,
  encodeRecord,
  NO_CLIENT,
  RECORD_KIND,
} from "../../../src/protocol/record.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { RaftMessage } from "../../../src/raft/messages.ts";
import type { AppendAction } from "../../../src/raft/types.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
} from "../../../src/storage/log/segment-header.ts";
import type { LogStore } from "../../../src/storage/log/store.ts";
import type { Connection } from "../../../src/transport/types.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import { ReplicaFixture, type SentFrame } from "../../support/fuzz/replica-fixture.ts";
import {
  append as appendMessage,
  snapshot as snapshotMessage,
} from "../../support/raft/core-fixture.ts";
import { createLogFixture } from "../../support/storage/log-fixture.ts";
import { stub } from "../../support/stub.ts";

const PEER = { id: 2, incarnation: "22".repeat(16), bootId: "bb".repeat(16) };
const SEED = checksumSeed("ab".repeat(16));

function record(
  firstIndex: number,
  term: number,
  text: string,
  chainBefore: number,
  members = false,
): Uint8Array {
  const payload = members
    ? encodeMembers([{ id: 1, incarnation: "11".repeat(16), role: "voter" }])
    : new TextEncoder().encode(text);
  const kind = members ? RECORD_KIND.configuration : RECORD_KIND.user;
  const fields = { firstIndex, term, kind, timeMs: 0, clientId: NO_CLIENT, firstSequence: 1 };
  return encodeRecord(fields, encodePayloads([payload]), chainBefore);
}

const chainOf = (bytes: Uint8Array): number =>
  new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);

/** A follower that holds `held`, one entry a record, and a core that answers `order`. */
function follower(
  held: readonly Uint8Array[],
  terms: readonly number[],
  order: AppendAction | null,
) {
  const stepped: { message: RaftMessage; differsAt: number | null | undefined }[] = [];
  const done: string[] = [];
  const core = {
    lastIndex: held.length,
    commitIndex: held.length,
    areTermsKnown: true,
    termAt: (index: number) => (index === 0 ? 0 : terms[index - 1]),
    step(_: unknown, message: RaftMessage, __: number, differsAt?: number | null) {
      stepped.push({ message, differsAt });
      return order;
    },
  };
  const log = {
    lastIndex: held.length,
    lastChecksum: held.length === 0 ? SEED : chainOf(held.at(-1) ?? new Uint8Array(8)),
    checksumAt: (index: number) => {
      const bytes = held[index - 1];
      return bytes === undefined ? undefined : { checksum: chainOf(bytes), lastIndex: index };
    },
    read: (index: number) => {
      const bytes = held[index - 1];
      return bytes === undefined ? null : { bytes, firstIndex: index, lastIndex: index };
    },
    isReadPending: () => false,
    truncate: (index: number, chain: number) => done.push(`truncate ${index} behind ${chain}`),
    append: (bytes: Uint8Array) => done.push(`append ${bytes.length}`),
    trimBefore: (firstEntry: number) => done.push(`let go before ${firstEntry}`),
  };
  return { core: core as unknown as Core, log: log as unknown as LogStore, stepped, done };
}

function append(
  prevIndex: number,
  prevTerm: number,
  prevChecksum: number,
  records: readonly Uint8Array[],
): Extract<Frame, { type: "raft" }> {
  const bytes = new Uint8Array(records.flatMap((one) => [...one]));
  return {
    type: "raft",
    message: appendMessage(2, prevIndex, prevTerm, []),
    prevChecksum,
    bytes,
  };
}

function take({ core, log }: ReturnType<typeof follower>, frame: ReturnType<typeof append>) {
  if (frame.message.type !== "append") throw new Error("an append");
  const replication = new Replication(stub<ReplicationDependencies>({ core, log }));
  return replication.handleAppendEntries(PEER, frame, frame.message, 0);
}

const first = record(1, 1, "one", SEED);
const second = record(2, 1, "two", chainOf(first));
const otherSecond = record(2, 1, "other", chainOf(first));
const third = record(3, 2, "three", chainOf(second));
const KEEP_ALL: AppendAction = { truncateFrom: null, appendFrom: 1, installSnapshot: false };
const TRUNCATES: AppendAction = { truncateFrom: 2, appendFrom: 2, installSnapshot: false };

describe("a follower's append", () => {
  it("hands the core the outline of the records, and a configuration's members", () => {
    const world = follower([], [], KEEP_ALL);
    const configuration = record(2, 1, "", chainOf(first), true);
    take(world, append(0, 0, SEED, [first, configuration]));
    expect(world.stepped[0]?.message).toMatchObject({
      records: [
        { firstIndex: 1, lastIndex: 1, term: 1 },
        { firstIndex: 2, lastIndex: 2, term: 1, members: [{ id: 1, role: "voter" }] },
      ],
    });
    expect(world.done).toEqual([`append ${first.length + configuration.length}`]);
  });

  it("truncates before it appends, and appends from where the core says only", () => {
    const world = follower([first, otherSecond], [1, 1], { ...TRUNCATES, appendFrom: 3 });
    take(world, append(0, 0, SEED, [first, second, third]));
    expect(world.done).toEqual([`truncate 2 behind ${chainOf(first)}`, `append ${third.length}`]);
  });

  it("truncates at the message's first record behind the chain that the message names", () => {
    const world = follower([first, otherSecond], [1, 1], TRUNCATES);
    take(world, append(1, 1, chainOf(first), [second]));
    expect(world.done).toEqual([`truncate 2 behind ${chainOf(first)}`, `append ${second.length}`]);
  });

  it("changes nothing when the records do not chain among themselves: damage at the sender", () => {
    const world = follower([], [], KEEP_ALL);
    const rotten = second.slice();
    rotten[70] = (rotten[70] ?? 0) ^ 1;
    expect(take(world, append(0, 0, SEED, [first, rotten]))).not.toBeNull();
    expect(world.stepped).toEqual([]);
    expect(world.done).toEqual([]);
  });

  const agrees = append(0, 0, SEED, [first, second]);
  it.each([
    ["where (index, term) agree and the chain does not", 1, agrees, 1],
    ["... also without any record", 1, append(1, 1, chainOf(first), []), 1],
    ["not where the term is another one: that is a conflict, and it truncates", 2, agrees, null],
  ])("tells the core of divergence %s", (_, term, frame, differsAt) => {
    const world = follower([record(1, term, "ONE", SEED)], [term], null);
    take(world, frame);
    expect(world.stepped[0]?.differsAt).toBe(differsAt);
  });
});

describe("a node that remembers wrong terms", () => {
  const WRONG = /entry \d is stored with term \d, but the log's metadata says term \d/;
  it("ends before it truncates: the record is the leader's own, only the memory differs", () => {
    const world = follower([first, second, third], [1, 1, 1], TRUNCATES);
    expect(() => take(world, append(1, 1, chainOf(first), [second, third]))).toThrow(WRONG);
    expect([world.stepped, world.done]).toEqual([[], []]);
  });

  it("ends before it refuses what follows an entry that it holds", () => {
    const world = follower([first, second, third], [1, 1, 1], null);
    expect(() => take(world, append(3, 2, chainOf(third), []))).toThrow(WRONG);
    expect(world.stepped).toEqual([]);
  });

  it("truncates all the same while damage hides entries: their terms are a guess", () => {
    const world = follower([first, second, third], [1, 1, 1], TRUNCATES);
    Object.assign(world.core, { areTermsKnown: false });
    take(world, append(1, 1, chainOf(first), [second, third]));
    expect(world.done[0]).toBe(`truncate 2 behind ${chainOf(first)}`);
  });

  it("ends as a leader before it sends a record, or a term in front of one, or compares", () => {
    const held = [first, second, third];
    const wrong = (terms: readonly number[], fromIndex: number) => () => {
      const { core, log } = follower(held, terms, null);
      const leads = Object.assign(core, { role: "leader", term: 2, reportSent: () => {} });
      const order = { to: 2, term: 2, round: 7, fromIndex, maxBytes: 1_024, commitIndex: 1 };
      const deps = stub<ReplicationDependencies>({ core: leads, log });
      new Replication(deps).sendAppendEntries(order, undefined, 5);
    };
    expect(wrong([1, 1, 2], 3)).not.toThrow();
    expect(wrong([1, 1, 1], 3)).toThrow(WRONG);
    expect(wrong([2, 2, 2], 1)).toThrow(WRONG);
    expect(wrong([1, 0, 2], 3)).toThrow(WRONG);
    expect(wrong([1, 1, 1], 4)).toThrow(WRONG);
    const { core, log } = follower(held, [1, 1, 1], null);
    const check = { type: "logChecksum", index: 3, term: 2, checksum: chainOf(third) } as const;
    expect(() => new DivergenceCheck(core, log).isDivergent(check)).toThrow(WRONG);
  });
});

describe("a leader's send order", () => {
  const order = { to: 2, term: 2, round: 7, fromIndex: 2, maxBytes: 1 << 20, commitIndex: 1 };

  /** What follows from it: the frames, what the core is told, and what was read of the log. */
  function fulfil(change = {}, { term = 2, datagramBytes = 1_200, isMet = true } = {}) {
    const [told, frames, read]: [unknown[], unknown[], unknown[]] = [[], [], []];
    const deps = stub<ReplicationDependencies>({
      core: {
        role: "leader",
        term,
        termAt: () => 1,
        reportSent: (...sent: unknown[]) => told.push(sent),
      },
      log: {
        lastIndex: 3,
        read: (index: number, bytesMax: number) => {
          read.push(index, bytesMax);
          return { bytes: second, firstIndex: 2, lastIndex: 2, prevChecksum: 9 };
        },
        checksumAt: (index: number) => ({ checksum: 77, lastIndex: index }),
      },
      endpoint: {
        send: (_, frame, isBackground) => frames.push({ ...frame, isBackground }),
      },
      maxDatagramBytes: () => datagramBytes,
    });
    const connection = isMet ? ({ remote: {} } as Connection) : undefined;
    const replication = new Replication(deps);
    replication.sendAppendEntries({ ...order, ...change }, connection, 5);
    return { told, frames, read };
  }

  it("becomes one frame, and the core learns what really went out", () => {
    const { told, frames } = fulfil();
    const message = { prevLogIndex: 1, prevLogTerm: 1, round: 7 };
    expect(frames).toMatchObject([{ type: "raft", prevChecksum: 9, message, bytes: second }]);
    expect(told).toEqual([[2, 2, 1, 2, second.length, 5]]);
  });

  it.each([
    ["takes what a datagram holds", 1, 1_200, 1_040, false],
    ["takes more of what is committed already, which nobody waits for", 2, 1_200, 32_768, true],
    ["... and what a large datagram holds", 2, 60_000, 59_840, true],
  ])("%s", (_, commitIndex, datagramBytes, bytesMax, isBackground) => {
    const { frames, read } = fulfil({ commitIndex }, { datagramBytes });
    expect([read, frames]).toMatchObject([[2, bytesMax], [{ isBackground }]]);
  });

  it("is dropped when the term has passed", () => {
    expect(fulfil({}, { term: 3 })).toEqual({ told: [], frames: [], read: [] });
  });

  it("beyond the log becomes an empty probe with the chain at prevIndex", () => {
    const { told, frames } = fulfil({ fromIndex: 4 });
    expect(frames).toMatchObject([{ prevChecksum: 77, message: { prevLogIndex: 3 } }]);
    expect(told).toEqual([[2, 2, 3, 3, 0, 5]]);
  });

  it("without a connection counts as an unanswered probe, so that the core tries again later", () => {
    const { told, frames } = fulfil({}, { isMet: false });
    expect([frames, told.length]).toEqual([[], 1]);
  });
});

describe("the comparison of committed chains", () => {
  it("sees a difference only where both know the index committed", () => {
    const { core, log } = follower([first, second], [1, 1], null);
    const check = new DivergenceCheck(core, log);
    const at = (index: number, chain: number) =>
      ({ type: "logChecksum", index, term: 1, checksum: chain }) as const;
    expect(check.isDivergent(at(2, chainOf(second)))).toBe(false);
    expect(check.isDivergent(at(2, chainOf(second) ^ 1))).toBe(true);
    expect(check.isDivergent(at(3, 1))).toBe(false);
    const behind = { commitIndex: 1, termAt: () => 1 } as unknown as Core;
    expect(new DivergenceCheck(behind, log).isDivergent(at(2, 1))).toBe(false);
    const seeking = { checksumAt: () => undefined } as unknown as LogStore;
    expect(new DivergenceCheck(core, seeking).isDivergent(at(2, 1))).toBe(false);
  });

  it("lets go what a leader keeps no more, as far as its log was found to be this one", () => {
    const { core, log, done } = follower([first, second, third], [1, 1, 2], null);
    const check = new DivergenceCheck(core, log);
    const differs = (chain: number): boolean =>
      check.isDivergent({ type: "logChecksum", index: 2, term: 1, checksum: chain });
    check.handleTrimNotice(9);
    expect([differs(chainOf(second) ^ 1), differs(chainOf(second))]).toEqual([true, false]);
    check.handleTrimNotice(9);
    check.handleTrimNotice(1);
    expect(done).toEqual([0, 2, 1].map((index) => `let go before ${index}`));
  });

  it("goes on with each follower where that one is, while entries flow", () => {
    const { log } = follower([first, second], [1, 1], null);
    const leader = { commitIndex: 2, termAt: () => 1 } as unknown as Core;
    const check = new DivergenceCheck(leader, log);
    const sent = () =>
      check
        .framesToSend()
        .map(({ to, frame }) => [to, frame.type === "logChecksum" && frame.index]);
    check.recordPeerCommit(2, 1);
    check.recordPeerCommit(3, 5);
    expect(sent()).toEqual([
      [2, 1],
      [3, 2],
    ]);
    check.recordPeerCommit(2, 2);
    expect(sent()).toEqual([
      [2, 2],
      [3, 2],
    ]);
  });
});

// ---------------------------------------------------------------------------------------------
// Whoever waits for an entry does not wait for old records that leave in the same turn.

/** "old": records that are committed already; "new": others; null: no records. */
function ageOf({ frame }: SentFrame): "old" | "new" | null {
  if (frame.type !== "raft" || frame.message.type !== "append") return null;
  if (frame.bytes?.length === 0) return null;
  return frame.message.prevLogIndex < frame.message.leaderCommit ? "old" : "new";
}

it("sends a follower that is behind its old records last", () => {
  const world = new ReplicaFixture(new FuzzRandom(3));
  const leader = () =>
    world.nodes.find(({ replica: { core } }) => core.role === "leader" && core.commitIndex > 0);
  let mixed = 0;
  for (let step = 0; step < 2_000; step++) {
    world.step(1);
    const led = leader();
    // The first of the others is cut off again and again, and is behind when it is back.
    const cut = world.nodes.find((part) => part !== led)?.self.id;
    const mine = world.inFlight.filter(({ from }) => from === led?.self.id);
    const ages = mine.flatMap((sent) =>
      ageOf(sent) === (sent.to === cut ? "old" : "new") ? [ageOf(sent)] : [],
    );
    if (ages.includes("old") && ages.includes("new")) {
      mixed++;
      expect(ages.join(" ")).toMatch(/^(new ?)+(old ?)+$/);
    }
    world.isolatedId = led !== undefined && step % 200 < 100 ? cut! : 0;
    world.deliverAll();
    world.append();
  }
  expect(mixed).toBeGreaterThan(20);
});

// ---------------------------------------------------------------------------------------------
// Frames that the core must not see: a leader's disk may have rotted, and holders of the key may
// say anything.

const { log } = createLogFixture();
const whole = log.readSnapshot()!;
const configuration = { index: 0, members: [] };

function snapshot(bytes: Uint8Array, lastIndex = 0, lastTerm = 0): string | null {
  const message = snapshotMessage(1, lastIndex, lastTerm, configuration);
  return validateRaftFrame({ type: "raft", message, bytes }, log);
}

describe("a snapshot's head", () => {
  it("passes when it is whole, of this cluster, and the one that the message names", () => {
    expect(snapshot(whole)).toBeNull();
    expect(snapshot(whole, 9)).toContain("does not match the index and term");
    expect(snapshot(whole, 0, 3)).toContain("does not match the index and term");
  });

  it("is dropped when any bit of it has rotted on the leader's disk", () => {
    for (let bit = 0; bit < whole.length * 8; bit += 3) {
      const rotten = whole.slice();
      rotten[bit >> 3]! ^= 1 << (bit & 7);
      expect(snapshot(rotten), `bit ${bit}`).not.toBeNull();
    }
    expect(snapshot(new Uint8Array(0))).not.toBeNull();
  });

  it("is dropped when it is another cluster's, or says nothing of what lies before it", () => {
    const head = decodeSegmentHeader(whole);
    if (typeof head === "string") throw new Error(head);
    const foreign = encodeSegmentHeader({ ...head, clusterId: "ab".repeat(16) });
    expect(snapshot(foreign)).toContain("another cluster");
    expect(snapshot(encodeSegmentHeader({ ...head, snapshot: null }))).toContain(
      "does not contain the replicated state",
    );
  });
});

it("a term or a round that no cluster reaches is dropped before anybody counts on from it", () => {
  const world = new ReplicaFixture(new FuzzRandom(1));
  const { core } = world.node(2).replica;
  const termAfter = (term: number, round: number): number => {
    const message = { type: "heartbeat", term, round, leaderCommit: 0 } as const;
    world.deliver({ from: 1, to: 2, frame: { type: "raft", message } });
    return core.term;
  };
  const far = 2 ** 53 - 1;
  const before = core.term;
  expect([termAfter(far, 1), termAfter(before + 1, far)]).toEqual([before, before]);
  expect(termAfter(2 ** 40, 1)).toBe(2 ** 40);
});
