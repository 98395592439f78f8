/** Defines what a client needs from its environment: a clock, entropy and a network. The simulator
 *  and the tests supply their own implementations. */

import type { Address } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { DiscoveredNode } from "../discovery/discovered-nodes.ts";
import type { DiscoveryReport } from "../discovery/discovery.ts";
import type { Clock } from "../os/clock.ts";
import type { Entropy } from "../os/entropy.ts";
import type { Frame } from "../protocol/frames.ts";
import type { ClusterKey } from "../transport/key.ts";
import type { Connection, NodeConnection } from "../transport/types.ts";
import type { ClientOptions } from "./options.ts";

export interface ClientEnvironment {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly openNetwork: (
    options: ClientOptions,
    listener: NetworkListener,
  ) => Promise<ClientNetwork>;
}

export interface ClientNetwork {
  nodes(): readonly NodeConnection[];
  /** Tries to meet a node there; repeating it is harmless. */
  dial(address: Address, maxAttempts?: number): void;
  /** Drops the connection and dials its address again, to obtain the node's current hello. */
  reconnect(connection: Connection): void;
  /** Leaves at the end of this turn, with everything else for the same node. */
  send(connection: Connection, frame: Frame): void;
  /** Whether that request is larger than a datagram and has not arrived whole, as far as is
   *  known. */
  isSending(connection: Connection, requestId: number): boolean;
  /** Asks the network for nodes; they come as hints. */
  query(): void;
  report(): DiscoveryReport;
  close(): Promise<void>;
}

export interface NetworkListener {
  /** A node was met, is reached another way, or what it says of itself changed. */
  readonly onConnected: (connection: Connection) => void;
  /** Byte strings in the frame alias a datagram. `nowMs`: when it was taken in. */
  readonly onFrame: (connection: Connection, frame: Frame, nowMs: MonotonicMs) => void;
  readonly onDiscovered: (hint: DiscoveredNode) => void;
  /** The wire has switched to a key from `ClientOptions.reloadKey`. */
  readonly onKeyChanged: (key: ClusterKey) => void;
  /** One that was typed or is remembered; comes with the first `query` or after it. */
  readonly onAddress: (address: Address) => void;
}
