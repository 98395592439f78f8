/** Tests `sleep` with a clock whose timers the test fires by hand. */

import { describe, expect, it } from "vitest";
import { type Clock, sleep, systemClock } from "../../../../src/base/os/clock.ts";

function manualClock(): { readonly clock: Clock; readonly timers: Map<() => void, number> } {
  const timers = new Map<() => void, number>();
  const after: Clock["after"] = (delayMs, run) => {
    timers.set(run, delayMs);
    return () => void timers.delete(run);
  };
  return { clock: { ...systemClock, after }, timers };
}

describe("sleep", () => {
  it("resolves when its timer fires", async () => {
    const { clock, timers } = manualClock();
    const sleeping = sleep(clock, 250);
    expect([...timers.values()]).toEqual([250]);
    for (const fire of timers.keys()) fire();
    await sleeping;
  });

  it("resolves early and cancels its timer when its AbortSignal is aborted", async () => {
    const { clock, timers } = manualClock();
    const controller = new AbortController();
    const sleeping = sleep(clock, 250, controller.signal);
    controller.abort();
    await sleeping;
    expect(timers.size).toBe(0);
  });

  it("sets no timer if its AbortSignal is already aborted", async () => {
    const { clock, timers } = manualClock();
    await sleep(clock, 250, AbortSignal.abort());
    expect(timers.size).toBe(0);
  });
});
