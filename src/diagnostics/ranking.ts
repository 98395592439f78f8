/**
 * Ranks diagnostics, so that a user who reads only the first one learns what to repair first.
 * `raft status`, the errors of commands and a node's log all use this order.
 */

import type { Diagnostic } from "./diagnostics.ts";

/** Every type of diagnostic. A cause precedes its symptoms, and an outage precedes a risk. */
const RANKING = [
  // Nodes that are running cannot form one cluster.
  "id in use",
  "two clusters",
  "superseded",
  "successor missing",
  "older cluster",
  "bootstrap conflict",
  "initial members mismatch",
  "version mismatch",
  "key mismatch",
  "cluster name mismatch",
  "peer blocked",
  "multicast blocked",
  "discovery failed",

  // A member is missing, or cannot do its work. Repairs that need a leader come last.
  "not bootstrapped",
  "undiscovered",
  "disk full",
  "unreachable",
  "moved to successor",
  "data copied",
  "data mismatch",
  "member too old",
  "corrupt log",
  "corrupt header",
  "voting disabled",
  "leader link down",
  "stalled",
  "node warning",
  "no quorum",

  // The cluster commits entries, but some clients fail.
  "store stopped",
  "service down",
  "store unavailable",
  "store loading",
  "store full",

  // The cluster works, but not with the intended nodes or settings.
  "duplicate id",
  "not initial member",
  "non-member",
  "follower link down",
  "joining",
  "too few voters",
  "key file rejected",
  "key rotation",
  "clock offset",
  "clock set back",
  "certificate dates",
  "timing mismatch",

  // A failure may follow.
  "retention blocked",
  "disk filling",
  "store filling",
  "store memory low",
  "service warning",
  "missing entries",
  "corrupt entries",
  "headers repaired",
  "clock skew",
  "retention delayed",
] as const satisfies readonly Diagnostic["type"][];

/** Returns the position of a type in the ranking. The type to repair first has the lowest. */
export function rankOf(type: Diagnostic["type"]): number {
  // This call does not compile if the ranking lacks a type.
  return RANKING.indexOf(type);
}

/** Sorts diagnostics by rank. Diagnostics of the same type keep their order. */
export function rankDiagnostics<Ranked extends Diagnostic>(
  diagnostics: readonly Ranked[],
): readonly Ranked[] {
  return diagnostics.toSorted((a, b) => rankOf(a.type) - rankOf(b.type));
}
