/** A program that talks to a cluster. Implemented by RaftClient in client.ts; the public
 *  library. */

import type { Address } from "../base/hosts.ts";
import type { RetentionPolicy, LogIndex, NodeId, Term, WallMs } from "../base/types.ts";
import type { Fact, FoundersSaid } from "../diagnostics/diagnostics.ts";
import type { RelativeVersion } from "../discovery/beacon.ts";
import type { LeaseChange } from "../protocol/leases.ts";
import type { NodeReport, SuccessorNode } from "../protocol/requests.ts";
import type { Configuration, Member } from "../raft/types.ts";

export interface AppendResult {
  /** Index of the first entry. */
  readonly index: LogIndex;
  readonly count: number;
  readonly term: Term;
  readonly timeMs: WallMs;
  /** It was there already: an earlier copy of this request had arrived. */
  readonly duplicate: boolean;
  /** On the disks of these nodes when it was acknowledged. */
  readonly persistedOn: readonly NodeId[];
  /** From the call to the answer, ms. */
  readonly tookMs: number;
}

export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly timeMs: WallMs;
  readonly kind:
    | ("entry" | "noop" | "configuration" | "trim" | "keep" | "format")
    | LeaseChange["type"];
  readonly bytes: Uint8Array;
  /** Of a configuration entry. */
  readonly configuration?: Configuration;
  /** Of a trim: entries below are gone. */
  readonly firstEntry?: LogIndex;
  /** Of a keep entry: the rule from there on. */
  readonly keep?: RetentionPolicy;
  /** Of a claim, a release, a job that is done or the position of a reader. */
  readonly change?: LeaseChange;
  /** Of a format entry: the release that the log needs from there on, 10203 for 1.2.3. */
  readonly format?: number;
}

/** Many entries at once: a promise for each takes longer than to read a small one. It is there
 *  until the next page is asked for. */
export interface LogPage {
  /** The index at which to continue reading. Never compute it from an entry's index: the page may
   *  end with internal entries, and indexes jump after a restore or recovery. */
  readonly next: LogIndex;
  /** Theirs are copies; sometimes there are none. */
  entries(): readonly LogEntry[];
  /** Their bytes, a newline behind each. They lie where the page was, which is gone then. */
  lines(): Uint8Array;
}

/** What a cluster keeps of its log. */
export interface RetentionInfo {
  readonly policy: RetentionPolicy;
  /** Entries before it were let go: whoever asks for them is refused (exit code 8). */
  readonly firstIndex: LogIndex;
  /** The last one that is committed. */
  readonly lastIndex: LogIndex;
  /** The ranges of indexes (inclusive) that a restore or recovery skipped. They have no entries. */
  readonly gaps: readonly { readonly from: LogIndex; readonly to: LogIndex }[];
  /** Of the records on each node's disk. */
  readonly bytes: number;
}

/** One row of `raft status`. */
export interface NodeStatus {
  readonly id: NodeId;
  readonly member: Member["role"] | "none";
  /** unheard: a founder that was never met. */
  readonly role:
    | "leader"
    | "follower"
    | "pre-candidate"
    | "candidate"
    | "waiting"
    | "non-member"
    | "unreachable"
    | "unheard";
  readonly term: Term | null;
  readonly lastIndex: LogIndex | null;
  readonly commitIndex: LogIndex | null;
  readonly lag: number | null;
  readonly lastContactMs: number | null;
  readonly lastContactWallMs: WallMs | null;
  /** It answers, or another node heard it within several of the cluster's heartbeats: a voter that
   *  is there counts for a majority, even if this client cannot reach it. */
  readonly reachable: boolean;
  /** It answers, and nothing gets through between it and the leader, in one direction at least: who
   *  hears it all the same. Null: that is not so. */
  readonly cutOff: readonly NodeId[] | null;
  /** Unreachable because it was stopped in order: it said goodbye. */
  readonly stopped: boolean;
  readonly rttMs: number | null;
  readonly fsyncMs: number | null;
  /** The longest time since its start in which nothing left it, though something was due. */
  readonly longestPauseMs: number | null;
  readonly address: Address | null;
  /** "lab-07" */
  readonly host: string | null;
  readonly uptimeMs: number | null;
  readonly version: string | null;
  readonly firstIndex: LogIndex | null;
  readonly votingDisabledReason: string | null;
  /** Its disk lost what it had acknowledged: it must be wiped and replaced. */
  readonly lostData: boolean;
  readonly networkDisk: boolean;
  /** It answers and votes, and holds no further entry: the majority does without it. */
  readonly diskFull: boolean;
  /** For how long it has stored nothing although it has entries to store, in milliseconds. Null if
   *  it makes progress, however far it lags. */
  readonly stalledMs: number | null;
  /** Whether its log has corruption that is not repaired yet. */
  readonly corrupt: boolean;
  /** Null: it does not answer. */
  readonly disk: NodeReport["disk"] | null;
  /** Where its data is; null: in the usual place, or nobody knows. */
  readonly dataDir: string | null;
  /** Set for an unreachable member whose node ID was last used by a restored or recovered
   *  cluster. */
  readonly successor?: SuccessorNode | undefined;
}

export interface ClusterStatus {
  readonly cluster: string;
  readonly auth: "open" | "key";
  readonly bootstrapped: boolean;
  readonly leader: NodeId | null;
  readonly leaderSinceMs: number | null;
  readonly term: Term;
  /** True if there is a leader, no member is still joining, and every voter is connected to the
   *  others, may vote, makes progress, and has an intact log and free disk space. */
  readonly healthy: boolean;
  readonly voters: number;
  readonly reachableVoters: number;
  /** The number of voters that may fail without loss of quorum. Only voters that meet the
   *  conditions of `healthy` count toward the quorum. */
  readonly failureTolerance: number;
  /** Founders not yet met, before founding. */
  readonly waitingFor: readonly NodeId[];
  /** Before founding: who was told to found with whom; null when they agree. */
  readonly disagreement: readonly FoundersSaid[] | null;
  /** Voters whose processes came back without their data, where the others are no majority. */
  readonly votersWithoutData: readonly NodeId[];
  readonly nodes: readonly NodeStatus[];
  readonly reports: readonly NodeReport[];
}

export interface LeaderInfo {
  readonly id: NodeId;
  readonly address: Address | null;
  readonly term: Term;
}

/** A cluster heard on this network, for `raft clusters` and for errors. */
export interface DiscoveredCluster {
  readonly cluster: string;
  /** The cluster ID (32 hex digits), or null before bootstrap. */
  readonly clusterId: string | null;
  readonly auth: "open" | "key";
  /** Same name as ours but another key, or another wire, whose keys are others. */
  readonly keyDiffers: boolean;
  /** Of its executable, beside this one: only the same can talk with it. */
  readonly version: RelativeVersion;
  readonly leader: { readonly id: NodeId; readonly userHost: string } | null;
  readonly waitingFor: readonly NodeId[];
  readonly nodes: readonly {
    readonly id: NodeId;
    readonly userHost: string;
    readonly address: Address;
  }[];
}

export interface UnreachableDetails {
  readonly cluster: string;
  /** Whoever asked could start a node with the key in use. */
  readonly hasNodeKey: boolean;
  readonly interfaces: readonly string[];
  readonly methods: readonly string[];
  readonly seconds: number;
  readonly discovered: readonly DiscoveredCluster[];
  /** What was in the way: a firewall, another key, a typed host that has no address. */
  readonly diagnostics: readonly Fact[];
}
