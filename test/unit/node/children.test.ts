/** Who waits when a cluster was founded on the log of another one that may live. */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord } from "../../../src/base/types.ts";
import { mergeSuccessors, awaitedSuccessorOf } from "../../../src/node/bootstrap/successors.ts";
import type { NodeHello } from "../../../src/protocol/hello.ts";
import { clusterIdOf, logIdOf } from "../../../src/storage/directory/cluster-id.ts";
import { BOOTSTRAP_RECORD } from "../../support/storage/log-fixture.ts";

type Said = Pick<NodeHello, "bootstrapRecord" | "successors">;

function childOf(of: BootstrapRecord, index: number, digit: string): BootstrapRecord {
  const founders = [{ id: 3, incarnation: digit.repeat(32) }];
  const earlier =
    of.predecessor === null ? [] : [...of.predecessor.earlierIndexes, of.predecessor.index];
  const parent = { clusterId: logIdOf(of), index, term: 1, checksum: 1, earlierIndexes: earlier };
  return { cluster: "raft", initialMembers: founders, predecessor: parent };
}

const CHILD = childOf(BOOTSTRAP_RECORD, 20, "7");
const ID = clusterIdOf(CHILD);
const hears = (founding: BootstrapRecord): Said => ({ bootstrapRecord: founding, successors: [] });
const WAITS = [{ clusterId: ID, resumed: false }];
const OUTLIVED = [{ clusterId: ID, resumed: true }];

describe("a member that hears a child of its cluster", () => {
  it("waits while it has no leader, also when the child is silent again", () => {
    const waits = mergeSuccessors([], BOOTSTRAP_RECORD, false, [hears(CHILD)]);
    expect(waits).toEqual(WAITS);
    expect(mergeSuccessors(waits, BOOTSTRAP_RECORD, false, [])).toEqual(WAITS);
    expect(awaitedSuccessorOf(waits)?.clusterId).toBe(ID);
  });

  it("waits for no child that was founded while it led, now or later", () => {
    const lives = mergeSuccessors([], BOOTSTRAP_RECORD, true, [hears(CHILD)]);
    expect(lives).toEqual(OUTLIVED);
    expect(mergeSuccessors(lives, BOOTSTRAP_RECORD, false, [hears(CHILD)])).toEqual(OUTLIVED);
    expect(awaitedSuccessorOf(lives)).toBeUndefined();
  });

  it("waits for a child that another member knows", () => {
    expect(
      mergeSuccessors([], BOOTSTRAP_RECORD, false, [
        { bootstrapRecord: BOOTSTRAP_RECORD, successors: WAITS },
      ]),
    ).toEqual(WAITS);
  });

  it("waits no more when it leads, or hears a member that did so since", () => {
    expect(mergeSuccessors(WAITS, BOOTSTRAP_RECORD, true, [])).toEqual(OUTLIVED);
    const member = { bootstrapRecord: BOOTSTRAP_RECORD, successors: OUTLIVED };
    expect(mergeSuccessors(WAITS, BOOTSTRAP_RECORD, false, [hears(CHILD), member])).toEqual(
      OUTLIVED,
    );
    const another = { bootstrapRecord: CHILD, successors: OUTLIVED };
    expect(mergeSuccessors(WAITS, BOOTSTRAP_RECORD, false, [another])).toEqual(WAITS);
  });

  it("waits for a child's child too, and no child for another one, nor for its parent", () => {
    const next = childOf(CHILD, 1_000_000_005, "8");
    const beside = childOf(BOOTSTRAP_RECORD, 25, "9");
    expect(mergeSuccessors([], BOOTSTRAP_RECORD, false, [hears(next)])).toHaveLength(1);
    expect(mergeSuccessors([], CHILD, false, [hears(next)])).toHaveLength(1);
    const nephew = childOf(beside, 1_000_000_005, "a");
    expect(
      mergeSuccessors([], CHILD, false, [BOOTSTRAP_RECORD, beside, nephew].map(hears)),
    ).toEqual([]);
  });
});
