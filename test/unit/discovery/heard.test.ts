/** Tests the table of recently discovered nodes. */

import { describe, expect, it } from "vitest";
import type { Beacon } from "../../../src/discovery/beacon.ts";
import {
  MAX_DISCOVERED_NODES,
  DISCOVERED_NODE_TTL_MS,
  DiscoveredNodes,
} from "../../../src/discovery/discovered-nodes.ts";
import { MulticastProbe } from "../../../src/discovery/multicast-probe.ts";
import { HostRateLimiter } from "../../../src/discovery/rate-limiter.ts";
import { beaconOf, bootId } from "../../support/discovery/discovery-fixture.ts";

function discoveredNode(beacon: Beacon, receivedMs: number) {
  return { beacon, address: { host: "10.0.0.8", port: beacon.port }, receivedMs };
}

describe("DiscoveredNodes", () => {
  it("stores the latest beacon of each process, even if two processes use the same node ID", () => {
    const table = new DiscoveredNodes();
    table.add(discoveredNode(beaconOf(1), 1));
    table.add(discoveredNode(beaconOf(1, { bootId: bootId(77) }), 2));
    table.add(discoveredNode(beaconOf(1, { state: { type: "leader", term: 3 } }), 3));
    expect(table.list(4).map(({ receivedMs }) => receivedMs)).toEqual([2, 3]);
  });

  it("does not replace a node's external address with a loopback address", () => {
    const table = new DiscoveredNodes();
    const hosts = ["127.0.0.1", "10.0.0.8", "127.0.0.1", "10.0.0.9", "127.0.0.1"].map((host, i) => {
      table.add({ ...discoveredNode(beaconOf(1), i), address: { host, port: 7_401 } });
      return table.list(i)[0]?.address.host;
    });
    expect(hosts).toEqual(["127.0.0.1", "10.0.0.8", "10.0.0.8", "10.0.0.9", "10.0.0.9"]);
  });

  it("removes a node when it announces its shutdown, or two minutes after its last beacon", () => {
    const table = new DiscoveredNodes();
    table.add(discoveredNode(beaconOf(1), 0));
    table.add(discoveredNode(beaconOf(2), 0));
    table.add(discoveredNode(beaconOf(2, { isShuttingDown: true }), 1));
    expect(table.list(DISCOVERED_NODE_TTL_MS).map(({ beacon }) => beacon.id)).toEqual([1]);
    expect(table.list(DISCOVERED_NODE_TTL_MS + 1)).toEqual([]);
  });

  it("evicts the node with the oldest beacon when the table is full", () => {
    const table = new DiscoveredNodes();
    for (let i = 0; i < 1_000; i++)
      table.add(discoveredNode(beaconOf(1, { bootId: bootId(i) }), i));
    expect(table.list(1_000)).toHaveLength(MAX_DISCOVERED_NODES);
    expect(table.list(1_000)[0]?.receivedMs).toBe(1_000 - MAX_DISCOVERED_NODES);
  });
});

describe("HostRateLimiter", () => {
  const countAllowed = (
    limiter: HostRateLimiter,
    host: string,
    attempts: number,
    nowMs: number,
  ): number =>
    Array.from({ length: attempts }, () => limiter.tryConsume(host, nowMs)).filter(Boolean).length;

  it("limits the rate of one host without affecting other hosts", () => {
    const limiter = new HostRateLimiter();
    expect(countAllowed(limiter, "10.0.0.8", 1_000, 0)).toBe(64);
    expect(countAllowed(limiter, "10.0.0.9", 10, 0)).toBe(10);
    expect(countAllowed(limiter, "10.0.0.8", 1_000, 500)).toBe(32);
    expect(countAllowed(limiter, "10.0.0.8", 1_000, 400)).toBe(0);
  });

  it("limits the total rate of all hosts, so that forged source addresses cannot bypass the limit", () => {
    const limiter = new HostRateLimiter();
    let sum = 0;
    for (let host = 0; host < 10_000; host++)
      sum += countAllowed(limiter, `10.0.${host >> 8}.${host & 255}`, 1, 0);
    expect(sum).toBe(512);
  });
});

describe("MulticastProbe", () => {
  it("reports an interface as blocked after two multicast datagrams have failed to echo back", () => {
    const probe = new MulticastProbe();
    probe.recordSent("10.0.0.7", 0);
    expect(probe.blockedInterfaces(["10.0.0.7"], 10_000)).toEqual([]);
    probe.recordSent("10.0.0.7", 1_000);
    expect(probe.blockedInterfaces(["10.0.0.7"], 1_100)).toEqual([]);
    expect(probe.blockedInterfaces(["10.0.0.7"], 1_250)).toEqual(["10.0.0.7"]);
    expect(probe.blockedInterfaces(["127.0.0.1"], 1_250)).toEqual([]);
  });

  it("counts datagrams that are sent in quick succession as one attempt", () => {
    const probe = new MulticastProbe();
    for (let i = 0; i < 100; i++) probe.recordSent("10.0.0.7", i);
    expect(probe.blockedInterfaces(["10.0.0.7"], 1_000)).toEqual([]);
  });

  it("stops reporting an interface once an echo arrives or the interface disappears", () => {
    const probe = new MulticastProbe();
    for (const atMs of [0, 1_000, 2_000])
      for (const address of ["10.0.0.7", "10.1.0.7"]) probe.recordSent(address, atMs);
    probe.recordEcho("10.0.0.7");
    expect(probe.blockedInterfaces(["10.0.0.7", "10.1.0.7"], 9_000)).toEqual(["10.1.0.7"]);
    probe.retainInterfaces([]);
    expect(probe.blockedInterfaces(["10.0.0.7", "10.1.0.7"], 9_000)).toEqual([]);
  });
});
