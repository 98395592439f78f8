/** Wraps a real replica of a state machine, and checks all that it does against the model. */

import type { LogIndex } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError, type RaftErrorCode } from "../../../src/client/errors.ts";
import type { StateMachineReplica } from "../../../src/client/state-machine/replica.ts";
import type { WriteLimits } from "./call-order.ts";
import {
  applyWrite,
  definitionOf,
  digestOf,
  type RegisterMachine,
  type Registers,
  type Write,
  type WriteResult,
} from "./register-machine.ts";
import type { StateMachineModel } from "./state-machine-model.ts";
import { firstNeededIndexOf } from "./state-machine-table.ts";

/** The events in a replica that show whether a run has reached the interesting cases. */
export type ReplicaEvent =
  | "start"
  | "start from a snapshot"
  | "command between S and E"
  | "migration"
  | "result"
  | "refused proposal"
  | "unknown outcome"
  | "linearizable read"
  | "explicit snapshot"
  | "failed automatic snapshot"
  | `stop: ${RaftErrorCode}`;

/** What the replicas of one run share. */
export interface ReplicaObserver {
  /** Returns the model of the log that is committed at this moment. */
  readonly model: () => StateMachineModel;
  readonly report: (violation: string) => void;
  readonly count: (event: ReplicaEvent) => void;
  /** The error code of each command that must never be applied, by serial number. */
  readonly refused: Map<number, RaftErrorCode>;
  /** Reports whether another cluster may have replaced the one that the replicas use. */
  readonly mayBeReplaced: () => boolean;
}

/** The settings of one replica. */
export interface ReplicaPlan {
  readonly name: string;
  readonly version: number;
  /** The address of the client, for messages. */
  readonly host: string;
  /** The timeout of each request while the replica starts. */
  readonly timeoutMs: number;
  /** A register whose commands make `apply` throw, as in an old version of a program, or null. */
  readonly unknownRegister: number | null;
}

/** The codes other than the retryable ones with which a fault or an abort can make a call fail. */
const FAULT_CODES: ReadonlySet<RaftErrorCode> = new Set([
  "OUTCOME_UNKNOWN",
  "ABORTED",
  "AMBIGUOUS_CLUSTER",
  "CORRUPT_LOG",
]);

/** A replica whose methods report violations, and never reject with a `RaftError`. */
export class CheckedReplica {
  readonly #plan: ReplicaPlan;
  readonly #observer: ReplicaObserver;
  #replica!: StateMachineReplica<Registers, Write, WriteResult>;
  /** The initial state, which the replica discards if it loads a snapshot. */
  #initialState: Registers | null = null;
  #firstAppliedIndex: LogIndex = Infinity;
  #hasThrown = false;
  #isClosing = false;
  #hasStopped = false;

  private constructor(plan: ReplicaPlan, observer: ReplicaObserver) {
    this.#plan = plan;
    this.#observer = observer;
  }

  /** Starts a replica. Returns null if the start fails. */
  static async start(
    client: RaftClient,
    plan: ReplicaPlan,
    observer: ReplicaObserver,
  ): Promise<CheckedReplica | null> {
    const checked = new CheckedReplica(plan, observer);
    return (await checked.#attempt("replicate", () => checked.#start(client))) ? checked : null;
  }

  /** Whether the replica still accepts calls. */
  get isRunning(): boolean {
    return !this.#isClosing && !this.#hasStopped;
  }

  /**
   * Proposes a command, and checks its result or records that it must never be applied.
   *
   * @returns The index of the command, or null if the call failed.
   */
  async propose(write: Omit<Write, "version">, limits: WriteLimits): Promise<LogIndex | null> {
    let index: LogIndex | null = null;
    const command = { ...write, version: this.#plan.version };
    const { model, count, refused } = this.#observer;
    await this.#attempt("propose", async () => {
      const result = await this.#replica.propose(command, limits).catch((error: unknown) => {
        if (!(error instanceof RaftError)) throw error;
        const mayBeInLog = error.code === "OUTCOME_UNKNOWN" || error.code === "APPLY_FAILED";
        if (!mayBeInLog) refused.set(command.serial, error.code);
        count(mayBeInLog ? "unknown outcome" : "refused proposal");
        throw error;
      });
      count("result");
      ({ index } = result);
      const [actual, expected] = [result, model().commands.get(command.serial)?.result].map(
        (each) => JSON.stringify(each),
      );
      if (actual !== expected) this.#report(`returned ${actual} instead of ${expected}`);
    });
    return index;
  }

  /** Reads and checks the state. Returns whether the read succeeded. */
  read(options: { readonly stale: boolean; readonly timeoutMs: number }): Promise<boolean> {
    const minIndex = options.stale ? 0 : this.#lastCommandIndex();
    return this.#attempt("read", async () => {
      await this.#replica.read((state) => this.#checkState("read", state, minIndex), options);
      if (!options.stale) this.#observer.count("linearizable read");
    });
  }

  /** Writes a snapshot, and checks that the table then has one that includes all prior commands. */
  async snapshot(): Promise<void> {
    const minIndex = this.#lastCommandIndex();
    await this.#attempt("snapshot", async () => {
      await this.#replica.snapshot();
      this.#observer.count("explicit snapshot");
      const row = this.#observer.model().rows.find(({ id }) => id === this.#replica.id);
      if (row !== undefined && firstNeededIndexOf(row) <= minIndex)
        this.#report(`wrote a snapshot, but the latest one lacks the command at index ${minIndex}`);
    });
  }

  /** Closes the replica, which first writes a snapshot if one is due. */
  close(): Promise<void> {
    this.#isClosing = true;
    return this.#replica.close();
  }

  async #start(client: RaftClient): Promise<void> {
    const { name, timeoutMs } = this.#plan;
    const { model, count } = this.#observer;
    const minIndex = model().lastIndex;
    const onSnapshotError = (error: RaftError): void => {
      count("failed automatic snapshot");
      this.#checkError("an automatic snapshot", error);
    };
    const options = { timeoutMs, onSnapshotError };
    this.#replica = await client.replicate(name, this.#checkedDefinition(), options);
    this.#replica.closed.catch((error: RaftError) => {
      this.#hasStopped = true;
      count(`stop: ${error.code}`);
      if (!this.#isReasonToStop(error))
        this.#report(`stopped with ${error.code}: ${error.summary}`);
    });
    const check = (state: Registers): void => {
      this.#checkState("started with", state, minIndex);
      count(state === this.#initialState ? "start" : "start from a snapshot");
      const row = model().tables.findLast(({ index }) => index <= minIndex)?.rows;
      const recordIndex = row?.find(({ id }) => id === this.#replica.id)?.snapshot?.recordIndex;
      if (this.#firstAppliedIndex < (recordIndex ?? 0)) count("command between S and E");
    };
    await this.#replica.read(check, { stale: true });
  }

  /** Returns a definition that checks the state before each command. */
  #checkedDefinition(): RegisterMachine {
    const definition = definitionOf(this.#plan.name);
    const { version } = this.#plan;
    return {
      ...definition,
      version,
      migrate: (state: Registers, from) => {
        if (from >= version) this.#report(`migrated a snapshot of version ${from} to ${version}`);
        this.#observer.count("migration");
        return state;
      },
      initial: () => (this.#initialState = definition.initial()),
      apply: (state, command, context) => {
        const { index } = context;
        if (command.version > version)
          this.#report(`has version ${version}, but applied a newer command at index ${index}`);
        const model = this.#observer.model();
        const logged = model.commands.get(command.serial);
        if (logged?.result?.index !== index)
          this.#report(
            `applied command ${command.serial} at index ${index}, where the log lacks it`,
          );
        else if (digestOf(state) !== model.digestAt(logged.id, index - 1))
          this.#report(`applied the command at index ${index} to the wrong state`);
        this.#firstAppliedIndex = Math.min(this.#firstAppliedIndex, index);
        if (command.register !== this.#plan.unknownRegister)
          return applyWrite(state, command, context);
        // Neither a read nor a snapshot may ever see this state.
        state.checksum = "half updated";
        this.#hasThrown = true;
        throw new Error("unknown register");
      },
    };
  }

  #lastCommandIndex(): LogIndex {
    return this.#observer.model().lastCommandIndexOf(this.#replica.id);
  }

  /** Checks that `state` results from the log up to the applied index, and is recent enough. */
  #checkState(action: string, state: Registers, minIndex: LogIndex): void {
    const { id, appliedIndex } = this.#replica;
    if (appliedIndex < minIndex)
      this.#report(
        `${action} the state at index ${appliedIndex}, but index ${minIndex} was committed before the call`,
      );
    if (digestOf(state) !== this.#observer.model().digestAt(id, appliedIndex))
      this.#report(`${action} a state that differs from the log's at index ${appliedIndex}`);
  }

  /** Makes a call, and returns whether it succeeded. */
  async #attempt(method: string, call: () => Promise<void>): Promise<boolean> {
    try {
      await call();
      return true;
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
      this.#checkError(`${method}()`, error);
      return false;
    }
  }

  #checkError(call: string, error: RaftError): void {
    if (error.isRetryable || FAULT_CODES.has(error.code) || this.#isReasonToStop(error)) return;
    this.#report(`failed in ${call} with ${error.code}: ${error.summary}`);
  }

  /** Reports whether an error is a documented reason for a replica to stop, and is true. */
  #isReasonToStop({ code }: RaftError): boolean {
    if (code === "APPLY_FAILED") return this.#hasThrown;
    if (code === "CLOSED") return this.#isClosing;
    if (code === "CLUSTER_REPLACED") return this.#observer.mayBeReplaced();
    if (code === "STATE_MACHINE_UPGRADED")
      return this.#observer.model().highestVersionOf(this.#plan.name) > this.#plan.version;
    // A replica that has not started yet must start again if it is overtaken or deleted.
    if (this.#replica === undefined) return false;
    const { id, appliedIndex } = this.#replica;
    const { rows, firstRetainedIndex } = this.#observer.model();
    if (code === "TRIMMED") return firstRetainedIndex > appliedIndex + 1;
    return code === "STATE_MACHINE_DELETED" && rows.every((row) => row.id !== id);
  }

  #report(problem: string): void {
    this.#observer.report(`the replica of "${this.#plan.name}" on ${this.#plan.host} ${problem}`);
  }
}
