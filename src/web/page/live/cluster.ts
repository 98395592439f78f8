/** Derives what the live view shows and permits from the nodes of an update. */

import type { NodeId, Term } from "../../../base/types.ts";
import { isOldLeader, latestLeaderTerm, quorumOf } from "../../../teaching/trace/node-state.ts";
import type { Scene } from "../../../teaching/trace/steps.ts";
import type { LiveNode } from "../../portable/api.ts";

/** The running node that leads the latest term. */
export interface Leader {
  readonly id: NodeId;
  readonly term: Term;
  readonly host: string | null;
  /** The number of voters in the leader's configuration. */
  readonly voterCount: number;
  /** The number of voters that form a majority. */
  readonly quorum: number;
  /** The other voters that are running, by ascending ID. */
  readonly otherVoters: readonly LiveNode[];
}

/** Returns the leader, or null if no running node is one. */
export function findLeader(nodes: readonly LiveNode[]): Leader | null {
  const latestTerm = latestLeaderTerm(nodes.map(({ state }) => state));
  const running = nodes.filter(({ down }) => down === null);
  for (const { id, host, state } of running) {
    if (state?.role !== "leader" || state.term !== latestTerm) continue;
    const otherVoters = running.filter((node) => node.id !== id && state.voters.includes(node.id));
    const voterCount = state.voters.length;
    return { id, term: state.term, host, voterCount, quorum: quorumOf(state), otherVoters };
  }
  return null;
}

/** Returns the picture of the nodes. It has no messages, because they are too fast to watch. */
export function sceneOf(nodes: readonly LiveNode[]): Scene {
  const latestTerm = latestLeaderTerm(nodes.map(({ state }) => state));
  return {
    nodes: nodes.map(({ id, state, down }) => ({
      id,
      state,
      down,
      isLastKnown: down !== null,
      isOldLeader: isOldLeader(state, latestTerm),
      overwritten: null,
    })),
    arrows: [],
    cuts: [],
  };
}
