/** The table of names: what counts at all, that any of it can be taken back, and that a full one
 *  has room where it has to lie. Numbers in the names of tests are those of other designs'
 *  mistakes. */

import { describe, expect, it } from "vitest";
import { packedBytes } from "../../../src/base/msgpack.ts";
import { MAX_FRAME_BYTES } from "../../../src/protocol/frames.ts";
import type { LeaseChange, LeaseKind } from "../../../src/protocol/leases.ts";
import { type LeaseSnapshot, LeaseTable, NO_LEASES } from "../../../src/state/lease-table.ts";
import { initialStateOf } from "../../../src/storage/directory/cluster-id.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
} from "../../../src/storage/log/segment-header.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import { encodeFrame } from "../../../src/transport/codec.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import { CLUSTER_ID, BOOTSTRAP_RECORD } from "../../support/storage/log-fixture.ts";

const ANA = { process: "a1".repeat(16), userHost: "ana@lab-07" };
const BEN = { process: "b2".repeat(16), userHost: "ben@lab-08" };

type Claim = Extract<LeaseChange, { type: "acquire" }>;

function claim(kind: LeaseKind, holder = ANA, more: Partial<Claim> = {}): Claim {
  const usual = { name: "vip", ttlMs: 5_000, offset: null, afterIndex: 1_000 };
  return { type: "acquire", kind, holder, ...usual, ...more };
}

const release = { type: "release", name: "vip", deletes: false } as const;
const forget = { ...release, deletes: true } as const;
const done = { type: "done", name: "vip", exit: 3, tookMs: 41_000 } as const;
const position = { type: "offset", name: "vip" } as const;

/** "ana lock", "ben consumer from 5", "release", "position 7": the latter by who claimed at index
 *  11. */
function changeOf(text: string): LeaseChange {
  const [what = "", kind = "", how = "", number] = text.split(" ");
  if (what === "ana" || what === "ben") {
    const more = { ...(how === "from" && { offset: Number(number) }) };
    const late = { ...(how === "after" && { afterIndex: Number(number) }) };
    return claim(kind as LeaseKind, what === "ana" ? ANA : BEN, { ...more, ...late });
  }
  if (what === "position") return { ...position, token: 11, offset: Number(kind) };
  return { ...{ release, forget, done }[what as "done"], token: 11 };
}

it.each<[string, string, object | undefined]>([
  ["a name is had by who claimed it, and the index is the token", "ana lock", { token: 11 }],
  ["... stays with who has it", "ana lock, ben lock", { holder: ANA, token: 11 }],
  [
    "... goes to the next one after its release, with a higher token",
    "ana lock, release, ben lock",
    { holder: BEN, token: 13, sinceMs: 102 },
  ],
  [
    "8: ... is not released by a late copy once it belongs to the next one",
    "ana lock, release, ben lock, release",
    { holder: BEN, token: 13 },
  ],
  [
    "... is not claimed by a late copy for somebody who gave it back",
    "ana lock after 10, release, ana lock after 10",
    undefined,
  ],
  ["... of another kind is not taken", "ana consumer, ben lock", { kind: "consumer" }],
  ["... nor when nobody runs that reader", "ana consumer, release, ben lock", { holder: null }],
  ["a reader begins behind its first claim", "ana consumer", { offset: 11 }],
  ["... or where it was told to", "ana consumer from 0", { offset: 0 }],
  ["... but not behind what is there", "ana consumer from 99", { offset: 11 }],
  [
    "... goes on where it was, whoever runs it",
    "ana consumer from 2, position 7, release, ben consumer from 0",
    { offset: 7 },
  ],
  ["... never goes back", "ana consumer from 2, position 7, position 5", { offset: 7 }],
  ["... has not done what is not there", "ana consumer, position 99", { offset: 11 }],
  [
    "24: ... has lost a position that was written after its release",
    "ana consumer from 2, release, position 7",
    { offset: 2 },
  ],
  ["... is not forgotten while somebody runs it", "ana consumer, forget", { offset: 11 }],
  ["... is forgotten when nobody does", "ana consumer, release, forget", undefined],
  [
    "a job is done once, by whoever had it first",
    "ana once, done, ben once",
    { holder: ANA, token: 11, sinceMs: 100, done: { exit: 3, tookMs: 41_000 } },
  ],
  [
    "... that was begun is nobody else's, whatever became of it",
    "ana once, release, ben once",
    { holder: ANA, done: null },
  ],
  ["... until a person says so", "ana once, forget", undefined],
  ["... that is done stays so", "ana once, done, forget", {}],
  ["... is not done by a lock", "ana lock, done", { done: null }],
])("%s", (_, changes, expected) => {
  const table = new LeaseTable(NO_LEASES);
  for (const [at, text] of changes.split(", ").entries())
    table.apply(changeOf(text), 11 + at, 100 + at);
  const row = table.get("vip");
  if (expected === undefined) expect(row).toBeUndefined();
  else expect(row).toMatchObject(expected);
});

/** Every name as long as it may be, held by somebody with a long name. */
function longClaim(kind: LeaseKind, at: number, index: number): Claim {
  const name = `${kind} ${at} `.padEnd(64, "x");
  const userHost = "somebody@a-machine-with-a-long-name.local".slice(0, 40);
  return claim(kind, { ...ANA, userHost }, { name, ttlMs: 600_000, afterIndex: index });
}

/** 1,024 readers, as many jobs that run, and 10,000 that are done. */
function fullTable(): { readonly table: LeaseTable; readonly next: number } {
  const table = new LeaseTable(NO_LEASES);
  let index = 2 ** 40;
  const add = (kind: LeaseKind, at: number): void => {
    const change = longClaim(kind, at, index);
    table.apply(change, ++index, 1_700_000_000_000);
    if (at >= 10_000) return;
    const { name } = change;
    table.apply({ ...done, exit: 255, tookMs: 2 ** 32 - 1, name, token: index }, ++index, 1);
  };
  for (let at = 0; at < 10_000; at++) add("once", at);
  for (let at = 10_000; at < 11_024; at++) add("once", at);
  for (let at = 10_000; at < 11_024; at++) add("consumer", at);
  return { table, next: index + 1 };
}

describe("a full table", () => {
  const { table, next } = fullTable();

  it("22: refuses one more, and pushes nobody out who is at work", () => {
    for (const kind of ["once", "consumer", "lock"] as const)
      expect(table.preview(longClaim(kind, 99_999, next), next, 1)).toBeUndefined();
    expect([...table.active]).toHaveLength(2_048);
  });

  it("forgets the job that was done first, and has it again when that is taken back", () => {
    const before = table.snapshotAt(next - 1);
    const [first, second] = before.rows.filter((row) => row.done !== null);
    const { name, token } = [...table.active].find((row) => row.kind === "once")!;
    table.apply({ ...done, name, token }, next, 1);
    expect([table.get(first!.name), table.get(second!.name)]).toEqual([undefined, second]);
    expect(table.get(first!.name, next - 1)).toEqual(first);
    expect(sorted(table.snapshotAt(next - 1))).toEqual(sorted(before));
    table.rollback(next);
    const doneNames = ({ rows }: LeaseSnapshot): readonly string[] =>
      rows.flatMap((row) => (row.done === null ? [] : row.name));
    expect(doneNames(table.snapshotAt(next))).toEqual(doneNames(before));
  });

  it("fits into the head of a segment beside all sessions, and that into a frame", () => {
    const names = table.snapshotAt(next);
    const sessions = new Uint8Array(LOG_LIMITS.maxSessions * 32);
    const head = {
      segmentBytes: 33_554_432,
      segmentNumber: 7,
      clusterId: CLUSTER_ID,
      firstIndex: next + 1,
      termBefore: 1,
      checksumBefore: 1,
      firstBatch: 1,
      logStart: 1,
      firstEntry: 1,
      previousSegment: 6,
      snapshot: { ...initialStateOf(BOOTSTRAP_RECORD), sessions, leases: names },
    };
    const bytes = encodeSegmentHeader(head);
    const read = decodeSegmentHeader(bytes);
    expect(typeof read === "string" ? read : read.snapshot?.leases).toEqual(names);
    const at = { term: 1, round: 1, lastIncludedIndex: next, lastIncludedTerm: 1 };
    const [configuration] = head.snapshot.configurations;
    const message = { type: "installSnapshot", ...at, configuration: configuration! } as const;
    const frame = encodeFrame({ type: "raft", message, bytes });
    expect(packedBytes(frame)).toBeLessThan(MAX_FRAME_BYTES);
  });
});

it("a start takes in a segment full of positions, of which it does not know what is settled", () => {
  const table = new LeaseTable(NO_LEASES);
  table.apply(claim("consumer", ANA, { offset: 0 }), 1, 1);
  // A look at all of them for each takes minutes.
  const count = 300_000;
  for (let index = 2; index <= count; index++)
    table.apply({ ...position, token: 1, offset: index - 1 }, index, 1);
  expect(table.get("vip", count - 1)?.offset).toBe(count - 2);
  table.settle(count);
  expect(table.get("vip")?.offset).toBe(count - 1);
});

/** Anything that may be asked of three names. */
function anyChange(rolls: FuzzRandom, index: number): LeaseChange {
  const name = rolls.pick(["a", "b", "c"]);
  const kind = rolls.pick(["lock", "consumer", "once"] as const);
  const after = index - 1 - rolls.below(8);
  const token = Math.max(1, index - 1 - rolls.below(8));
  return rolls.pick<LeaseChange>([
    claim(kind, rolls.pick([ANA, BEN]), { name, afterIndex: after }),
    { ...release, name, token },
    { ...forget, name, token },
    { ...done, name, token },
    { ...position, name, token, offset: index - rolls.below(4) },
  ]);
}

/** Only jobs that are done have an order. */
function sorted({ rows, maxReleasedToken: freed }: LeaseSnapshot): LeaseSnapshot {
  return { maxReleasedToken: freed, rows: rows.toSorted((a, b) => (a.name < b.name ? -1 : 1)) };
}

it("what is taken back was never there, and the past is told as it was", () => {
  for (let seed = 1; seed <= 100; seed++) {
    const rolls = new FuzzRandom(seed);
    const table = new LeaseTable(NO_LEASES);
    let log: LeaseChange[] = [];
    let settled = 0;
    for (let step = 0; step < 200; step++) {
      const turn = rolls.below(20);
      if (turn === 0) {
        const left = settled + rolls.below(log.length - settled + 1);
        log = log.slice(0, left);
        table.rollback(left + 1);
      } else if (turn === 1) {
        settled += rolls.below(log.length - settled + 1);
        table.settle(settled);
      } else {
        const change = anyChange(rolls, log.length + 1);
        log.push(change);
        table.apply(change, log.length, 1);
      }
      if (!rolls.oneIn(5)) continue;
      const upTo = settled + rolls.below(log.length - settled + 1);
      const fresh = new LeaseTable(NO_LEASES);
      for (const [at, change] of log.slice(0, upTo).entries()) fresh.apply(change, at + 1, 1);
      expect(sorted(table.snapshotAt(upTo))).toEqual(sorted(fresh.snapshotAt(upTo)));
      for (const name of ["a", "b", "c"]) expect(table.get(name, upTo)).toEqual(fresh.get(name));
    }
  }
});
