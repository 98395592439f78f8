/** Classifies the errors of the client library for the supervisor's retry loops. */

import { RaftError, isClusterReplaced, isRaftError } from "../client/errors.ts";

/** Reports whether a request failed only because the cluster is unreachable or has no leader. */
export function isTransient(error: unknown): error is RaftError {
  if (!(error instanceof RaftError) || isClusterReplaced(error)) return false;
  // A request that is still being retried when the command closes its client must not throw.
  return error.isRetryable || error.code === "OUTCOME_UNKNOWN" || error.code === "CLOSED";
}

/** Reports whether a request failed because two running clusters have the same name. */
export function isNameConflict(error: unknown): error is RaftError {
  return isRaftError(error, "AMBIGUOUS_CLUSTER");
}
