/** Decides which actions of the live view cannot work now, and says why. */

import type { Action, LiveUpdate } from "../../portable/api.ts";
import { findLeader } from "./cluster.ts";

/** For each action, the sentence that says why it cannot work, or null if it can. */
export type DisabledReasons = Readonly<Record<Action["type"], string | null>>;

const NO_LEADER = "Without a leader, the page cannot append, transfer leadership or stop a leader.";

/**
 * Returns the reasons for which actions are disabled.
 *
 * @param update - The latest update, or null if the page is not connected to its server.
 * @param isBusy - True while an action is in progress.
 */
export function findDisabledReasons(
  update: Pick<LiveUpdate, "nodes" | "health" | "localNodes"> | null,
  isBusy: boolean,
): DisabledReasons {
  if (update === null || isBusy) {
    const reason = isBusy
      ? "Another action is in progress."
      : "The actions need a connection to raft ui.";
    return { append: reason, transfer: reason, stop: reason, restart: reason };
  }
  const { nodes, health, localNodes } = update;
  const leader = findLeader(nodes);
  // A follower forwards an entry to a leader that this machine cannot reach.
  const mayCommit = leader !== null || health.level === "healthy" || health.level === "degraded";
  const noLeader = mayCommit ? "No leader responds to this machine." : NO_LEADER;
  const stop = leader === null ? noLeader : nodes.find(({ id }) => id === leader.id)!.noAdminReason;
  const isAlone = leader?.otherVoters.length === 0;
  return {
    append: mayCommit ? null : NO_LEADER,
    transfer: stop ?? (isAlone ? "No other voter is running, so no node can take over." : null),
    stop,
    restart: localNodes.every(({ isRunning }) => isRunning) ? "Every node is running." : null,
  };
}
