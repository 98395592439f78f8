/** Asking other members for what this disk lost, and the search for it. */

import { describe, expect, it } from "vitest";
import { PeerRepair } from "../../../src/node/replica/repair.ts";
import { Scrubber } from "../../../src/node/replica/scrubber.ts";
import type { LogStore } from "../../../src/storage/log/store.ts";
import type { Connection } from "../../../src/transport/types.ts";
import {
  appendText,
  createLogFixture,
  corruptRecord,
  flushAll,
} from "../../support/storage/log-fixture.ts";

const PEERS = [{}, {}] as unknown as readonly Connection[];
const ANSWER = { type: "repairResponse", firstIndex: 5, bytes: new Uint8Array(0) } as const;

/** A log whose entries `from` to 7 are missing; an answer brings `brings` of them. */
function setUp(): { repair: PeerRepair; log: { from: number; brings: number } } {
  const log = { from: 5, brings: 0 };
  const store = {
    get corruptRanges() {
      return log.from > 7 ? [] : [{ from: log.from, to: 7 }];
    },
    handleData(_: Uint8Array, repaired: () => void) {
      log.from += log.brings;
      if (log.from > 7) repaired();
    },
  };
  return { repair: new PeerRepair({ repair: store } as unknown as LogStore), log };
}

/** What an answer heals. */
function taken(repair: PeerRepair): readonly number[] | null {
  let range: readonly number[] | null = null;
  repair.handleResponse(ANSWER, (from, to) => (range = [from, to]));
  return range;
}

describe("repair", () => {
  it("asks on at once as long as answers bring something", () => {
    const { repair, log } = setUp();
    log.brings = 2;
    expect(repair.nextRequest(PEERS, 0)?.frame).toMatchObject({ from: 5, to: 7 });
    expect(taken(repair)).toBeNull();
    expect(repair.nextRequest(PEERS, 1)?.frame).toMatchObject({ from: 7, to: 7 });
    expect(taken(repair)).toEqual([7, 7]);
    expect(repair.nextRequest(PEERS, 2)).toBeNull();
    expect(repair.nextDeadlineMs()).toBe(Infinity);
  });

  it("asks the next member a second later when an answer brought nothing", () => {
    const { repair } = setUp();
    const first = repair.nextRequest(PEERS, 0)?.connection;
    expect(taken(repair)).toBeNull();
    expect(repair.nextRequest(PEERS, 1)).toBeNull();
    expect(repair.nextDeadlineMs()).toBe(1_000);
    expect(repair.nextRequest(PEERS, 1_000)?.connection).not.toBe(first);
  });
});

it("what was let go is answered with the head of this log, up to the last entry in front of it", () => {
  const log = { baseIndex: 10, firstEntry: 12, readSnapshot: () => ANSWER.bytes, read: () => null };
  const repair = new PeerRepair(log as unknown as LogStore);
  const supplied = [10, 11].map((from) =>
    repair.handleRequest({ type: "repairRequest", from, to: 20 }),
  );
  expect(supplied).toMatchObject([{ type: "repairResponse", firstIndex: 11 }, null]);
});

// ---------------------------------------------------------------------------------------------
// The search for rot: everything old is read, once a day, and hardly any time goes into it.

const DAY_MS = 86_400_000;
const STEP_MS = 0.25;
/** What a turn of the loop costs besides, on a busy machine. */
const TURN_MS = 0.4;

it("finds what has rotted though nobody reads it, and takes less than 2% of a core", async () => {
  const { disk, log } = createLogFixture();
  const records: Uint8Array[] = [];
  const write = async (): Promise<void> => {
    for (let at = 0; at < 60; at++) {
      records.push(appendText(log, 1, [`${records.length} ${"x".repeat(3_000)}`]).slice());
      await flushAll(log);
    }
  };
  await write();
  let nowMs = 1_000;
  const readFromDisk: LogStore["readFromDisk"] = (...wanted) => {
    nowMs += STEP_MS;
    return log.readFromDisk(...wanted);
  };
  const slow = Object.create(log, { readFromDisk: { value: readFromDisk } }) as LogStore;
  const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs };
  const scrub = new Scrubber(slow, { ...clock, after: () => () => {}, defer: () => {} });
  /** Runs until a round has ended; gives the part of that time that went into it. */
  const round = (): number => {
    const { lastPassEndedMs: endedMs } = scrub;
    const beganMs = scrub.nextDeadlineMs();
    for (let workedMs = 0; ;) {
      const turnMs = scrub.nextDeadlineMs();
      nowMs = turnMs;
      log.tick(nowMs);
      scrub.tick();
      log.releaseReadBuffers();
      workedMs += nowMs - turnMs + TURN_MS;
      if (scrub.lastPassEndedMs !== endedMs) return workedMs / (nowMs - beganMs);
    }
  };
  // What is written since the start has its turn on the next day.
  await write();
  corruptRecord(disk, records[80]!);
  corruptRecord(disk, records[20]!);
  expect(round()).toBeLessThan(0.02);
  expect(log.repair.corruptRanges).toMatchObject([{ from: 21, to: 21 }]);
  corruptRecord(disk, records[40]!);
  expect(scrub.nextDeadlineMs()).toBeGreaterThan(DAY_MS);
  round();
  expect(log.repair.corruptRanges.map(({ from }) => from)).toEqual([21, 41, 81]);
  log.close();
});
