/** The state of the node that started this gateway, and its format for GET /status. */

import { formatAddress } from "../base/hosts.ts";
import type { NodeId } from "../base/types.ts";
import type { NodeMetrics, NodeStats } from "../node/types.ts";
import type { NodeReport } from "../protocol/status-report.ts";

/** The state of a node at one moment. It travels as JSON, so its histograms have no methods. */
export interface NodeSnapshot {
  readonly report: NodeReport;
  readonly measures: NodeStats;
  /** Present only in a snapshot of the kind "metrics", unless the node runs an older release. */
  readonly metrics?: NodeMetrics;
  /** The metrics of the node's process in the Prometheus text format; present with `metrics`. */
  readonly processMetrics?: string;
}

/** The kinds of snapshot. The one for "metrics" is more complete, and can take up to a second. */
export type SnapshotKind = "snapshot" | "metrics";

/** The gateway's access to its node. */
export interface ParentNode {
  readonly id: NodeId;
  /** Requests the node's state. Stays pending while the node is frozen. */
  readonly snapshot: (kind: SnapshotKind) => Promise<NodeSnapshot>;
}

const STATE_BY_ROLE = {
  leader: "Leader",
  follower: "Follower",
  candidate: "Candidate",
  "pre-candidate": "Candidate",
} as const;

/** `id`, `state`, `term` and `voted_for` are named as in the older HTTP version of this program. */
export function nodeStatusJson({ report, measures }: NodeSnapshot): Record<string, unknown> {
  return {
    id: report.id,
    state: report.state === "member" ? STATE_BY_ROLE[report.role] : "Follower",
    term: report.term,
    voted_for: report.votedFor,
    leader: report.leader,
    commit_index: report.commitIndex,
    last_index: report.lastIndex,
    // How near this follower came to an election in its leader's term.
    longest_silence_ms: Math.round(measures.longestSilenceMs),
    // How long this node kept the others waiting.
    longest_pause_ms: Math.round(report.longestPauseMs),
    cluster: report.cluster,
    address: formatAddress(report.address),
    version: report.version,
  };
}
