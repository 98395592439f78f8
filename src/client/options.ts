/** The options of `RaftClient` and its methods. */

import type { Address } from "../base/hosts.ts";
import type { ClusterId, LogIndex, NodeId } from "../base/types.ts";
import type { JoiningFact } from "../diagnostics/diagnostics.ts";
import type { HeldLock } from "../protocol/leases.ts";
import type { ClusterKey } from "../transport/key.ts";
import type { RaftError } from "./errors.ts";
import {
  arrayOf,
  integerBetween,
  objectWith,
  orValue,
  required,
  RULES,
  type Rules,
} from "./validation.ts";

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
  readonly knownAddresses?: readonly Address[];
  /** How long one call may take, ms; default 5,000 for send and 2,000 for the others. */
  readonly timeoutMs?: number;
  readonly loopbackOnly?: boolean;
  /** 7400 unless tests choose another. */
  readonly multicastPort?: number;
  /** "ana@lab-07", shown where this client stops a node. */
  readonly userHost?: string;
}

export interface CallOptions {
  /** How long the call may take, ms. */
  readonly timeoutMs?: number;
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
  readonly onUnavailable?: (reason: RaftError | null) => void;
}

/** How a call goes on after which a member is joining. */
export interface JoinOptions {
  /** How long to look on, ms; else until nothing has come of it for a minute. */
  readonly timeoutMs?: number;
  /** Told again and again how far the member is. */
  readonly onProgress?: (fact: JoiningFact) => void;
  /** Ends the looking on: the member becomes a voter all the same. */
  readonly signal?: AbortSignal;
}

export interface PagesOptions extends FollowOptions {
  readonly follow?: boolean;
}

/** The validation rules for `CallOptions`. */
export const CALL_OPTION_RULES: Rules<CallOptions> = { timeoutMs: RULES.duration };

/** The validation rules for `ClientOptions`. */
export const CLIENT_OPTION_RULES: Rules<ClientOptions> = {
  key: required(RULES.key),
  clusterId: RULES.id,
  reloadKey: RULES.function,
  peers: RULES.peers,
  knownAddresses: arrayOf(
    objectWith("an object with a host and a port", { host: RULES.string, port: RULES.port }),
  ),
  timeoutMs: RULES.duration,
  loopbackOnly: RULES.boolean,
  multicastPort: RULES.port,
  userHost: RULES.string,
};

/** The validation rules for `SendOptions`. */
export const SEND_OPTION_RULES: Rules<SendOptions> = {
  ifLast: RULES.index,
  lock: objectWith("an object with the name and the fencing token of a lease", {
    name: RULES.leaseName,
    token: RULES.token,
  }),
  requestId: RULES.string,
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
