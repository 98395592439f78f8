/** Tests how the leader decides from the members' reports whether a quorum has free disk space. */

import { describe, expect, it } from "vitest";
import {
  DiskQuorum,
  type DiskQuorumDependencies,
  stallAllowanceBytes,
} from "../../../../src/node/disk-space/disk-quorum.ts";
import { UNUSED_STORE } from "../../../../src/formats/store-log.ts";
import { stub } from "../../../support/stub.ts";

/** Creates the `DiskQuorum` of node 1, which leads the cluster and has a log of 1,000 bytes. */
function createLeader(voterCount: number, availableBytes = Infinity) {
  const members = Array.from({ length: voterCount }, (_, i) => {
    return { id: i + 1, role: "voter" as const, incarnation: String(i + 1) };
  });
  const log = { state: { summary: { recordBytes: 1_000, store: UNUSED_STORE } } };
  const directory = { availableBytes };
  const disks = new DiskQuorum(
    stub<DiskQuorumDependencies>({
      core: { configuration: { index: 1, members } },
      log,
      directory,
      self: { id: 1, incarnation: "1" },
    }),
  );
  /** Delivers a member's report that its disk is full when the log reaches `fullAtBytes`. */
  const receiveReport = (id: number, fullAtBytes: number, nowMs = 0): void =>
    disks.handleReport(String(id), fullAtBytes, nowMs);
  return { disks, log, directory, receiveReport };
}

describe("DiskQuorum", () => {
  it("uses the first measurement of the disk without waiting for the periodic update", () => {
    const { disks, directory } = createLeader(1);
    disks.update(0);
    directory.availableBytes = 500;
    disks.updateIfUnknown(1);
    expect(disks.availableBytes()).toBe(500);
  });

  it("reports that the cluster is out of disk space only when a majority of the voters have full disks", () => {
    const { disks, log, receiveReport } = createLeader(3);
    disks.update(0);
    expect(disks.isFull()).toBe(false);
    receiveReport(2, 1_500);
    receiveReport(3, 2_000);
    expect([disks.isFull(), disks.votersWithSpace(0)]).toEqual([false, [2, 3]]);
    log.state.summary.recordBytes = 1_999;
    expect([disks.isFull(), disks.votersWithSpace(0)]).toEqual([false, [3]]);
    log.state.summary.recordBytes = 2_000;
    expect([disks.isFull(), disks.votersWithSpace(0)]).toEqual([true, []]);
    receiveReport(2, 9_000);
    expect(disks.isFull()).toBe(false);
  });

  it("reports that the cluster is out of disk space if one follower is full and the other is unreachable", () => {
    const { disks, receiveReport } = createLeader(3);
    receiveReport(2, 0);
    receiveReport(3, 5_000);
    expect(disks.isFull()).toBe(false);
    receiveReport(2, 0, 4_000);
    expect([disks.isFull(), disks.votersWithSpace(4_000)]).toEqual([true, []]);
    disks.update(9_000);
    expect(disks.isFull()).toBe(false);
  });

  it("accepts entries if a quorum has free space, even if the leader's own disk is full", () => {
    const { disks, receiveReport } = createLeader(3, 0);
    receiveReport(2, 5_000);
    expect(disks.isFull()).toBe(true);
    receiveReport(3, 5_000);
    expect(disks.isFull()).toBe(false);
  });
});

describe("stallAllowanceBytes", () => {
  const log = stub<DiskQuorumDependencies["log"]>(createLeader(3).log);

  it("gives a full voter the 300 MB that the guide states, so that a late trim reaches it", () => {
    expect(stallAllowanceBytes(1_000, log)).toBe(300e6);
  });

  it("gives a voter only 8 MB if it has space for the whole log", () => {
    expect(stallAllowanceBytes(1_001, log)).toBe(8e6);
  });
});
