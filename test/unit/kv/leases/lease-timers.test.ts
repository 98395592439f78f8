/** Tests the timers of the leases, which apply grace periods late and work in bounded steps. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  LeaseTimers,
  MAX_GRANTS,
  STEP_TIMERS,
  TICK_MS,
} from "../../../../src/kv/leases/lease-timers.ts";

const COUNT = 2 * STEP_TIMERS + 1;

/** Returns `COUNT` timers that all end after one second. */
function manyTimers(): LeaseTimers {
  const timers = new LeaseTimers();
  for (let id = 1n; id <= COUNT; id++) timers.set(id, 1_000, 0);
  return timers;
}

/** Advances until all due timers have been examined, and returns the number of steps. */
function catchUp(timers: LeaseTimers, nowMs: number): number {
  let steps = 0;
  for (; steps === 0 || timers.isBehind; steps++) timers.advanceTo(nowMs);
  return steps;
}

describe("LeaseTimers", () => {
  it("behaves as if each grace period changed all timers at once", async () => {
    const step = fc.record({
      action: fc.constantFrom("set", "set without grace", "cancel", "grant", "advance"),
      id: fc.bigInt(1n, 4n),
      ms: fc.integer({ min: 0, max: 30 }).map((count) => count * 100),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
        const timers = new LeaseTimers();
        const model = new Map<bigint, { ttlEndMs: number; graceMs: number | null }>();
        let nowMs = 0;
        timers.advanceTo(nowMs);
        for (const { action, id, ms } of steps) {
          if (action === "advance") timers.advanceTo((nowMs += ms));
          else if (action === "cancel") {
            timers.cancel(id);
            model.delete(id);
          } else if (action === "grant") {
            timers.grantGrace(ms);
            for (const timer of model.values())
              if (timer.graceMs !== null) timer.graceMs = Math.max(timer.graceMs, ms);
          } else {
            const timer = { ttlEndMs: nowMs + ms - 1_000, graceMs: action === "set" ? 500 : null };
            timers.set(id, timer.ttlEndMs, timer.graceMs);
            model.set(id, timer);
          }
          const ended = new Set<bigint>();
          for (const [other, { ttlEndMs, graceMs }] of model) {
            const deadlineMs = ttlEndMs + (graceMs ?? 0);
            expect(timers.deadlineMs(other)).toBe(deadlineMs);
            if (deadlineMs <= nowMs - (nowMs % TICK_MS)) ended.add(other);
          }
          expect(new Set(timers.ended())).toEqual(ended);
        }
      }),
      { numRuns: 300 },
    );
  });

  it("ends a limited number of timers in each step", () => {
    const timers = manyTimers();
    timers.advanceTo(1_000);
    expect([...timers.ended()]).toHaveLength(STEP_TIMERS);
    expect(catchUp(timers, 1_000)).toBe(2);
    expect([...timers.ended()]).toHaveLength(COUNT);
  });

  it("applies a grace period in steps, when the timers come due", () => {
    const timers = manyTimers();
    timers.grantGrace(3_000);
    expect([catchUp(timers, 1_000), timers.hasEnded]).toEqual([3, false]);
    catchUp(timers, 4_000);
    expect([...timers.ended()]).toHaveLength(COUNT);
  });

  it("withdraws all ended timers at once if a grace period follows, and examines them in steps", () => {
    const timers = manyTimers();
    catchUp(timers, 1_000);
    timers.grantGrace(3_000);
    expect([timers.hasEnded, timers.isBehind]).toEqual([false, true]);
    catchUp(timers, 3_999);
    expect(timers.hasEnded).toBe(false);
  });

  it("never shortens a grace period if it has too many to tell apart", () => {
    const timers = new LeaseTimers();
    const graces = Array.from({ length: MAX_GRANTS + 2 }, (_, at) => 9_000 - at);
    for (const graceMs of graces) {
      timers.set(BigInt(graceMs), 0, 0);
      timers.grantGrace(graceMs);
    }
    expect(graces.map((graceMs) => timers.deadlineMs(BigInt(graceMs)))).toEqual(
      graces.map((graceMs) => Math.max(graceMs, graces[MAX_GRANTS - 1]!)),
    );
  });
});
