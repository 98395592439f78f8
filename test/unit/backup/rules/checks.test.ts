/** Tests the check that keeps a machine which is off its network from recovering a cluster. */

import { describe, expect, it } from "vitest";
import { checkNetwork } from "../../../../src/backup/rules/checks.ts";
import type { RemainingNodes } from "../../../../src/backup/rules/types.ts";

const NETMASK = {
  128: "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff",
  24: "255.255.255.0",
  60: "ffff:ffff:ffff:fff0::",
  64: "ffff:ffff:ffff:ffff::",
};

describe("checkNetwork", () => {
  it.each([
    ["10.0.0.8:7402", "10.0.0.7", 24, false],
    ["10.0.0.8:7402", "10.0.1.7", 24, true],
    ["[2001:db8::8]:7402", "2001:db8::7", 64, false],
    ["[2001:db8::8]:7402", "2001:db8:0:1::7", 64, true],
    ["[2001:db8::8]:7402", "2001:db8:0:1::7", 60, false],
    ["[2001:db8::8]:7402", "2001:db8::7", 128, false],
    // The first three bytes of these two addresses are the same.
    ["[2001:db8::8]:7402", "32.1.13.7", 24, true],
    ["10.0.0.8:7402", "a00:8::7", 64, true],
  ] as const)(
    "with a member at %s and the own address %s/%i, refuses: %s",
    (member, address, bits, refuses) => {
      const survivor = { identity: { id: 1, addresses: { 2: member } } };
      const nodes = { best: survivor, survivors: [survivor], status: null };
      const network = {
        localAddresses: [address],
        connected: [{ address, netmask: NETMASK[bits] }],
      };
      expect(checkNetwork(nodes as unknown as RemainingNodes, network) !== null).toBe(refuses);
    },
  );
});
