/** Every order of hellos, syncs, crashes and wipes among three founders: at most one founding ever
 *  has members, and without a wipe everybody always ends up in it. The whole search is the measure
 *  in test/chaos/bootstrap.ts; here are its smaller stages. */

import { describe, expect, it } from "vitest";
import { searchBootstrapStates } from "../support/node/bootstrap-search.ts";

describe("a founding, searched exhaustively", () => {
  it.each([
    { wipes: 0, crashes: 2, states: 34_054 },
    { wipes: 1, crashes: 0, states: 23_239 },
  ])(
    "keeps three founders together, $wipes wiped and $crashes restarted",
    (stage) => {
      const found = searchBootstrapStates(stage);
      expect(found.path).toEqual([]);
      expect(found).toMatchObject({ failure: null, isComplete: true, states: stage.states });
    },
    30_000,
  );

  it("keeps three founders together in the first worlds of two wipes and a restart", () => {
    const enough = (states: number): boolean => states >= 150_000;
    const found = searchBootstrapStates({ wipes: 2, crashes: 1, shouldStop: enough });
    expect(found.path).toEqual([]);
    expect(found.failure).toBeNull();
    expect(found.states).toBeGreaterThanOrEqual(150_000);
  }, 120_000);
});
