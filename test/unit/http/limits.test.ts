/** The gateway's limits on memory and on concurrent work. */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import { coalesce, Semaphore, TransferBudget } from "../../../src/http/limits.ts";
import { systemClock } from "../../../src/os/clock.ts";

function exchange() {
  const state = {
    active: true,
    timeouts: [] as number[],
    isActive: () => state.active,
    setIdleTimeout: (seconds: number) => void state.timeouts.push(seconds),
  };
  return state;
}

describe("TransferBudget", () => {
  function exhausted() {
    const budget = new TransferBudget();
    const holders = Array.from({ length: 64 }, exchange);
    for (const holder of holders) budget.reserve(holder, 1 << 20);
    return { budget, holder: holders[0]! };
  }

  it("rejects large transfers but not small ones when it is exhausted", () => {
    const { budget } = exhausted();
    expect(() => budget.reserve(exchange(), 16_385)).toThrow(/in flight/);
    expect(() => budget.reserve(exchange(), 16_384)).not.toThrow();
  });

  it("reuses the share of an exchange that has ended", () => {
    const { budget, holder } = exhausted();
    holder.active = false;
    expect(() => budget.reserve(exchange(), 1 << 20)).not.toThrow();
  });

  it("shortens the idle timeout once under pressure, and restores it on release", () => {
    const { budget, holder } = exhausted();
    expect([budget.reclaim(), holder.timeouts]).toEqual([true, []]);
    budget.track(exchange(), 1 << 20);
    expect([budget.reclaim(), budget.reclaim()]).toEqual([false, false]);
    budget.release(holder);
    expect(holder.timeouts).toEqual([5, 20]);
  });
});

describe("Semaphore", () => {
  it.each([
    ["fails the waiting calls if the cluster is unavailable", "NO_RESPONSE", "rejected"],
    ["runs the waiting calls after any other error", "REJECTED", "fulfilled"],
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
  it("shares one invocation among concurrent callers, but not with later ones", async () => {
    let invocations = 0;
    const call = coalesce(systemClock, async () => ++invocations);
    expect(await Promise.all([call(), call(), call()])).toEqual([1, 1, 1]);
    expect(await call()).toBe(2);
  });
});
