/**
 * Tests that invalid Raft messages never reach the core. They can result from corruption on the
 * leader's disk, or come from any process that has the cluster key.
 */

import { describe, expect, it } from "vitest";
import { validateRaftFrame } from "../../../../src/node/replica/frame-validation.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
} from "../../../../src/storage/log/segment-header.ts";
import { ReplicaFixture } from "../../../support/node/replica-fixture.ts";
import { snapshot as snapshotMessage } from "../../../support/raft/core-fixture.ts";
import { createLogFixture } from "../../../support/storage/log-fixture.ts";

const { log } = createLogFixture();
const intact = log.readSnapshot()!;
const configuration = { index: 0, members: [] };

/**
 * Validates an InstallSnapshot frame. Returns the reason for rejecting it, or null if it is valid.
 */
function validateSnapshot(bytes: Uint8Array, lastIndex = 0, lastTerm = 0): string | null {
  const message = snapshotMessage(1, lastIndex, lastTerm, configuration);
  return validateRaftFrame({ type: "raft", message, bytes }, log);
}

describe("validateRaftFrame", () => {
  it("accepts a snapshot only if its index and term match the InstallSnapshot message", () => {
    expect(validateSnapshot(intact)).toBeNull();
    expect(validateSnapshot(intact, 9)).toContain("does not match the index and term");
    expect(validateSnapshot(intact, 0, 3)).toContain("does not match the index and term");
  });

  it("rejects a snapshot in which a bit has been flipped", () => {
    for (let bit = 0; bit < intact.length * 8; bit += 3) {
      const corrupt = intact.slice();
      corrupt[bit >> 3]! ^= 1 << (bit & 7);
      expect(validateSnapshot(corrupt), `bit ${bit}`).not.toBeNull();
    }
    expect(validateSnapshot(new Uint8Array(0))).not.toBeNull();
  });

  it("rejects a snapshot that belongs to another cluster or lacks the replicated state", () => {
    const header = decodeSegmentHeader(intact);
    if (typeof header === "string") throw new Error(header);
    const foreign = encodeSegmentHeader({ ...header, logId: "ab".repeat(16) });
    expect(validateSnapshot(foreign)).toContain("another cluster");
    expect(validateSnapshot(encodeSegmentHeader({ ...header, snapshot: null }))).toContain(
      "does not contain the replicated state",
    );
  });

  it("rejects a message whose term or round number is so large that it could overflow", () => {
    const cluster = new ReplicaFixture();
    const { core } = cluster.node(2).replica;
    const termAfter = (term: number, round: number): number => {
      const message = { type: "heartbeat", term, round, leaderCommit: 0 } as const;
      cluster.deliver({ from: 1, to: 2, frame: { type: "raft", message } });
      return core.term;
    };
    const huge = 2 ** 53 - 1;
    const before = core.term;
    expect([termAfter(huge, 1), termAfter(before + 1, huge)]).toEqual([before, before]);
    expect(termAfter(2 ** 40, 1)).toBe(2 ** 40);
  });
});
