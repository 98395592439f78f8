/** Tests the bound on the catch-up work of one iteration of the event loop. */

import { describe, expect, it } from "vitest";
import { CatchUpBudget } from "../../../../src/node/replica/catch-up.ts";

describe("CatchUpBudget", () => {
  it("allows twice the growth of the log, but never more than 4 MiB", () => {
    const budget = new CatchUpBudget();
    expect(budget.update(1e9, 0)).toBe(0);
    expect(budget.update(1e9 + 5_000, 1)).toBe(10_000);
    expect(budget.update(2e9, 2)).toBe(4 << 20);
  });

  it("returns to short iterations within a second after a large entry", () => {
    const budget = new CatchUpBudget();
    budget.update(0, 0);
    budget.update(1e6, 0);
    expect(budget.update(1e6, 1_000)).toBeLessThan(2_000);
  });
});
