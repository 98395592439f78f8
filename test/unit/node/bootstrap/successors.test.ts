/**
 * Tests when a member stops voting because of a successor, which is a cluster that was restored or
 * recovered from the log of the member's cluster.
 */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord } from "../../../../src/base/types.ts";
import { mergeSuccessors, awaitedSuccessorOf } from "../../../../src/node/bootstrap/successors.ts";
import type { NodeHello } from "../../../../src/protocol/hello.ts";
import { clusterIdOf, logIdOf } from "../../../../src/storage/directory/cluster-id.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";

type HelloFields = Pick<NodeHello, "bootstrapRecord" | "successors">;

/**
 * Returns the bootstrap record of a cluster that was recovered from the log of `record` at `index`.
 * Its only member has an incarnation that consists of `digit`.
 */
function successorOf(record: BootstrapRecord, index: number, digit: string): BootstrapRecord {
  const initialMembers = [{ id: 3, incarnation: digit.repeat(32) }];
  const earlierIndexes =
    record.predecessor === null
      ? []
      : [...record.predecessor.earlierIndexes, record.predecessor.index];
  const predecessor = { clusterId: logIdOf(record), index, term: 1, checksum: 1, earlierIndexes };
  return { cluster: "raft", initialMembers, predecessor };
}

const SUCCESSOR = successorOf(BOOTSTRAP_RECORD, 20, "7");
const SUCCESSOR_ID = clusterIdOf(SUCCESSOR);
const helloWith = (bootstrapRecord: BootstrapRecord): HelloFields => ({
  bootstrapRecord,
  successors: [],
});
const WAITING = [{ clusterId: SUCCESSOR_ID, resumed: false }];
const RESUMED = [{ clusterId: SUCCESSOR_ID, resumed: true }];

describe("mergeSuccessors", () => {
  it("makes a non-leader wait for a successor cluster, even after the successor becomes unreachable", () => {
    const waiting = mergeSuccessors([], BOOTSTRAP_RECORD, false, [helloWith(SUCCESSOR)]);
    expect(waiting).toEqual(WAITING);
    expect(mergeSuccessors(waiting, BOOTSTRAP_RECORD, false, [])).toEqual(WAITING);
    expect(awaitedSuccessorOf(waiting)?.clusterId).toBe(SUCCESSOR_ID);
  });

  it("never waits for a successor cluster that the node discovered while it was the leader", () => {
    const resumed = mergeSuccessors([], BOOTSTRAP_RECORD, true, [helloWith(SUCCESSOR)]);
    expect(resumed).toEqual(RESUMED);
    expect(mergeSuccessors(resumed, BOOTSTRAP_RECORD, false, [helloWith(SUCCESSOR)])).toEqual(
      RESUMED,
    );
    expect(awaitedSuccessorOf(resumed)).toBeUndefined();
  });

  it("waits for a successor cluster that another member reports", () => {
    expect(
      mergeSuccessors([], BOOTSTRAP_RECORD, false, [
        { bootstrapRecord: BOOTSTRAP_RECORD, successors: WAITING },
      ]),
    ).toEqual(WAITING);
  });

  it("stops waiting for a successor cluster if this node is the leader or another member has resumed", () => {
    expect(mergeSuccessors(WAITING, BOOTSTRAP_RECORD, true, [])).toEqual(RESUMED);
    const member = { bootstrapRecord: BOOTSTRAP_RECORD, successors: RESUMED };
    expect(
      mergeSuccessors(WAITING, BOOTSTRAP_RECORD, false, [helloWith(SUCCESSOR), member]),
    ).toEqual(RESUMED);
    const otherCluster = { bootstrapRecord: SUCCESSOR, successors: RESUMED };
    expect(mergeSuccessors(WAITING, BOOTSTRAP_RECORD, false, [otherCluster])).toEqual(WAITING);
  });

  it("waits for the successor of a successor cluster, but not for a predecessor or sibling cluster", () => {
    const secondSuccessor = successorOf(SUCCESSOR, 1_000_000_005, "8");
    const sibling = successorOf(BOOTSTRAP_RECORD, 25, "9");
    expect(mergeSuccessors([], BOOTSTRAP_RECORD, false, [helloWith(secondSuccessor)])).toHaveLength(
      1,
    );
    expect(mergeSuccessors([], SUCCESSOR, false, [helloWith(secondSuccessor)])).toHaveLength(1);
    const siblingSuccessor = successorOf(sibling, 1_000_000_005, "a");
    expect(
      mergeSuccessors(
        [],
        SUCCESSOR,
        false,
        [BOOTSTRAP_RECORD, sibling, siblingSuccessor].map(helloWith),
      ),
    ).toEqual([]);
  });
});
