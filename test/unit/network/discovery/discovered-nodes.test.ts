/** Tests the table of recently discovered nodes. */

import { describe, expect, it } from "vitest";
import type { Beacon } from "../../../../src/network/discovery/beacon.ts";
import {
  MAX_DISCOVERED_NODES,
  DISCOVERED_NODE_TTL_MS,
  DiscoveredNodes,
} from "../../../../src/network/discovery/discovered-nodes.ts";
import { beaconOf, bootId } from "../../../support/discovery/discovery-fixture.ts";

function discoveredNode(beacon: Beacon, receivedMs: number) {
  return { beacon, address: { host: "10.0.0.8", port: beacon.port }, receivedMs };
}

describe("DiscoveredNodes", () => {
  it("stores the latest announcement of each process, even if two processes use the same node ID", () => {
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

  it("removes a node that announces its shutdown or has been silent for two minutes", () => {
    const table = new DiscoveredNodes();
    table.add(discoveredNode(beaconOf(1), 0));
    table.add(discoveredNode(beaconOf(2), 0));
    table.add(discoveredNode(beaconOf(2, { isShuttingDown: true }), 1));
    expect(table.list(DISCOVERED_NODE_TTL_MS).map(({ beacon }) => beacon.id)).toEqual([1]);
    expect(table.list(DISCOVERED_NODE_TTL_MS + 1)).toEqual([]);
  });

  it("evicts the longest-silent node when the table is full", () => {
    const table = new DiscoveredNodes();
    for (let i = 0; i < 1_000; i++)
      table.add(discoveredNode(beaconOf(1, { bootId: bootId(i) }), i));
    expect(table.list(1_000)).toHaveLength(MAX_DISCOVERED_NODES);
    expect(table.list(1_000)[0]?.receivedMs).toBe(1_000 - MAX_DISCOVERED_NODES);
  });
});
