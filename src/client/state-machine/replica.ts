/**
 * The apply loop of the paper (§2, Figure 1), over ordinary user entries.
 *
 *     propose() --> leader --> log --> #run() --> apply()
 *         ^                                          |
 *         +----------------- result -----------------+
 *
 * Every replica reads the same entries in the same order, so all replicas pass through the same
 * states (State Machine Safety, Figure 3). The nodes do not know that an entry is a command.
 */

import { onAbort } from "../../base/abort.ts";
import type { LogIndex } from "../../base/types.ts";
import type { SnapshotHead } from "../../formats/snapshot-head.ts";
import type { TimeLimit } from "../call.ts";
import { CALL_OPTION_RULES, type CallOptions } from "../options.ts";
import type { RaftError } from "../errors.ts";
import type { LogEntry } from "../types.ts";
import { checkArgument, checkOptions, RULES, type Rules } from "../validation.ts";
import { AppliedIndex } from "./applied-index.ts";
import { formatCommand, parseCommand } from "./commands.ts";
import {
  applyFailedError,
  closedError,
  laggingError,
  noSnapshotsError,
  proposalError,
} from "./errors.ts";
import type { ReplicaLog } from "./replica-log.ts";
import { SnapshotSaver } from "./snapshot-saver.ts";
import type { SnapshotStore } from "./snapshot-store.ts";
import { requireSynchronous } from "./synchronous.ts";
import type { ReplicaReadOptions, SnapshotData, StateMachine } from "./types.ts";

const READ_OPTION_RULES: Rules<ReplicaReadOptions> = { ...CALL_OPTION_RULES, stale: RULES.boolean };

/** The state with which a replica starts. */
export interface StartingPoint<State> {
  readonly state: State;
  /** The index of the last entry that the state includes. */
  readonly index: LogIndex;
  /** The snapshot from which the state comes, or null if it is the initial state. */
  readonly head: SnapshotHead | null;
}

/** A call of `propose` that has no result yet. */
interface Proposal<Result> {
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A replica of a state machine. It keeps the state in this process's memory, and applies every
 * committed command in log order. Create one with `RaftClient.replicate`.
 *
 * A replica waits through elections and outages. It stops permanently for these reasons. `ended`
 * then resolves with the error, and every later call fails with it:
 *
 * - `APPLY_FAILED`: `apply` threw an error or returned a promise.
 * - `TRIMMED`: User entries that the replica had not read yet were trimmed.
 * - `CLUSTER_REPLACED`: The cluster was restored or recovered, and may have lost commands.
 * - `CORRUPT_RESPONSE`: A node sent corrupt entries.
 * - `CLIENT_TOO_OLD`: The log has a record that only a newer release of the client can read.
 * - `CLOSED`: The program closed the replica or its client.
 *
 * @example
 * const counter = await client.replicate("counter", {
 *   initial: () => ({ value: 0 }),
 *   apply: (state, amount: number) => (state.value += amount),
 * });
 * await counter.propose(5);
 * console.log(await counter.read((state) => state.value));
 * counter.close();
 */
export class StateMachineReplica<State extends object, Command, Result> {
  /**
   * Resolves with the reason once the replica has stopped, and never rejects. The code is `CLOSED`
   * if the program has closed the replica or its client.
   *
   * @example
   * const reason = await bank.ended;
   * if (reason.code !== "CLOSED") throw reason;
   */
  readonly ended: Promise<RaftError>;
  readonly #name: string;
  readonly #definition: StateMachine<State, Command, Result, SnapshotData>;
  readonly #log: ReplicaLog;
  readonly #state: State;
  /** Null if the definition has no snapshots. */
  readonly #saver: SnapshotSaver | null;
  /** The index of the last entry that the state includes (`lastApplied` in Figure 2). */
  readonly #applied: AppliedIndex;
  /** The pending proposals by the text of their entries, which includes a unique ID. */
  readonly #proposals = new Map<string, Proposal<Result>>();
  /** The reason why the replica has stopped, or null while it runs. */
  #stopReason: RaftError | null = null;

  /**
   * Starts to apply the entries after `start.index`. Programs call `RaftClient.replicate`.
   *
   * @internal
   */
  constructor(
    name: string,
    definition: StateMachine<State, Command, Result, SnapshotData>,
    start: StartingPoint<State>,
    log: ReplicaLog,
    store: SnapshotStore | null,
  ) {
    this.#name = name;
    this.#definition = definition;
    this.#log = log;
    this.#state = start.state;
    this.#applied = new AppliedIndex(log.clock, start.index);
    this.#saver = store && this.#createSaver(store, start);
    this.ended = new Promise((resolve) => onAbort(log.closed, () => resolve(this.#stopReason!)));
    log.onClientClose(() => this.close());
    void this.#run();
  }

  /** Applies each committed entry once, in log order, until the replica stops (§5.3). */
  async #run(): Promise<void> {
    try {
      for await (const page of this.#log.follow(this.#applied.index + 1)) {
        if (this.#stopReason !== null) return;
        for (const entry of page.entries()) this.#apply(entry);
        this.#applied.advanceTo(page.next - 1);
      }
    } catch (error) {
      this.#stop(error as RaftError);
    }
  }

  /** Applies one entry if it is a command, and gives the result to the call that proposed it. */
  #apply({ index, bytes }: LogEntry): void {
    const parsed = parseCommand(this.#name, bytes);
    this.#saver?.handleEntry(index, bytes.length, parsed !== null);
    if (parsed === null) return;
    const proposal = this.#proposals.get(parsed.text);
    try {
      const result = this.#definition.apply(this.#state, parsed.command as Command);
      requireSynchronous("apply", result);
      proposal?.resolve(result);
    } catch (cause) {
      // The state may be half updated, so the replica must stop before any other code runs.
      const error = applyFailedError(this.#name, index, parsed.text, cause);
      proposal?.reject(error);
      this.#stop(error);
      throw error;
    }
  }

  /**
   * Appends a command to the log, and resolves with the result of `apply` once this replica has
   * applied the command. The client retries after packet loss or a leader change, and the command
   * is still applied only once (§8).
   *
   * If two calls on this replica both succeed, their commands are applied in call order, even if
   * other calls time out, are aborted or are rejected. A command whose call fails with
   * `OUTCOME_UNKNOWN` may still be applied after later ones.
   *
   * @param command - A value that is at most about 2 MiB as JSON. On every replica, including this
   *   one, `apply` gets what `JSON.parse` returns for that text.
   * @param options - The default timeout is that of `send`.
   * @throws {RaftError} If `isRetryable` is true or the code is `ABORTED`, the command was not
   *   applied and never will be, so it is safe to propose it again. After `OUTCOME_UNKNOWN`, which
   *   an abort can also cause, it is applied at most once, possibly later. `INVALID_ARGUMENT` if
   *   the command is too large or has no JSON text. `APPLY_FAILED` if `apply` threw an error, for
   *   this command or an earlier one.
   *
   * @example
   * const balance = await bank.propose({ type: "deposit", account: "ana", amount: 5 });
   */
  propose(command: Command, options: CallOptions = {}): Promise<Result> {
    return new Promise((resolve, reject) => {
      checkOptions(options, CALL_OPTION_RULES);
      this.#throwIfStopped();
      const limit = this.#log.timeLimit(options);
      const text = formatCommand(this.#name, command, this.#log.nextProposalId());
      // The loop resolves the call. The steps below only find out whether it must fail instead.
      this.#proposals.set(text, { resolve, reject });
      let committedAt: LogIndex | null = null;
      this.#log
        .append(text, options)
        .then((index) => this.catchUp((committedAt = index), limit))
        .catch((error: unknown) => reject(proposalError(error, committedAt, this.#stopReason)))
        .finally(() => this.#proposals.delete(text));
    });
  }

  /**
   * Calls `select` with the state, and resolves with its result. The read is linearizable: the
   * state includes every command that was committed before the call began (§8, thesis §6.4). A read
   * appends nothing to the log, and reads that begin together share one request to the leader.
   *
   * @param select - Must not mutate the state. It should return a copy of any object that it takes
   *   from the state, because later commands may change that object.
   * @param options - The default timeout is that of `send`. With `stale`, the read also succeeds
   *   without a quorum, but is not linearizable. It still fails if the replica has stopped.
   * @throws {RaftError} With a retryable code if no leader confirms the read in time, or if the
   *   replica does not catch up in time. `ABORTED` if the signal is aborted first. An error thrown
   *   by `select` is passed on unchanged.
   *
   * @example
   * const balance = await bank.read((state) => state.balances.get("ana"));
   * @example
   * const lastKnown = await bank.read((state) => state.balances.get("ana"), { stale: true });
   */
  async read<T>(select: (state: State) => T, options: ReplicaReadOptions = {}): Promise<T> {
    checkArgument("select", select, RULES.function);
    checkOptions(options, READ_OPTION_RULES);
    this.#throwIfStopped();
    const limit = this.#log.timeLimit(options);
    if (options.stale === true) this.#log.throwIfAborted(limit);
    else await this.catchUp(await this.#log.readIndex(limit), limit);
    // The loop may have run again since, and `apply` may have failed halfway through a command.
    this.#throwIfStopped();
    return select(this.#state);
  }

  /**
   * Saves a snapshot now, with every command that was committed before the call (§7). Replicas also
   * save by themselves, so call this only to let a trim delete the newest commands.
   *
   * @returns The index of the last entry that the snapshot includes.
   * @throws {RaftError} `INVALID_ARGUMENT` if the definition has no `snapshot`, `STORE_FULL` if the
   *   store has no room for a second snapshot, or as `withLock` does after waiting for a minute. An
   *   error thrown by `snapshot` is passed on unchanged. A retry is always safe.
   *
   * @example
   * const index = await bank.saveSnapshot();
   * await client.kv.defragment();
   * await client.trim(index + 1);
   */
  async saveSnapshot(): Promise<LogIndex> {
    this.#throwIfStopped();
    if (this.#saver === null) throw noSnapshotsError(this.#name);
    return this.#saver.save().catch((error: unknown) => Promise.reject(this.#stopReason ?? error));
  }

  /**
   * Completes a save that is due, and starts the automatic saves. See `SnapshotSaver.start`.
   *
   * @internal
   */
  async startSaving(options: CallOptions): Promise<boolean> {
    try {
      return (await this.#saver?.start(options)) ?? true;
    } catch (error) {
      this.#throwIfStopped();
      this.#log.throwIfAborted(this.#log.timeLimit(options));
      throw error;
    }
  }

  /**
   * Waits until the state includes the entry at `index`.
   *
   * @throws {RaftError} If the replica stops or the limit ends first.
   * @internal
   */
  async catchUp(index: LogIndex, limit: TimeLimit): Promise<void> {
    await this.#applied.waitFor(index, limit);
    this.#throwIfStopped();
    this.#log.throwIfAborted(limit);
    if (this.#applied.index < index) throw laggingError(this.#applied.index, index);
  }

  /**
   * Stops the replica. Its commands stay in the log. Closing the client also closes its replicas.
   *
   * A pending proposal fails with `OUTCOME_UNKNOWN` if its command may be in the log. All other
   * pending and later calls fail with `CLOSED`.
   *
   * @example
   * bank.close();
   */
  close(): void {
    this.#stop(closedError(this.#name));
  }

  #createSaver(store: SnapshotStore, start: StartingPoint<State>): SnapshotSaver {
    const dependencies = {
      name: this.#name,
      store,
      clock: this.#log.clock,
      stopped: this.#log.closed,
      read: <T>(select: () => T) => this.read(select),
      appliedIndex: () => this.#applied.index,
      snapshot: () => this.#definition.snapshot!(this.#state),
    };
    return new SnapshotSaver(dependencies, start.head, start.index);
  }

  #stop(reason: RaftError): void {
    if (this.#stopReason !== null) return;
    this.#stopReason = reason;
    this.#log.close(reason);
    this.#applied.close();
  }

  #throwIfStopped(): void {
    if (this.#stopReason !== null) throw this.#stopReason;
  }
}
