/** The types through which nodes and clients use the transport. */

import type { Address } from "../../base/hosts.ts";
import type { MonotonicMs, NodeIdentity } from "../../base/types.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { Frame } from "../../formats/frames.ts";
import type { PeerInfo, NodeHello } from "../../formats/hello.ts";
import type { ClusterKey } from "./key.ts";

/** The process at the other end of a connection: a node or a client. */
export type Remote =
  | {
      readonly kind: "node";
      readonly identity: NodeIdentity;
      readonly hello: NodeHello;
      readonly address: Address;
    }
  /** A client. If `hasNodeKey` is true, the client may stop nodes and change the membership. */
  | { readonly kind: "client"; readonly hasNodeKey: boolean; readonly address: Address };

/**
 * An authenticated connection between two processes. It survives rekeying and address changes, but
 * not the restart of either process.
 */
export interface Connection {
  readonly remote: Remote;
  /** Whether the current session was made with a secret key. It can change during a rotation. */
  readonly hasSecretKey: boolean;
  /** The smoothed round-trip time, or null before the first measurement. */
  readonly rttMs: number | null;
  /**
   * The time at which the latest data message arrived, or at which the connection was established.
   */
  readonly lastContactMs: MonotonicMs;
  /**
   * The time at which we sent the oldest frame since we last received data. Infinity if we are not
   * waiting for the remote process.
   */
  readonly unansweredSinceMs: MonotonicMs;
}

/** The identity, dependencies and callbacks of an endpoint. */
export interface EndpointOptions {
  readonly key: ClusterKey;
  /** The role of this process, with its identity if it is a node. */
  readonly self:
    | { readonly kind: "node"; readonly identity: NodeIdentity }
    | { readonly kind: "client" };
  /**
   * Returns this node's current hello, the description that it sends to its peers. Null for a
   * client.
   */
  readonly hello: (() => NodeHello) | null;
  readonly entropy: Entropy;
  /**
   * Returns the size of the largest datagram to send to `address`: about 60,000 bytes on loopback
   * and 1,200 bytes elsewhere, unless `--mtu` is given.
   */
  readonly maxDatagramBytes: (address: Address) => number;
  /** The number of payload bytes that fit into the socket's receive buffer in the kernel. */
  readonly receiveWindowBytes: number;
  /**
   * Returns the total size of the client requests that this node has received but not finished
   * processing. While it is high, flow control makes clients delay their large requests.
   */
  readonly pendingRequestBytes?: () => number;
  /** Reports whether the node at `address` may connect. If it is absent, every node may. */
  readonly acceptsNode?: (address: Address) => boolean;
  readonly transmit: UdpSocket["send"];
  /** Sends several datagrams at once. If it is absent or declines, `transmit` gets each of them. */
  readonly transmitBatch?: UdpSocket["sendBatch"];
  /**
   * Called when a connection to a node is established (`isFirst` is true), and when that node's
   * hello changes. On a client, it is also called when the connection moves to another session.
   */
  readonly onHello: (connection: Connection, hello: NodeHello, isFirst: boolean) => void;
  /**
   * Called for each received frame, in order of arrival. Byte arrays in the frame are valid only
   * during the call, so the callee must copy any that it needs later.
   */
  readonly onFrame: (connection: Connection, frame: Frame, nowMs: MonotonicMs) => void;
  /**
   * Called when another process that holds the key uses this node's ID. It is called again, with
   * `isUpdate` set, when that process's hello changes, because the change may decide which process
   * keeps the ID.
   */
  readonly onDuplicateId: (hello: NodeHello, address: Address, isUpdate: boolean) => void;
}

/** The traffic counters of an endpoint since its creation. */
export interface TransportCounters {
  datagramsOut: number;
  bytesOut: number;
  /** The number of dropped datagrams, frames, streams and connections, by reason. */
  dropped: Record<string, number>;
}

/** Several datagrams for one destination, back to back in one buffer. */
export interface DatagramBatch {
  /** At most 64 datagrams and 65,507 bytes, which are the limits of Linux for one send. */
  readonly bytes: Uint8Array;
  /** The size of each datagram. The last one may be shorter. */
  readonly datagramBytes: number;
}

/** A bound UDP socket. udp-socket.ts has the real implementation; the simulator has another. */
export interface UdpSocket {
  readonly address: Address;
  /** The receive buffer size that the kernel granted. */
  readonly receiveBufferBytes: number;
  /**
   * Returns the number of received datagrams that were dropped because the process could not keep
   * up. A simulated socket has no such queue.
   */
  readonly queueDrops?: () => number;
  /**
   * Sends a datagram. The socket takes ownership of the buffer, so the caller must not use it
   * again.
   *
   * @param plaintext - The body of a data message before encryption, valid only during the call. It
   *   is never sent. The simulated network uses it to name the messages that it drops.
   */
  send(datagram: Uint8Array, to: Address, plaintext?: Uint8Array): void;
  /**
   * Sends a batch with one system call, and takes ownership of its buffer. Returns false and does
   * neither if offload is unavailable. A simulated socket has no offload.
   */
  readonly sendBatch?: (batch: DatagramBatch, to: Address) => boolean;
  close(): Promise<void>;
}

/** A connection whose remote process is a node. */
export type NodeConnection = Connection & {
  readonly remote: Extract<Connection["remote"], { kind: "node" }>;
};

/** Reports whether the remote process of a connection is a node rather than a client. */
export function isNode(connection: Connection): connection is NodeConnection {
  return connection.remote.kind === "node";
}

/** The functions that an endpoint provides to its handshake and to its peers. */
export interface EndpointContext {
  /** Returns the current description of this process, which is sent in handshakes. */
  readonly peerInfo: () => PeerInfo;
  readonly transmit: UdpSocket["send"];
  /** Adds `count` (by default 1) to the counter of drops for `reason`. */
  readonly countDrop: (reason: string, count?: number) => void;
}
