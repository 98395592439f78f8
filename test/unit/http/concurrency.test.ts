/** Tests the limits on the number of calls that HTTP requests cause. */

import { describe, expect, it } from "vitest";
import { coalesce, SharedCalls } from "../../../src/http/concurrency.ts";
import { systemClock } from "../../../src/base/os/clock.ts";

describe("coalesce", () => {
  it("runs the function once for concurrent callers, and again for a later caller", async () => {
    let invocations = 0;
    const call = coalesce(systemClock, async () => ++invocations);
    expect(await Promise.all([call(), call(), call()])).toEqual([1, 1, 1]);
    expect(await call()).toBe(2);
  });
});

describe("SharedCalls", () => {
  it("shares a call among equal requests, but only until it has begun", async () => {
    const calls = new SharedCalls<number>(systemClock);
    const [begun, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let count = 0;
    const call = async (): Promise<number> => {
      const number = ++count;
      begun.resolve();
      await finished.promise;
      return number;
    };
    const early = ["a", "a", "b"].map((name) => calls.run(name, call));
    await begun.promise;
    const late = calls.run("a", call);
    finished.resolve();
    expect(await Promise.all([...early, late])).toEqual([1, 1, 2, 3]);
  });
});
