/** Tests the reuse of pooled buffers and the explicit freeing of other memory. */

import { describe, expect, it } from "vitest";
import {
  acquireBuffer,
  freeMemory,
  releaseBuffer,
} from "../../../../src/network/transport/buffer-pool.ts";

describe("buffer pool", () => {
  it("reuses a buffer only after it has been released", () => {
    const first = acquireBuffer(60_000);
    const second = acquireBuffer(60_000);
    expect(second.buffer).not.toBe(first.buffer);
    releaseBuffer(first);
    expect(acquireBuffer(50_000).buffer).toBe(first.buffer);
  });

  it("never gives the same buffer to two callers, even after a double release", () => {
    const acquired = acquireBuffer(100);
    releaseBuffer(acquired);
    releaseBuffer(acquired);
    const [array, other] = [acquireBuffer(100), acquireBuffer(100)];
    expect(other.buffer).not.toBe(array.buffer);
  });

  it("retains at most 4 MiB of free buffers of one size", () => {
    const acquired = Array.from({ length: 5 }, () => acquireBuffer(1_000_000));
    for (const array of acquired) releaseBuffer(array);
    const reacquired = Array.from({ length: 5 }, () => acquireBuffer(1_000_000));
    const known = new Set(acquired.map(({ buffer }) => buffer));
    expect(reacquired.filter(({ buffer }) => known.has(buffer))).toHaveLength(4);
  });

  it("ignores a released buffer that did not come from the pool", () => {
    const foreign = new Uint8Array(65_536);
    releaseBuffer(foreign);
    expect(acquireBuffer(65_536).buffer).not.toBe(foreign.buffer);
  });

  it("returns buffers whose slice() method copies the data", () => {
    for (const bytes of [100, 2_600_000]) {
      const acquired = acquireBuffer(bytes);
      expect(acquired.slice().buffer).not.toBe(acquired.buffer);
    }
  });

  it("returns an array of exactly the requested length", () => {
    for (const bytes of [1, 2_048, 2_049, 65_507, 100_000, 2_600_000])
      expect(acquireBuffer(bytes)).toHaveLength(bytes);
  });
});

describe("freeMemory", () => {
  it("frees a large array immediately, leaving it empty", () => {
    const array = new Uint8Array(60_000);
    freeMemory(array);
    expect(array).toHaveLength(0);
  });

  it("does not free an array that shares its memory with other data", () => {
    const backing = new Uint8Array(60_000);
    freeMemory(backing.subarray(0, 50_000));
    expect(backing).toHaveLength(60_000);
  });

  it("leaves a small array to the garbage collector", () => {
    const array = new Uint8Array(100);
    freeMemory(array);
    expect(array).toHaveLength(100);
  });
});
