/** Tests how a turn is divided between a limited name and the other clients. */

import { describe, expect, it } from "vitest";
import { TURN_BYTES, TurnBudget } from "../../../../src/kv/server/turn-budget.ts";
import { systemClock } from "../../../../src/base/os/clock.ts";
import { poolUserOf } from "../../../../src/service/pool.ts";

describe("TurnBudget", () => {
  it("lets other clients run while a limited name waits for its next turn", async () => {
    const budget = new TurnBudget(systemClock);
    const limits = { prefixes: [""], isReadOnly: true };
    const monitor = poolUserOf({ name: "monitor", limits }, "", () => {});
    budget.spend(0, 2 * TURN_BYTES, monitor);
    expect(budget.nextTurn).toBeNull();
    expect(budget.nextTurnOf(monitor)).not.toBeNull();
    await budget.nextTurnOf(monitor);
    expect(budget.nextTurnOf(monitor)).toBeNull();
  });
});
