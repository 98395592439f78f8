/**
 * Tests when a follower delays a disk write to sync a larger batch. It must never delay a write
 * that the leader needs for a commit.
 */

import { describe, expect, it } from "vitest";
import { GroupCommit } from "../../../../src/node/replica/group-commit.ts";
import type { Core } from "../../../../src/raft/core.ts";
import type { Role } from "../../../../src/raft/types.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";

/** A follower that has 1,000 bytes of unwritten entries, all of which are already committed. */
class GroupCommitFixture {
  readonly groupCommit = new GroupCommit(2_097_152);
  role: Role = "follower";
  commitIndex = 7;
  unflushedBytes = 1_000;
  isFlushing = false;

  shouldDelayWrite(nowMs: number): boolean {
    const { role, commitIndex, unflushedBytes, isFlushing } = this;
    const core = { role, commitIndex, lastIndex: 7 } as Core;
    return this.groupCommit.shouldDelayWrite(
      core,
      { unflushedBytes, isFlushing } as DiskLog,
      nowMs,
    );
  }
}

describe("GroupCommit", () => {
  it("delays a lagging follower's disk write by at most 4 ms to collect a larger batch", () => {
    const fixture = new GroupCommitFixture();
    expect(fixture.shouldDelayWrite(100)).toBe(true);
    expect(fixture.groupCommit.nextDeadlineMs()).toBe(104);
    expect(fixture.shouldDelayWrite(103)).toBe(true);
    expect(fixture.shouldDelayWrite(104)).toBe(false);
    fixture.isFlushing = true;
    expect(fixture.shouldDelayWrite(105)).toBe(false);
    expect(fixture.groupCommit.nextDeadlineMs()).toBe(Infinity);
    fixture.isFlushing = false;
    expect(fixture.shouldDelayWrite(106)).toBe(true);
    expect(fixture.groupCommit.nextDeadlineMs()).toBe(110);
  });

  it.each([
    ["the follower has an entry that is not known to be committed", { commitIndex: 6 }],
    ["the node becomes the leader", { role: "leader" }],
    ["the node becomes a candidate", { role: "candidate" }],
    ["the batch has become large", { unflushedBytes: 262_144 }],
    ["no records are waiting to be written", { unflushedBytes: 0 }],
  ] as const)("writes a delayed batch of entries immediately if %s", (_, change) => {
    const fixture = new GroupCommitFixture();
    expect(fixture.shouldDelayWrite(100)).toBe(true);
    Object.assign(fixture, change);
    expect(fixture.shouldDelayWrite(101)).toBe(false);
    expect(fixture.groupCommit.nextDeadlineMs()).toBe(Infinity);
  });

  it("writes a follower's batch early if the network receive window is small, so that the leader can keep sending", () => {
    const groupCommit = new GroupCommit(212_992);
    const core = { role: "follower", commitIndex: 7, lastIndex: 7 } as Core;
    const shouldDelayWrite = (unflushedBytes: number): boolean =>
      groupCommit.shouldDelayWrite(core, { unflushedBytes, isFlushing: false } as DiskLog, 100);
    expect(shouldDelayWrite(50_000)).toBe(true);
    expect(shouldDelayWrite(212_992 / 4)).toBe(false);
  });
});
