/**
 * Defines `StateMachineReplica`, a client-side copy of a state machine (§2, Figure 1).
 *
 *     propose() --> proposals.ts --> leader --> log --> log-follower.ts --> applier.ts --> apply()
 *         ^                                                                      |
 *         +------------------------------- result -------------------------------+
 */

import { isPromise } from "../../base/realm.ts";
import type { LogIndex, MonotonicMs, Term } from "../../base/types.ts";
import { emitWarning } from "../../os/warning.ts";
import type { StateMachineRow } from "../../protocol/state-machines.ts";
import { RaftError } from "../errors.ts";
import type { SessionGroup } from "../session-group.ts";
import { checkArgument, checkOptions, RULES } from "../validation.ts";
import { Applier } from "./applier.ts";
import { ChangeNotifier } from "./change-notifier.ts";
import { invalidCommandError, readFailedError, replicaClosedError } from "./errors.ts";
import { followLog } from "./log-follower.ts";
import { Proposals } from "./proposals.ts";
import { ReadBarrier } from "./read-barrier.ts";
import type { SnapshotLimits } from "../../protocol/snapshots.ts";
import { SnapshotWriter } from "./snapshot-writer.ts";
import {
  PROPOSE_OPTION_RULES,
  type ProposeOptions,
  type ReplicateOptions,
  STATE_READ_OPTION_RULES,
  STATE_WATCH_OPTION_RULES,
  type StateMachine,
  type StateReadOptions,
  type StateWatchOptions,
  versionOf,
} from "./types.ts";

/**
 * The arguments from which `ReplicaSet` creates a replica.
 *
 * @internal
 */
export interface ReplicaSetup<State extends object, Command, Result> {
  readonly row: StateMachineRow;
  /** Whether the leader asked for a snapshot when it reported `row`. */
  readonly isSnapshotNeeded: boolean;
  readonly definition: StateMachine<State, Command, Result>;
  readonly initialState: State;
  readonly group: SessionGroup;
  readonly limits: SnapshotLimits;
  readonly options: ReplicateOptions;
}

/**
 * A replica of a state machine. It keeps the state in this process's memory, and applies every
 * committed command in log order. Create one with `RaftClient.replicate`.
 *
 * A replica waits through elections and outages. It stops permanently for the reasons that `closed`
 * lists, and every later call then fails with that reason.
 *
 * @example
 * const counter = await client.replicate("counter", {
 *   initial: () => ({ value: 0 }),
 *   apply: (state, amount: number) => (state.value += amount),
 * });
 * await counter.propose(5);
 * console.log(await counter.read((state) => state.value));
 * await counter.close();
 */
export class StateMachineReplica<State extends object, Command, Result> {
  /** The name of the state machine. */
  readonly name: string;
  /** The ID of the state machine. If a name is deleted and created again, it gets a new ID. */
  readonly id: LogIndex;
  /**
   * Resolves when `close` has finished, and rejects if the replica stops for another reason:
   *
   * - `APPLY_FAILED`: `apply` threw an error or returned a promise.
   * - `TRIMMED`: The replica fell so far behind that the entries it needs were deleted.
   * - `STATE_MACHINE_DELETED`: An operator deleted the state machine.
   * - `STATE_MACHINE_UPGRADED`: A replica with a higher `version` has started.
   * - `CLUSTER_REPLACED`: The cluster was restored or recovered. Connect a new client.
   * - `CORRUPT_RESPONSE`: A node sent corrupt entries.
   * - `CLIENT_TOO_OLD`: The log has a record that only a newer release of the client can read.
   *
   * The program may then call `replicate` again. It need not handle the rejection.
   */
  readonly closed: Promise<void>;
  readonly #definition: StateMachine<State, Command, Result>;
  readonly #group: SessionGroup;
  readonly #applier: Applier<State, Command, Result>;
  readonly #proposals: Proposals<Result>;
  readonly #barrier: ReadBarrier;
  readonly #changes = new ChangeNotifier();
  readonly #snapshots: SnapshotWriter<State>;
  /** Aborted when the replica stops, with a `RaftError` as the reason. */
  readonly #stopped = new AbortController();
  /** The error for further calls, or null while the replica accepts calls. */
  #refusal: RaftError | null = null;
  #settleClosed: (failure: RaftError | null) => void = () => {};
  /** The time at which a node last responded to a read of the log. */
  #lastContactMs: MonotonicMs;

  /**
   * Creates a replica that has not read anything yet. Programs call `RaftClient.replicate` instead.
   *
   * @internal
   */
  constructor(setup: ReplicaSetup<State, Command, Result>) {
    const { row, definition, initialState, group, limits, options } = setup;
    this.name = row.name;
    this.id = row.id;
    this.#definition = definition;
    this.#group = group;
    this.#lastContactMs = group.rpc.clock.monotonicMs();
    this.closed = new Promise((resolve, reject) => {
      this.#settleClosed = (failure) => (failure === null ? resolve() : reject(failure));
    });
    this.closed.catch(() => {});
    const proposals = new Proposals<Result>(row.id, versionOf(definition), group);
    let hasWarned = false;
    const applier: Applier<State, Command, Result> = new Applier(row, definition, initialState, {
      onApplied: (command, result) => {
        proposals.handleApplied(command, result);
        this.#changes.handleApplied(applier.state);
      },
      onWarning: (warning) => {
        if (!hasWarned) emitWarning(warning);
        hasWarned = true;
      },
      onFailed: (command, error) => proposals.handleFailed(command, error),
      onChunk: (attemptId) => this.#snapshots.handleChunk(attemptId),
    });
    this.#proposals = proposals;
    this.#applier = applier;
    this.#barrier = new ReadBarrier(group.rpc, () => applier.appliedIndex);
    this.#snapshots = new SnapshotWriter({
      definition,
      applier,
      group,
      limits,
      catchUp: (timeoutMs) => this.#readLinearizably(() => {}, { timeoutMs }),
      stopSignal: this.#stopped.signal,
      onError: options.onSnapshotError ?? warnOfProgramError,
    });
    if (setup.isSnapshotNeeded) this.#snapshots.handleDemand(row);
  }

  /** The index of the last log entry that the replica has processed, whatever its kind. */
  get appliedIndex(): LogIndex {
    return this.#applier.appliedIndex;
  }

  /**
   * The term of the entry at `appliedIndex`, or 0 if the replica of a new state machine has not
   * processed an entry yet. It never decreases, and is the same on all replicas at the same index.
   * A restored or recovered cluster continues with a higher term.
   *
   * @example
   * console.log(`applied up to index ${bank.appliedIndex} of term ${bank.appliedTerm}`);
   */
  get appliedTerm(): Term {
    return this.#applier.appliedTerm;
  }

  /**
   * The time since the cluster last sent this replica new entries or reported that there are none,
   * in milliseconds. An idle replica gets such a report every second, so a much higher value means
   * that no leader with a quorum is reachable, or that this process was blocked.
   *
   * @example
   * if (bank.msSinceContact > 3_000) console.log("stale reads may be out of date");
   */
  get msSinceContact(): number {
    return this.#group.rpc.clock.monotonicMs() - this.#lastContactMs;
  }

  /**
   * Appends a command to the log, and resolves with the result of `apply` once this replica has
   * applied the command. The client retries after packet loss or a leader change, and the command
   * is still applied only once.
   *
   * If two calls on this replica both succeed, their commands are applied in call order, even if
   * other calls time out, are aborted or are rejected. A command whose call fails with
   * `OUTCOME_UNKNOWN` may still be applied after later ones.
   *
   * If the result refers to a part of the state, later commands may change it, so let `apply`
   * return a copy.
   *
   * @param command - Plain data that is at most about 2 MiB when encoded.
   * @throws {RaftError} If `isRetryable` is true, the command was not applied and never will be, so
   *   it is safe to propose it again. After `OUTCOME_UNKNOWN`, it is applied at most once, possibly
   *   later. `INVALID_ARGUMENT` if the command is too large or not plain data, or if `validate`
   *   rejects it. `APPLY_FAILED` if `apply` threw an error, for this command or an earlier one.
   *   `STATE_MACHINE_UPGRADED` if a newer version has started; the command was not applied.
   *   `STATE_NOT_MUTATED` if `apply` returned a new state, and has never mutated the state.
   *
   * @example
   * const balance = await bank.propose({ type: "deposit", account: "ana", amount: 5 });
   */
  propose(command: Command, options?: ProposeOptions): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (options !== undefined) checkOptions(options, PROPOSE_OPTION_RULES);
      this.#throwIfRefusing();
      this.#validate(command);
      this.#proposals.add(command, options, resolve, reject);
    });
  }

  /**
   * Calls `select` with the state, and resolves with its result. The read is linearizable unless
   * `stale` is set: the state includes every command that was committed before the call began
   * (thesis §6.4). A read appends nothing to the log.
   *
   * @param select - Must not mutate the state. It should return a copy of any object that it takes
   *   from the state, because later commands may change that object.
   * @throws {RaftError} With a retryable code if no leader confirms the read in time, or if the
   *   replica does not catch up in time. An error thrown by `select` is passed on unchanged.
   *
   * @example
   * const balance = await bank.read((state) => state.balances.get("ana"));
   */
  async read<T>(select: (state: State) => T, options: StateReadOptions = {}): Promise<T> {
    checkArgument("select", select, RULES.function);
    checkOptions(options, STATE_READ_OPTION_RULES);
    this.#throwIfRefusing();
    options.signal?.throwIfAborted();
    if (options.stale === true) return select(this.#applier.state);
    return this.#readLinearizably(select, options);
  }

  /**
   * Yields `select(state)` when the iteration starts, and again after commands have changed the
   * state, even if the result is the same. The watch waits through outages.
   *
   * A command that changes nothing, such as a rejected one, does not wake the watch. The exception
   * is a state that is not plain data or has ever had more than 10,000 keys and values, which the
   * replica does not compare.
   *
   * Commands that arrive together, or while the body of the loop runs, produce a single value. A
   * slow loop therefore skips intermediate states, but it always gets the latest one, and does not
   * hold up the replica. Each value is a stale read, which does not contact the cluster.
   *
   * @param select - Must not mutate the state. It should return a copy of any object that it takes
   *   from the state, because later commands may change that object.
   * @throws {RaftError} `CLOSED` after `close`, or the error with which `closed` rejects. An error
   *   thrown by `select` is passed on unchanged, and ends only this watch. `INVALID_ARGUMENT` is
   *   thrown by the call itself, before the iteration.
   *
   * @example
   * // Wait until the counter reaches 10.
   * for await (const value of counter.watch((state) => state.value)) if (value >= 10) break;
   */
  watch<T>(select: (state: State) => T, options: StateWatchOptions = {}): AsyncGenerator<T, void> {
    checkArgument("select", select, RULES.function);
    checkOptions(options, STATE_WATCH_OPTION_RULES);
    return this.#watch(select, options);
  }

  async *#watch<T>(
    select: (state: State) => T,
    { signal }: StateWatchOptions,
  ): AsyncGenerator<T, void> {
    for (;;) {
      if (signal?.aborted === true) return;
      this.#throwIfRefusing();
      // Read the count before yielding, because commands are also applied while the caller is busy.
      const seenCount = this.#changes.markSeen(this.#applier.state);
      yield select(this.#applier.state);
      await this.#changes.waitForChange(seenCount, signal);
    }
  }

  /**
   * Writes a snapshot now, so that new replicas start from it and the log before it can be trimmed.
   * Programs rarely need this method, because replicas write snapshots as the log grows.
   *
   * @throws {RaftError} `SNAPSHOT_FAILED` if the state is not plain data, or `DISK_FULL`. After any
   *   error, the state is unchanged and it is safe to retry.
   *
   * @example
   * await bank.snapshot();
   */
  async snapshot(): Promise<void> {
    this.#throwIfRefusing();
    await this.#snapshots.write();
  }

  /**
   * Stops the replica. If a snapshot is due, the replica writes it first, so that the log is also
   * trimmed if only short-lived replicas run. It gives up the snapshot if a request takes longer
   * than the client's timeout or 15 s. The state machine stays in the cluster.
   *
   * Pending proposals fail with `OUTCOME_UNKNOWN`, and later calls fail with `CLOSED`. This method
   * never rejects. Closing the client also closes its replicas.
   *
   * @example
   * await bank.close();
   */
  async close(): Promise<void> {
    if (this.#refusal === null) {
      const reason = replicaClosedError(this.name);
      this.#refusal = reason;
      this.#proposals.stop(reason);
      try {
        await this.#snapshots.flush();
      } finally {
        this.#stop(reason);
      }
    }
    await this.closed.catch(() => {});
  }

  /**
   * Loads the snapshot and applies the log up to `commitIndex`. The replica then continues to
   * follow the log in the background. If the start fails, the replica has stopped.
   *
   * @param commitIndex - The index as of which the leader reported the row. It is at least E.
   * @param signal - Aborts the start.
   * @internal
   */
  start(commitIndex: LogIndex, timeoutMs: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const abort = (): void => {
        reject(signal.reason as Error);
        this.discard();
      };
      if (signal.aborted) return abort();
      signal.addEventListener("abort", abort);
      const onReady = (): void => {
        signal.removeEventListener("abort", abort);
        void this.#snapshots.pollLeader();
        resolve();
      };
      this.#follow(commitIndex, timeoutMs, onReady).catch((error: unknown) => {
        signal.removeEventListener("abort", abort);
        if (!(error instanceof RaftError)) throw error;
        reject(error);
        this.#stop(readFailedError(this.name, error));
      });
    });
  }

  /**
   * Stops the replica without writing a snapshot.
   *
   * @internal
   */
  discard(): void {
    this.#stop(replicaClosedError(this.name));
  }

  /** Applies the log until the replica stops. Calls `onReady` once, on reaching `readyIndex`. */
  async #follow(readyIndex: LogIndex, timeoutMs: number, onReady: () => void): Promise<void> {
    const applier = this.#applier;
    const { signal } = this.#stopped;
    const isReady = (): boolean => applier.appliedIndex >= readyIndex;
    if (isReady()) onReady();
    const options = { timeoutMs, signal, shouldRetry: isReady };
    for await (const page of followLog(this.#group.rpc, applier.appliedIndex + 1, options)) {
      if (signal.aborted) return;
      this.#lastContactMs = this.#group.rpc.clock.monotonicMs();
      const wasReady = isReady();
      try {
        for (const { header, offset } of page.records)
          applier.handleRecord(header, page.bytes, offset);
      } catch (error) {
        // Refuse calls before any other code can run, because the state may be half updated.
        if (error instanceof RaftError) this.#stop(error);
        throw error;
      }
      if (!isReady()) continue;
      if (!wasReady) onReady();
      this.#barrier.handleProgress();
      this.#snapshots.maybeSchedule();
    }
  }

  #readLinearizably<T>(select: (state: State) => T, options: StateReadOptions): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#stopped.signal.throwIfAborted();
      const onReached = (): void => {
        try {
          resolve(select(this.#applier.state));
        } catch (error) {
          reject(error);
        }
      };
      const { timeoutMs = this.#group.timeoutMs, signal } = options;
      this.#barrier.add({ onReached, onFailed: reject, timeoutMs, signal });
    });
  }

  #validate(command: Command): void {
    try {
      const result: unknown = this.#definition.validate?.(command);
      if (result === undefined || result === true) return;
      if (result === false) throw new Error("it returned false");
      if (isPromise(result)) result.catch(() => {});
      throw new Error(
        typeof result === "string" ? result : "it must return a boolean, a string or nothing",
      );
    } catch (cause) {
      throw invalidCommandError(command, cause);
    }
  }

  #throwIfRefusing(): void {
    if (this.#refusal !== null) throw this.#refusal;
  }

  /** Ends all activity of the replica. Only the first call has an effect. */
  #stop(reason: RaftError): void {
    if (this.#stopped.signal.aborted) return;
    this.#refusal ??= reason;
    this.#proposals.stop(reason);
    this.#barrier.stop(reason);
    this.#changes.notify();
    this.#stopped.abort(reason);
    this.#settleClosed(reason.code === "CLOSED" ? null : reason);
  }
}

function warnOfProgramError(error: RaftError): void {
  if (error.code === "SNAPSHOT_FAILED") emitWarning(error);
}
