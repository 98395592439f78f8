/** Tests the limit on the memory that large request and response bodies occupy. */

import { describe, expect, it } from "vitest";
import { TransferBudget } from "../../../src/http/transfer-budget.ts";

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
