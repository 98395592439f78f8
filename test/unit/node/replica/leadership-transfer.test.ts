/**
 * Tests when a leader that is stuck or has a full disk transfers leadership, and to which voter.
 */

import { describe, expect, it } from "vitest";
import { LeadershipTransfer } from "../../../../src/node/replica/leadership-transfer.ts";
import type { Core } from "../../../../src/raft/core.ts";

const ELECTION_MAX_MS = 400;

/**
 * Simulates ten seconds in which node 1 leads three voters and its commit index stays at 4.
 *
 * @param matchIndexAt - Returns the last index that node 2 has synced at a given time.
 * @returns The times at which the leader started a leadership transfer.
 */
function transferTimes(matchIndexAt: (nowMs: number) => number): readonly number[] {
  const transfers: number[] = [];
  const members = [1, 2, 3].map((id) => ({ id, role: "voter", incarnation: String(id) }));
  const transfer = new LeadershipTransfer(1);
  for (let nowMs = 1; nowMs <= 10_000; nowMs += 50) {
    const core = {
      role: "leader",
      configuration: { index: 1, members },
      timings: { electionMaxMs: ELECTION_MAX_MS },
      commitIndex: 4,
      matchIndexOf: (id: number) => (id === 1 ? null : id === 2 ? matchIndexAt(nowMs) : 4),
      transferLeadership: () => {
        transfers.push(nowMs);
        return { ok: true };
      },
    };
    transfer.maybeTransfer(core as unknown as Core, null, nowMs);
  }
  return transfers;
}

describe("LeadershipTransfer", () => {
  it("hands over leadership if commits stall for seconds even though a follower's disk is fast", () => {
    expect(transferTimes(() => 5)[0]).toBe(3_201);
  });

  it("does not hand over leadership if commits are stalled because all followers have slow disks", () => {
    expect(transferTimes(() => 4)).toEqual([]);
    // A follower's first acknowledgment after a long delay does not cause a transfer either.
    expect(transferTimes((nowMs) => (nowMs > 9_000 ? 5 : 4))).toEqual([]);
  });

  it("makes a leader with a full disk offer leadership to each voter that has free space", () => {
    const transfers: number[] = [];
    const core = {
      role: "leader",
      transferLeadership: (to: number) => ({ ok: transfers.push(to) > 0 }),
    } as unknown as Core;
    const transfer = new LeadershipTransfer(2);
    transfer.maybeTransfer(core, [], 1);
    expect(transfers).toEqual([]);
    for (const nowMs of [2, 3, 1_002, 3_002]) transfer.maybeTransfer(core, [1, 3], nowMs);
    expect(transfers).toEqual([3, 1, 3]);
  });
});
