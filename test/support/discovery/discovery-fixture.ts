/** Builds sample beacons, and opens `Discovery` instances with real sockets on loopback. */

import { createCipheriv, createHash } from "node:crypto";
import { pack, type MsgpackValue } from "../../../src/base/msgpack.ts";
import type { Beacon } from "../../../src/network/discovery/beacon.ts";
import type { DiscoveredNode } from "../../../src/network/discovery/discovered-nodes.ts";
import {
  Discovery,
  type DiscoveryOptions,
  type DiscoveryEnvironment,
} from "../../../src/network/discovery/discovery.ts";
import { systemDiscovery } from "../../../src/network/discovery/system.ts";
import { systemClock } from "../../../src/base/os/clock.ts";
import { WIRE_VERSION } from "../../../src/network/transport/datagram.ts";

/** Returns the boot ID whose numeric value is `seed`, as 32 hexadecimal digits. */
export function bootId(seed: number): string {
  return seed.toString(16).padStart(32, "0");
}

/** Returns the beacon of a node that is waiting to bootstrap the cluster `raft`. */
export function beaconOf(id: number, overrides: Partial<Beacon> = {}): Beacon {
  return {
    cluster: "raft",
    auth: "none",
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

/**
 * Encrypts arbitrary content as a discovery datagram. Any attacker can do this, because the
 * discovery key is public.
 *
 * @param fields - The values to encode as MessagePack, or bytes that are already encoded.
 * @param messageType - The type byte of the header: 1 for a query, 2 for a beacon.
 */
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

/** A running `Discovery` instance and the nodes that it has reported. */
export interface DiscoveryFixture {
  readonly discovery: Discovery;
  /** The argument of every `onDiscovered` call, oldest first. */
  readonly discovered: DiscoveredNode[];
}

/**
 * Opens a `Discovery` instance on loopback. The caller must close it.
 *
 * @param multicastPort - The discovery port. Each test uses its own, so that tests do not
 *   interfere.
 * @param beacon - The beacon to announce as a node, or null to act as a client.
 */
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
