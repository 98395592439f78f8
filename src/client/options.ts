/** Defines the options of `RaftClient` and its methods, and the rules that validate them. */

import type { Address } from "../base/hosts.ts";
import { MAX_REQUEST_ID_LENGTH } from "../base/limits.ts";
import type { ClusterId, LogIndex, NodeId } from "../base/types.ts";
import type { JoiningDiagnostic } from "../diagnostics/messages/membership.ts";
import type { ClusterKey } from "../network/transport/key.ts";
import type { RaftError } from "./errors.ts";
import {
  arrayOf,
  integerBetween,
  objectWith,
  orValue,
  RULES,
  type Rules,
  stringWhere,
} from "./validation.ts";

/** The options of `RaftClient.connect`. */
export interface ConnectOptions extends Partial<ClientOptions> {
  /**
   * The name of the cluster. By default, the name comes from RAFT_CLUSTER, the key file, or the
   * only cluster on this machine, and otherwise is "raft".
   */
  readonly cluster?: string;
  /** The path of the key file. Default: RAFT_KEY_FILE, or the first `raft.key` that is found. */
  readonly keyFile?: string;
}

/** The settings of a client whose cluster and cluster key are known. */
export interface ClientOptions {
  /**
   * The cluster's name and its cluster key or client key, from `parseKeyFile`, `generateKey` or
   * `unauthenticatedKey`. A client with this option reads no environment variables and no files.
   */
  readonly key: ClusterKey;
  /**
   * The ID of the only cluster that this client may use, taken from an earlier client's
   * `clusterId`. If your program stores log indexes, store this ID with them. By default, the
   * client uses the first cluster that responds. Without the option `key`, it ignores a cluster
   * that has only its name in common with the user's nodes on this machine.
   */
  readonly clusterId?: ClusterId;
  /**
   * Returns the IDs of the logs that the user's local nodes have now. Unless the list is empty, the
   * client ignores clusters with other logs.
   *
   * @internal
   */
  readonly ownLogIds?: () => readonly ClusterId[];
  /**
   * Returns the IDs of the user's local nodes that have the cluster's name. If there is one, the
   * client keeps trying if a cluster without a cluster key refuses this machine.
   *
   * @internal
   */
  readonly ownNodeIds?: () => readonly NodeId[];
  /**
   * Returns the current cluster key or client key, typically by reading the key file again, or null
   * if there is none. A long-running client needs this to follow a key rotation. The client starts
   * to use the returned key within seconds, and retains its old key while the nodes may need it.
   * The function is called at most five times a second, and must not throw. If `connect` finds the
   * key file itself, the default reads that file.
   */
  readonly reloadKey?: () => ClusterKey | null;
  /**
   * Nodes to contact in addition to those that discovery finds. Each has the form HOST, HOST:PORT
   * or ID=HOST:PORT, with brackets around an IPv6 address: `[2001:db8::7]:7401`. A host name is
   * resolved in a short-lived child process of the runtime, if the program can start one.
   */
  readonly peers?: readonly string[];
  /**
   * Addresses at which nodes were reachable earlier, for example according to a local data
   * directory.
   */
  readonly knownAddresses?: readonly Address[];
  /**
   * The default timeout of each call, in milliseconds. If omitted, it is 5,000 for `send` and 2,000
   * for other calls, and a transfer, a trim, a deletion or a change of the members or the retention
   * policy gets another 15,000 once the leader is found. It does not apply to the calls that take
   * `JoinOptions`.
   */
  readonly timeoutMs?: number;
  /**
   * If true, the client uses only the loopback interface, so it finds only nodes on this machine.
   */
  readonly loopbackOnly?: boolean;
  /**
   * If true, the client uses IPv6 only if `peers` has an IPv6 address. Default: `loopbackOnly`.
   *
   * @internal
   */
  readonly isIpv4Default?: boolean;
  /** The UDP port for discovery. Default: 7400. */
  readonly multicastPort?: number;
  /**
   * The name under which other users see this client, such as "ana@lab-07". It appears as the
   * holder of a lock from `withLock`, and in the log output of a node that this client stops.
   */
  readonly userHost?: string;
}

/** The options that most calls accept. */
export interface CallOptions {
  /** The timeout of the call, in milliseconds. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number;
  /**
   * Aborts the call, which then fails with `OUTCOME_UNKNOWN` if it has sent a change that may still
   * take effect, and with `ABORTED` otherwise.
   */
  readonly signal?: AbortSignal | undefined;
}

/** The options of `send`. */
export interface SendOptions {
  /**
   * Appends only if the last entry that a client appended has this index, or if there is no such
   * entry and the value is 0. Otherwise, the call fails with `LAST_INDEX_MISMATCH`.
   *
   * Take the index from a read or from an earlier append. `retention().lastIndex` is the wrong
   * value, because it also counts internal entries.
   *
   * @example
   * let ifLast = 0;
   * for await (const entry of client.log({ last: 1 })) ifLast = entry.index;
   * await client.send("next", { ifLast });
   */
  readonly ifLast?: LogIndex;
  /**
   * An idempotency key, which lets any client repeat the call without appending the entries twice.
   * Use a unique string of up to 1,024 characters, or the `requestId` of an `OUTCOME_UNKNOWN`
   * error. The cluster remembers a string of your own for at least 30 seconds.
   */
  readonly requestId?: string;
  /** The timeout of the call, in milliseconds. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number;
  /**
   * Aborts the call, which then fails with `OUTCOME_UNKNOWN` if the entries may still be appended,
   * and with `ABORTED` otherwise.
   */
  readonly signal?: AbortSignal;
}

/** The options of `log`, which select the entries to read and the node to read them from. */
export interface LogOptions {
  /**
   * The first index to read. If that entry has been trimmed, the read fails with `TRIMMED`. The
   * value "oldest" starts at the oldest retained entry instead. Default: 1, or "oldest" if `last`
   * is set.
   */
  readonly from?: LogIndex | "oldest";
  /** The last index to read, inclusive. Default: no limit. */
  readonly to?: LogIndex;
  /** Limits the result to this many entries at the end of the selected range. */
  readonly last?: number;
  /** If true, the result includes internal entries, such as no-ops and membership changes. */
  readonly all?: boolean;
  /** The ID of the node to read from. The read is still linearizable unless `stale` is set. */
  readonly node?: NodeId;
  /**
   * If true, any node may respond without confirmation by the leader. A stale read returns only
   * committed entries, but may miss the newest ones. A restarted node can miss all entries until it
   * hears from a leader, so `follow` with `last` can then yield old entries as new.
   */
  readonly stale?: boolean;
  /**
   * The timeout for each page of entries, in milliseconds. A page does not time out while it is
   * arriving. Default: the client's `timeoutMs`.
   */
  readonly timeoutMs?: number;
  /**
   * Aborts the read. An aborted `follow` ends normally, whereas an aborted `log` throws the
   * signal's reason.
   */
  readonly signal?: AbortSignal;
}

/** The options of `follow`. */
export interface FollowOptions extends LogOptions {
  /**
   * Called with the error after each failed request that will be retried, and with null after each
   * successful request.
   */
  readonly onUnavailable?: (reason: RaftError | null) => void;
}

/** The options of the calls that wait until a node has become a voter. */
export interface JoinOptions {
  /**
   * The maximum time to wait, in milliseconds. By default, the call waits until the node has made
   * no progress for a minute.
   */
  readonly timeoutMs?: number;
  /** Called repeatedly with the number of entries that the node has copied so far. */
  readonly onProgress?: (progress: JoiningDiagnostic) => void;
  /** Stops the waiting. The node still becomes a voter when it has caught up. */
  readonly signal?: AbortSignal;
}

/** The options of `pages`. */
export interface PagesOptions extends FollowOptions {
  /** If true, the read continues with new entries as they commit, as `follow` does. */
  readonly follow?: boolean;
}

/** The options of `addMember`. */
export interface AddMemberOptions extends JoinOptions {
  /** If true, the node stays a learner, which copies the log but does not vote. */
  readonly learner?: boolean;
}

/** The options of `leader`. */
export interface LeaderOptions extends CallOptions {
  /** If true, the call waits until the timeout for a leader to be elected. */
  readonly wait?: boolean;
  /**
   * The time for which the caller has already waited with other clients. An error includes it in
   * the wait that it reports.
   *
   * @internal
   */
  readonly waitedMs?: number;
}

/** The options of `setRetention`. */
export interface SetRetentionOptions extends CallOptions {
  /** If true, the call only reports which entries the policy would retain. */
  readonly dryRun?: boolean;
}

/** The options of `stopNode` and `stopLeader`. */
export interface StopOptions extends CallOptions {
  /** If true, the node exits immediately, as in a crash, instead of shutting down gracefully. */
  readonly kill?: boolean;
}

/** The validation rules for `CallOptions`. */
export const CALL_OPTION_RULES: Rules<CallOptions> = {
  timeoutMs: RULES.duration,
  signal: RULES.signal,
};

/** The validation rules for `ConnectOptions`. */
export const CONNECT_OPTION_RULES: Rules<ConnectOptions> = {
  cluster: RULES.clusterName,
  keyFile: stringWhere("a path", (text) => text !== ""),
  key: RULES.key,
  clusterId: RULES.id,
  ownLogIds: RULES.function,
  ownNodeIds: RULES.function,
  reloadKey: RULES.function,
  peers: RULES.peers,
  knownAddresses: arrayOf(
    objectWith("an object with a host and a port", { host: RULES.string, port: RULES.port }),
  ),
  timeoutMs: RULES.duration,
  loopbackOnly: RULES.boolean,
  isIpv4Default: RULES.boolean,
  multicastPort: RULES.port,
  userHost: RULES.string,
};

/** The validation rules for `SendOptions`. */
export const SEND_OPTION_RULES: Rules<SendOptions> = {
  ifLast: RULES.index,
  requestId: stringWhere(
    `a string of at most ${MAX_REQUEST_ID_LENGTH} characters`,
    (text) => text.length <= MAX_REQUEST_ID_LENGTH,
  ),
  timeoutMs: RULES.duration,
  signal: RULES.signal,
};

/** The validation rules for `PagesOptions`, which include `LogOptions` and `FollowOptions`. */
export const READ_OPTION_RULES: Rules<PagesOptions> = {
  from: orValue(RULES.index, "oldest"),
  to: orValue(RULES.index, Infinity),
  last: integerBetween(0),
  all: RULES.boolean,
  node: RULES.nodeId,
  stale: RULES.boolean,
  timeoutMs: RULES.duration,
  signal: RULES.signal,
  onUnavailable: RULES.function,
  follow: RULES.boolean,
};

/** The validation rules for `JoinOptions`. */
export const JOIN_OPTION_RULES: Rules<JoinOptions> = {
  timeoutMs: RULES.duration,
  onProgress: RULES.function,
  signal: RULES.signal,
};

/**
 * The options of `RaftClient.trace`.
 *
 * @internal
 */
export interface TraceOptions extends CallOptions {
  /** The boot ID in the node's previous report. Null, the default, requests all retained events. */
  readonly bootId?: string | null;
  /** The sequence number of the first event to return. It applies only to the process `bootId`. */
  readonly fromSequence?: number;
}
