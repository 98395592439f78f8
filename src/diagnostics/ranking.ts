/**
 * Ranks diagnostics, so that a user who reads only the first one learns what to repair first.
 * `raft status`, the errors of commands and a node's log all use this order.
 */

import type { Diagnostic } from "./diagnostics.ts";

/** The problems that only a client looks for. They have no {@link Diagnostic} and no log event. */
type ClientProblemType =
  | ("local node suspended" | "local node stopped" | "local node silent" | "unsupported data")
  | ("no network" | "timeout too short" | "unrelated cluster" | "cluster not found")
  | ("slow election" | "open port" | "uneven ports" | "inherited backup");

type RankedType = Diagnostic["type"] | ClientProblemType;

/** A problem as a user reads it. */
export interface Diagnosis {
  readonly type: RankedType;
  /** A line that says what is wrong, followed by the cause and one remedy. */
  readonly message: string;
}

/** Every type of problem. A cause precedes its symptoms, and an outage precedes a risk. */
const RANKING = [
  // The command cannot see the cluster from this machine.
  "local node suspended",
  "unsupported data",
  "unrelated cluster",
  "no network",

  // Nodes that are running cannot form one cluster.
  "family mismatch",
  "id in use",
  "two clusters",
  "successor missing",
  "superseded",
  "wrong id",
  "older cluster",
  "bootstrap declined",
  "bootstrap conflict",
  "shared id",
  "initial members mismatch",
  "unusable peer",
  "version mismatch",
  "join only",
  "key mismatch",
  "cluster name mismatch",
  "peer blocked",
  "cannot ask",

  // No node responds, or some cannot be discovered.
  "local node stopped",
  "multicast blocked",
  "discovery failed",
  "timeout too short",
  "local node silent",
  "cluster not found",

  // A member is missing, or cannot do its work. Repairs that need a leader come last.
  "not bootstrapped",
  "undiscovered",
  "not confirmed",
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
  "slow election",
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

  // The operator may have chosen this.
  "uneven ports",
  "open port",
  "inherited backup",
] as const satisfies readonly RankedType[];

/** Returns the position of a type in the ranking. The type to repair first has the lowest. */
export function rankOf(type: RankedType): number {
  // This call does not compile if the ranking lacks a type.
  return RANKING.indexOf(type);
}

/** Reports whether a value, such as the type of a warning in a status report, has a rank. */
export function isRankedType(value: unknown): value is RankedType {
  return RANKING.some((type) => type === value);
}

/** Reports whether a problem of this type can be the reason why a request has failed. */
export function mayFailRequests(type: RankedType): boolean {
  return rankOf(type) <= rankOf("store full");
}

/** Sorts diagnostics by rank. Diagnostics of the same type keep their order. */
export function rankDiagnostics<Ranked extends { readonly type: RankedType }>(
  diagnostics: readonly Ranked[],
): readonly Ranked[] {
  return diagnostics.toSorted((a, b) => rankOf(a.type) - rankOf(b.type));
}
