/**
 * Checks that the safety checker of `raft simulate` detects a violation of each safety property in
 * Figure 3 of the Raft paper.
 */

import { describe, expect, it } from "vitest";
import { SafetyChecker } from "../../../../src/teaching/simulator/safety-checker.ts";
import { FakeReplica } from "../../../support/simulator/fake-replica.ts";

/** Returns the term runs of a log whose entries have the given terms. */
const runsOf = (...terms: number[]) =>
  terms.flatMap((term, at) => (term === terms[at - 1] ? [] : [{ firstIndex: at + 1, term }]));

const asLeader = { role: "leader" } as const;

describe("SafetyChecker", () => {
  it.each<[violation: string, node1: Partial<FakeReplica>, node2: Partial<FakeReplica>]>([
    ["Election Safety: nodes 1 and 2 were both elected leader in term 1", asLeader, asLeader],
    [
      "Log Matching: two logs contain an entry with index 2 and term 1, but are not identical up to that entry",
      { checksums: [11, 12] },
      { checksums: [11, 22] },
    ],
    [
      "Log Matching: two logs contain an entry with index 3 and term 3, but are not identical up to that entry",
      { checksums: [11, 12, 13], termRuns: runsOf(1, 2, 3) },
      // This follower has copied the leader's checksum after a different entry.
      { checksums: [11, 22, 13], termRuns: runsOf(1, 1, 3) },
    ],
    [
      "Leader Completeness: leader 1 lacks the committed entry at index 2",
      { ...asLeader, checksums: [11], term: 2 },
      // The old leader commits only after the election of its successor.
      { ...asLeader, checksums: [11, 12], commitIndex: 2 },
    ],
    [
      "Leader Completeness: leader 2 lacks the committed entry at index 2",
      { ...asLeader, checksums: [11, 12], commitIndex: 2 },
      { ...asLeader, checksums: [11], term: 2 },
    ],
    [
      "State Machine Safety: node 2 committed a different entry at index 2 than was committed before",
      { checksums: [11, 12], commitIndex: 2 },
      { checksums: [11, 22, 23], commitIndex: 2 },
    ],
  ])("detects a violation of a Raft safety property (%s)", (violation, node1, node2) => {
    const violations: string[] = [];
    const checker = new SafetyChecker((message) => violations.push(message));
    expect(violations).toEqual([]);
    checker.check(1, new FakeReplica(node1).asReplica);
    expect(violations).toEqual([]);
    checker.check(2, new FakeReplica(node2).asReplica);
    expect(violations).toEqual([violation]);
  });

  it("reports a violation if a restored cluster's leader lacks a committed entry of the original cluster", () => {
    const violations: string[] = [];
    const predecessor = {
      clusterId: "",
      index: 2,
      term: 1,
      checksum: 12,
      gapEnd: 1e9,
      clockMs: null,
      firstIndex: 1,
      earlierGaps: [],
    };
    const checker = new SafetyChecker((message) => violations.push(message), predecessor);
    checker.check(1, new FakeReplica({ ...asLeader, term: 2, checksums: [11, 12, 13] }).asReplica);
    expect(violations).toEqual([]);
    checker.check(2, new FakeReplica({ ...asLeader, term: 3, checksums: [11, 22] }).asReplica);
    expect(violations).toEqual([
      "Leader Completeness: leader 2 lacks the committed entry at index 2",
    ]);
  });

  it("allows a leader to append entries, but detects a leader that overwrites an entry", () => {
    const violations: string[] = [];
    const checker = new SafetyChecker((message) => violations.push(message));
    const replica = new FakeReplica({ ...asLeader, checksums: [11] });
    checker.check(1, replica.asReplica);
    replica.checksums = [11, 12];
    checker.check(1, replica.asReplica);
    expect(violations).toEqual([]);
    replica.checksums = [11, 13, 14];
    checker.check(1, replica.asReplica);
    expect(violations).toEqual([
      "Leader Append-Only: leader 1 overwrote or deleted its entry at index 2",
    ]);
  });
});
