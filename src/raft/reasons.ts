/** Formats parts of the explanations that the Raft core attaches to its events and rejections. */

import { formatNodes } from "../base/lists.ts";
import type { LogIndex, NodeId, Term } from "../base/types.ts";
import type { CoreState } from "./state.ts";

/**
 * Formats the reason for a role change after an election timeout. The replay reads the time from
 * this text, in `silenceBefore`.
 */
export function formatElectionTimeout(state: CoreState): string {
  const elapsed = formatMs(state.nowMs - state.leaderContactMs);
  const leader = state.leader === null ? "any leader" : `leader ${state.leader.id}`;
  return `no heartbeat from ${leader} for ${elapsed} (election timeout)`;
}

/** Formats the reason for becoming a follower after a reply from a later term (§5.1). */
export function formatHigherTerm(sender: NodeId, term: Term): string {
  return `node ${sender} replied with a higher term (${term})`;
}

/** Formats a list of node IDs, such as "no node", "node 2" or "nodes 2, 3 and 4". */
export function formatNodeIds(ids: readonly NodeId[]): string {
  return ids.length === 0 ? "no node" : formatNodes(ids);
}

/** Formats a duration in whole milliseconds, such as "340 ms". */
export function formatMs(durationMs: number): string {
  return `${Math.round(durationMs)} ms`;
}

/** Formats a range of log indexes, such as "entry 4" or "entries 4 to 5". */
export function formatRange(range: {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
}): string {
  const { firstIndex, lastIndex } = range;
  return firstIndex === lastIndex ? `entry ${firstIndex}` : `entries ${firstIndex} to ${lastIndex}`;
}
