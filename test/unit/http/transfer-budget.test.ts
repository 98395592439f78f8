/** Tests the limit on the memory that large request and response bodies occupy. */

import { describe, expect, it } from "vitest";
import { TransferBudget } from "../../../src/http/transfer-budget.ts";

function createExchange() {
  const state = {
    active: true,
    timeouts: [] as number[],
    isActive: () => state.active,
    setIdleTimeout: (seconds: number) => void state.timeouts.push(seconds),
  };
  return state;
}

describe("TransferBudget (the memory limit for HTTP bodies)", () => {
  function createExhaustedBudget() {
    const budget = new TransferBudget();
    const holders = Array.from({ length: 64 }, createExchange);
    for (const holder of holders) budget.reserve(holder, 1 << 20);
    return { budget, holder: holders[0]! };
  }

  it("rejects large bodies but still accepts small ones when the limit is reached", () => {
    const { budget } = createExhaustedBudget();
    expect(() => budget.reserve(createExchange(), 16_385)).toThrow(/in flight/);
    expect(() => budget.reserve(createExchange(), 16_384)).not.toThrow();
  });

  it("accepts large bodies again once an earlier request has released its memory", () => {
    const { budget, holder } = createExhaustedBudget();
    holder.active = false;
    expect(() => budget.reserve(createExchange(), 1 << 20)).not.toThrow();
  });

  it("admits any number of senders of one page, but no other page once they fill it", () => {
    const budget = new TransferBudget();
    const createChunk = (): Uint8Array => new Uint8Array(2 << 20).subarray(0, 64 << 10);
    const chunk = createChunk();
    for (let count = 0; count < 2_000; count++) budget.reservePage(createExchange(), chunk);
    expect(() => budget.reservePage(createExchange(), createChunk())).toThrow(/in flight/);
  });

  it("shortens the timeout for stalled connections while memory is exhausted", () => {
    const { budget, holder } = createExhaustedBudget();
    budget.reclaim();
    expect(holder.timeouts).toEqual([]);
    budget.track(createExchange(), 1 << 20);
    budget.reclaim();
    budget.reclaim();
    budget.release(holder);
    expect(holder.timeouts).toEqual([5, 20]);
  });

  describe("with a limited certificate", () => {
    const limits = { prefixes: [], isReadOnly: true };
    const createLimited = (name: string) =>
      Object.assign(createExchange(), { certified: { name, limits, report: () => {} } });

    it("gives its name a quarter, and then hurries only the transfers of that name", () => {
      const budget = new TransferBudget();
      const [holder, others] = [createLimited("a"), [createLimited("b"), createExchange()]];
      budget.reserve(holder, 16 << 20);
      for (const other of others) budget.reserve(other, 16 << 20);
      expect(() => budget.reserve(createLimited("a"), 1 << 20)).toThrow(/in flight/);
      expect([holder, ...others].map(({ timeouts }) => timeouts)).toEqual([[5], [], []]);
    });

    it("leaves room for others, and hurries its streams, if they exceed the whole budget", () => {
      const budget = new TransferBudget();
      const [follower, other] = [createLimited("a"), createExchange()];
      budget.track(follower, 100 << 20);
      budget.reserve(other, 48 << 20);
      budget.reclaim();
      expect([follower.timeouts, other.timeouts]).toEqual([[5], []]);
    });
  });
});
