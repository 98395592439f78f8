/**
 * Creates and compares bootstrap records. A bootstrap record lists the initial members of a
 * cluster, and its hash is the cluster ID.
 */

import { assert } from "../../base/assert.ts";
import { MAX_MEMBERS } from "../../base/limits.ts";
import type { BootstrapRecord, Incarnation, NodeId } from "../../base/types.ts";
import { canonicalBootstrapText } from "../../formats/cluster-id.ts";

/** The node ID and incarnation (the ID of the data directory) of one initial member. */
export type InitialMember = BootstrapRecord["initialMembers"][number];

/**
 * Creates the bootstrap record of a new cluster. Every initial member computes the same record
 * independently, because it is sorted by node ID and contains no local information.
 */
export function createBootstrapRecord(
  cluster: string,
  initialMembers: readonly InitialMember[],
): BootstrapRecord {
  assert(
    initialMembers.length > 0 && initialMembers.length <= MAX_MEMBERS,
    "a bootstrap record has 1 to 16 initial members",
  );
  const sorted = initialMembers
    .map(({ id, incarnation }) => ({ id, incarnation }))
    .sort((a, b) => a.id - b.id);
  assert(
    new Set(sorted.map(({ id }) => id)).size === sorted.length,
    "initial members have distinct IDs",
  );
  return { cluster, initialMembers: sorted, predecessor: null };
}

/**
 * Reports whether two bootstrap records have the same cluster name, initial members and
 * predecessor.
 */
export function isSameRecord(a: BootstrapRecord, b: BootstrapRecord): boolean {
  return canonicalBootstrapText(a) === canonicalBootstrapText(b);
}

/**
 * Returns the incarnation that a bootstrap record lists for `id`, or null if it does not list the
 * ID.
 */
export function incarnationIn(record: BootstrapRecord, id: NodeId): Incarnation | null {
  return record.initialMembers.find((member) => member.id === id)?.incarnation ?? null;
}

/** Reports whether two sorted lists of node IDs are equal. */
export function isSameIds(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, index) => id === b[index]);
}
