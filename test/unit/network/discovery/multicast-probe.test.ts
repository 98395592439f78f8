/** Tests the detection of network interfaces on which multicast is blocked. */

import { describe, expect, it } from "vitest";
import { MulticastProbe } from "../../../../src/network/discovery/multicast-probe.ts";

describe("MulticastProbe", () => {
  it("reports multicast as blocked if the host misses its own test datagram twice", () => {
    const probe = new MulticastProbe();
    probe.recordSent("10.0.0.7", 0);
    expect(probe.blockedInterfaces(["10.0.0.7"], 10_000)).toEqual([]);
    probe.recordSent("10.0.0.7", 1_000);
    expect(probe.blockedInterfaces(["10.0.0.7"], 1_100)).toEqual([]);
    expect(probe.blockedInterfaces(["10.0.0.7"], 1_250)).toEqual(["10.0.0.7"]);
    expect(probe.blockedInterfaces(["127.0.0.1"], 1_250)).toEqual([]);
  });

  it("does not conclude from a single burst of lost datagrams that multicast is blocked", () => {
    const probe = new MulticastProbe();
    for (let i = 0; i < 100; i++) probe.recordSent("10.0.0.7", i);
    expect(probe.blockedInterfaces(["10.0.0.7"], 1_000)).toEqual([]);
  });

  it("clears the report of blocked multicast once multicast works again or the interface disappears", () => {
    const probe = new MulticastProbe();
    for (const atMs of [0, 1_000, 2_000])
      for (const address of ["10.0.0.7", "10.1.0.7"]) probe.recordSent(address, atMs);
    probe.recordEcho("10.0.0.7");
    expect(probe.blockedInterfaces(["10.0.0.7", "10.1.0.7"], 9_000)).toEqual(["10.1.0.7"]);
    probe.retainInterfaces([]);
    expect(probe.blockedInterfaces(["10.0.0.7", "10.1.0.7"], 9_000)).toEqual([]);
  });
});
