/** Starts the replicas of one client, and closes them when the client closes. */

import { messageOf } from "../../base/text.ts";
import { loadedIndexOf, type StateMachineRow } from "../../protocol/state-machines.ts";
import { isRaftError, RaftError } from "../errors.ts";
import type { SessionGroup } from "../session-group.ts";
import { checkArgument, checkOptions } from "../validation.ts";
import { checkState } from "./applier.ts";
import { incompleteError, replicaClosedError, upgradedError } from "./errors.ts";
import { decodeValue, encodeValue } from "./plain-data.ts";
import { StateMachineReplica } from "./replica.ts";
import type { SnapshotLimits } from "../../protocol/snapshots.ts";
import { checkNotReserved, findOrCreate, upgradeStateMachine } from "./table.ts";
import {
  REPLICATE_OPTION_RULES,
  type ReplicateOptions,
  STATE_MACHINE_NAME_RULE,
  STATE_MACHINE_RULES,
  type StateMachine,
  versionOf,
} from "./types.ts";

/** The running replicas of one client. */
export class ReplicaSet {
  readonly #group: SessionGroup;
  readonly #limits: SnapshotLimits;
  /** The replicas that are running, and the calls of `start` that are in progress. */
  readonly #open = new Set<{ close(): Promise<void> | void }>();
  #isClosed = false;

  constructor(group: SessionGroup, limits: SnapshotLimits) {
    this.#group = group;
    this.#limits = limits;
  }

  /** Whether no replica is running or starting. */
  get isEmpty(): boolean {
    return this.#open.size === 0;
  }

  /** Implements `RaftClient.replicate`. */
  async start<State extends object, Command, Result>(
    name: string,
    definition: StateMachine<State, Command, Result>,
    options: ReplicateOptions,
  ): Promise<StateMachineReplica<State, Command, Result>> {
    checkArgument("name", name, STATE_MACHINE_NAME_RULE);
    checkDefinition(definition);
    checkOptions(options, REPLICATE_OPTION_RULES);
    checkNotReserved(name, options.allowReserved);
    if (this.#isClosed) throw replicaClosedError(name);
    options.signal?.throwIfAborted();
    const controller = new AbortController();
    const abort = (): void => controller.abort(options.signal?.reason);
    const call = { close: () => controller.abort(replicaClosedError(name)) };
    options.signal?.addEventListener("abort", abort);
    this.#open.add(call);
    try {
      const replica = await this.#load(name, definition, options, controller.signal);
      this.#open.add(replica);
      const forget = (): void => void this.#open.delete(replica);
      replica.closed.then(forget, forget);
      return replica;
    } catch (error) {
      controller.signal.throwIfAborted();
      throw error;
    } finally {
      options.signal?.removeEventListener("abort", abort);
      this.#open.delete(call);
    }
  }

  /** Aborts the starts in progress, and closes all replicas. Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled([...this.#open].map(async (each) => each.close()));
  }

  /** Starts replicas until one of them catches up, or until the state machine proves incomplete. */
  async #load<State extends object, Command, Result>(
    name: string,
    definition: StateMachine<State, Command, Result>,
    options: ReplicateOptions,
    signal: AbortSignal,
  ): Promise<StateMachineReplica<State, Command, Result>> {
    const group = this.#group;
    const { timeoutMs = group.timeoutMs } = options;
    const limit = (): number => group.rpc.clock.monotonicMs() + timeoutMs;
    const access = { rpc: group.rpc, limit, signal };
    const version = versionOf(definition);
    let failed: { readonly row: StateMachineRow; readonly error: RaftError } | null = null;
    for (;;) {
      // Call `initial` first, so that a faulty definition does not create a state machine.
      const initialState = createInitialState(definition);
      const { row, commitIndex, isSnapshotNeeded } = await findOrCreate(access, name);
      if (row.version > version) throw upgradedError(row, version);
      // Entries that were missing stay missing, unless a newer snapshot has replaced them.
      if (failed?.row.id === row.id && loadedIndexOf(failed.row) === loadedIndexOf(row))
        throw failed.error;
      const limits = this.#limits;
      const replica = new StateMachineReplica({
        row,
        isSnapshotNeeded,
        definition,
        initialState,
        group,
        limits,
        options,
      });
      try {
        await replica.start(commitIndex, timeoutMs, signal);
        if (row.version === version) return replica;
        // This start was a trial, so that a definition that cannot load the state stops no other
        // replica. Start again after the upgrade, because an older replica may replace the snapshot
        // until then, and all replicas of this version must migrate the same one.
        replica.discard();
        await upgradeStateMachine(access, row.id, version);
      } catch (error) {
        failed = { row, error: asIncomplete(name, error) };
      }
    }
  }
}

/**
 * Returns the error to report if a start has failed for lack of entries and the table has not
 * changed since. Rethrows an error with any other cause.
 */
function asIncomplete(name: string, error: unknown): RaftError {
  if (isRaftError(error, "TRIMMED")) {
    const { requestedIndex, firstIndex } = error.details;
    const reason = `it needs the entries from index ${requestedIndex} on, but the log begins at index ${firstIndex}`;
    return incompleteError(name, reason);
  }
  if (isRaftError(error, "STATE_MACHINE_INCOMPLETE") || isRaftError(error, "STATE_MACHINE_DELETED"))
    return error;
  throw error;
}

/** Checks the functions of a definition, which may also be an instance of a class. */
export function checkDefinition(definition: StateMachine<object, never, unknown>): void {
  const isObject = typeof definition === "object" && definition !== null;
  const isInstance = isObject && Object.getPrototypeOf(definition) !== Object.prototype;
  const properties = definition as unknown as Readonly<Record<string, unknown>>;
  const known = Object.fromEntries(
    Object.keys(STATE_MACHINE_RULES).map((key) => [key, properties?.[key]]),
  );
  // Reject unknown properties of an object literal, because they are probably misspelled.
  checkOptions(isInstance ? known : definition, STATE_MACHINE_RULES, "definition");
  const canLoad = definition.restore !== undefined || definition.createLoader !== undefined;
  if ((definition.snapshot !== undefined) !== canLoad)
    throw new RaftError(
      "INVALID_ARGUMENT",
      "invalid argument: definition must have both snapshot and restore (or createLoader), or neither",
    );
}

/** Calls `initial`, and checks early that a snapshot of such a state is possible. */
function createInitialState<State extends object>(
  definition: StateMachine<State, never, unknown>,
): State {
  try {
    const state = checkState("initial()", definition.initial());
    if (definition.snapshot !== undefined) return state;
    // Use a copy, so that replicas do not share their state if `initial` returns a constant.
    return decodeValue(Buffer.from(encodeValue("state", state))) as State;
  } catch (cause) {
    const summary = `invalid argument: cannot create the initial state: ${messageOf(cause)}`;
    const advice =
      "Nothing was changed. The state must be an object of plain data, unless snapshot() and restore() convert it.";
    throw new RaftError("INVALID_ARGUMENT", summary, { advice, cause });
  }
}
