/** Looks up the links between nodes that a partition has cut. */

import type { NodeId } from "../../base/types.ts";
import type { Scene } from "./steps.ts";

/** Checks whether the link between two nodes is cut. A node can always reach itself. */
export function isCut(cuts: Scene["cuts"], a: NodeId, b: NodeId): boolean {
  return a !== b && cuts.some((cut) => cut.includes(a) && cut.includes(b));
}

/** Checks whether a node has links, and all of them are cut. */
export function isCutOff({ nodes, cuts }: Scene, id: NodeId): boolean {
  const cutCount = cuts.filter((cut) => cut.includes(id)).length;
  return cutCount > 0 && cutCount >= nodes.length - 1;
}
