/** Tests the resolution of host names through the operating system. */

import { describe, expect, it } from "vitest";
import { systemResolve } from "../../../../src/network/discovery/resolver.ts";

describe("systemResolve", () => {
  it("resolves localhost, and returns no address for an unknown host name", async () => {
    const { signal } = new AbortController();
    expect(await systemResolve("localhost", signal)).toContain("127.0.0.1");
    expect(await systemResolve("unknown.invalid", signal)).toEqual([]);
  });

  it("ends a lookup when its signal is aborted", async () => {
    const closing = new AbortController();
    const result = systemResolve("localhost", closing.signal);
    closing.abort();
    expect(await result).toEqual([]);
  });
});
