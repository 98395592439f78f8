/** Serves the requests that read and change the list of revoked certificates. */

import type { LogIndex } from "../../base/types.ts";
import { encodeRevocation } from "../../formats/control-command.ts";
import { RECORD_KIND } from "../../formats/record.ts";
import type { Response } from "../../formats/responses.ts";
import {
  type LogPoint,
  findRevocation,
  makeRoom,
  MAX_REVOCATIONS,
  type RevocationChange,
} from "../../formats/revocations.ts";
import type { Core } from "../../raft/core.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { rejection } from "../responses.ts";
import type { ClusterClock } from "./cluster-clock.ts";
import {
  type AppendInternal,
  immediateRejection,
  type PendingResponse,
} from "./internal-entries.ts";

const LIST_FULL = `the list of revoked certificates is full (${MAX_REVOCATIONS})`;

/** The parts of a replica that the functions of this file read. */
export interface RevocationDependencies {
  readonly core: Pick<Core, "role" | "termAt">;
  readonly log: Pick<DiskLog, "state" | "isStateKnown" | "lastIndex">;
  readonly clusterClock: Pick<ClusterClock, "timeMs">;
  /** The highest index that a leader is known to have committed. */
  readonly leaderCommitIndex: LogIndex;
}

/** Appends the entry for a change, unless the log already has it. Only the leader calls it. */
export function proposeRevocationChange(
  { log, clusterClock }: RevocationDependencies,
  change: RevocationChange,
  append: AppendInternal,
): PendingResponse {
  const response = { type: "done", text: "", configuration: null } as const;
  const { revocations } = log.state.summary;
  const isApplied =
    change.type === "revoke"
      ? findRevocation(revocations, change.certificate) !== undefined
      : revocations.rows.every(({ index }) => index !== change.index);
  // A retransmission waits for the entry of the first attempt.
  if (isApplied) return { index: revocations.version.index, response };
  if (change.type === "revoke" && makeRoom(revocations, clusterClock.timeMs()) === null)
    return immediateRejection("bad request", LIST_FULL);
  const index = append(RECORD_KIND.revocation, encodeRevocation(change));
  return index === null ? immediateRejection("busy") : { index, response };
}

/**
 * Returns the list at the end of this node's log, or a rejection if the node knows that its log is
 * incomplete. Uncommitted entries count, because a restarted node does not know its commit index
 * until it hears from a leader.
 *
 * @param known - The version of the list that the sender has, if any.
 */
export function reportOwnRevocations(
  { core, log, leaderCommitIndex }: RevocationDependencies,
  known: LogPoint | null,
): Response {
  const { lastIndex: index } = log;
  const term = core.termAt(index);
  if (!log.isStateKnown || term === undefined || index < Math.max(1, leaderCommitIndex))
    return rejection("busy", "the node is catching up");
  const { revocations } = log.state.summary;
  const { version } = revocations;
  const isKnown = known?.index === version.index && known.term === version.term;
  return {
    type: "revocations",
    logEnd: { term, index },
    isFromLeader: core.role === "leader",
    list: isKnown ? null : revocations,
  };
}
