/** Tests which ways to write `apply` count as returning the next state. */

import { describe, expect, it } from "vitest";
import { ReducerDetector } from "../../../../src/client/state-machine/reducer-detector.ts";

/** Applies the command "x", and returns the detector's verdict. */
function detects<State extends object>(state: State, apply: (state: State, x: string) => unknown) {
  const detector = new ReducerDetector(false);
  detector.beforeApply(state);
  return detector.afterApply(state, { id: "x" }, apply(state, "x"));
}

describe("ReducerDetector", () => {
  it.each<() => boolean>([
    () => detects({ n: 0 }, ({ n }) => ({ n: n + 1 })),
    () => detects({ n: 0 }, (state, x) => ({ ...state, n: 1, last: x })),
    () => detects({ n: 0 }, ({ n }) => [{ n: n + 1 }, "ok"]),
    () => detects({ n: 0 }, ({ n }) => ({ state: { n: n + 1 }, result: "ok" })),
    () => detects({ owner: null }, (_, x) => ({ owner: x })),
    () => detects({ ids: ["a"] }, ({ ids }, x) => ({ ids: [...ids, x] })),
    () => detects({ ids: ["a"], users: {} }, (state) => ({ ...state, ids: [] })),
    () => detects({ byId: { a: 1 } }, ({ byId }, x) => ({ byId: { ...byId, [x]: 0 } })),
    () => detects({}, (state, x) => ({ ...state, [x]: 1 })),
    () => detects({}, (state, x) => ({ ...state, [x]: 0 })),
    () => detects([], (state, x) => [...state, { text: x, done: false }]),
    () => detects(["a"], (state, x) => [x, ...state]),
    () => detects(new Map<string, number>(), (state, x) => new Map(state).set(x, 1)),
    () => detects(new Set(["a"]), (state, x) => new Set(state).add(x)),
  ])("detects a reducer (%#)", (run) => {
    expect(run(), String(run)).toBe(true);
  });

  it.each<() => boolean>([
    () => detects({ n: 0 }, (state) => state),
    () => detects({ n: 0 }, () => null),
    () => detects({ n: 0, ids: ["a"] }, (state) => structuredClone(state)),
    () => detects({ n: 0 }, (state) => ({ ...state, ok: false })),
    () => detects({ n: 0 }, (state) => Object.assign(state, { n: 1 })),
    () => detects({ n: 0 }, (state) => ({ ...Object.assign(state, { n: 1 }) })),
    () => detects({ n: 0 }, (state) => ({ n: state.n++ })),
    () => detects({ n: 0 }, ({ n }) => ({ preview: { n: n + 1 } })),
    () => detects({ a: { n: 0 } }, ({ a }) => ({ a: { n: a.n++ } })),
    () => detects({ ids: ["a"] }, ({ ids }) => ({ ids: ids.length })),
    () => detects({ ids: ["a", "b"], n: 2 }, ({ ids }) => ({ ids: ids.slice(1), n: 1 })),
    () => detects({}, (_, x) => ({ ok: false, id: x })),
    () => detects([], (_, x) => ["missing", x]),
    () => detects(["a", "x"], (state, x) => state.filter((item) => item === x)),
    () => detects(new Map<string, number>(), (state, x) => new Map([[x, state.get(x)]])),
    () => detects({ n: 0, hidden: new (class extends Map {})() }, (state) => ({ ...state, n: 1 })),
    () => detects({ n: 0, hidden: new URL("http://a") }, (state) => ({ ...state, n: 1 })),
  ])("accepts a mutation, a copy or a query (%#)", (run) => {
    expect(run(), String(run)).toBe(false);
  });
});
