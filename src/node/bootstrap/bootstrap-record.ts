/** Founding records compared by value: whose an id is, and whether a cluster has outlived those
 *  that were founded on its log. Pure. */

import { assert } from "../../base/assert.ts";
import { MAX_MEMBERS } from "../../base/limits.ts";
import type { BootstrapRecord, Incarnation, NodeId } from "../../base/types.ts";
import { canonicalBootstrapText } from "../../storage/directory/cluster-id.ts";

/** One founder as the record names it. */
export type InitialMember = BootstrapRecord["initialMembers"][number];

/** The record of a first founding. Every founder makes the same one by itself: it is sorted by
 *  id and holds nothing local. */
export function createBootstrapRecord(
  cluster: string,
  initialMembers: readonly InitialMember[],
): BootstrapRecord {
  assert(
    initialMembers.length > 0 && initialMembers.length <= MAX_MEMBERS,
    "a record has 1 to 16 founders",
  );
  const sorted = initialMembers
    .map(({ id, incarnation }) => ({ id, incarnation }))
    .sort((a, b) => a.id - b.id);
  assert(new Set(sorted.map(({ id }) => id)).size === sorted.length, "a record names an id once");
  return { cluster, initialMembers: sorted, predecessor: null };
}

/** True when both are one founding: name, pairs and parent. */
export function isSameRecord(a: BootstrapRecord, b: BootstrapRecord): boolean {
  return canonicalBootstrapText(a) === canonicalBootstrapText(b);
}

/** The incarnation under which a record names `id`, or null when it does not name it. */
export function incarnationIn(record: BootstrapRecord, id: NodeId): Incarnation | null {
  return record.initialMembers.find((member) => member.id === id)?.incarnation ?? null;
}

/** Both lists are sorted. */
export function isSameIds(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, index) => id === b[index]);
}
