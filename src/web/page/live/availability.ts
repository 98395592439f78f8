/** Decides which actions of the live view cannot work now, and says why. */

import type { NodeId } from "../../../base/types.ts";
import type { Action, LiveUpdate } from "../../portable/api.ts";
import { findLeader } from "./cluster.ts";

/** An action that applies to one node. */
export type NodeActionType = Exclude<Action["type"], "append">;

/** Returns why no action at all can work now, or null. */
export function obstacleToActions(isConnected: boolean, isBusy: boolean): string | null {
  if (isBusy) return "Another action is in progress.";
  return isConnected ? null : "The actions need a connection to the server of this page.";
}

/** Returns why the cluster cannot take an entry, or null if it can. */
export function obstacleToAppend({ nodes, health }: LiveUpdate): string | null {
  // A follower forwards an entry to a leader that this machine cannot reach.
  const mayCommit =
    findLeader(nodes) !== null || health.level === "healthy" || health.level === "degraded";
  return mayCommit ? null : "Without a leader, the page cannot append.";
}

/** Returns why an action cannot work on node `id`, or null if it can. */
export function obstacleToNodeAction(
  type: NodeActionType,
  id: NodeId,
  { nodes, localNodes }: Pick<LiveUpdate, "nodes" | "localNodes">,
): string | null {
  const node = nodes.find((other) => other.id === id);
  if (node === undefined) return `Node ${id} is no longer in the cluster.`;
  if (type === "restart") {
    const local = localNodes.find((other) => other.id === id);
    if (local?.isRunning ?? node.down === null) return `Node ${id} is still running.`;
    return local === undefined
      ? `This page cannot start node ${id}. Repeat the “raft up” command on its machine.`
      : null;
  }
  if (node.down !== null)
    return `Node ${id} ${node.down === "unreachable" ? "does not respond" : "is not running"}.`;
  if (type === "stop") return node.noAdminReason;
  const leader = findLeader(nodes);
  if (leader === null) return "Only a leader can transfer leadership, and none responds.";
  if (leader.id === id) return `Node ${id} is already the leader.`;
  if (!leader.voters.includes(id)) return `Node ${id} is not a voter, so it cannot lead.`;
  return nodes.find((other) => other.id === leader.id)!.noAdminReason;
}
