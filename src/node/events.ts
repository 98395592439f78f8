/**
 * The events that a node reports to its listener. `raft up` turns them into log records (see
 * src/cli/output/event-messages.ts). `startNode` passes them to the calling program.
 */

import type { Address } from "../base/hosts.ts";
import type {
  ClusterId,
  BootstrapRecord,
  RetentionPolicy,
  LogIndex,
  NodeId,
  Term,
  WallMs,
} from "../base/types.ts";
import type { Diagnostic } from "../diagnostics/diagnostics.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { AdminRequest } from "../formats/permissions.ts";
import type { CoreEvent } from "../raft/ready.ts";
import type { ElectionTimeoutStatus } from "../raft/status.ts";
import type { Configuration, Member } from "../raft/types.ts";

/**
 * An event that a node passes to its option `onEvent`. The `type` field identifies the variant.
 *
 * @example
 *     const onEvent = (event: NodeEvent) => {
 *       if (event.type === "leader changed") console.log(`node ${event.leader} is the leader`);
 *     };
 */
export type NodeEvent =
  /** The node has locked its data directory and opened its socket. */
  | {
      readonly type: "started";
      readonly version: string;
      readonly id: NodeId;
      readonly cluster: string;
      /** The ID of the cluster, or null if this node has not bootstrapped or joined one yet. */
      readonly clusterId: ClusterId | null;
      /** The cluster from which this one was restored or recovered, if any. */
      readonly predecessor: BootstrapRecord["predecessor"];
      readonly address: Address;
      /** The machine's other IP addresses, if the node cannot tell yet which one its peers use. */
      readonly otherHosts?: readonly string[];
      /** "key" if the cluster has a cluster key, or "none" if it runs without authentication. */
      readonly auth: "none" | "key";
      /** True if the node serves its data to every machine, provided that it has no cluster key. */
      readonly isInsecure?: boolean;
      /** True if the node is part of a demo that refuses other users. */
      readonly isPrivate?: boolean;
      readonly dataDir: string;
      /** A summary of the data from earlier runs, or null if the data directory is new. */
      readonly existingState: ExistingState | null;
      /** The preferred UDP port if it was in use and the node chose another, or null otherwise. */
      readonly unavailablePort: number | null;
      /** Whether the data directory is on a network file system. */
      readonly networkDisk: boolean;
    }
  /**
   * The previous process on this data directory did not shut down cleanly. `rebooted` is true if
   * the machine has restarted since that process started.
   */
  | { readonly type: "unclean shutdown"; readonly startedMs: WallMs; readonly rebooted: boolean }
  /** A message for the user that is already formatted. */
  | { readonly type: "notice"; readonly topic: NoticeTopic; readonly text: string }
  /** A problem has been detected, still exists, or has ended. */
  | DiagnosticEvent
  /** The node has connected to another initial member while waiting for the bootstrap. */
  | { readonly type: "peer connected"; readonly peer: PeerName }
  /** The initial members have created the cluster. */
  | {
      readonly type: "bootstrapped";
      readonly cluster: string;
      readonly clusterId: ClusterId;
      readonly initialMembers: readonly PeerName[];
      /** The number of voters that can fail without a loss of the quorum. */
      readonly failureTolerance: number;
      /** Whether the initial members have several users, and this node has not asked about them. */
      readonly hasMixedUsers: boolean;
    }
  /** The node has won an election or has learned of a leader. */
  | {
      readonly type: "leader changed";
      readonly leader: NodeId;
      readonly term: Term;
      /** The nodes that voted for this node if it is the leader. Empty on a follower. */
      readonly votes: readonly NodeId[];
    }
  /** The leader has not responded within the election timeout, so this node starts a pre-vote. */
  | {
      readonly type: "leader unreachable";
      readonly leader: NodeId;
      readonly term: Term;
      /** The time since the last contact with the leader. */
      readonly durationSeconds: number;
    }
  /** There is a leader again, after this node reported the loss of the quorum. */
  | {
      readonly type: "quorum restored";
      readonly leader: NodeId;
      readonly term: Term;
      readonly outageMs: number;
    }
  /**
   * This node has lengthened its election timeout because the network, a disk or a machine was
   * slow, or has shortened it again because the delays have stopped.
   */
  | ({ readonly type: "timeout changed"; readonly previousMs: number } & ElectionTimeoutStatus)
  /** This leader has begun to transfer its leadership by itself, because it cannot do its job. */
  | {
      readonly type: "handing over";
      readonly cause: "disk full" | "corrupt snapshot" | "store service" | "no commits";
      readonly term: Term;
    }
  /** This leader has sent TimeoutNow to node `to`, or has aborted the leadership transfer. */
  | (Extract<CoreEvent, { type: "transfer" }> & { readonly term: Term })
  /** This node has deleted uncommitted entries that conflict with the leader's log (§5.3). */
  | Extract<CoreEvent, { type: "truncated" }>
  /** A new configuration was committed. */
  | { readonly type: "members changed"; readonly configuration: Configuration }
  /** This node has completed or rejected an administrative request. */
  | {
      readonly type: "admin";
      readonly action: AdminRequest;
      readonly caller: Caller;
      readonly outcome: AdminOutcome;
      /** The retention policy that the request replaces, if it sets one and this is known. */
      readonly previousPolicy?: RetentionPolicy | undefined;
    }
  /** This leader has applied the retention policy, and the log now starts at `firstIndex`. */
  | { readonly type: "trimmed"; readonly firstIndex: LogIndex }
  /** This leader has deleted all but the user entries before an index. */
  | { readonly type: "cleaned"; readonly before: LogIndex }
  /** The node knows a leader for the first time since it started, so it can serve requests. */
  | { readonly type: "ready" }
  /** A member that this leader reported as unreachable has responded and caught up. */
  | {
      readonly type: "peer recovered";
      readonly peer: PeerName;
      readonly reachableVoters: number;
      readonly voters: number;
    }
  /** This node has stepped down as the leader of `term`. */
  | { readonly type: "leadership lost"; readonly term: Term; readonly reason: string }
  /** The node is about to exit after a graceful shutdown. */
  | {
      readonly type: "stopping";
      /** The leader at this moment, or null if there is none. */
      readonly leader: NodeId | null;
      /** The duration of the leadership transfer, or null if no transfer was completed. */
      readonly transferMs: number | null;
    }
  /** A client has sent `raft stop` to this node. */
  | {
      readonly type: "stop requested";
      /** The user and host name that the client stated, such as "ana@lab-07". */
      readonly requestedBy: string;
      readonly address: Address;
      /** Whether the node is to stop immediately instead of gracefully. */
      readonly kill: boolean;
      /** Whether the client addressed the node as "leader" instead of by its ID. */
      readonly asLeader: boolean;
    }
  /** This node has been added to the cluster or promoted to a voter. */
  | { readonly type: "role changed"; readonly role: Member["role"] }
  /**
   * A received Raft message or a state change of the core. Emitted only with the `verbose` option.
   */
  | { readonly type: "trace"; readonly source: "message" | "core"; readonly text: string };

/** The subject of a `notice` event. */
export type NoticeTopic =
  | "unsafe sync"
  | "network down"
  | "network up"
  | "option ignored"
  | "paused"
  | "recovery"
  | "message rejected"
  /** A warning or an error that the store service of a node of `startNode` has logged. */
  | "store service";

/** The client that sent an administrative request. */
export interface Caller {
  /** The user and host name that the client stated, such as "ana@lab-07". Null if it sent none. */
  readonly userHost: string | null;
  /** The source address of the request, or null if the node that sent it has named none. */
  readonly address: Address | null;
  /** The node that forwarded the request, if any. */
  readonly via: NodeId | null;
}

/** The result of an administrative request. */
export type AdminOutcome =
  /**
   * The request succeeded. After a trim or a retention change, `firstIndex` is the new start of the
   * log.
   */
  | { readonly type: "done"; readonly firstIndex: LogIndex | null }
  | { readonly type: "rejected" | "unknown"; readonly reason: string };

/** Receives each event of a node, together with the wall clock time at which it occurred. */
export type NodeEventListener = (event: NodeEvent, wallMs: WallMs) => void;

/** Passes an event to the listener of this node. */
export type Emit = (event: NodeEvent) => void;

/**
 * The reason why a node ended: a graceful shutdown ("stopped"), an immediate stop ("killed"),
 * another process with the same node ID ("id in use"), a disk error or corruption ("disk"), or an
 * internal error ("bug"). `text` has the details.
 *
 * @example
 *     const end = await node.ended;
 *     if (end.type === "disk") console.error(end.text);
 */
export type NodeEnd =
  | { readonly type: "stopped" }
  | { readonly type: "killed" }
  | { readonly type: "id in use"; readonly text: string }
  | { readonly type: "disk"; readonly text: string }
  | { readonly type: "bug"; readonly text: string };

/** An event about a diagnostic, which is a detected problem together with its remedy. */
export type DiagnosticEvent =
  /**
   * A problem exists and has lasted for `durationSeconds`. The event repeats until the problem
   * ends.
   */
  | {
      readonly type: "diagnostic";
      readonly diagnostic: Diagnostic;
      readonly durationSeconds: number;
      /**
       * True if the problem needs no explanation, because an earlier event has reported it or
       * because another problem may be its cause.
       */
      readonly isBrief?: boolean;
    }
  /** A problem that was reported earlier has ended. */
  | { readonly type: "diagnostic resolved"; readonly diagnostic: Diagnostic };

/** A summary of what a data directory held before the node started. */
export interface ExistingState {
  /** The number of entries in the log. */
  readonly entries: number;
  /** The time at which the cluster was created, or null if it had not been bootstrapped. */
  readonly createdAtMs: WallMs | null;
  readonly lastUsedMs: WallMs;
}
