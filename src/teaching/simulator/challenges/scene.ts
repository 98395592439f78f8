/** Answers the questions about a scene that several judges have. */

import type { NodeId } from "../../../base/types.ts";
import { isCut } from "../../trace/cuts.ts";
import type { EntryLabel, NodeState } from "../../../formats/trace/events.ts";
import { termAt } from "../../trace/node-state.ts";
import type { NodeView, Scene } from "../../trace/steps.ts";

/** A node together with its state. A crashed node lacks the entries that it had not synced. */
export type JudgedNode = Pick<NodeView, "id" | "down"> & NodeState;

/** The index and term of an entry, which identify it in every log (§5.3). */
export type EntryId = Pick<EntryLabel, "index" | "term">;

/** Returns the nodes by ascending ID. */
export function nodesOf({ nodes }: Scene): readonly JudgedNode[] {
  return nodes.flatMap(({ id, down, state }) => (state === null ? [] : { ...state, id, down }));
}

/** Returns the running nodes that `from` has a working link to, including `from` itself. */
export function reachableFrom(scene: Scene, from: JudgedNode): readonly NodeId[] {
  if (from.down !== null) return [];
  return scene.nodes
    .filter(({ id, down }) => down === null && !isCut(scene.cuts, from.id, id))
    .map(({ id }) => id);
}

/** Returns the nodes that have an entry on disk, including those that are down. */
export function holdersOf(scene: Scene, { index, term }: EntryId): readonly NodeId[] {
  return nodesOf(scene)
    .filter((node) => node.durableIndex >= index && termAt(node, index) === term)
    .map(({ id }) => id);
}

/** Checks whether any node knows that an entry is committed. */
export function isCommitted(scene: Scene, { index, term }: EntryId): boolean {
  return nodesOf(scene).some((node) => node.commitIndex >= index && termAt(node, index) === term);
}

/** Checks whether the log of `node` is less up to date than that of `other` (§5.4.1). */
export function isBehind(node: JudgedNode, other: JudgedNode): boolean {
  const term = termAt(node, node.lastIndex) ?? 0;
  const otherTerm = termAt(other, other.lastIndex) ?? 0;
  return term === otherTerm ? node.lastIndex < other.lastIndex : term < otherTerm;
}
