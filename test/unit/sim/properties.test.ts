/**
 * Checks that the safety checker of `raft simulate` detects a violation of each safety property in
 * Figure 3 of the Raft paper.
 */

import { describe, expect, it } from "vitest";
import { SafetyChecker } from "../../../src/sim/safety-checker.ts";
import { FakeReplica } from "../../support/simulator/fake-replica.ts";

const leads = { role: "leader" } as const;

describe("SafetyChecker", () => {
  it.each<[broken: string, node1: Partial<FakeReplica>, node2: Partial<FakeReplica>]>([
    ["Election Safety: nodes 1 and 2 were both elected leader in term 1", leads, leads],
    [
      "Log Matching: two logs contain an entry with index 2 and term 1, but are not identical up to that entry",
      { checksums: [11, 12] },
      { checksums: [11, 22] },
    ],
    [
      "Leader Completeness: leader 2 lacks the committed entry at index 2",
      { ...leads, checksums: [11, 12], commitIndex: 2 },
      { ...leads, checksums: [11], term: 2 },
    ],
    [
      "State Machine Safety: node 2 committed a different entry at index 2 than was committed before",
      { checksums: [11, 12], commitIndex: 2 },
      { checksums: [11, 22, 23], commitIndex: 2 },
    ],
  ])("detects a violation of %s", (broken, node1, node2) => {
    const found: string[] = [];
    const properties = new SafetyChecker((sentence) => found.push(sentence));
    expect(found).toEqual([]);
    properties.check(1, new FakeReplica(node1).asReplica);
    expect(found).toEqual([]);
    properties.check(2, new FakeReplica(node2).asReplica);
    expect(found).toEqual([broken]);
  });

  it("detects a leader that lacks a committed entry inherited from the predecessor cluster", () => {
    const found: string[] = [];
    const parent = { clusterId: "", index: 2, term: 1, checksum: 12, earlierIndexes: [] };
    const properties = new SafetyChecker((sentence) => found.push(sentence), parent);
    properties.check(1, new FakeReplica({ ...leads, term: 2, checksums: [11, 12, 13] }).asReplica);
    expect(found).toEqual([]);
    properties.check(2, new FakeReplica({ ...leads, term: 3, checksums: [11, 22] }).asReplica);
    expect(found).toEqual(["Leader Completeness: leader 2 lacks the committed entry at index 2"]);
  });

  it("allows a leader to append entries, but detects a leader that overwrites an entry", () => {
    const found: string[] = [];
    const properties = new SafetyChecker((sentence) => found.push(sentence));
    const member = new FakeReplica({ ...leads, checksums: [11] });
    properties.check(1, member.asReplica);
    member.checksums = [11, 12];
    properties.check(1, member.asReplica);
    expect(found).toEqual([]);
    member.checksums = [11, 13, 14];
    properties.check(1, member.asReplica);
    expect(found).toEqual([
      "Leader Append-Only: leader 1 overwrote or deleted its entry at index 2",
    ]);
  });
});
