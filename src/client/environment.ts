/**
 * Defines what a client needs from its environment: a clock, entropy and a network. The simulator
 * and the tests supply their own implementations.
 */

import type { Address } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { DiscoveredNode } from "../network/discovery/discovered-nodes.ts";
import type { DiscoveryReport } from "../network/discovery/discovery.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Entropy } from "../base/os/entropy.ts";
import type { Frame } from "../formats/frames.ts";
import type { ClusterKey } from "../network/transport/key.ts";
import type { Connection, NodeConnection } from "../network/transport/types.ts";
import type { ClientOptions } from "./options.ts";

/** The clock, the source of randomness and the network that a client uses. */
export interface ClientEnvironment {
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Opens a socket and starts discovery. The listener receives all network events. */
  readonly openNetwork: (
    options: ClientOptions,
    listener: NetworkListener,
  ) => Promise<ClientNetwork>;
}

/** A client's encrypted connections to nodes, together with discovery. */
export interface ClientNetwork {
  /** Returns the connections to the nodes with which a handshake has completed. */
  nodes(): readonly NodeConnection[];
  /** Returns the connections that `nodes` omits because of `ClientOptions.ownLogIds`. */
  unrelatedNodes(): readonly NodeConnection[];
  /** Starts a handshake with the node at `address`. Dialing an address repeatedly is harmless. */
  dial(address: Address, maxAttempts?: number): void;
  /** Drops the connection and dials its address again, to obtain the node's current hello. */
  reconnect(connection: Connection): void;
  /**
   * Queues a frame. The frames that are queued for one node in the same event-loop iteration are
   * sent together.
   */
  send(connection: Connection, frame: Frame): void;
  /** Reports whether a request that is larger than a datagram still has unacknowledged chunks. */
  isSending(connection: Connection, attemptId: number): boolean;
  /** Reports whether frames that are larger than a datagram are arriving on a connection. */
  isReceiving(connection: Connection, nowMs: MonotonicMs): boolean;
  /**
   * Sends a discovery query. The nodes that respond are reported to `NetworkListener.onDiscovered`.
   */
  query(): void;
  /** Returns the methods that discovery has tried and the nodes that it has found. */
  report(): DiscoveryReport;
  /** Stops discovery and closes the socket. */
  close(): Promise<void>;
}

/** The callbacks through which a `ClientNetwork` reports events. */
export interface NetworkListener {
  /**
   * Called when a node has connected, is reached at another address, or has changed its
   * self-description.
   */
  readonly onConnected: (connection: Connection) => void;
  /**
   * Called for each received frame. The byte arrays in the frame point into the datagram's buffer,
   * so they are valid only during the call.
   */
  readonly onFrame: (connection: Connection, frame: Frame, nowMs: MonotonicMs) => void;
  /** Called for each discovery beacon that a node sends. */
  readonly onDiscovered: (node: DiscoveredNode) => void;
  /** Called when the network has switched to a key from `ClientOptions.reloadKey`. */
  readonly onKeyChanged: (key: ClusterKey) => void;
  /**
   * Called for each configured or cached address of a node, during or after the first discovery
   * query.
   */
  readonly onAddress: (address: Address) => void;
}
