/** A full disk is waited out: the log stays readable meanwhile, heals, and opens after a crash. */

import { expect, it } from "vitest";
import { encode } from "../../../src/base/schema.ts";
import { encodeRetention } from "../../../src/protocol/control-command.ts";
import { leaseChange } from "../../../src/protocol/leases.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import type { StoreOptions } from "../../../src/storage/open.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import {
  appendText,
  createLogFixture,
  createTestStore,
  corruptRecord,
  startFlush,
  readWithSeek,
  offerRepair,
  nextRecord,
  openTestStore,
  createCorruptLog,
  drainMicrotasks,
  SMALL_LIMITS,
  readTexts,
  appendAndFlush,
} from "../../support/storage/log-fixture.ts";

/** What is left of the disk is kept for the cluster itself. */
const KEPT_FREE: Partial<StoreOptions> = { canAllocate: (_, need) => need !== "entries" };

it("damage waits on a full disk, and is repaired when there is room", async () => {
  const { disk, intactRecord: right } = await createCorruptLog();
  const { log } = openTestStore(disk);
  for (let turn = 0; turn < 50; turn += 1) {
    log.tick(turn * 10);
    await drainMicrotasks();
  }
  const files = disk.list();
  disk.capacityBytes = disk.usedBytes() + 100;
  for (let tries = 0; tries < 2; tries += 1) expect(await offerRepair(log, right)).toBe(false);
  expect(log.repair.corruptRanges).toMatchObject([{ from: 2, to: 2 }]);
  expect(disk.list()).toEqual(files);
  disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  expect(await offerRepair(log, right)).toBe(true);
  expect(readTexts(log)).toEqual(["one", "x".repeat(200)]);
  log.close();
});

it("damage is repaired from what is kept free of a disk: until then its node has no vote", async () => {
  const { disk, intactRecord: right } = await createCorruptLog();
  const { log } = openTestStore(disk, SMALL_LIMITS, KEPT_FREE);
  expect([log.isStateKnown, log.acceptsEntries]).toEqual([false, false]);
  expect(await offerRepair(log, right)).toBe(true);
  expect([log.isStateKnown, log.acceptsEntries]).toEqual([true, false]);
  log.close();
});

it("damage that waits for room holds up no entry that has some", async () => {
  const { disk, log } = createLogFixture();
  disk.capacityBytes = disk.usedBytes();
  const right = await appendAndFlush(log, 1, ["x".repeat(200)]);
  // Until memory has it no more.
  for (let at = 0; at < 6; at += 1) await appendAndFlush(log, 1, ["x".repeat(1_000)]);
  corruptRecord(disk, right);
  expect([readWithSeek(log, 1), log.acceptsEntries]).toEqual([null, false]);
  expect(await offerRepair(log, right)).toBe(false);
  appendText(log, 1, ["more"]);
  startFlush(log);
  await drainMicrotasks();
  expect([log.isFlushing, log.unflushedBytes]).toEqual([false, 0]);
  log.close();
});

it("damage that waits for room leaves a deletion what that needs", async () => {
  const { disk, log } = createLogFixture(SMALL_LIMITS, {
    canAllocate: (_, need) => need === "deletion",
  });
  const right = await appendAndFlush(log, 1, ["x".repeat(200)]);
  for (let at = 0; at < 6; at += 1) await appendAndFlush(log, 1, ["x".repeat(1_000)]);
  corruptRecord(disk, right);
  const files = disk.list();
  expect(readWithSeek(log, 1)).toBe(null);
  for (let turn = 0; turn < 30; turn += 1) {
    log.repair.handleData(right, () => {});
    log.tick(turn * 100);
    await drainMicrotasks();
  }
  expect([disk.list(), log.repair.corruptRanges.length]).toEqual([files, 1]);
  log.close();
});

it("a segment that found no room leaves none taken: others need it", async () => {
  const { disk, log } = createLogFixture();
  const before = disk.usedBytes();
  disk.capacityBytes = before + 5_000;
  await drainMicrotasks();
  expect(log.acceptsEntries).toBe(false);
  expect(disk.usedBytes()).toBe(before);
  log.close();
});

it("a log that waits for room opens after a crash, though there is none", async () => {
  const { disk, ...first } = createLogFixture();
  let { log } = first;
  let nowMs = 0;
  const pass = async (ms: number): Promise<void> => {
    for (const endMs = nowMs + ms; nowMs < endMs; nowMs += 10) {
      log.tick(nowMs);
      await drainMicrotasks();
    }
  };
  await pass(500);
  disk.capacityBytes = disk.usedBytes() + 100;
  let acknowledged = 0;
  // A leader goes on sending to a follower whose disk is full.
  for (let at = 1; !log.isFlushing; at += 1) {
    appendText(log, 1, [`${at} ${"x".repeat(1_000)}`]);
    startFlush(log, (id) => (acknowledged = id), at);
    await pass(20);
  }
  expect(log.acceptsEntries).toBe(false);
  await pass(200);
  disk.crash();
  ({ log } = openTestStore(disk));
  expect(readTexts(log)).toHaveLength(acknowledged);
  log.close();
});

it("what is kept free of a disk is for what the cluster says to itself, with all in front of it", async () => {
  const { log } = createLogFixture(SMALL_LIMITS, KEPT_FREE);
  let nowMs = 0;
  const written: number[] = [];
  const pass = async (): Promise<void> => {
    for (let turn = 0; turn < 30; turn += 1) {
      startFlush(log, (index) => written.push(index), log.lastIndex);
      nowMs += 100;
      log.tick(nowMs);
      await drainMicrotasks();
    }
  };
  // More than the segment holds that is there.
  for (let at = 1; at <= 20; at += 1) {
    appendText(log, 1, ["x".repeat(1_000)]);
    await pass();
  }
  // A lock takes nothing of it either.
  const holder = { process: "a1".repeat(16), userHost: "ana@lab-07" };
  const times = { ttlMs: 5_000, offset: null, afterIndex: 20 };
  const claim = encode(leaseChange, {
    type: "acquire",
    name: "vip",
    kind: "lock",
    holder,
    ...times,
  });
  log.append(nextRecord(log, 1, [claim], { kind: RECORD_KIND.acquire }));
  await pass();
  expect([log.acceptsEntries, log.isFlushing]).toEqual([false, true]);
  const rule = encodeRetention({ bytes: 5, ageMs: null });
  log.append(nextRecord(log, 1, [rule], { kind: RECORD_KIND.retention }));
  await pass();
  expect([log.isFlushing, written.at(-1)]).toEqual([false, 22]);
  log.close();
});

// ---------------------------------------------------------------------------------------------
// How much of the disk a log takes, with the sizes that run: the room that is written ahead stays
// small beside it.

const MIB = 1_048_576;
const ENTRY = "x".repeat(MIB / 2);

it("stops of the worst kind take no room for good", async () => {
  const disk = new FakeDisk();
  createTestStore(disk, LOG_LIMITS);
  for (let stops = 0; stops < 20; stops++) {
    const { log } = openTestStore(disk, LOG_LIMITS);
    // Two batches, and no seal: the next start begins another segment.
    for (const text of ["one", "two"]) await appendAndFlush(log, 1, [text]);
    disk.crash();
  }
  openTestStore(disk, LOG_LIMITS).log.close();
  expect(disk.usedBytes() / MIB).toBeLessThan(9);
});

it("a long log has longer segments, not as many more", async () => {
  const limits = { ...LOG_LIMITS, minSegmentBytes: 16_384 };
  const { disk, log } = createLogFixture(limits);
  for (let entries = 0; entries < 6 * MIB; entries += 40_000) {
    await appendAndFlush(log, 1, ["x".repeat(40_000)]);
  }
  expect(disk.list().length).toBeLessThan(60);
});

it("a log takes 9 MiB at least, and at no moment a third more than its entries besides", async () => {
  const { disk, log } = createLogFixture(LOG_LIMITS);
  let nowMs = 0;
  for (let entries = 0; entries < 100 * MIB; entries += ENTRY.length) {
    await appendAndFlush(log, 1, [ENTRY]);
    log.markCommitted(log.lastIndex);
    for (let turn = 0; turn < 10; turn++) log.tick((nowMs += 10));
    expect(disk.usedBytes() / MIB).toBeLessThan(9 + (entries / MIB) * (4 / 3));
  }
});
