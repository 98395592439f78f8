/**
 * Tests that a follower catches up for every combination of trimmed prefixes, conflicting entries
 * and one lost message.
 */

import { describe, expect, it } from "vitest";
import type { LogIndex, Term } from "../../../src/base/types.ts";
import { withCaseLabel } from "../../support/case-label.ts";
import { ClusterFixture } from "../../support/raft/cluster-fixture.ts";

/** The terms of the committed entries, which nodes 1 and 2 both have. */
const COMMITTED: readonly Term[] = [1, 3, 3, 5];
/** The last position, among the replication messages of node 3, at which a message is dropped. */
const MAX_LOST_POSITION = 6;

interface FollowerLog {
  /** The number of committed entries that the follower has received. */
  readonly shared: LogIndex;
  /** The index up to which the follower has trimmed its log. */
  readonly base: LogIndex;
  /** The terms of the uncommitted entries that follow the committed entries. */
  readonly tail: readonly Term[];
}

/** Generates the logs with which the lagging follower (node 3) starts. */
function* followerLogs(): Generator<FollowerLog> {
  for (let shared = 0; shared <= COMMITTED.length; shared++) {
    for (const base of new Set([0, shared])) {
      yield { shared, base, tail: [] };
      for (const term of [2, 4, 6]) {
        if (term < (COMMITTED[shared - 1] ?? 0)) continue;
        yield { shared, base, tail: [term] };
        yield { shared, base, tail: [term, term, term] };
      }
    }
  }
}

/** Trims a node's log up to `base`, as if the node knew that those entries are committed. */
function trimThrough(cluster: ClusterFixture, id: number, base: LogIndex): void {
  cluster.crash(id);
  cluster.node(id).commitIndex = base;
  cluster.trimOldest(id, Infinity);
  cluster.restart(id);
}

function expectCatchUp(leaderBase: LogIndex, follower: FollowerLog, lostPosition: number): void {
  const log = [...COMMITTED.slice(0, follower.shared), ...follower.tail];
  const cluster = new ClusterFixture({
    voters: [1, 2, 3],
    logs: { 1: COMMITTED, 2: COMMITTED, 3: log },
    terms: { 1: 6, 2: 6, 3: 6 },
  });
  trimThrough(cluster, 1, leaderBase);
  trimThrough(cluster, 3, follower.base);
  cluster.timeout(1);
  let messageCount = 0;
  cluster.run(2_000, ({ from, to, message }) => {
    const isReplication = /append|snapshot/i.test(message.type);
    return isReplication && (from.id === 3 || to === 3) && messageCount++ === lostPosition;
  });
  const leader = cluster.core(1);
  const followerCore = cluster.core(3);
  expect([leader.role, leader.commitIndex]).toEqual(["leader", COMMITTED.length + 1]);
  expect([followerCore.commitIndex, followerCore.durableIndex]).toEqual([
    leader.commitIndex,
    leader.commitIndex,
  ]);
  cluster.checker.checkLogMatching(cluster.nodes.values());
}

describe("Raft replication with trimmed logs", () => {
  it("brings a follower up to date for any trimmed prefix, conflicting suffix and lost message", () => {
    for (let base = 0; base <= COMMITTED.length; base++) {
      for (const follower of followerLogs()) {
        for (let lostPosition = 0; lostPosition <= MAX_LOST_POSITION; lostPosition++) {
          const label = JSON.stringify({ leaderBase: base, ...follower, lostPosition });
          withCaseLabel(label, () => expectCatchUp(base, follower, lostPosition));
        }
      }
    }
  });
});
