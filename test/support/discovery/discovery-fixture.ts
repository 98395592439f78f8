/** Beacons, and discoveries on a discovery port of their own, for tests with real sockets on
 *  loopback. */

import { createCipheriv, createHash } from "node:crypto";
import { pack, type MsgpackValue } from "../../../src/base/msgpack.ts";
import type { Beacon } from "../../../src/discovery/beacon.ts";
import type { DiscoveredNode } from "../../../src/discovery/discovered-nodes.ts";
import {
  Discovery,
  type DiscoveryOptions,
  type DiscoveryEnvironment,
  systemDiscovery,
} from "../../../src/discovery/discovery.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { WIRE_VERSION } from "../../../src/transport/datagram.ts";

export function bootId(seed: number): string {
  return seed.toString(16).padStart(32, "0");
}

export function beaconOf(id: number, overrides: Partial<Beacon> = {}): Beacon {
  return {
    cluster: "raft",
    auth: "open",
    keyTag: 7,
    clusterId: null,
    wireVersion: WIRE_VERSION,
    id,
    bootId: bootId(id),
    userHost: `ana@lab-0${id}`,
    port: 7_400 + id,
    state: { type: "waiting", for: [2, 3] },
    isShuttingDown: false,
    ...overrides,
  };
}

/** Bytes as a stranger who has read the source can make them. */
export function forgeDiscoveryDatagram(
  fields: readonly MsgpackValue[] | Uint8Array,
  messageType: number,
): Uint8Array {
  const header = Buffer.alloc(16);
  header.set([0x72, 0x42, 2, messageType]);
  const cipher = createCipheriv(
    "aes-256-gcm",
    createHash("sha256").update("raft discovery 1").digest(),
    header.subarray(4),
  );
  cipher.setAAD(header);
  const body = cipher.update(fields instanceof Uint8Array ? fields : pack(fields));
  return Buffer.concat([header, body, cipher.final(), cipher.getAuthTag()]);
}

export interface DiscoveryFixture {
  readonly discovery: Discovery;
  readonly discovered: DiscoveredNode[];
}

/** A node (with a beacon) or a client (null). */
export async function openDiscoveryFixture(
  multicastPort: number,
  beacon: Beacon | null,
  overrides: Partial<DiscoveryOptions & DiscoveryEnvironment> = {},
): Promise<DiscoveryFixture> {
  const discovered: DiscoveredNode[] = [];
  const options = {
    host: "127.0.0.1",
    peers: [],
    remembered: [],
    beacon: beacon && (() => beacon),
    onDiscovered: (node: DiscoveredNode) => discovered.push(node),
    onAddress: () => {},
    multicastPort,
    now: systemClock.monotonicMs,
    after: systemClock.after,
    ...overrides,
  };
  const discovery = await Discovery.open(options, { ...systemDiscovery, ...overrides });
  return { discovery, discovered };
}
