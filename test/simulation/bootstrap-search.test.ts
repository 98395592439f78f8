/**
 * Explores every order of hello messages, disk syncs, crashes and wipes among three initial
 * members. At most one cluster may ever be bootstrapped, and without a wipe all three nodes must
 * join it.
 *
 * This file runs the smaller searches. test/chaos/campaigns/bootstrap.ts runs the full search.
 */

import { describe, expect, it } from "vitest";
import { searchBootstrapStates } from "../support/node/bootstrap-search.ts";

describe("an exhaustive search of the bootstrap protocol", () => {
  it.each([
    { wipes: 0, crashes: 2, states: 34_054 },
    { wipes: 1, crashes: 0, states: 23_239 },
  ])(
    "finds no order of events in which three nodes form two clusters (disk wipes: $wipes, crashes: $crashes)",
    (options) => {
      const result = searchBootstrapStates(options);
      expect(result.path).toEqual([]);
      expect(result).toMatchObject({ failure: null, isComplete: true, states: options.states });
    },
    30_000,
  );

  it("finds no order of events in which a node bootstraps beside a member with a higher ID", () => {
    const result = searchBootstrapStates({ wipes: 0, crashes: 1, hasSurvivor: true });
    expect(result.path).toEqual([]);
    expect(result).toMatchObject({ failure: null, isComplete: true });
    expect(result.states).toBeGreaterThan(searchBootstrapStates({ wipes: 0, crashes: 1 }).states);
  }, 120_000);

  it("finds no order of events in which a node bootstraps without its user's yes", () => {
    const result = searchBootstrapStates({ wipes: 0, crashes: 0, asks: true });
    expect(result.path).toEqual([]);
    expect(result).toMatchObject({ failure: null, isComplete: true });
    expect(result.states).toBeGreaterThan(searchBootstrapStates({ wipes: 0, crashes: 0 }).states);
  }, 120_000);

  it("never sees a yes omitted in the first 150,000 states with one disk wipe and one crash", () => {
    const shouldStop = (states: number): boolean => states >= 150_000;
    const result = searchBootstrapStates({ wipes: 1, crashes: 1, asks: true, shouldStop });
    expect(result.path).toEqual([]);
    expect(result.failure).toBeNull();
    expect(result.states).toBeGreaterThanOrEqual(150_000);
  }, 120_000);

  it("never sees two clusters form in the first 150,000 states with two disk wipes and one crash", () => {
    const shouldStop = (states: number): boolean => states >= 150_000;
    const result = searchBootstrapStates({ wipes: 2, crashes: 1, shouldStop });
    expect(result.path).toEqual([]);
    expect(result.failure).toBeNull();
    expect(result.states).toBeGreaterThanOrEqual(150_000);
  }, 120_000);
});
