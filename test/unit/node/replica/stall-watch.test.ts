/** Tests which members the leader reports as stalled. */

import { describe, expect, it } from "vitest";
import { StallWatch } from "../../../../src/node/replica/stall-watch.ts";

describe("StallWatch", () => {
  it("reports a voter that advances far behind, but not a new member that copies the log", () => {
    let matchIndex = 0;
    const members = (["voter", "joining", "learner"] as const).map((role, at) => ({
      id: at + 2,
      incarnation: "",
      role,
    }));
    const watch = new StallWatch({
      term: 1,
      lastIndex: 1_000,
      commitIndex: 1_000,
      configuration: { index: 0, members },
      matchIndexOf: () => matchIndex,
    });
    for (let second = 0; second < 5; second++, matchIndex += 10) watch.sample(second * 1_000);
    expect(watch.stalled(5_000)).toEqual([{ id: 2, stalledMs: 5_000 }]);
  });
});
