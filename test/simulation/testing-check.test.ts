/** Runs `checkStateMachine` on state machines with known bugs, and on unusual but correct ones. */

import { describe, expect, it } from "vitest";
import type { StateMachine } from "../../src/index.ts";
import { checkStateMachine, type StateMachineCheckOptions } from "../../src/testing.ts";

type Options<State> = Partial<StateMachineCheckOptions<State, number>>;
type Counter = StateMachine<{ value: number }, number, unknown>;

const counter: Counter = { initial: () => ({ value: 0 }), apply: (state, n) => (state.value += n) };
const snapshots: Partial<Counter> = {
  snapshot: ({ value }) => [value],
  restore: ([value]) => ({ value: value as number }),
};

function check<State extends object>(
  definition: StateMachine<State, number, unknown>,
  options: Options<State> = {},
) {
  const command = (random: () => number) => 1 + Math.floor(random() * 9);
  return checkStateMachine(definition, { command, commands: 60, ...options });
}

/** A state whose fields only its methods can read. */
class Tally {
  #total: number;
  #calls = 0;
  constructor(total: number) {
    this.#total = total;
  }
  get total(): number {
    return this.#total;
  }
  get calls(): number {
    return this.#calls;
  }
  add(amount: number): number {
    this.#total += amount;
    return ++this.#calls;
  }
}

const tally: StateMachine<Tally, number, unknown> = {
  initial: () => new Tally(0),
  apply: (state, n) => void state.add(n),
  snapshot: ({ total }) => [total],
  restore: ([total]) => new Tally(total as number),
};

describe("checkStateMachine with a faulty state machine", () => {
  let nextId = 0;
  const shared = { value: 0 };

  it.each<[string, Partial<Counter>, RegExp]>([
    [
      "Math.random",
      { apply: (state) => (state.value = Math.random()) },
      /command 1 .*path: state.value.*calls Math.random/s,
    ],
    [
      "a deadline",
      { apply: (_, n, { timeMs }) => Date.now() > timeMs + n },
      /command 1 .*path: result.*calls Date.now/s,
    ],
    ["the current year", { apply: () => new Date().getFullYear() }, /calls new Date/],
    ["a random ID", { apply: () => new Set([crypto.randomUUID()]) }, /result.has\(.*random ID/s],
    ["a URL as a result", { apply: () => new URL(`file:///${nextId++}`) }, /result.*file:/s],
    ["a RegExp as a result", { apply: () => new RegExp(`${nextId++}`) }, /path: result/],
    ["an ArrayBuffer as a result", { apply: () => Int32Array.of(nextId++).buffer }, /path: result/],
    ["an iterator as a result", { apply: () => new Set([nextId++]).values() }, /result\[0\]/],
    ["an error as a result", { apply: () => new Error(`${nextId++}`) }, /result.message/],
    ["the end of a long value", { apply: () => "x".repeat(999) + nextId++ }, /: \.{3}x+\d+"/],
    [
      "a module-level variable",
      { apply: (state) => (state.value = nextId++) },
      /command 1 .*other than its arguments/s,
    ],
    [
      "a varying initial state",
      { initial: () => ({ value: nextId++ }) },
      /before the first command.*different state on each call/s,
    ],
    [
      "a shared initial object",
      { ...snapshots, initial: () => shared },
      /command 1 .*inside initial/s,
    ],
    [
      "a lost field",
      { ...snapshots, restore: () => ({ value: 0 }) },
      /command 1 .*snapshot\): 0\n.*snapshot loses/s,
    ],
    [
      "a state that is not plain data",
      { apply: (state) => void Object.assign(state, { pattern: /a/ }) },
      /snapshot at command 1 .*instance of RegExp/s,
    ],
    ["an error in apply", { apply: () => BigInt(0.5) }, /^apply\(\) throws an error at command 1 /],
    [
      "a reducer",
      { apply: ({ value }, n) => ({ value: value + n }) },
      /new state .* at command 1 .*right: /s,
    ],
    [
      "one command that returns a new state",
      { apply: (state, n) => (state.value > 20 && n === 9 ? { value: 0 } : (state.value += n)) },
      /returns a new state .*command: 9\n/s,
    ],
    ["commands without effect", { apply: ({ value }, n) => value + n }, /none of the 60 commands/],
    ["no valid command", { validate: () => false }, /1000 invalid commands in a row/],
  ])("reports %s", async (_, overrides, message) => {
    await expect(check({ ...counter, ...overrides })).rejects.toThrow(message);
  });

  it.each([1, 2, 3])(
    "reports the first command that differs, repeatably (seed %i)",
    async (seed) => {
      const apply: Counter["apply"] = (state) => ++state.value >= 37 && Math.random();
      const run = () => check({ ...counter, apply }, { seed }).catch(String);
      const message = await run();
      expect(message).toMatch(new RegExp(`at command 37 .*seed: ${seed}, commands: 60`, "s"));
      expect(await Promise.all([run(), run()])).toEqual([message, message]);
    },
  );

  it("reports a snapshot that is wrong after a single command", async () => {
    const snapshot: Counter["snapshot"] = ({ value }) => [value === 57 ? 0 : value];
    const run = check({ ...counter, ...snapshots, snapshot }, { command: () => 1 });
    await expect(run).rejects.toThrow(/command 57 .*snapshot loses/s);
  });

  it("reports snapshot values that later commands mutate", async () => {
    const run = check({
      initial: () => [{ count: 0 }, { count: 0 }],
      apply: (state, n) => state[n % 2]!.count++,
      snapshot: (state) => state,
      restore: (values) => values as { count: number }[],
    });
    await expect(run).rejects.toThrow(/state\[1\].count.*return copies/s);
  });

  it("reports private fields that differ or are lost", async () => {
    await expect(
      check({ ...tally, apply: (state) => void state.add(Math.random()) }),
    ).rejects.toThrow("snapshot(state)[0]");
    await expect(check({ ...tally, apply: (state, n) => state.add(n) })).rejects.toThrow(
      /command 2 .*field of a class/s,
    );
  });

  it("checks the invariant on restored states, whose lost fields no comparison shows", async () => {
    const run = check(tally, {
      command: () => 1,
      invariant: ({ total, calls }) => total !== 1 || calls === 1,
    });
    await expect(run).rejects.toThrow(/violated at command 1 .*from a snapshot/s);
  });

  it.each<[string, Options<{ value: number }>["invariant"], string]>([
    ["returns false", ({ value }) => value !== 25, "violated at command 25 "],
    ["returns a reason", ({ value }) => value < 5 || "too high", "too high"],
    ["throws", ({ value }) => expect(value).toBeLessThan(5), "violated at command 5 "],
    ["returns an error", ({ value }) => value < 5 || new Error("high"), "violated at command 5 "],
    ["returns a list of violations", () => ["too high"], "returned an array"],
    ["is asynchronous", () => Promise.resolve(true), "must be synchronous"],
  ])("reports an invariant that %s", async (_, invariant, message) => {
    await expect(check(counter, { invariant, command: () => 1 })).rejects.toThrow(message);
  });
});

describe("checkStateMachine with a correct state machine", () => {
  it.each([1, 2, 3])("has outages and restores in every run (seed %i)", async (seed) => {
    const times = new Set<number>();
    const apply: Counter["apply"] = (state, n, { timeMs }) => {
      times.add(timeMs);
      state.value += n;
    };
    const report = await check({ ...counter, apply }, { seed, commands: undefined });
    expect(report).toEqual({
      seed,
      commands: 100,
      rejected: 0,
      crashes: 8,
      partitions: 2,
      restores: 4,
    });
    // A fault that interrupts a round delays the rest of its commands by an election.
    const pauses = [...times].filter((timeMs, at, all) => timeMs - all[at - 1]! > 100);
    expect(pauses.length).toBeGreaterThan(4);
  });

  const constant = { value: 0 };
  it.each<[string, Partial<Counter>]>([
    ["a constant initial state, which replicas copy", { initial: () => constant }],
    ["a later version", { version: 3, ...snapshots }],
    ["some invalid commands", { validate: (n) => n > 5 }],
    [
      "a clock reading without effect",
      { apply: (state) => (state.value += Math.sign(Date.now())) },
    ],
    ["the state as the result", { apply: (state, value) => Object.assign(state, { value }) }],
    ["-0 and NaN", { apply: (state, n) => (state.value = n > 5 ? -0 : NaN) }],
    [
      "the state as the only snapshot value",
      { snapshot: (state) => [state], restore: ([state]) => state as never },
    ],
  ])("accepts %s", async (_, overrides) => {
    const globals = [Date, Math.random];
    expect(await check({ ...counter, ...overrides })).toMatchObject({ commands: 60, restores: 4 });
    expect([Date, Math.random]).toEqual(globals);
  });

  it("accepts a class, and a Map that a snapshot reorders", async () => {
    await check(tally);
    await check({
      initial: () => new Map<number, unknown>(),
      apply: (state, n, { timeMs }) => state.set(n, [new Date(timeMs), Buffer.of(n), 1n]).size,
      snapshot: (state) => [...state].toReversed(),
      restore: (entries) => new Map(entries as [number, unknown][]),
    });
  });

  it("ignores a cache only if select omits it", async () => {
    const cached: Counter = {
      ...counter,
      ...snapshots,
      apply: (state, n) => void Object.assign(state, { value: n, square: n * n }),
    };
    await expect(check(cached)).rejects.toThrow(/state.square.*option select/s);
    await check(cached, { select: ({ value }) => value });
  });
});
