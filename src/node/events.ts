/** What people are told of a node, as values: moments, facts that hold, and with -v each message.
 *  The executable turns them into sentences (src/cli/output/event-messages.ts), programs read them. */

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
import type { Fact } from "../diagnostics/diagnostics.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { AdminRequest } from "../protocol/requests.ts";
import type { CoreEvent } from "../raft/ready.ts";
import type { Configuration, Member } from "../raft/types.ts";

export type NodeEvent =
  | {
      readonly type: "started";
      readonly version: string;
      readonly id: NodeId;
      readonly cluster: string;
      /** The ID of the cluster; null if this node has not bootstrapped or joined one yet. */
      readonly clusterId: ClusterId | null;
      /** The log from which the cluster was restored or recovered, if any. */
      readonly predecessor: BootstrapRecord["predecessor"];
      readonly address: Address;
      readonly auth: "open" | "key";
      readonly dataDir: string;
      /** null: new. */
      readonly existingState: ExistingState | null;
      readonly unavailablePort: number | null;
      readonly networkDisk: boolean;
    }
  /** The previous process on this data directory did not shut down. `rebooted`: the machine has
   *  restarted since that process started. */
  | { readonly type: "unclean shutdown"; readonly startedMs: WallMs; readonly rebooted: boolean }
  /** An event that is already formatted as a message. */
  | { readonly type: "notice"; readonly topic: NoticeTopic; readonly text: string }
  /** What holds, told again from time to time. */
  | DiagnosticEvent
  | { readonly type: "peer connected"; readonly peer: PeerName }
  | {
      readonly type: "bootstrapped";
      readonly cluster: string;
      readonly clusterId: ClusterId;
      readonly initialMembers: readonly PeerName[];
      readonly faultTolerance: number;
      /** The founders run under more than one user name. */
      readonly hasMixedUsers: boolean;
    }
  | {
      readonly type: "leader changed";
      readonly leader: NodeId;
      readonly term: Term;
      readonly votes: readonly NodeId[];
    }
  | {
      readonly type: "leader unreachable";
      readonly leader: NodeId;
      readonly term: Term;
      readonly durationSeconds: number;
    }
  /** There is a leader again, after this node reported the loss of the quorum. */
  | {
      readonly type: "quorum restored";
      readonly leader: NodeId;
      readonly term: Term;
      readonly outageMs: number;
    }
  /** This leader has told node `to` to start an election, or has given up the transfer. */
  | (Extract<CoreEvent, { type: "transfer" }> & { readonly term: Term })
  /** A new configuration was committed. */
  | { readonly type: "members changed"; readonly configuration: Configuration }
  /** This node has decided an administrative request. */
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
  | { readonly type: "ready" }
  /** One that was missed is heard again, and has caught up. */
  | {
      readonly type: "peer recovered";
      readonly peer: PeerName;
      readonly reachableVoters: number;
      readonly voters: number;
    }
  | { readonly type: "leadership lost"; readonly term: Term; readonly reason: string }
  | {
      readonly type: "stopping";
      readonly leader: NodeId | null;
      readonly transferMs: number | null;
    }
  | {
      readonly type: "stop requested";
      readonly requestedBy: string;
      readonly address: Address;
      readonly kill: boolean;
      /** As the leader, not by its id. */
      readonly asLeader: boolean;
    }
  | { readonly type: "role changed"; readonly role: Member["role"] }
  /** verbose: a message that was taken in, or what the core did. */
  | { readonly type: "trace"; readonly source: "message" | "core"; readonly text: string };

/** The subject of a `note` event. */
export type NoticeTopic =
  | "unsafe sync"
  | "network down"
  | "network up"
  | "option ignored"
  | "paused"
  | "recovery"
  | "message rejected";

/** The client that sent an administrative request. */
export interface Caller {
  /** "ana@lab-07", as stated by the client; null if it sent no name. */
  readonly userHost: string | null;
  /** The source address of the request; null if an older node forwarded it. */
  readonly address: Address | null;
  /** The node that forwarded the request, if any. */
  readonly via: NodeId | null;
}

/** The result of an administrative request. */
export type AdminOutcome =
  /** `firstIndex`: the start of the log after a trim or a change of the retention policy. */
  | { readonly type: "done"; readonly firstIndex: LogIndex | null }
  | { readonly type: "rejected" | "unknown"; readonly reason: string };

export type NodeEventListener = (event: NodeEvent, wallMs: WallMs) => void;

/** Passes an event to the listener of this node. */
export type Emit = (event: NodeEvent) => void;

/** How a node ended. */
export type NodeEnd =
  | { readonly type: "stopped" }
  | { readonly type: "killed" }
  | { readonly type: "id in use"; readonly text: string }
  | { readonly type: "disk"; readonly text: string }
  | { readonly type: "bug"; readonly text: string };

export type DiagnosticEvent =
  /** `durationSeconds`: for how long it has held. */
  | { readonly type: "diagnostic"; readonly diagnostic: Fact; readonly durationSeconds: number }
  /** It was told, and holds no more. */
  | { readonly type: "diagnostic resolved"; readonly diagnostic: Fact };

/** What a directory held before this start. */
export interface ExistingState {
  readonly entries: number;
  readonly createdAtMs: WallMs | null;
  readonly lastUsedMs: WallMs;
}
