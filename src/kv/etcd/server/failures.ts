/** Decides how long a call may wait, and translates the library's errors into those of etcd. */

import { isRaftError, type RaftErrorCode } from "../../../index.ts";
import type { EtcdCall } from "../api.ts";
import {
  deadlineError,
  EtcdError,
  etcdError,
  type EtcdErrorName,
  GRPC_STATUS,
} from "../../../protocol/kv/errors.ts";

/** The longest time for which a call waits for the cluster. It equals etcd's default. */
export const MAX_CLUSTER_WAIT_MS = 7_000;

/** A call without a timeout of its own, which waits while there is no leader. */
export const DEFAULT_CALL: EtcdCall = { requiresLeader: false, timeoutMs: null };

/**
 * The error of etcd for each code of the library. Clients may conclude from any error except
 * "timeout" that a write had no effect, so every code with an unknown outcome maps to "timeout".
 */
const ERROR_NAMES: Partial<Readonly<Record<RaftErrorCode, EtcdErrorName>>> = {
  OUTCOME_UNKNOWN: "timeout",
  APPLY_FAILED: "timeout",
  NO_RESPONSE: "timeout",
  OUT_OF_ORDER: "timeout",
  NO_LEADER: "noLeader",
  UNREACHABLE: "noLeader",
  NOT_BOOTSTRAPPED: "noLeader",
  AMBIGUOUS_CLUSTER: "noLeader",
  BUSY: "tooManyRequests",
  QUEUE_FULL: "tooManyRequests",
  DISK_FULL: "noSpace",
  CLOSED: "stopped",
  TRIMMED: "stopped",
  CLUSTER_REPLACED: "stopped",
  STATE_MACHINE_DELETED: "stopped",
  STATE_MACHINE_UPGRADED: "stopped",
  CORRUPT_RESPONSE: "stopped",
  CLIENT_TOO_OLD: "stopped",
};

/** Returns the time for which a call may wait for the cluster, in milliseconds. */
export function timeoutOf({ timeoutMs }: EtcdCall): number {
  return Math.max(1, Math.min(timeoutMs ?? Infinity, MAX_CLUSTER_WAIT_MS));
}

/**
 * Returns the error that the client receives for a failure of the library.
 *
 * @throws `error` itself if it is neither a `RaftError` nor an `EtcdError`, which indicates a bug.
 */
export function toEtcdError(error: unknown, call: EtcdCall): EtcdError {
  if (error instanceof EtcdError) return error;
  if (!isRaftError(error)) throw error;
  const name = ERROR_NAMES[error.code];
  if (name === undefined) {
    const isDenied = error.code === "PERMISSION_DENIED";
    const status = isDenied ? GRPC_STATUS.permissionDenied : GRPC_STATUS.unknown;
    return new EtcdError(status, error.summary);
  }
  // etcd reports a missing leader only to a client that has asked for this. Other calls time out.
  const isTimeout = name === "timeout" || (name === "noLeader" && !call.requiresLeader);
  if (!isTimeout) return etcdError(name);
  return timeoutOf(call) < MAX_CLUSTER_WAIT_MS ? deadlineError() : etcdError("timeout");
}
