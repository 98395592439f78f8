/** Sample times, nodes and cluster states for tests of command output. */

import { emptyRow } from "../../../src/client/status/rows.ts";
import type { ClusterStatus, AppendResult, NodeStatus } from "../../../src/client/types.ts";
import { CommandSuggestions } from "../../../src/diagnostics/command-suggestions.ts";
import type { PeerName } from "../../../src/diagnostics/format.ts";

/**
 * Returns the timestamp of a local time on 14 November 2025, in milliseconds. Using local time
 * makes formatted output the same in every time zone.
 */
export function localTime(hours: number, minutes: number, seconds = 0): number {
  return new Date(2025, 10, 14, hours, minutes, seconds).getTime();
}

/** Suggested commands for an executable named `./raft`, with no extra options. */
export const suggestions = new CommandSuggestions("./raft", "raft");

/** Returns the description of node `id`. If `host` is given, the node's port is 7400 + `id`. */
export function peer(
  id: number,
  userHost: string | null = null,
  host: string | null = null,
): PeerName {
  const address = host === null ? null : { host, port: 7400 + id };
  return { id, userHost, address };
}

/** Three sample nodes on the hosts lab-07 to lab-09, by node ID. */
export const LAB_NODES = {
  1: peer(1, "ana@lab-07", "10.0.0.7"),
  2: peer(2, "ana@lab-08", "10.0.0.8"),
  3: peer(3, "ana@lab-09", "10.0.0.9"),
} as const;

/** The result of appending one entry that nodes 1 and 3 have persisted. */
export const APPEND_RESULT: AppendResult = {
  index: 42,
  count: 1,
  term: 2,
  timeMs: 1_700_000_000_000,
  duplicate: false,
  persistedOn: [1, 3],
  tookMs: 1.42,
};

/** Returns the status of a healthy follower with ID `id`, with `changes` applied. */
export function nodeStatus(id: number, changes: Partial<NodeStatus>): NodeStatus {
  return {
    ...emptyRow(id, "voter", "follower"),
    term: 1,
    lastIndex: 42,
    commitIndex: 42,
    lag: 0,
    reachable: changes.role !== "unreachable",
    address: { host: `10.0.0.${6 + id}`, port: 7400 + id },
    host: `lab-0${6 + id}`,
    ...changes,
  };
}

/**
 * Returns the status of a healthy cluster of three voters whose leader is node 2, with `changes`
 * applied.
 */
export function clusterStatus(
  rows: readonly NodeStatus[],
  changes: Partial<ClusterStatus> = {},
): ClusterStatus {
  return {
    cluster: "raft",
    auth: "none",
    bootstrapped: true,
    leader: 2,
    leaderSinceMs: 7 * 60_000 + 3_000,
    term: 1,
    healthy: true,
    voters: 3,
    reachableVoters: 3,
    failureTolerance: 1,
    waitingFor: [],
    disagreement: null,
    votersWithoutData: [],
    lastBackup: null,
    nodes: rows,
    reports: [],
    ...changes,
  };
}
