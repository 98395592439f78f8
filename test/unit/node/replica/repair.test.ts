/**
 * Tests how a node requests intact copies of corrupt entries from other members, and supplies them.
 */

import { describe, expect, it } from "vitest";
import { PeerRepair } from "../../../../src/node/replica/repair.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import type { Connection } from "../../../../src/network/transport/types.ts";

const PEERS = [{}, {}] as unknown as readonly Connection[];
const RESPONSE = { type: "repairResponse", firstIndex: 5, bytes: new Uint8Array(0) } as const;

/**
 * Creates a `PeerRepair` on a fake log in which the entries from `log.from` to 7 are corrupt. Each
 * response repairs `log.entriesPerResponse` of them.
 */
function setUp(isReceiving = false): {
  repair: PeerRepair;
  log: { from: number; entriesPerResponse: number };
} {
  const log = { from: 5, entriesPerResponse: 0 };
  const logRepair = {
    get corruptRanges() {
      return log.from > 7 ? [] : [{ from: log.from, to: 7 }];
    },
    handleData(_: Uint8Array, repaired: () => void) {
      log.from += log.entriesPerResponse;
      if (log.from > 7) repaired();
    },
  };
  const endpoint = { isReceiving: () => isReceiving };
  return { repair: new PeerRepair({ repair: logRepair } as unknown as DiskLog, endpoint), log };
}

/**
 * Delivers one repair response. Returns the repaired range, or null if the repair is incomplete.
 */
function deliverResponse(repair: PeerRepair): readonly number[] | null {
  let range: readonly number[] | null = null;
  repair.handleResponse(RESPONSE, (from, to) => (range = [from, to]));
  return range;
}

describe("PeerRepair", () => {
  it("requests the remaining entries immediately if a peer's response repairs only some corrupt entries", () => {
    const { repair, log } = setUp();
    log.entriesPerResponse = 2;
    expect(repair.nextRequest(PEERS, 0)?.frame).toMatchObject({ from: 5, to: 7 });
    expect(deliverResponse(repair)).toBeNull();
    expect(repair.nextRequest(PEERS, 1)?.frame).toMatchObject({ from: 7, to: 7 });
    expect(deliverResponse(repair)).toEqual([7, 7]);
    expect(repair.nextRequest(PEERS, 2)).toBeNull();
    expect(repair.nextDeadlineMs()).toBe(Infinity);
  });

  it("asks another member after one second if a response repairs none of the corrupt entries", () => {
    const { repair } = setUp();
    const first = repair.nextRequest(PEERS, 0)?.connection;
    expect(deliverResponse(repair)).toBeNull();
    expect(repair.nextRequest(PEERS, 1)).toBeNull();
    expect(repair.nextDeadlineMs()).toBe(1_000);
    expect(repair.nextRequest(PEERS, 1_000)?.connection).not.toBe(first);
  });

  it.each([
    ["waits while the response may be arriving", 2_000, false],
    ["does not let other traffic postpone the repair forever", 10_000, true],
  ])("%s", (_, nowMs, isRepeated) => {
    const { repair } = setUp(true);
    repair.nextRequest(PEERS, 0);
    expect(repair.nextRequest(PEERS, nowMs) !== null).toBe(isRepeated);
  });

  it("sends the snapshot if a peer asks for entries that are already trimmed", () => {
    const log = {
      baseIndex: 10,
      firstReadableIndex: 12,
      readSnapshot: () => RESPONSE.bytes,
      read: () => null,
    };
    const repair = new PeerRepair(log as unknown as DiskLog, { isReceiving: () => false });
    const responses = [10, 11].map((from) =>
      repair.handleRequest({ type: "repairRequest", from, to: 20 }),
    );
    expect(responses).toMatchObject([{ type: "repairResponse", firstIndex: 11 }, null]);
  });
});
