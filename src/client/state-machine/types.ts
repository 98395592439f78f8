/** Defines the public types of replicated state machines. */

import type { LogIndex } from "../../base/types.ts";
import type { CallOptions } from "../options.ts";

/** The forms that a snapshot can have. */
export type SnapshotData = string | Uint8Array;

/**
 * The definition of a state machine (§2): an initial state, and a function that applies a command.
 * With `snapshot` and `restore` (§7), a replica starts quickly, and no trim can destroy its state.
 *
 * @example
 * const counter: StateMachine<{ value: number }, number, number> = {
 *   initial: () => ({ value: 0 }),
 *   apply: (state, amount) => (state.value += amount),
 *   snapshot: (state) => JSON.stringify(state),
 *   restore: (snapshot) => JSON.parse(snapshot),
 * };
 */
export interface StateMachine<
  State extends object,
  Command,
  Result,
  Snapshot extends SnapshotData = string,
> {
  /**
   * Creates the state before the first command. It must be equal on every replica. Each call must
   * create new objects, because `apply` mutates them.
   */
  initial(): State;
  /**
   * Applies a committed command by mutating `state`, and returns the result for the proposer.
   * Unlike in Redux, the returned value never replaces the state.
   *
   * The function must be synchronous and deterministic. It must not depend on a clock, on random
   * numbers, or on anything else outside its arguments. Nothing checks this.
   *
   * Any client can append any JSON value as a command. To reject a command, return a result that
   * says so. Throwing stops the replica, and every later one, until the function is changed.
   */
  apply(state: State, command: Command): Result;
  /**
   * Converts the whole state to a string or to bytes, synchronously and without mutating it. The
   * replicas then keep the newest snapshot in the key-value store, below `snapshots/NAME/`, and
   * save by themselves. A definition must have both `snapshot` and `restore`, or neither.
   *
   * `restore(snapshot(state))` must equal `state`. Nothing checks this. JSON loses a `Map`, for
   * example, unless you convert it to an array.
   */
  snapshot?(state: State): Snapshot;
  /**
   * Creates a state from a result of `snapshot`, synchronously. An earlier or a later version of
   * the program may have saved it. Throwing makes `replicate` fail with `SNAPSHOT_UNUSABLE`.
   */
  restore?(snapshot: Snapshot): State;
}

/** The options of `StateMachineReplica.read`. */
export interface ReplicaReadOptions extends CallOptions {
  /**
   * If true, the read uses this replica's state as it is, and needs neither a leader nor a network.
   * That state results from committed commands, but may lack any number of the newest ones.
   */
  readonly stale?: boolean | undefined;
}

/** The options of `RaftClient.replicate`. */
export interface ReplicateOptions {
  /**
   * The index of the first entry that is applied to the initial state. Default: 1. A higher index
   * gives up the earlier commands, so all replicas must use the same one. Any snapshot takes
   * precedence. To give up a state that has one, delete the keys below `snapshots/NAME/`.
   */
  readonly from?: LogIndex;
  /**
   * The time to wait for a leader, and for each part of a snapshot, in milliseconds. Default: as
   * for `send`. Applying the commands has no time limit, because it takes longer for a longer log.
   * Until its first save is complete, a state machine waits this long, or a minute by default,
   * while another replica saves. The writes of a save have the timeout of the client.
   */
  readonly timeoutMs?: number;
  /** Aborts the start, which then fails with `ABORTED`. It has no effect on a running replica. */
  readonly signal?: AbortSignal | undefined;
}
