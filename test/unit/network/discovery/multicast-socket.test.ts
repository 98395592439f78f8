/** Tests the calculation of the broadcast address to which discovery queries are sent. */

import { describe, expect, it } from "vitest";
import { broadcastOf } from "../../../../src/network/discovery/multicast-socket.ts";

describe("broadcastOf", () => {
  it("returns the broadcast address of a subnet, or null for a /31 or /32 subnet", () => {
    expect(broadcastOf("10.1.2.3", "255.255.255.0")).toBe("10.1.2.255");
    expect(broadcastOf("172.16.5.9", "255.255.240.0")).toBe("172.16.15.255");
    expect(broadcastOf("10.1.2.3", "255.255.255.254")).toBeNull();
    expect(broadcastOf("10.1.2.3", "255.255.255.255")).toBeNull();
  });
});
