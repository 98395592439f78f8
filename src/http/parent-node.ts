/** Describes the state of the node that started this gateway, and formats it for `GET /status`. */

import { formatAddress } from "../base/hosts.ts";
import type { NodeId } from "../base/types.ts";
import type { ParentStatus } from "../node/parent-status.ts";
import type { NodeReport } from "../formats/status-report.ts";

/**
 * The kinds of snapshot that the gateway can request from its node. A "metrics" snapshot is more
 * complete, and can take up to a second.
 */
export type SnapshotKind = "snapshot" | "metrics";

/** The gateway's access to the node that started it with `raft up --http`. */
export interface ParentNode {
  readonly id: NodeId;
  /** Requests the node's state. The promise stays pending while the node's process is frozen. */
  readonly snapshot: (kind: SnapshotKind) => Promise<ParentStatus>;
}

const STATE_BY_ROLE = {
  leader: "Leader",
  follower: "Follower",
  candidate: "Candidate",
  "pre-candidate": "Candidate",
} as const;

function formatState({ state, role, exclusion }: NodeReport): string {
  if (exclusion !== undefined) return "NonMember";
  return state === "member" ? STATE_BY_ROLE[role] : "Follower";
}

/**
 * Returns the body of `GET /status`. The keys `id`, `state`, `term` and `voted_for` are documented
 * in the HTTP guide, so their names must not change.
 */
export function nodeStatusJson({ report, measures }: ParentStatus): Record<string, unknown> {
  return {
    id: report.id,
    state: formatState(report),
    term: report.term,
    voted_for: report.votedFor,
    leader: report.leader,
    commit_index: report.commitIndex,
    last_index: report.lastIndex,
    // The longest gap between messages from the current leader, which shows how close this follower
    // came to starting an election.
    longest_silence_ms: Math.round(measures.longestSilenceMs),
    // The longest time for which this node was stalled and left the other nodes waiting.
    longest_pause_ms: Math.round(report.longestPauseMs),
    cluster: report.cluster,
    address: formatAddress(report.address),
    version: report.version,
  };
}
