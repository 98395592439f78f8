/** Decides which changes of its key file a running node follows (WIRE.md, "Key rotation"). */

import { acceptedKeys, type ClusterKey, hasSameSecret, isSameKey } from "./key.ts";

/**
 * The reason why a running node does not switch to a key.
 *
 * - "client key": the key lacks the secrets of a node.
 * - "outdated": the key belongs to an earlier step of the rotation.
 * - "unrelated": no rotation leads from the node's key to this one.
 */
export type KeyRefusal = "client key" | "outdated" | "unrelated";

/**
 * Returns null if a running node may replace `current` with `next`, and otherwise the reason.
 *
 * A node only moves forward, and always retains one of its keys. A wrong file therefore neither
 * cuts it off from the nodes that are one step behind or ahead, nor brings a dropped key back.
 */
export function checkKeyChange(current: ClusterKey, next: ClusterKey): KeyRefusal | null {
  if (next.node === null) return "client key";
  if (isSameKey(current, next)) return null;
  if (hasSameSecret(current, next)) return next.previous === null ? null : "outdated";
  // The previous key may also be this node's previous key. That lets the user choose one of two
  // rotations that were started on different machines.
  if (acceptedKeys(current).some((key) => hasSameSecret(key, next.previous))) return null;
  return hasSameSecret(next, current.previous) ? "outdated" : "unrelated";
}
