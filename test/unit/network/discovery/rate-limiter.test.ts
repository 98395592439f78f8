/** Tests the per-host and total rate limits of discovery. */

import { describe, expect, it } from "vitest";
import { HostRateLimiter } from "../../../../src/network/discovery/rate-limiter.ts";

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
