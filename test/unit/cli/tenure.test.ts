/** When a command under a lock has to end, and what a reader may do again. Times are parts of T. */

import { describe, expect, it } from "vitest";
import { Progress, Tenure } from "../../../src/cli/supervisor/lease-deadlines.ts";

const T = 5_000;

/** What a command is told at which part of T, looked at every hundredth of it up to 3T.
 *  `confirmed`: when questions were asked, and when their answers came. */
function orders(...confirmed: readonly (readonly [asked: number, answered: number])[]) {
  const tenure = new Tenure(T);
  const told: [at: number, order: string][] = [];
  for (let part = 0; part <= 300; part++) {
    const nowMs = (part * T) / 100;
    for (const [asked, answered] of confirmed)
      if (Math.round(answered * 100) === part) tenure.confirmed(asked * T);
    for (let order = tenure.next(nowMs); order !== null; order = tenure.next(nowMs))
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
      [0.5, "SIGTERM"],
      [0.8, "SIGKILL"],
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
      [0.5, "SIGTERM"],
      [0.8, "SIGKILL"],
    ]);
  });

  it("is ended at once by a machine that has slept through it", () => {
    const tenure = new Tenure(T);
    tenure.confirmed(0);
    expect(tenure.next(10)).toBe("start");
    expect(tenure.quietMs(10)).toBeLessThanOrEqual(T / 10);
    expect([tenure.next(3 * T), tenure.next(3 * T), tenure.next(3 * T)]).toEqual([
      "SIGTERM",
      "SIGKILL",
      null,
    ]);
  });

  it("leaves what it has started the rest of the time", () => {
    const tenure = new Tenure(T);
    tenure.confirmed(0);
    tenure.next(0);
    tenure.commandEnded();
    tenure.confirmed(0.4 * T);
    expect(tenure.next(0.79 * T)).toBe(null);
    expect(tenure.next(0.8 * T)).toBe("SIGKILL");
  });

  it("has no end of its own where nobody else can have the key", () => {
    const tenure = new Tenure(Infinity);
    tenure.confirmed(0);
    expect(tenure.next(1e12)).toBe("start");
    expect(tenure.next(1e15)).toBe(null);
    expect(tenure.quietMs(1e15)).toBe(null);
  });
});

describe("a reader", () => {
  it("begins nothing while an entry that ended 2 s ago is in no position (schedule 25)", () => {
    const progress = new Progress(10);
    progress.done(11, 0);
    // A position that went out since says nothing before it is written.
    expect([progress.due, progress.mayBegin(1_999), progress.mayBegin(2_000)]).toEqual([
      11,
      true,
      false,
    ]);
    progress.done(12, 1_500);
    progress.written(11);
    expect([progress.mayBegin(3_400), progress.mayBegin(3_500)]).toEqual([true, false]);
    progress.written(12);
    expect([progress.due, progress.mayBegin(1e9)]).toEqual([null, true]);
  });

  it("does not wait for an entry that took an hour and has just ended", () => {
    const progress = new Progress(0);
    progress.done(1, 3_600_000);
    expect(progress.mayBegin(3_600_001)).toBe(true);
  });

  it("writes no position for the cluster's own entries alone, unless they are many", () => {
    const progress = new Progress(10);
    progress.passed(1_000);
    expect(progress.due).toBe(null);
    progress.passed(1_011);
    expect(progress.due).toBe(1_011);
  });
});
