/**
 * Checks linearizability directly from its definition, as a reference for testing the fast checker.
 * The search takes exponential time, so it suits only histories with a few operations.
 */
import { type FinalLog, type Operation, ReadDigest, type SendOperation } from "./history.ts";

/**
 * Returns whether some order of the operations agrees with real time, explains every response, and
 * produces `finalLog` when applied to a single log. Ignores request IDs, so every send counts as a
 * separate request.
 */
export function isLinearizable(operations: readonly Operation[], finalLog: FinalLog): boolean {
  return search(operations.filter(isRelevant), [], finalLog);
}

/**
 * Returns whether an operation has an effect or a response that the search must explain. Failed
 * reads have neither, and nor do rejected sends unless they report the last user entry.
 */
function isRelevant(operation: Operation): boolean {
  const { kind, outcome } = operation;
  if (kind === "read") return outcome === "ok";
  return outcome !== "refused" || (operation.ifLast !== null && hasLastUser(operation));
}

function hasLastUser({ lastUser }: SendOperation): boolean {
  return lastUser !== undefined && lastUser !== null;
}

function search(
  remaining: readonly Operation[],
  log: readonly (string | null)[],
  finalLog: FinalLog,
): boolean {
  const done = log.length === finalLog.length && log.every((entry, at) => entry === finalLog[at]);
  if (done && remaining.every(({ outcome }) => outcome === "unknown")) return true;
  if (log.length > finalLog.length) return false;
  // The cluster may append an internal entry, such as a no-op, at any time.
  if (finalLog[log.length] === null && search(remaining, [...log, null], finalLog)) return true;
  return remaining.some((operation, at) => {
    const others = remaining.toSpliced(at, 1);
    // An operation cannot come next if another remaining operation returned before it was called.
    if (others.some((other) => isBefore(other, operation))) return false;
    const after = apply(operation, log);
    return after !== null && search(others, after, finalLog);
  });
}

function isBefore(first: Operation, second: Operation): boolean {
  if (first.outcome === "unknown" || first.returnNs === null) return false;
  return first.returnNs < second.callNs;
}

/**
 * Returns the log after `operation`, or null if the operation's recorded response is impossible for
 * `log`.
 */
function apply(
  operation: Operation,
  log: readonly (string | null)[],
): readonly (string | null)[] | null {
  if (operation.kind === "send") {
    const { index, outcome, payloads, ifLast } = operation;
    const last = log.findLastIndex((entry) => entry !== null) + 1;
    if (outcome === "refused") return operation.lastUser === last && last !== ifLast ? log : null;
    if (outcome === "ok" && index !== log.length + 1) return null;
    if (ifLast !== null && last !== ifLast) return null;
    return [...log, ...payloads];
  }
  const { from, index, count, digest } = operation;
  if (index !== Math.max(log.length, from - 1) || count !== index - from + 1) return null;
  const expected = new ReadDigest();
  for (let at = from; at <= log.length; at++) expected.add(at, log[at - 1] ?? null);
  return digest === expected.toString() ? log : null;
}
