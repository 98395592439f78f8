/** Tests the limit on concurrent calls to the cluster. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import { Semaphore } from "../../../src/client/semaphore.ts";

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
