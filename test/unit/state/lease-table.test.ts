/**
 * Tests `LeaseTable`: the rules for locks, consumers and run-once jobs, rollback, and the size of a
 * full table.
 */

import { describe, expect, it } from "vitest";
import { packedBytes } from "../../../src/base/msgpack.ts";
import { MAX_FRAME_BYTES } from "../../../src/protocol/frames.ts";
import type { LeaseChange, LeaseKind } from "../../../src/protocol/leases.ts";
import { type LeaseSnapshot, LeaseTable, NO_LEASES } from "../../../src/state/lease-table.ts";
import { initialStateOf } from "../../../src/storage/directory/initial-state.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
} from "../../../src/storage/log/segment-header.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import { encodeFrame } from "../../../src/transport/codec.ts";
import { FuzzRandom } from "../../support/fuzz/bytes.ts";
import { CLUSTER_ID, BOOTSTRAP_RECORD } from "../../support/storage/log-fixture.ts";

const ANA = { id: "a1".repeat(16), userHost: "ana@lab-07" };
const BEN = { id: "b2".repeat(16), userHost: "ben@lab-08" };

type Acquisition = Extract<LeaseChange, { type: "acquire" }>;

function acquire(kind: LeaseKind, holder = ANA, overrides: Partial<Acquisition> = {}): Acquisition {
  const defaults = { name: "vip", ttlMs: 5_000, offset: null, afterIndex: 1_000 };
  return { type: "acquire", kind, holder, ...defaults, ...overrides };
}

const release = { type: "release", name: "vip", deletes: false } as const;
const deletion = { ...release, deletes: true } as const;
const done = { type: "done", name: "vip", exit: 3, tookMs: 41_000 } as const;
const saveOffset = { type: "offset", name: "vip" } as const;

/**
 * Parses a change such as "ana lock", "ben consumer from 5", "release" or "offset 7". Changes other
 * than acquisitions use token 11, which belongs to the first acquisition of each test.
 */
function parseChange(text: string): LeaseChange {
  const [action = "", kind = "", modifier = "", number] = text.split(" ");
  if (action === "ana" || action === "ben") {
    const overrides = { ...(modifier === "from" && { offset: Number(number) }) };
    const late = { ...(modifier === "after" && { afterIndex: Number(number) }) };
    return acquire(kind as LeaseKind, action === "ana" ? ANA : BEN, { ...overrides, ...late });
  }
  if (action === "offset") return { ...saveOffset, token: 11, offset: Number(kind) };
  return { ...{ release, forget: deletion, done }[action as "done"], token: 11 };
}

describe("LeaseTable.apply", () => {
  it.each<[string, string, object | undefined]>([
    ["grants a free lock, with the entry's index as the fencing token", "ana lock", { token: 11 }],
    [
      "leaves a lock with its holder if another client tries to acquire it",
      "ana lock, ben lock",
      { holder: ANA, token: 11 },
    ],
    [
      "grants a released lock to the next client, with a higher token",
      "ana lock, release, ben lock",
      { holder: BEN, token: 13, sinceMs: 102 },
    ],
    [
      "ignores a delayed duplicate of a release after the lock has a new holder",
      "ana lock, release, ben lock, release",
      { holder: BEN, token: 13 },
    ],
    [
      "ignores a delayed duplicate of an acquisition after the lock was released",
      "ana lock after 10, release, ana lock after 10",
      undefined,
    ],
    [
      "does not grant a lock if a running log consumer has the same name",
      "ana consumer, ben lock",
      { kind: "consumer" },
    ],
    [
      "does not grant a lock if an idle log consumer has the same name",
      "ana consumer, release, ben lock",
      { holder: null },
    ],
    ["starts a new log consumer at the end of the log by default", "ana consumer", { offset: 11 }],
    ["starts a new consumer at the requested offset", "ana consumer from 0", { offset: 0 }],
    [
      "limits the initial offset of a consumer to the end of the log",
      "ana consumer from 99",
      { offset: 11 },
    ],
    [
      "resumes a log consumer at its saved offset when another client takes over",
      "ana consumer from 2, offset 7, release, ben consumer from 0",
      { offset: 7 },
    ],
    [
      "never lowers the offset of a consumer",
      "ana consumer from 2, offset 7, offset 5",
      { offset: 7 },
    ],
    ["limits a saved offset to the end of the log", "ana consumer, offset 99", { offset: 11 }],
    [
      "advances the offset of an idle consumer, as the leader does before a trim",
      "ana consumer from 2, release, offset 7",
      { offset: 7, holder: null },
    ],
    ["does not delete a consumer that is running", "ana consumer, forget", { offset: 11 }],
    [
      "deletes a log consumer on request once no client is running it",
      "ana consumer, release, forget",
      undefined,
    ],
    [
      "does not grant a finished run-once job to another client",
      "ana once, done, ben once",
      { holder: ANA, token: 11, sinceMs: 100, done: { exit: 3, tookMs: 41_000 } },
    ],
    [
      "does not grant a started run-once job to another client, even after a release",
      "ana once, release, ben once",
      { holder: ANA, done: null },
    ],
    ["deletes an unfinished run-once job on request", "ana once, forget", undefined],
    ["does not delete a finished run-once job", "ana once, done, forget", {}],
    ["ignores an attempt to mark a lock as a finished job", "ana lock, done", { done: null }],
  ])("%s", (_, changes, expected) => {
    const table = new LeaseTable(NO_LEASES);
    for (const [i, text] of changes.split(", ").entries())
      table.apply(parseChange(text), 11 + i, 100 + i);
    const row = table.get("vip");
    if (expected === undefined) expect(row).toBeUndefined();
    else expect(row).toMatchObject(expected);
  });
});

/** Returns an acquisition with a lease name of the maximum length and a long holder name. */
function longAcquisition(kind: LeaseKind, i: number, index: number): Acquisition {
  const name = `${kind} ${i} `.padEnd(64, "x");
  const userHost = "username@a-machine-with-a-long-name.local".slice(0, 40);
  return acquire(kind, { ...ANA, userHost }, { name, ttlMs: 600_000, afterIndex: index });
}

/** Returns a table with 1,024 consumers, 1,024 running jobs and 10,000 finished jobs. */
function fullTable(): { readonly table: LeaseTable; readonly next: number } {
  const table = new LeaseTable(NO_LEASES);
  let index = 2 ** 40;
  const add = (kind: LeaseKind, i: number): void => {
    const change = longAcquisition(kind, i, index);
    table.apply(change, ++index, 1_700_000_000_000);
    if (i >= 10_000) return;
    const { name } = change;
    table.apply({ ...done, exit: 255, tookMs: 2 ** 32 - 1, name, token: index }, ++index, 1);
  };
  for (let i = 0; i < 10_000; i++) add("once", i);
  for (let i = 10_000; i < 11_024; i++) add("once", i);
  for (let i = 10_000; i < 11_024; i++) add("consumer", i);
  return { table, next: index + 1 };
}

describe("a full LeaseTable", () => {
  const { table, next } = fullTable();

  it("rejects a new lease instead of evicting an active one", () => {
    for (const kind of ["once", "consumer", "lock"] as const)
      expect(table.preview(longAcquisition(kind, 99_999, next), next, 1)).toBeUndefined();
    expect([...table.active]).toHaveLength(2_048);
  });

  it("forgets the oldest finished job to make room for a newer one", () => {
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

  it("is small enough for its snapshot to be stored on disk and sent in one InstallSnapshot message", () => {
    const leases = table.snapshotAt(next);
    const sessions = new Uint8Array(LOG_LIMITS.maxSessions * 32);
    const header = {
      segmentBytes: 33_554_432,
      segmentNumber: 7,
      logId: CLUSTER_ID,
      firstIndex: next + 1,
      termBefore: 1,
      checksumBefore: 1,
      firstBatch: 1,
      firstStoredIndex: 1,
      firstReadableIndex: 1,
      previousSegment: 6,
      snapshot: { ...initialStateOf(BOOTSTRAP_RECORD), sessions, leases },
    };
    const bytes = encodeSegmentHeader(header);
    const read = decodeSegmentHeader(bytes);
    expect(typeof read === "string" ? read : read.snapshot?.leases).toEqual(leases);
    const fields = { term: 1, round: 1, lastIncludedIndex: next, lastIncludedTerm: 1 };
    const [configuration] = header.snapshot.configurations;
    const message = { type: "installSnapshot", ...fields, configuration: configuration! } as const;
    const frame = encodeFrame({ type: "raft", message, bytes });
    expect(packedBytes(frame)).toBeLessThan(MAX_FRAME_BYTES);
  });
});

/** Returns a random change to one of three leases. */
function randomChange(rolls: FuzzRandom, index: number): LeaseChange {
  const name = rolls.pick(["a", "b", "c"]);
  const kind = rolls.pick(["lock", "consumer", "once"] as const);
  const after = index - 1 - rolls.below(8);
  const token = Math.max(1, index - 1 - rolls.below(8));
  return rolls.pick<LeaseChange>([
    acquire(kind, rolls.pick([ANA, BEN]), { name, afterIndex: after }),
    { ...release, name, token },
    { ...deletion, name, token },
    { ...done, name, token },
    { ...saveOffset, name, token, offset: index - rolls.below(4) },
  ]);
}

/** Sorts the leases of a snapshot by name, because only finished jobs have a defined order. */
function sorted({ rows, maxReleasedToken }: LeaseSnapshot): LeaseSnapshot {
  return { maxReleasedToken, rows: rows.toSorted((a, b) => (a.name < b.name ? -1 : 1)) };
}

describe("LeaseTable history", () => {
  it("replays 300,000 lease changes after a restart without taking quadratic time", () => {
    const table = new LeaseTable(NO_LEASES);
    table.apply(acquire("consumer", ANA, { offset: 0 }), 1, 1);
    // With this many changes, scanning all earlier changes for each new one would take minutes.
    const count = 300_000;
    for (let index = 2; index <= count; index++)
      table.apply({ ...saveOffset, token: 1, offset: index - 1 }, index, 1);
    expect(table.get("vip", count - 1)?.offset).toBe(count - 2);
    table.settle(count);
    expect(table.get("vip")?.offset).toBe(count - 1);
  });

  it("returns the correct leases for any past log index after random changes and rollbacks", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const rolls = new FuzzRandom(seed);
      const table = new LeaseTable(NO_LEASES);
      let log: LeaseChange[] = [];
      let settled = 0;
      for (let step = 0; step < 200; step++) {
        const choice = rolls.below(20);
        if (choice === 0) {
          const remaining = settled + rolls.below(log.length - settled + 1);
          log = log.slice(0, remaining);
          table.rollback(remaining + 1);
        } else if (choice === 1) {
          settled += rolls.below(log.length - settled + 1);
          table.settle(settled);
        } else {
          const change = randomChange(rolls, log.length + 1);
          log.push(change);
          table.apply(change, log.length, 1);
        }
        if (!rolls.oneIn(5)) continue;
        const upTo = settled + rolls.below(log.length - settled + 1);
        const fresh = new LeaseTable(NO_LEASES);
        for (const [i, change] of log.slice(0, upTo).entries()) fresh.apply(change, i + 1, 1);
        expect(sorted(table.snapshotAt(upTo))).toEqual(sorted(fresh.snapshotAt(upTo)));
        for (const name of ["a", "b", "c"]) expect(table.get(name, upTo)).toEqual(fresh.get(name));
      }
    }
  });
});
