/** Tests which addresses a client dials to find the nodes. */

import { describe, expect, it } from "vitest";
import type { Address } from "../../../src/base/hosts.ts";
import { ClusterBinding } from "../../../src/client/binding.ts";
import type { ClientNetwork } from "../../../src/client/environment.ts";
import { LeaderTracker } from "../../../src/client/leader-tracker.ts";
import type { DiscoveredNode } from "../../../src/network/discovery/discovered-nodes.ts";
import { unauthenticatedKey } from "../../../src/network/transport/key.ts";

describe("LeaderTracker", () => {
  it("keeps trying to connect to a configured address, but tries a discovered address only once", () => {
    const dialed: (readonly [Address, number | undefined])[] = [];
    const network = {
      dial: (address: Address, maxAttempts?: number) => void dialed.push([address, maxAttempts]),
      query: () => undefined,
    } as unknown as ClientNetwork;
    const tracker = new LeaderTracker(
      network,
      unauthenticatedKey("raft"),
      new ClusterBinding(network, "raft", null),
      () => undefined,
    );
    const [configured, announced] = [7_401, 7_402].map((port) => ({ host: "10.0.0.1", port }));
    tracker.addAddress(configured!);
    const beacon = { cluster: "raft", isShuttingDown: false };
    tracker.handleDiscovered({
      beacon,
      address: announced!,
      receivedMs: 0,
    } as unknown as DiscoveredNode);
    tracker.discover(1_000);
    expect(dialed).toEqual([
      [configured, undefined],
      [announced, 1],
      [configured, undefined],
    ]);
  });
});
