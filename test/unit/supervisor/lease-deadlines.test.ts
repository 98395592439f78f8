/** Tests when a command under a lock must stop. Times are fractions of the TTL, T. */

import { describe, expect, it } from "vitest";
import { LeaseDeadlines } from "../../../src/supervisor/lease-deadlines.ts";

const T = 5_000;

/** What a command is told at which part of T, looked at every hundredth of it up to 3T.
 *  `confirmed`: when questions were asked, and when their answers came. */
function orders(...confirmed: readonly (readonly [asked: number, answered: number])[]) {
  const deadlines = new LeaseDeadlines(T);
  const told: [at: number, order: string][] = [];
  for (let part = 0; part <= 300; part++) {
    const nowMs = (part * T) / 100;
    for (const [asked, answered] of confirmed)
      if (Math.round(answered * 100) === part) deadlines.recordRenewal(asked * T);
    for (
      let order = deadlines.takeAction(nowMs);
      order !== null;
      order = deadlines.takeAction(nowMs)
    )
      told.push([part / 100, order]);
  }
  return told;
}

describe("a command under a lock", () => {
  it("runs as long as a majority confirms its lock", () => {
    const steady = Array.from({ length: 30 }, (_, at) => [at / 10, at / 10 + 0.01] as const);
    expect(orders(...steady)).toEqual([[0.01, "start"]]);
  });

  it("gets SIGTERM half a T after its last confirmed question was sent, and SIGKILL at 4T/5", () => {
    expect(orders([0, 0.3])).toEqual([
      [0.3, "start"],
      [0.5, "terminate"],
      [0.8, "kill"],
    ]);
  });

  it("does not begin by an answer that comes late (schedule 3)", () => {
    expect(orders([0, 0.5])).toEqual([]);
    expect(orders([0, 1])).toEqual([]);
    expect(orders([0, 1], [1.2, 1.3])[0]).toEqual([1.3, "start"]);
  });

  it("gets no more time when the lock is confirmed after its SIGTERM", () => {
    expect(orders([0, 0.01], [0.45, 0.55])).toEqual([
      [0.01, "start"],
      [0.5, "terminate"],
      [0.8, "kill"],
    ]);
  });

  it("is ended at once by a machine that has slept through it", () => {
    const deadlines = new LeaseDeadlines(T);
    deadlines.recordRenewal(0);
    expect(deadlines.takeAction(10)).toBe("start");
    expect(deadlines.nextCheckDelayMs(10)).toBeLessThanOrEqual(T / 10);
    expect([
      deadlines.takeAction(3 * T),
      deadlines.takeAction(3 * T),
      deadlines.takeAction(3 * T),
    ]).toEqual(["terminate", "kill", null]);
  });

  it("leaves what it has started the rest of the time", () => {
    const deadlines = new LeaseDeadlines(T);
    deadlines.recordRenewal(0);
    deadlines.takeAction(0);
    deadlines.markStopping();
    deadlines.recordRenewal(0.4 * T);
    expect(deadlines.takeAction(0.79 * T)).toBe(null);
    expect(deadlines.takeAction(0.8 * T)).toBe("kill");
  });

  it("has no end of its own where nobody else can have the key", () => {
    const deadlines = new LeaseDeadlines(Infinity);
    deadlines.recordRenewal(0);
    expect(deadlines.takeAction(1e12)).toBe("start");
    expect(deadlines.takeAction(1e15)).toBe(null);
    expect(deadlines.nextCheckDelayMs(1e15)).toBe(null);
  });
});
