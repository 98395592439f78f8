/** Starting a node from a program or from `raft up`. */

import type { Histogram } from "../base/histogram.ts";
import type { Address } from "../base/hosts.ts";
import type { NodeId, LogIndex } from "../base/types.ts";
import { clusterFlag, Hints } from "../diagnostics/command-suggestions.ts";
import type { RejectionCode } from "../protocol/responses.ts";
import type { NodeReport } from "../protocol/status-report.ts";
import type { RaftLimits, RaftTimings } from "../raft/types.ts";
import type { ClusterKey } from "../transport/key.ts";
import type { NodeEnd, NodeEventListener } from "./events.ts";

export interface NodeOptions {
  /** 1 to 999. */
  readonly id: NodeId;
  /** Founders: ids; sorted. `--size 3` is [1, 2, 3]. Used at founding only. */
  readonly initialVoters: readonly NodeId[];
  /** True when the user typed --size or --voters (a later difference is then one sentence). */
  readonly hasExplicitVoters: boolean;
  readonly key: ClusterKey;
  /** HOST, HOST:PORT or ID=HOST:PORT. */
  readonly peers: readonly string[];
  readonly dataDir: string;
  /** What a person types after --data-dir to mean that directory; null: it is the usual place. */
  readonly dataDirArgument: string | null;
  /** Address to bind; null: all interfaces (0.0.0.0). */
  readonly listen: string | null;
  /** Null selects the previous port or the default, or else a free one from 7401 to 7499. */
  readonly port: number | null;
  /** Loopback only: beacons, data and datagram size. */
  readonly loopbackOnly: boolean;
  /** Datagram bytes towards other machines; null: 1,200. */
  readonly mtuBytes: number | null;
  readonly timings: RaftTimings;
  readonly multicastPort: number;
  readonly verbose: boolean;
  /** "./raft", for hints in reports. */
  readonly executable: string;
  readonly version: string;
  readonly onEvent: NodeEventListener;
  /** Awaited at the start of a graceful shutdown, while the node still serves requests. */
  readonly beforeStop?: () => Promise<void>;
}

/** Where the node's data is, as others are told; null: in the usual place. */
export function advertisedDataDir({
  dataDir,
  dataDirArgument: dataDirTyped,
}: NodeOptions): string | null {
  return dataDirTyped === null ? null : dataDir;
}

/** Commands about a node and its cluster, for wherever somebody reads them. */
export function commandSuggestionsFor(options: NodeOptions): Hints {
  const dataDir = advertisedDataDir(options);
  return new Hints(options.executable, clusterFlag(options.key.cluster)).with({
    directoryOf: (id) => (id === options.id ? dataDir : null),
    areElsewhere: dataDir !== null,
    timingFlags: () => formatTimingFlags(options.timings),
  });
}

export interface RunningNode {
  readonly address: Address;
  /** Hands over if it leads, says goodbye, syncs, releases the directory. */
  stop(): Promise<void>;
  /** Ends at once, as a crash would: nothing is handed over, nothing said. */
  kill(): void;
  report(): NodeReport;
  stats(): NodeStats;
  /** Collects further values for monitoring. Takes up to 1 s if a voter does not respond. */
  metrics(): Promise<NodeMetrics>;
  /** Settles when the node has ended, for whatever reason. */
  readonly ended: Promise<NodeEnd>;
}

/** What only this process knows, for monitors. */
export interface NodeStats {
  /** Without word of its leader, in that leader's term: how near this follower came to an
   *  election, ms. */
  readonly longestSilenceMs: number;
  /** Leaders that it has heard of, itself included. */
  readonly leaderChanges: number;
  /** How long its disk took for each sync of the log, ms. */
  readonly syncs: Histogram;
  /** How long entries took to be on the disks of a majority while it led, ms. */
  readonly appends: Histogram;
}

/** The part of a node's state that only monitoring needs. It is sent to the gateway as JSON. */
export interface NodeMetrics {
  /** The number of voters that respond to this node, including itself. */
  readonly reachableVoters: number;
  /** The number of rejections of clients' append requests, by error code. */
  readonly rejectedAppends: Partial<Record<RejectionCode, number>>;
  /** The transport's counts of what it has dropped, by its own detailed reasons. */
  readonly dropped: Readonly<Record<string, number>>;
  /** The number of datagrams that were dropped because the node could not keep up with them. */
  readonly queueDrops: number;
  /** Corrupt ranges of entries, and corrupt segment headers. */
  readonly corruption: Readonly<Record<"entries" | "header", CorruptionCounts>>;
  /** The index of the last committed entry that a client appended, or 0 if there is none. */
  readonly lastClientIndex: LogIndex;
  readonly consumers: readonly { readonly name: string; readonly offset: LogIndex }[];
}

/** How often one kind of corruption has occurred since the node started. */
export interface CorruptionCounts {
  readonly found: number;
  readonly repaired: number;
  /** The number that exists now. Trimming also removes corruption, without repairing it. */
  readonly unrepaired: number;
}

/** The interval of the elections is narrow, for two that campaign at once are sorted out in the
 *  pre-vote, and begins above the silence of a leader on a busy machine (README.md). */
export const DEFAULT_TIMINGS: RaftTimings = {
  heartbeatMs: 50,
  electionMinMs: 250,
  electionMaxMs: 400,
};

/** "--heartbeat-interval 500ms --election-timeout 1500ms" */
export function formatTimings({ heartbeatMs, electionMinMs }: RaftTimings): string {
  return `--heartbeat-interval ${heartbeatMs}ms --election-timeout ${electionMinMs}ms`;
}

/** The same behind a space, where they are not the usual ones: then they are typed at each
 *  start. */
export function formatTimingFlags(timings: RaftTimings): string {
  const text = formatTimings(timings);
  return text === formatTimings(DEFAULT_TIMINGS) ? "" : ` ${text}`;
}

export const DEFAULT_LIMITS: RaftLimits = {
  maxInflightBytes: 2 << 20,
  maxAppendBytes: 256 << 10,
  maxUncommittedBytes: 64 << 20,
  maxUncommittedEntries: 1_000_000,
};
