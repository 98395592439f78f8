/**
 * Tests when a member stops voting because of a successor, which is a cluster that was restored or
 * recovered from the log of the member's cluster.
 */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord, IndexGap } from "../../../../src/base/types.ts";
import { mergeSuccessors, awaitedSuccessorOf } from "../../../../src/node/recovery/successors.ts";
import type { NodeHello } from "../../../../src/formats/hello.ts";
import { clusterIdOf, logIdOf } from "../../../../src/formats/cluster-id.ts";
import { indexGaps } from "../../../../src/formats/successor.ts";
import { BOOTSTRAP_RECORD } from "../../../support/storage/log-fixture.ts";

type HelloFields = Pick<NodeHello, "bootstrapRecord" | "successors">;

/**
 * Returns the bootstrap record of a cluster that was recovered from the log of `record` at `index`.
 * Its only member has an incarnation that consists of `digit`.
 */
function successorOf(record: BootstrapRecord, index: number, digit: string): BootstrapRecord {
  const initialMembers = [{ id: 3, incarnation: digit.repeat(32) }];
  const gaps = {
    gapEnd: 1e9,
    clockMs: null,
    firstIndex: 1,
    earlierGaps: indexGaps(record.predecessor),
  };
  const predecessor = { clusterId: logIdOf(record), index, term: 1, checksum: 1, ...gaps };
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

describe("mergeSuccessors (stops an old cluster from voting once a restored cluster replaces it)", () => {
  it("keeps a follower from voting even after the restored cluster becomes unreachable", () => {
    const waiting = mergeSuccessors([], BOOTSTRAP_RECORD, false, [helloWith(SUCCESSOR)]);
    expect(waiting).toEqual(WAITING);
    expect(mergeSuccessors(waiting, BOOTSTRAP_RECORD, false, [])).toEqual(WAITING);
    expect(awaitedSuccessorOf(waiting)?.clusterId).toBe(SUCCESSOR_ID);
  });

  it("ignores the successor of an earlier restore of the same backup", () => {
    const withGaps = (...gaps: IndexGap[]): BootstrapRecord => ({
      ...SUCCESSOR,
      predecessor: {
        ...SUCCESSOR.predecessor!,
        index: gaps.at(-1)!.from - 1,
        gapEnd: gaps.at(-1)!.to,
        clockMs: null,
        firstIndex: 1,
        earlierGaps: gaps.slice(0, -1),
      },
    });
    const [first, second] = [
      { from: 21, to: 4e14 },
      { from: 21, to: 6e14 },
    ];
    const hellos = [helloWith(withGaps(first, { from: 4e14 + 9, to: 5e14 }))];
    expect(mergeSuccessors([], withGaps(first), false, hellos)).toHaveLength(1);
    expect(mergeSuccessors([], withGaps(second), false, hellos)).toEqual([]);
  });

  it("lets the old cluster's leader keep voting when it discovers the restored cluster", () => {
    const resumed = mergeSuccessors([], BOOTSTRAP_RECORD, true, [helloWith(SUCCESSOR)]);
    expect(resumed).toEqual(RESUMED);
    expect(mergeSuccessors(resumed, BOOTSTRAP_RECORD, false, [helloWith(SUCCESSOR)])).toEqual(
      RESUMED,
    );
    expect(awaitedSuccessorOf(resumed)).toBeUndefined();
  });

  it("stops a node from voting when another member tells it about the restored cluster", () => {
    expect(
      mergeSuccessors([], BOOTSTRAP_RECORD, false, [
        { bootstrapRecord: BOOTSTRAP_RECORD, successors: WAITING },
      ]),
    ).toEqual(WAITING);
  });

  it("lets a suspended node vote again once the old cluster is known to be active", () => {
    expect(mergeSuccessors(WAITING, BOOTSTRAP_RECORD, true, [])).toEqual(RESUMED);
    const member = { bootstrapRecord: BOOTSTRAP_RECORD, successors: RESUMED };
    expect(
      mergeSuccessors(WAITING, BOOTSTRAP_RECORD, false, [helloWith(SUCCESSOR), member]),
    ).toEqual(RESUMED);
    const otherCluster = { bootstrapRecord: SUCCESSOR, successors: RESUMED };
    expect(mergeSuccessors(WAITING, BOOTSTRAP_RECORD, false, [otherCluster])).toEqual(WAITING);
  });

  it("stops a node from voting only if the restored cluster descends from the node's own cluster", () => {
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
