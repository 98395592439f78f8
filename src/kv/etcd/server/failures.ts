/** Decides how long a call may wait, and translates the replica's errors into those of etcd. */

import { ReplicaError, type ReplicaErrorCode } from "../../replica/errors.ts";
import type { EtcdCall } from "../api.ts";
import {
  deadlineError,
  EtcdError,
  etcdError,
  type EtcdErrorName,
} from "../../../formats/kv/errors.ts";

/** The longest time for which a call waits for the cluster. It equals etcd's default. */
export const MAX_CLUSTER_WAIT_MS = 7_000;

/** A call without a timeout of its own, which waits while there is no leader. */
export const DEFAULT_CALL: EtcdCall = { requiresLeader: false, timeoutMs: null };

/**
 * The error of etcd for each code of the replica. Clients may conclude from any error except
 * "timeout" that a write had no effect.
 */
const ERROR_NAMES: Readonly<Record<ReplicaErrorCode, EtcdErrorName>> = {
  "unknown outcome": "timeout",
  "no leader": "noLeader",
  busy: "tooManyRequests",
  "disk full": "noSpace",
  stopped: "stopped",
};

/** Returns the time for which a call may wait for the cluster, in milliseconds. */
export function timeoutOf({ timeoutMs }: EtcdCall): number {
  return Math.max(1, Math.min(timeoutMs ?? Infinity, MAX_CLUSTER_WAIT_MS));
}

/**
 * Returns the error that the client receives for a failure of the replica.
 *
 * @throws `error` itself if it is neither a `ReplicaError` nor an `EtcdError`, and thus a bug.
 */
export function toEtcdError(error: unknown, call: EtcdCall): EtcdError {
  if (error instanceof EtcdError) return error;
  if (!(error instanceof ReplicaError)) throw error;
  const name = ERROR_NAMES[error.code];
  // etcd reports a missing leader only to a client that has asked for this. Other calls time out.
  const isTimeout = name === "timeout" || (name === "noLeader" && !call.requiresLeader);
  if (!isTimeout) return etcdError(name);
  return timeoutOf(call) < MAX_CLUSTER_WAIT_MS ? deadlineError() : etcdError("timeout");
}
