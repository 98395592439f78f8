/** Builds the errors of `client.kv`. */

import { printableJson } from "../../base/text.ts";
import type { LogIndex } from "../../base/types.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import { asParagraph, formatSize, lines } from "../../diagnostics/format.ts";
import { SEE_QUOTA_ADVICE } from "../../diagnostics/store-size.ts";
import { MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS } from "../../formats/kv/limits.ts";
import type { StoreReply } from "../../formats/kv/queries.ts";
import type { TimeLimit } from "../call.ts";
import {
  isRaftError,
  RaftError,
  type RaftErrorCode,
  RETRY_WILL_FAIL,
  reworded,
  SAFE_TO_RETRY,
  statusOfError,
} from "../errors.ts";
import { isLate } from "../failure-detector.ts";
import { explainedBy, outcomeUnknownError, statusOf, timeoutError } from "../failures.ts";
import type { HeldLock } from "../lock/keys.ts";
import type { RpcClient } from "../rpc.ts";
import type { KvEntry } from "./types.ts";

/** The codes with which the store itself refuses a command, which then has had no effect. */
const REFUSALS: ReadonlySet<RaftErrorCode> = new Set([
  "COMPACTED",
  "FUTURE_REVISION",
  "LEASE_NOT_FOUND",
  "STORE_FULL",
  "TOO_LARGE",
]);

/** Returns the error that a store service has reported. */
export function replyError({ name, revision, oldestRevision }: StoreReply<"error">): RaftError {
  switch (name) {
    case "compacted":
      return new RaftError(
        "COMPACTED",
        `the history before revision ${oldestRevision} has been compacted`,
        {
          details: { oldestRevision },
          advice: "Read the current keys, and continue from their revision.",
        },
      );
    case "futureRevision":
      return futureRevisionError(revision);
    case "leaseNotFound":
      return leaseNotFoundError();
    case "tooManyOperations":
      return transactionTooLargeError();
    case "noSpace":
      return new RaftError("STORE_FULL", "the key-value store is full", {
        advice: `Nothing was changed. Reads still work. ${SEE_QUOTA_ADVICE}`,
      });
    case "diskFull":
      return new RaftError(
        "DISK_FULL",
        "the nodes have no disk space for a snapshot of the store",
        {
          details: { status: null },
          advice:
            "No key was changed. Free disk space on the nodes, and then retry. 'raft status' says how.",
        },
      );
    case "renewalDiskFull":
      return new RaftError(
        "DISK_FULL",
        "the lease was not renewed, because its first renewal after a leader change needs disk space",
        {
          details: { status: null },
          advice:
            "No lease expires while the disks are full. Free disk space on the nodes, and then retry.",
        },
      );
    default:
      return new RaftError("REJECTED", `the store rejected the request (${name})`, {
        advice: RETRY_WILL_FAIL,
      });
  }
}

/** Returns the error for a string that is passed to `list` in place of `{ prefix }`. */
export function barePrefixError(prefix: string): RaftError {
  const summary = "invalid argument: keys must be { prefix }, but is a string";
  const advice = `Write list({ prefix: ${printableJson(prefix)} }). To read one key, use get().`;
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Returns the error for a string that would select one key, but looks like a prefix. */
export function ambiguousSelectorError(text: string): RaftError {
  const literal = printableJson(text);
  const summary = `invalid argument: a string selects one key, but ${literal} looks like a prefix`;
  const forKey = text === "" ? "" : ` To select only that key, pass { key: ${literal} }.`;
  const advice = `To select all keys that start with it, pass { prefix: ${literal} }.${forKey}`;
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Returns the error for a selector that also has a property which belongs among the options. */
export function extraSelectorPropertyError(form: string, property: string): RaftError {
  const summary = `invalid argument: keys must be { ${form} }, but also has the property ${printableJson(property)}`;
  const advice = "Select the keys in one way, and pass any options in an object of their own.";
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Returns the error for `prefix` among the options, where the command line has it. */
export function prefixOptionError(): RaftError {
  const summary = 'invalid argument: options has the unknown property "prefix"';
  const advice =
    "To select the keys with a prefix, pass { prefix } as the first argument of list(), watch() or delete().";
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Returns the error for the option `ttl`, which the command line and etcd's clients have. */
export function ttlOptionError(): RaftError {
  const summary = 'invalid argument: options has the unknown property "ttl"';
  const advice = "Use ttlMs, which is in milliseconds, as in { ttlMs: 30_000 } for 30 seconds.";
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Returns the error for options of a write that pass their rules, but have no clear meaning. */
export function invalidOptionsError(reason: string, remedy: string): RaftError {
  const advice = `Nothing was changed. ${remedy}`;
  return new RaftError("INVALID_ARGUMENT", `invalid argument: ${reason}`, { advice });
}

/** Returns the error for a failed condition. The message omits the value, which may be secret. */
export function conditionFailedError(current: KvEntry | null): RaftError {
  const state = current === null ? "does not exist" : `was written at revision ${current.revision}`;
  const advice = "Nothing was changed. The error's details.current has the key as it is now.";
  const summary = `the condition does not hold: the key ${state}`;
  return new RaftError("CONDITION_FAILED", summary, { details: { current }, advice });
}

/** Returns the error for a put with `ttlMs` that was applied while its lease did not exist. */
export function lateLeaseError(): RaftError {
  const summary = "the key was not written, because the cluster did not grant its lease in time";
  return new RaftError("NO_RESPONSE", summary, { advice: SAFE_TO_RETRY });
}

/** Returns the error for a revision that the store has not reached. */
export function futureRevisionError(currentRevision: number): RaftError {
  const summary = `the requested revision does not exist yet: the store is at revision ${currentRevision}`;
  const advice = `Use a revision up to ${currentRevision}.`;
  return new RaftError("FUTURE_REVISION", summary, { details: { currentRevision }, advice });
}

/** Returns the error for a watch that would start later than the store's next revision. */
export function futureWatchError(from: number, currentRevision: number): RaftError {
  const summary = `cannot watch from revision ${from}: the store is only at revision ${currentRevision}, so it may have been restored or set up again`;
  const advice = "Read the current keys, and watch from their revision plus 1.";
  return new RaftError("FUTURE_REVISION", summary, { details: { currentRevision }, advice });
}

/** Returns the error for a lease that the store does not have. */
export function leaseNotFoundError(): RaftError {
  const summary = "the lease does not exist: it has expired, was revoked or was never granted";
  const advice = "Nothing was changed. Grant a new lease, and put its keys again.";
  return new RaftError("LEASE_NOT_FOUND", summary, { advice });
}

/** Returns the error for a write whose fencing token no longer holds its lock. */
export function lockLostError({ name, token }: HeldLock): RaftError {
  const summary = `the write was refused, because fencing token ${token} no longer holds lock "${name}"`;
  const advice = "Nothing was changed. Retrying with that token will not help.";
  return new RaftError("LEASE_LOST", summary, { advice });
}

/** Returns the error for a lease that `keepAlive` could not renew in time. */
export function leaseLostError(id: string, cause: RaftError): RaftError {
  const summary = `lease ${id} may have expired, because no renewal was confirmed within its TTL`;
  const advice = "Stop relying on its keys. If a later renewal succeeds, the lease has survived.";
  return new RaftError("LEASE_LOST", summary, { hint: asParagraph(cause.summary), advice, cause });
}

/** Returns the error for a request of `bytes` bytes that exceeds the limit. */
export function requestTooLargeError(bytes: number): RaftError {
  const summary = `the request is too large: its keys and values take ${bytes} bytes with their encoding, but the limit is ${MAX_REQUEST_BYTES} bytes`;
  const advice =
    "Nothing was changed. Split the data among several keys, and write them separately.";
  return new RaftError("TOO_LARGE", summary, { advice });
}

/** Returns the error for a quota that is below the size of the store. */
export function quotaTooSmallError(quotaBytes: number): RaftError {
  const summary = `cannot lower the quota to ${formatSize(quotaBytes)}: the store holds more than that`;
  const advice =
    "Nothing was changed. Choose a larger quota. 'raft kv quota' shows what fills the store.";
  return new RaftError("STORE_FULL", summary, { advice });
}

/** Returns the error for a transaction that has too many items, or covers too many keys. */
export function transactionTooLargeError(): RaftError {
  const summary = `the transaction is too large: a list has more than ${MAX_TXN_OPERATIONS} items, or its prefixes cover too much data`;
  const advice = "Nothing was changed. Split it into smaller transactions.";
  return new RaftError("TOO_LARGE", summary, { advice });
}

/** Returns the error for a response that cannot be decoded. */
export function invalidReplyError(reason: string): RaftError {
  const summary = `the response of the store cannot be decoded (${reason})`;
  return new RaftError("CORRUPT_RESPONSE", summary, { advice: SAFE_TO_RETRY });
}

/** Explains why a query has no reply, after a timeout, an abort or the closing of the client. */
export function unavailableError(rpc: RpcClient, { startedMs, signal }: TimeLimit): RaftError {
  const context = rpc.failureContext(startedMs, signal);
  const general = timeoutError(null, "leader", context);
  // These two codes mean that the cluster can serve reads, so the cause lies with the services.
  if (general.code !== "NO_RESPONSE" && general.code !== "DISK_FULL") return general;
  if (rpc.tracker.nodes((node) => !isLate(node, context.nowMs)).length === 0) return general;
  const summary = `no node has served the key-value store within ${formatLatency(context.waitedMs)}\nThe store may be loading, overloaded or down.`;
  const options = { ...explainedBy(statusOf(context)), advice: SAFE_TO_RETRY };
  return new RaftError("STORE_UNAVAILABLE", summary, options);
}

/**
 * Returns what to say about stale reads after a read of keys has failed, or null if the cause is
 * not the lack of a quorum.
 *
 * @param option - The way in which the caller's interface asks for a stale read.
 * @param wasStale - True if the read already had that option.
 */
export function formatStaleAdvice(
  error: unknown,
  option: string,
  wasStale: boolean,
): string | null {
  if (!isRaftError(error, "NO_LEADER")) return null;
  return wasStale
    ? "No reachable node could serve a stale read either. A node that has restarted during the outage cannot answer."
    : `To accept data that may be out of date, use ${option}.`;
}

/**
 * Adds {@link formatStaleAdvice} to the hint of a read's error, which the commands omit.
 *
 * @param stale - The read's option. False adds nothing, because the caller needs current data.
 * Locks
 *   and state machines pass it, so that their errors name no option that they lack.
 */
export function withStaleHint(error: unknown, stale: boolean | undefined): unknown {
  const text = formatStaleAdvice(error, "the option stale: true", stale === true);
  if (stale === false || text === null || !isRaftError(error)) return error;
  const hint = lines(error.hint ?? false, text);
  return reworded(error, error.summary, { hint, advice: error.advice });
}

/** Returns the error for a failed append, without the advice about request IDs. */
export function appendFailedError(cause: RaftError): RaftError {
  const advice =
    "The write is applied at most once, possibly later. Before you repeat it, read the key, or add a condition on its revision.";
  if (cause.code === "OUTCOME_UNKNOWN")
    return outcomeUnknownError(cause.summary, { advice }, cause.details);
  if (cause.code !== "REQUEST_ID_EXPIRED") return cause;
  const summary = "outcome unknown: the cluster no longer remembers whether it appended the write";
  return outcomeUnknownError(summary, { advice });
}

/** Returns the error for a command that is committed at `index`, but has no successful result. */
export function resultFailedError(index: LogIndex, cause: RaftError): RaftError {
  if (REFUSALS.has(cause.code)) return cause;
  const summary = `outcome unknown: the write was committed at index ${index}, but its result did not arrive\n${asParagraph(cause.summary)}`;
  const advice =
    "The write is applied once, unless the store refuses it. Read the key to find out.";
  const isClusterReplaced = cause.code === "CLUSTER_REPLACED";
  const status = statusOfError(cause);
  return outcomeUnknownError(summary, { advice }, { isClusterReplaced, status });
}
