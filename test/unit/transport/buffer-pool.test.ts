/** Memory that the socket gives back is lent again, and no other. */

import { describe, expect, it } from "vitest";
import { acquireBuffer, freeMemory, releaseBuffer } from "../../../src/transport/buffer-pool.ts";

describe("memory of datagrams", () => {
  it("is used again after it was given back, and not before", () => {
    const first = acquireBuffer(60_000);
    const second = acquireBuffer(60_000);
    expect(second.buffer).not.toBe(first.buffer);
    releaseBuffer(first);
    expect(acquireBuffer(50_000).buffer).toBe(first.buffer);
  });

  it("is lent to one at a time, even if it is given back twice", () => {
    const lent = acquireBuffer(100);
    releaseBuffer(lent);
    releaseBuffer(lent);
    const [one, other] = [acquireBuffer(100), acquireBuffer(100)];
    expect(other.buffer).not.toBe(one.buffer);
  });

  it("is kept up to a bound, for large frames in bytes", () => {
    const lent = Array.from({ length: 5 }, () => acquireBuffer(1_000_000));
    for (const one of lent) releaseBuffer(one);
    const again = Array.from({ length: 5 }, () => acquireBuffer(1_000_000));
    const known = new Set(lent.map(({ buffer }) => buffer));
    expect(again.filter(({ buffer }) => known.has(buffer))).toHaveLength(4);
  });

  it("does not take in memory of others", () => {
    const foreign = new Uint8Array(65_536);
    releaseBuffer(foreign);
    expect(acquireBuffer(65_536).buffer).not.toBe(foreign.buffer);
  });

  it("is no Buffer, whose slice() is a view: whoever copies a datagram so has a copy", () => {
    for (const bytes of [100, 2_600_000]) {
      const lent = acquireBuffer(bytes);
      expect(lent.slice().buffer).not.toBe(lent.buffer);
    }
  });

  it("has the length that was asked for, whatever that is", () => {
    for (const bytes of [1, 2_048, 2_049, 65_507, 100_000, 2_600_000])
      expect(acquireBuffer(bytes)).toHaveLength(bytes);
  });
});

describe("memory that the runtime allocated", () => {
  it("is gone once it is freed", () => {
    const own = new Uint8Array(60_000);
    freeMemory(own);
    expect(own).toHaveLength(0);
  });

  it("stays where something else lies in it, too", () => {
    const whole = new Uint8Array(60_000);
    freeMemory(whole.subarray(0, 50_000));
    expect(whole).toHaveLength(60_000);
  });

  it("is left to the collector where it is small", () => {
    const own = new Uint8Array(100);
    freeMemory(own);
    expect(own).toHaveLength(100);
  });
});
