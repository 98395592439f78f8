/** Defines the public types of replicated state machines, and the rules that validate them. */

import type { LogIndex, WallMs } from "../../base/types.ts";
import { FIRST_VERSION, isStateMachineName, MAX_VERSION } from "../../protocol/state-machines.ts";
import type { RaftError } from "../errors.ts";
import { required, type Rule, RULES, type Rules, stringWhere } from "../validation.ts";

/**
 * The definition of a state machine (§2): an initial state, and a function that applies a command.
 *
 * The state and the commands must be plain data: `undefined`, `null`, booleans, numbers, bigints,
 * strings, arrays, plain objects, `Map`, `Set`, `Date` and typed arrays. Functions and instances of
 * other classes are rejected, because they would not survive a snapshot. So are getters, arrays
 * with holes, and the property names `__proto__` and `__keys__`. Use a `Map` for keys that users
 * choose.
 *
 * A few changes are not detected. The encoding turns -0 into 0, gives each typed array its own
 * memory, and drops symbol keys, non-enumerable properties and the named properties of long arrays.
 * A `Buffer` in a command reaches `apply` as a `Uint8Array`.
 *
 * @example
 * const counter: StateMachine<{ value: number }, number, number> = {
 *   initial: () => ({ value: 0 }),
 *   apply: (state, amount) => (state.value += amount),
 * };
 */
export interface StateMachine<State extends object, Command, Result> {
  /**
   * The version of this definition, from 1 to 65,535. Default: 1. Raise it whenever you add a
   * command or change the state.
   *
   * The first replica of a higher version records that version in the log, once it has loaded the
   * state without an error. This cannot be undone. Older replicas then stop with
   * `STATE_MACHINE_UPGRADED`, and their further commands and snapshots have no effect. `apply` must
   * still handle the commands that older versions appended before.
   */
  readonly version?: number;
  /**
   * Creates the state before the first command. It must be equal on every replica. Each call must
   * create new objects, because `apply` mutates them.
   */
  initial(): State;
  /**
   * Checks a command in `propose`, before it is appended. To reject the command, throw an error, or
   * return false or a reason. `propose` then fails with `INVALID_ARGUMENT`. To accept it, return
   * true or nothing.
   *
   * Reject every command that would make `apply` throw, because such a command would stop all
   * replicas. The function must be synchronous. It is not called for the commands in the log.
   */
  validate?(command: Command): boolean | string | void;
  /**
   * Applies a committed command by mutating `state`, and returns the result for the proposer.
   * Unlike in Redux, the returned value never replaces the state.
   *
   * The function must be synchronous and deterministic. It must not depend on a clock, on random
   * numbers, or on anything else outside its arguments. A cluster does not check this, but
   * `checkStateMachine` from `raft-lan/testing` does.
   *
   * To reject a command, return a result that says so. Throwing stops the replica, which is the
   * right reaction to a command that this version of the program does not know.
   */
  apply(state: State, command: Command, context: ApplyContext): Result;
  /**
   * Splits the state into values that later commands do not mutate. The replica encodes them a few
   * at a time while it continues to apply commands. Without this function, the replica encodes the
   * whole state at once, which blocks the process. Define it together with `restore` or
   * `createLoader`.
   *
   * The result is an array, or a generator that produces the values as they are needed. The
   * generator runs while later commands change the state, so it must read only what this function
   * has captured before it returned. This function therefore cannot be a `function*` itself.
   *
   * Each value is encoded separately, so an object that two values share becomes two objects.
   */
  snapshot?(state: State): readonly unknown[] | Generator<unknown, unknown, undefined>;
  /**
   * Rebuilds the state from copies of the values that `snapshot` returned, in the same order. It is
   * not called for a snapshot that was written before the program defined `snapshot`. Such a
   * snapshot is loaded as the state that it was made from.
   *
   * @param version - The version of the definition that wrote the snapshot.
   */
  restore?(values: unknown[], version: number): State;
  /**
   * Replaces `restore` for a large state. The loader receives each value as it arrives, so the
   * replica never holds all values, and never blocks for long. Both functions read the same
   * snapshots.
   *
   * @param version - The version of the definition that wrote the snapshot.
   *
   * @example
   * const tags = await client.replicate("tags", {
   *   initial: () => new Set<string>(),
   *   apply: (state, tag: string) => state.add(tag).size,
   *   snapshot: (state) => [...state],
   *   createLoader() {
   *     const state = new Set<string>();
   *     return { add: (tag) => state.add(tag as string), finish: () => state };
   *   },
   * });
   */
  createLoader?(version: number): SnapshotLoader<State>;
  /**
   * Estimates the size of a snapshot of the state, in bytes. With this function, replicas write
   * snapshots more often, so that a starting replica reads at most about twice that size, even
   * after the state has shrunk. It is called often, so it must take constant time and not throw.
   */
  estimateBytes?(state: State): number;
  /**
   * Converts the state in the snapshot of an older version, after `restore` if that is defined. It
   * must be deterministic. Without this function, such a state is used as it is. A state machine
   * without a snapshot starts from `initial`, so `apply` always gets a state of this version.
   *
   * @param version - The version that wrote the snapshot. It can be any older version.
   *
   * @example
   * const counter = await client.replicate("counter", {
   *   version: 2,
   *   initial: () => ({ total: 0 }),
   *   migrate: (old: { value: number }) => ({ total: old.value }),
   *   apply: (state, amount: number) => (state.total += amount),
   * });
   */
  migrate?(state: object, version: number): State;
}

/** Builds a state from the values of a snapshot. Both methods must be synchronous. */
export interface SnapshotLoader<State> {
  /** Receives a copy of the next value that `snapshot` returned. */
  add(value: unknown): void;
  /** Returns the state after the last value. It is not called if loading fails earlier. */
  finish(): State;
}

/** Returns the version of a definition. */
export function versionOf({ version }: { readonly version?: number }): number {
  return version ?? FIRST_VERSION;
}

/** The facts about a command that are the same on every replica. */
export interface ApplyContext {
  /** The index of the command in the log. It is unique, and higher for each later command. */
  readonly index: LogIndex;
  /**
   * The leader's time when it appended the command, in milliseconds since the Unix epoch. Use it
   * instead of `Date.now()`. It can decrease if a clock is set or the leader changes.
   */
  readonly timeMs: WallMs;
}

/** The options of `RaftClient.replicate`. */
export interface ReplicateOptions {
  /**
   * The timeout of each request while the replica starts, in milliseconds. The start as a whole has
   * no limit, because it takes longer for a larger state. Default: as for `send`.
   */
  readonly timeoutMs?: number;
  /** Aborts the start, which then throws the signal's reason. It has no effect afterward. */
  readonly signal?: AbortSignal;
  /**
   * Called if the replica fails to write a snapshot that is due. The replica continues, and tries
   * again later. By default, the code `SNAPSHOT_FAILED`, which indicates a bug in the program, is
   * reported as a process warning, and other errors are ignored. An error that this function throws
   * is also reported as a process warning.
   */
  readonly onSnapshotError?: (error: RaftError) => void;
  /**
   * Permits the name of the key-value store, so that a test can append any bytes to the store.
   *
   * @internal
   */
  readonly allowReserved?: boolean;
}

/** The options of `StateMachineReplica.propose`. */
export interface ProposeOptions {
  /** The time to wait for the result, in milliseconds. Default: as for `send`. */
  readonly timeoutMs?: number;
  /** Ends the call like a timeout. The error's code says whether the command may still apply. */
  readonly signal?: AbortSignal;
}

/** The options of `StateMachineReplica.read`. */
export interface StateReadOptions {
  /**
   * If true, the call reads the replica's current state without contacting the cluster. That state
   * includes the replica's own completed proposals, but may lack any number of other commands.
   */
  readonly stale?: boolean;
  /** The timeout of the call, in milliseconds. Default: as for `send`. */
  readonly timeoutMs?: number;
  /** Aborts the call, which then throws the signal's reason. */
  readonly signal?: AbortSignal;
}

/** The options of `StateMachineReplica.watch`. */
export interface StateWatchOptions {
  /** Ends the watch without an error. */
  readonly signal?: AbortSignal;
}

/** The validation rule for the name of a state machine. */
export const STATE_MACHINE_NAME_RULE: Rule = stringWhere(
  RULES.clusterName.expected,
  isStateMachineName,
);

const SYNCHRONOUS_FUNCTION: Rule = {
  expected: "a function that is neither async nor a generator",
  accepts: (value) => Object.prototype.toString.call(value) === "[object Function]",
};

/** The validation rules for `StateMachine`. */
export const STATE_MACHINE_RULES: Rules<StateMachine<object, unknown, unknown>> = {
  version: {
    expected: `an integer from ${FIRST_VERSION} to ${MAX_VERSION}`,
    accepts: (value) =>
      Number.isInteger(value) && Number(value) >= FIRST_VERSION && Number(value) <= MAX_VERSION,
  },
  initial: required(SYNCHRONOUS_FUNCTION),
  validate: SYNCHRONOUS_FUNCTION,
  apply: required(SYNCHRONOUS_FUNCTION),
  snapshot: SYNCHRONOUS_FUNCTION,
  restore: SYNCHRONOUS_FUNCTION,
  createLoader: SYNCHRONOUS_FUNCTION,
  estimateBytes: SYNCHRONOUS_FUNCTION,
  migrate: SYNCHRONOUS_FUNCTION,
};

/** The validation rules for `ProposeOptions`. */
export const PROPOSE_OPTION_RULES: Rules<ProposeOptions> = {
  timeoutMs: RULES.duration,
  signal: RULES.signal,
};

/** The validation rules for `ReplicateOptions`. */
export const REPLICATE_OPTION_RULES: Rules<ReplicateOptions> = {
  ...PROPOSE_OPTION_RULES,
  onSnapshotError: RULES.function,
  allowReserved: RULES.boolean,
};

/** The validation rules for `StateReadOptions`. */
export const STATE_READ_OPTION_RULES: Rules<StateReadOptions> = {
  ...PROPOSE_OPTION_RULES,
  stale: RULES.boolean,
};

/** The validation rules for `StateWatchOptions`. */
export const STATE_WATCH_OPTION_RULES: Rules<StateWatchOptions> = { signal: RULES.signal };
