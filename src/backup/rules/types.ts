/** The inputs and outcomes of a recovery. `Node` is the caller's description of a local node. */

import type { NetworkInterfaceInfo } from "node:os";
import type { LogIndex, NodeId } from "../../base/types.ts";
import type { ClusterStatus, DiscoveredCluster } from "../../client/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Disk } from "../../base/os/disk.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import type { Inspection, StoreInLog } from "../../storage/offline/inspect.ts";
import type { FileReport } from "../../storage/offline/verify.ts";
import type { StorageProblem } from "../../storage/open.ts";
import type { LogLimits } from "../../storage/types.ts";

/** The risks that the user accepts. Each is false by default. */
export interface RecoveryOptions {
  readonly discardsCorrupt?: boolean;
  readonly ignoresNetwork?: boolean;
  readonly ignoresClock?: boolean;
}

/** The machine on which a recovery runs, and its user. An exception from it ends the recovery. */
export interface RecoveryHost<Node> {
  /** Whether the command has found a cluster key. */
  readonly hasKey: boolean;
  /** Called before the confirmation, for each cluster that is ignored because of its key. */
  readonly onNeighbor?: (neighbor: DiscoveredCluster) => void;
  readonly clock: Pick<Clock, "wallMs">;
  readonly entropy: Entropy;
  /** The limits with which the nodes wrote their logs. */
  readonly limits: LogLimits;
  /** Returns the bootstrapped nodes of the cluster whose data is on this machine. */
  findSurvivors(status: ClusterStatus | null): Promise<readonly Survivor<Node>[]>;
  network(): HostNetwork;
  /** Called before the entire log of the best survivor is read, which can take minutes. */
  onVerifying(remaining: RemainingNodes<Node>): void;
  /** Asks the user whether to recover from `node`, given what its log lacks. */
  confirm(node: Node, condition: LogCondition): Promise<boolean>;
  /** Stops the node if it runs, and calls `change` with exclusive access to its data. */
  withStoppedNode<T>(
    node: Node,
    status: ClusterStatus | null,
    change: (disk: Disk) => T,
  ): Promise<T>;
}

/** The current IP addresses of a machine. */
export interface HostNetwork {
  readonly localAddresses: readonly string[];
  /** The interfaces that can reach other machines. */
  readonly connected: readonly Pick<NetworkInterfaceInfo, "address" | "netmask">[];
}

/** A node on this machine that has a log of the cluster, and could be used for the recovery. */
export interface Survivor<Node = unknown> {
  readonly node: Node;
  readonly identity: Identity;
  readonly data: Inspection;
  /** The data directory, only for reading. */
  readonly disk: Disk;
  readonly isRunning: boolean;
}

/** The nodes that are left of a cluster. */
export interface RemainingNodes<Node = unknown> {
  /** The survivor with the most up-to-date log. */
  readonly best: Survivor<Node>;
  /** All survivors, starting with `best`. */
  readonly survivors: readonly Survivor<Node>[];
  /** The status of the reachable nodes, or null if no node responds. */
  readonly status: ClusterStatus | null;
}

/** The result of reading a survivor's entire log. */
export interface LogCondition {
  readonly stored: StoreInLog | null;
  /** The index before which the log may lack user entries that the cluster had, or null. */
  readonly missingCopiesBefore: LogIndex | null;
  /** The corrupt parts, or null if the log is intact. */
  readonly corruption: LogCorruption | null;
}

/** The corrupt parts of a survivor's log. */
export interface LogCorruption {
  readonly files: readonly FileReport[];
  /** True if `raft recover --discard-corrupt` can create a cluster from this log. */
  readonly isRecoverable: boolean;
  /** True if the log has lost entries at its end. */
  readonly isShort: boolean;
  /** Where the corrupt entries before that end lie. Null if the log is merely short. */
  readonly unreadable: {
    /** The index after the last corrupt entry. */
    readonly intactFrom: LogIndex;
    /** The first index after the file that contains that entry. */
    readonly nextFileFrom: LogIndex;
  } | null;
}

/** The result of a recovery. */
export type RecoveryOutcome<Node> =
  | RecoveryRefusal<Node>
  | { readonly type: "declined" }
  | {
      readonly type: "recovered";
      readonly node: Node;
      readonly identity: Identity;
      /** The store in the intact end of the log. Null if an earlier run did the work. */
      readonly stored: StoreInLog | null;
    };

/** The reason why a recovery is unnecessary, unsafe or impossible. No cluster was created. */
export type RecoveryRefusal<Node> =
  /** `keyDiffers` is true if the cluster with that leader does not accept the local key. */
  | { readonly type: "has leader"; readonly leaderId: NodeId; readonly keyDiffers: boolean }
  | { readonly type: "no log" }
  /** None of this machine's `addresses` is in a subnet with one of the other members' `hosts`. */
  | {
      readonly type: "off network";
      readonly hosts: readonly string[];
      readonly addresses: readonly string[];
    }
  | { readonly type: "has quorum"; readonly status: ClusterStatus }
  | { readonly type: "newer log"; readonly best: Survivor<Node>; readonly newest: NodeReport }
  | { readonly type: "wrong clock"; readonly problem: string }
  | {
      readonly type: "corrupt";
      readonly node: Node;
      readonly corruption: LogCorruption;
    }
  | { readonly type: "cannot open"; readonly node: Node; readonly problem: StorageProblem };
