/** Derives what the live view shows and permits from the nodes of an update. */

import type { LogIndex, NodeId, Term } from "../../../base/types.ts";
import { isOldLeader, latestLeaderTerm, quorumOf } from "../../../teaching/trace/node-state.ts";
import type { Replay, Scene } from "../../../teaching/trace/steps.ts";
import type { LiveNode } from "../../portable/api.ts";
import { TRIMMED_KIND } from "../cluster/describe.ts";

/** The running node that leads the latest term. */
export interface Leader {
  readonly id: NodeId;
  readonly term: Term;
  /** The voters in the leader's configuration. */
  readonly voters: readonly NodeId[];
}

/** Returns the leader, or null if no running node is one. */
export function findLeader(nodes: readonly LiveNode[]): Leader | null {
  const latestTerm = latestLeaderTerm(nodes.map(({ state }) => state));
  for (const { id, state, down } of nodes) {
    if (down === null && state?.role === "leader" && state.term === latestTerm)
      return { id, term: state.term, voters: state.voters };
  }
  return null;
}

/** The numbers of voters in a cluster that lacks a quorum. */
export interface QuorumShortfall {
  readonly voterCount: number;
  /** The number of voters that form a majority. */
  readonly quorum: number;
  /** The number of voters that keep running. */
  readonly remaining: number;
}

/** Counts the voters if node `id` stops. Returns null if it is no voter, or a quorum remains. */
export function shortfallWithout(id: NodeId, nodes: readonly LiveNode[]): QuorumShortfall | null {
  // A follower that lags behind may have an outdated configuration.
  const sourceId = findLeader(nodes)?.id ?? id;
  const state = nodes.find((node) => node.id === sourceId)?.state;
  if (!state?.voters.includes(id)) return null;
  const remaining = nodes.filter(
    (node) => node.id !== id && node.down === null && state.voters.includes(node.id),
  ).length;
  const quorum = quorumOf(state);
  return remaining < quorum ? { voterCount: state.voters.length, quorum, remaining } : null;
}

/**
 * Returns a lookup that labels every entry before `firstIndex` as trimmed. The replay does not use
 * it, because its steps may be from before the trim.
 */
export function withTrimmed(labelOf: Replay["labelOf"], firstIndex: LogIndex): Replay["labelOf"] {
  return (index, term) =>
    index < firstIndex ? { index, term, kind: TRIMMED_KIND, text: "" } : labelOf(index, term);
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
