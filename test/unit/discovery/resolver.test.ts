/** Tests the resolution of host names through the operating system. */

import { describe, expect, it } from "vitest";
import { systemResolve } from "../../../src/discovery/resolver.ts";

describe("systemResolve", () => {
  it("resolves localhost, and returns null for an unknown host name", async () => {
    expect(await systemResolve("localhost")).toBe("127.0.0.1");
    expect(await systemResolve("unknown.invalid")).toBeNull();
  });
});
