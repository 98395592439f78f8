/** Tests the limits on the number of calls that HTTP requests cause. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import { coalesce, Semaphore } from "../../../src/http/concurrency.ts";
import { systemClock } from "../../../src/base/os/clock.ts";

describe("Semaphore (limits concurrent calls to the cluster)", () => {
  it.each([
    [
      "fails all waiting calls immediately when one call finds that the cluster is unavailable",
      "NO_RESPONSE",
      "rejected",
    ],
    ["still runs the waiting calls after the cluster rejects one call", "REJECTED", "fulfilled"],
  ] as const)("%s", async (_, code, status) => {
    const semaphore = new Semaphore(1);
    const results = await Promise.allSettled([
      semaphore.run(() => Promise.reject(new RaftError(code, "failed"))),
      semaphore.run(async () => 1),
    ]);
    expect(results[1].status).toBe(status);
    expect(await semaphore.run(async () => 2)).toBe(2);
  });
});

describe("coalesce", () => {
  it("runs the function once for concurrent callers, and again for a later caller", async () => {
    let invocations = 0;
    const call = coalesce(systemClock, async () => ++invocations);
    expect(await Promise.all([call(), call(), call()])).toEqual([1, 1, 1]);
    expect(await call()).toBe(2);
  });
});
