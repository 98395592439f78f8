/** Tests which ways to write `apply` count as returning the next state. */

import { describe, expect, it } from "vitest";
import { ReducerDetector } from "../../../../src/client/state-machine/reducer-detector.ts";

/** A state whose contents only `snapshot` shows. */
class Counter {
  #value: number;

  constructor(value = 0) {
    this.#value = value;
  }

  add(amount: number): number {
    return (this.#value += amount);
  }
}

/** Applies one command to the initial state, and returns the detector's evidence. */
function inspect<State extends object>(
  initial: State | (() => State),
  apply: (state: State, x: string) => unknown,
  command: unknown = { id: "x" },
) {
  const create = typeof initial === "function" ? initial : () => structuredClone(initial);
  const state = create();
  const snapshot = (counter: object) => [(counter as Counter).add(0)];
  const definition = { initial: create, ...(state instanceof Counter && { snapshot }) };
  const detector = new ReducerDetector(definition, false);
  detector.beforeApply(state);
  return detector.afterApply(state, command, apply(state, "x"));
}

const counter = () => new Counter();
const large = () => ({ n: 0, cells: Array.from({ length: 20_000 }, () => 0) });

describe("ReducerDetector", () => {
  it.each<() => unknown>([
    () => inspect({ n: 0 }, ({ n }) => ({ n: n + 1 })),
    () => inspect({ n: 0 }, (state, x) => ({ ...state, n: 1, last: x })),
    () => inspect({ n: 0 }, ({ n }) => [{ n: n + 1 }, "ok"]),
    () => inspect({ n: 0 }, ({ n }) => ({ state: { n: n + 1 }, result: "ok" })),
    () => inspect({ owner: null }, (_, x) => ({ owner: x })),
    () => inspect({ ids: ["a"] }, ({ ids }, x) => ({ ids: [...ids, x] })),
    () => inspect({ ids: ["a"], users: {} }, (state) => ({ ...state, ids: [] })),
    () => inspect({ byId: { a: 1 } }, ({ byId }, x) => ({ byId: { ...byId, [x]: 0 } })),
    () => inspect({}, (state, x) => ({ ...state, [x]: 1 })),
    () => inspect([], (state, x) => [...state, { text: x, done: false }]),
    () => inspect(["a"], (state, x) => [x, ...state]),
    () => inspect([null, null], (state, x) => state.map((cell, at) => (at === 0 ? x : cell))),
    () => inspect(new Map<string, number>(), (state, x) => new Map(state).set(x, 1)),
    () => inspect(new Set(["a"]), (state, x) => new Set(state).add(x)),
  ])("finds strong evidence in a changed copy (%#)", (run) => {
    expect(run(), String(run)).toBe("strong");
  });

  it.each<() => unknown>([
    () => inspect({}, (state) => ({ ...state, count: 1 })),
    () => inspect({ n: 0 }, (state, x) => ({ ...state, user: x })),
    () => inspect({ n: 0, name: "a" }, ({ n }) => ({ n: n + 1 })),
    () => inspect({ ids: ["a", "x"] }, ({ ids }) => ({ ids: ids.slice(1) })),
    () => inspect([] as number[], (state) => state.concat(state.length)),
    () => inspect([] as URL[], (state) => [...state, new URL("http://a")]),
    () => inspect(["a", "x"], (state, x) => state.filter((item) => item !== x)),
    () => inspect(new Map([["x", 1]]), (state, x) => new Map(state).set(x, 2)),
    () => inspect(counter, (state) => new Counter(state.add(0) + 1)),
    () => inspect(large, (state) => ({ ...state, n: 1 })),
    () => inspect({ n: 0, ids: ["a"] }, (state, x) => ({ ...state, n: state.ids.push(x) })),
  ])("finds weak evidence in any other reducer (%#)", (run) => {
    expect(run(), String(run)).toBe("weak");
  });

  it.each<() => unknown>([
    () => inspect<Record<string, number>>({}, (state, x) => ({ [x]: state[x] ?? 0 })),
    () => inspect([] as string[], (state) => ["x"].filter((id) => !state.includes(id)), ["x"]),
  ])("finds no strong evidence in a query on an empty state (%#)", (run) => {
    expect(run(), String(run)).toBe("weak");
  });

  it.each<() => unknown>([
    () => inspect({ n: 0 }, (state) => state),
    () => inspect({ n: 0 }, (state) => ({ state, result: "ok" })),
    () => inspect({ n: 0 }, () => null),
    () => inspect({ n: 0, ids: ["a"] }, (state) => structuredClone(state)),
    () => inspect({ n: 0, ids: ["a"] }, ({ n }) => ({ n })),
    () => inspect({ n: 0, m: 0 }, ({ n, m }) => ({ m, n })),
    () => inspect({ n: 0 }, (state) => ({ ...state, ok: false })),
    () => inspect({ n: 0 }, (state) => Object.assign(state, { n: 1 })),
    () => inspect({ n: 0, ids: ["a"] }, (state) => ({ ...Object.assign(state, { n: 1 }) })),
    () => inspect({ n: 0 }, (state) => ({ n: state.n++ })),
    () => inspect({ n: 0 }, ({ n }) => ({ preview: { n: n + 1 } })),
    () => inspect({ a: { n: 0 } }, ({ a }) => ({ a: { n: a.n++ } })),
    () => inspect({ ids: ["a"] }, ({ ids }) => ({ ids: ids.length })),
    () => inspect({}, (_, x) => ({ ok: false, id: x })),
    () => inspect({}, () => ({ error: "not found" })),
    () => inspect({}, (state, x) => ({ preview: { ...state, [x]: 1 } })),
    () => inspect([], (_, x) => [false, x]),
    () => inspect([["a"], ["b"]], (state) => state.pop()),
    () => inspect(new Map<string, number>(), (state, x) => new Map([[x, state.get(x)]])),
    () => inspect(counter, (state) => new Counter(state.add(0))),
    () => inspect(counter, (state) => new Counter(state.add(1) - 1)),
    () => inspect(large, (state) => ({ ...state })),
    () => inspect(large, (state) => ({ ...state, n: state.n++ })),
    () => inspect({ n: 0 }, () => Object.defineProperty({}, "state", { get: () => BigInt(0.5) })),
  ])("accepts a mutation, a copy or a query (%#)", (run) => {
    expect(run(), String(run)).toBeNull();
  });
});
