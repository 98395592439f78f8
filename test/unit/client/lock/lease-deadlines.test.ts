/** Tests when a command that runs under a lease may start, and when it must stop. */

import { describe, expect, it } from "vitest";
import { LeaseDeadlines } from "../../../../src/client/lock/lease-deadlines.ts";

const TTL_MS = 5_000;

/**
 * Polls a `LeaseDeadlines` every hundredth of the TTL for three TTLs, and returns each action with
 * its time. All times are fractions of the TTL.
 *
 * @param renewals - The time at which each renewal was sent, and the time at which it was
 *   confirmed.
 */
function actionsFor(...renewals: readonly (readonly [sent: number, confirmed: number])[]) {
  const deadlines = new LeaseDeadlines(TTL_MS);
  const actions: [time: number, action: string][] = [];
  for (let percent = 0; percent <= 300; percent++) {
    const nowMs = (percent * TTL_MS) / 100;
    for (const [sent, confirmed] of renewals)
      if (Math.round(confirmed * 100) === percent) deadlines.recordRenewal(sent * TTL_MS);
    for (
      let action = deadlines.takeAction(nowMs);
      action !== null;
      action = deadlines.takeAction(nowMs)
    )
      actions.push([percent / 100, action]);
  }
  return actions;
}

describe("LeaseDeadlines (when to stop a command that runs under a lease)", () => {
  it("lets the command run as long as renewals are confirmed", () => {
    const steady = Array.from(
      { length: 30 },
      (_, index) => [index / 10, index / 10 + 0.01] as const,
    );
    expect(actionsFor(...steady)).toEqual([[0.01, "start"]]);
  });

  it("sends a termination signal after 50% of the TTL without a renewal, and a kill signal after 80%", () => {
    expect(actionsFor([0, 0.3])).toEqual([
      [0.3, "start"],
      [0.5, "terminate"],
      [0.8, "kill"],
    ]);
  });

  it("does not start the command if the lease is already close to expiry", () => {
    expect(actionsFor([0, 0.5])).toEqual([]);
    expect(actionsFor([0, 1])).toEqual([]);
    expect(actionsFor([0, 1], [1.2, 1.3])[0]).toEqual([1.3, "start"]);
  });

  it("still kills the command if a renewal succeeds after the termination signal was sent", () => {
    expect(actionsFor([0, 0.01], [0.45, 0.55])).toEqual([
      [0.01, "start"],
      [0.5, "terminate"],
      [0.8, "kill"],
    ]);
  });

  it("kills the command immediately if the lease expired while the machine was asleep", () => {
    const deadlines = new LeaseDeadlines(TTL_MS);
    deadlines.recordRenewal(0);
    expect(deadlines.takeAction(10)).toBe("start");
    expect(deadlines.nextCheckDelayMs(10)).toBeLessThanOrEqual(TTL_MS / 10);
    expect([
      deadlines.takeAction(3 * TTL_MS),
      deadlines.takeAction(3 * TTL_MS),
      deadlines.takeAction(3 * TTL_MS),
    ]).toEqual(["terminate", "kill", null]);
  });

  it("does not let a lease renewal extend the deadline of a command that is shutting down", () => {
    const deadlines = new LeaseDeadlines(TTL_MS);
    deadlines.recordRenewal(0);
    deadlines.takeAction(0);
    deadlines.markStopping();
    deadlines.recordRenewal(0.4 * TTL_MS);
    expect(deadlines.takeAction(0.79 * TTL_MS)).toBe(null);
    expect(deadlines.takeAction(0.8 * TTL_MS)).toBe("kill");
  });
});
