/** The wire as the node and the client see it. */

import type { Address } from "../base/hosts.ts";
import type { MonotonicMs, NodeIdentity } from "../base/types.ts";
import type { Entropy } from "../os/clock.ts";
import type { Frame } from "../protocol/frames.ts";
import type { PeerInfo, NodeHello } from "../protocol/hello.ts";
import type { ClusterKey } from "./key.ts";

/** The other end of a connection. */
export type Remote =
  | {
      readonly kind: "node";
      readonly identity: NodeIdentity;
      readonly hello: NodeHello;
      readonly address: Address;
    }
  /** `hasNodeKey`: it may stop nodes and change the members. */
  | { readonly kind: "client"; readonly hasNodeKey: boolean; readonly address: Address };

/** One conversation between two processes; dies with either. Opaque to users of the endpoint. */
export interface Connection {
  readonly remote: Remote;
  readonly rttMs: number | null;
  readonly lastContactMs: MonotonicMs;
  /** Something was sent then, and nothing has come back since; else Infinity. */
  readonly unansweredSinceMs: MonotonicMs;
}

export interface EndpointOptions {
  readonly key: ClusterKey;
  /** A client has no node identity. */
  readonly self:
    | { readonly kind: "node"; readonly identity: NodeIdentity }
    | { readonly kind: "client" };
  /** Node: what it says of itself now. */
  readonly hello: (() => NodeHello) | null;
  readonly entropy: Entropy;
  /** The largest datagram for that address: about 60,000 on loopback, 1,200 elsewhere, or --mtu. */
  readonly maxDatagramBytes: (address: Address) => number;
  /** Bytes that the kernel's receive buffer really holds. */
  readonly receiveWindowBytes: number;
  /** Node: bytes of clients' requests that were handed on and are still in memory there; large
   *  ones wait at the clients while these are many. */
  readonly pendingRequestBytes?: () => number;
  readonly transmit: UdpSocket["send"];
  /** A node was met (both directions proven), or a met node's hello changed; a client is also told
   *  when one is reached another way. */
  readonly onHello: (connection: Connection, hello: NodeHello, isFirst: boolean) => void;
  /** In order of arrival. `nowMs`: when its datagram was taken in. The frame's bytes are lent for
   *  the call: whoever needs them longer copies them (buffer-pool.ts). */
  readonly onFrame: (connection: Connection, frame: Frame, nowMs: MonotonicMs) => void;
  /** Somebody who holds the key and claims my own id with another incarnation or boot id. `isUpdate`:
   *  its hello has changed since, and with it perhaps whose the id is. */
  readonly onDuplicateId: (hello: NodeHello, address: Address, isUpdate: boolean) => void;
}

/** Counters of what went out; bad datagrams that came in are counted by reason and dropped. */
export interface TransportCounters {
  datagramsOut: number;
  bytesOut: number;
  dropped: Record<string, number>;
}

/** udp-socket.ts: node:dgram with the workarounds. */
export interface UdpSocket {
  readonly address: Address;
  readonly receiveBufferBytes: number;
  /** Returns the number of received datagrams that were dropped because the process could not keep
   *  up. A simulated socket has no such queue. */
  readonly queueDrops?: () => number;
  /**
   * Sends a datagram. The caller does not touch the buffer again.
   *
   * @param plaintext - The body of a DATA datagram before encryption, valid only during the call.
   *   It is never sent. The simulated network uses it to name the messages that it drops.
   */
  send(datagram: Uint8Array, to: Address, plaintext?: Uint8Array): void;
  close(): Promise<void>;
}

/** One whose other end is a node. */
export type NodeConnection = Connection & {
  readonly remote: Extract<Connection["remote"], { kind: "node" }>;
};

export function isNode(connection: Connection): connection is NodeConnection {
  return connection.remote.kind === "node";
}

/** How all parts of an endpoint speak. */
export interface EndpointContext {
  /** What this process says of itself now. */
  readonly peerInfo: () => PeerInfo;
  readonly transmit: UdpSocket["send"];
  /** Counts what is not used, by its reason. */
  readonly countDrop: (reason: string, count?: number) => void;
}
