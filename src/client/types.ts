/** A program that talks to a cluster. Implemented by RaftClient in client.ts; the public
 *  library. */

import type { Address } from "../base/hosts.ts";
import type { ClusterId, RetentionPolicy, LogIndex, NodeId, Term, WallMs } from "../base/types.ts";
import type { Fact, FoundersSaid, JoiningFact } from "../diagnostics/diagnostics.ts";
import type { RelativeVersion } from "../discovery/beacon.ts";
import type { HeldLock, LeaseChange } from "../protocol/leases.ts";
import type { NodeReport, SuccessorNode } from "../protocol/requests.ts";
import type { Configuration, Member } from "../raft/types.ts";
import type { ClusterKey } from "../transport/key.ts";

export interface ClientOptions {
  readonly key: ClusterKey;
  /** The ID of the only cluster that this client may use: an earlier client's `clusterId`. Store it
   *  with any index that you keep. Default: the first cluster that responds. */
  readonly clusterId?: ClusterId;
  /**
   * Returns the current key, typically by reading the key file again, or null if there is none.
   * A long-running client needs this to follow a key rotation. The client switches to the returned
   * key once a node of its cluster announces that key. The function is called at most five times a
   * second, and must not throw.
   */
  readonly reloadKey?: () => ClusterKey | null;
  /** HOST, HOST:PORT or ID=HOST:PORT; [] = discovery only. */
  readonly peers?: readonly string[];
  /** Last good addresses, when known (from a data directory on this machine). */
  readonly remembered?: readonly Address[];
  /** How long one call may take, ms; default 5,000 for send and 2,000 for the others. */
  readonly timeoutMs?: number;
  readonly loopbackOnly?: boolean;
  /** 7400 unless tests choose another. */
  readonly multicastPort?: number;
  /** "ana@lab-07", shown where this client stops a node. */
  readonly userHost?: string;
}

export interface TimeOptions {
  /** How long the call may take, ms. */
  readonly timeoutMs?: number;
}

export interface Receipt {
  /** Index of the first entry. */
  readonly index: LogIndex;
  readonly count: number;
  readonly term: Term;
  readonly timeMs: WallMs;
  /** It was there already: an earlier copy of this request had arrived. */
  readonly duplicate: boolean;
  /** On the disks of these nodes when it was acknowledged. */
  readonly holders: readonly NodeId[];
  /** From the call to the answer, ms. */
  readonly tookMs: number;
}

export interface SendOptions {
  readonly ifLast?: LogIndex;
  /** Added only while that token has that lock (or reader, or job); else refused (8). */
  readonly lock?: HeldLock;
  /** A text of the user's own, or one printed by an earlier unknown outcome. */
  readonly requestId?: string;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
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

export interface LogOptions {
  /** The first index to read. If that entry has been trimmed, the read fails with `RaftError.first`
   *  set; "oldest" starts at the oldest retained entry instead. Default: 1, or "oldest" with
   *  `last`. */
  readonly from?: LogIndex | "oldest";
  /** Last index, inclusive. */
  readonly to?: LogIndex;
  /** Only the last N of these entries. */
  readonly last?: number;
  /** Entries of the cluster itself, too. */
  readonly all?: boolean;
  /** Read at that node (still linearizable unless stale). */
  readonly node?: NodeId;
  readonly stale?: boolean;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

export interface FollowOptions extends LogOptions {
  /** Called each time that a question for what is new fails, with the reason, and with null when
   *  one is answered again. */
  readonly onSilence?: (reason: RaftError | null) => void;
}

/** What a cluster keeps of its log. */
export interface KeptLog {
  readonly rule: RetentionPolicy;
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
export interface StatusRow {
  readonly id: NodeId;
  readonly member: Member["role"] | "none";
  /** unheard: a founder that was never met. */
  readonly role:
    | "leader"
    | "follower"
    | "pre-candidate"
    | "candidate"
    | "waiting"
    | "outside"
    | "unreachable"
    | "unheard";
  readonly term: Term | null;
  readonly lastIndex: LogIndex | null;
  readonly commitIndex: LogIndex | null;
  readonly lag: number | null;
  readonly lastContactMs: number | null;
  readonly lastHeardWallMs: WallMs | null;
  /** It answers, or another node heard it within several of the cluster's heartbeats: a voter that
   *  is there counts for a majority, even if this client cannot reach it. */
  readonly there: boolean;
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
  readonly mute: string | null;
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
  readonly founded: boolean;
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
  readonly canLose: number;
  /** Founders not yet met, before founding. */
  readonly waitingFor: readonly NodeId[];
  /** Before founding: who was told to found with whom; null when they agree. */
  readonly disagreement: readonly FoundersSaid[] | null;
  /** Voters whose processes came back without their data, where the others are no majority. */
  readonly lost: readonly NodeId[];
  readonly rows: readonly StatusRow[];
  readonly reports: readonly NodeReport[];
}

/** How a call goes on after which a member is joining. */
export interface JoinOptions {
  /** How long to look on, ms; else until nothing has come of it for a minute. */
  readonly timeoutMs?: number;
  /** Told again and again how far the member is. */
  readonly onJoining?: (fact: JoiningFact) => void;
  /** Ends the looking on: the member becomes a voter all the same. */
  readonly signal?: AbortSignal;
}

export interface LeaderAnswer {
  readonly id: NodeId;
  readonly address: Address | null;
  readonly term: Term;
}

/** A cluster heard on this network, for `raft clusters` and for errors. */
export interface HeardCluster {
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

/** The advice of an error whose request was not applied (exit code 3 or 4). */
export const SAFE_TO_RETRY = "Nothing was changed. It is safe to retry.";
/** The advice of an error whose request was rejected (exit code 8). */
export const RETRY_WILL_FAIL =
  "Nothing was changed. Retrying will not help until this is resolved.";

/** How a call failed. The executable's exit code is in `exitCode` (3, 4, 5, 7 or 8). */
export class RaftError extends Error {
  override readonly name = "RaftError";
  /** The message without its advice, which is about this call alone. */
  readonly what: string;
  readonly exitCode: 3 | 4 | 5 | 7 | 8;
  /** 5: repeat with this request id to finish it without adding it twice. 3, 4 and 8: the id that
   *  the caller gave, if it is told; an earlier call may have added it. */
  readonly requestId: string | null;
  /** What was tried and heard: see NobodyAnswers. */
  readonly nobody: NobodyAnswers | null;
  /** 4, because nobody leads: what the nodes that answer say of the cluster. */
  readonly leaderless: ClusterStatus | null;
  /** 8, because of `ifLast`: the last users' entry while the call waited, 0: there was none. */
  readonly lastIndex: LogIndex | null;
  /** 8, because of `lock`: that token has it no more. */
  readonly isLockLost: boolean;
  /** Whether only another cluster of this name responds, for example a restored or recovered one.
   *  The client never uses that cluster; connect a new client to do so. The exit code is 5 if the
   *  old cluster may have applied the request, and otherwise 8. */
  readonly isClusterReplaced: boolean;
  /** 8, because entries were added under that request id before, and nobody knows where any
   *  more. */
  readonly wasAdded: boolean;
  /** 8, because entries that were asked for are not kept any more: the first one that is. */
  readonly first: LogIndex | null;
  /** What `what` says, for whoever can name the command that helps as it is typed there. */
  readonly fact: Fact | null;
  constructor(what: string, exitCode: RaftError["exitCode"], details: ErrorDetails = {}) {
    super(details.advice === undefined ? what : `${what}\n${details.advice}`);
    this.what = what;
    this.exitCode = exitCode;
    this.requestId = details.requestId ?? null;
    this.nobody = details.nobody ?? null;
    this.leaderless = details.leaderless ?? null;
    this.lastIndex = details.lastIndex ?? null;
    this.isLockLost = details.isLockLost ?? false;
    this.isClusterReplaced = details.isClusterReplaced ?? false;
    this.wasAdded = details.wasAdded ?? false;
    this.fact = details.fact ?? null;
    this.first = this.fact?.type === "let go" ? this.fact.first : null;
  }
}

type Told = Exclude<keyof RaftError, keyof Error | "what" | "exitCode" | "first">;

/** `advice` follows `what` on a new line. It says whether the request was applied and whether a
 *  retry is safe. */
type ErrorDetails = Partial<Pick<RaftError, Told>> & { readonly advice?: string };

export interface NobodyAnswers {
  readonly cluster: string;
  /** Whoever asked could start a node with the key in use. */
  readonly hasNodeKey: boolean;
  readonly interfaces: readonly string[];
  readonly ways: readonly string[];
  readonly seconds: number;
  readonly heard: readonly HeardCluster[];
  /** What was in the way: a firewall, another key, a typed host that has no address. */
  readonly facts: readonly Fact[];
}
