/** Checks the arguments of `RaftClient.replicate`, and starts a replica at the right index. */

import { assert } from "../../base/assert.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { LogIndex } from "../../base/types.ts";
import { lineageOf } from "../../formats/snapshot-head.ts";
import { isRaftError } from "../errors.ts";
import { CALL_OPTION_RULES } from "../options.ts";
import type { SessionGroup } from "../session-group.ts";
import {
  checkArgument,
  checkOptions,
  integerBetween,
  objectWith,
  type Rule,
  RULES,
  type Rules,
} from "../validation.ts";
import {
  beyondLogError,
  restoreFailedError,
  snapshotTrimmedError,
  unusableSnapshotError,
} from "./errors.ts";
import { type ReadPages, ReplicaLog } from "./replica-log.ts";
import { type StartingPoint, StateMachineReplica } from "./replica.ts";
import { type LoadedSnapshot, type SnapshotClient, SnapshotStore } from "./snapshot-store.ts";
import { requireSynchronous } from "./synchronous.ts";
import type { ReplicateOptions, SnapshotData, StateMachine } from "./types.ts";

const STATE_RULE: Rule = {
  expected: "an object that apply() can mutate, such as { value: 0 }",
  accepts: (value) => typeof value === "object" && value !== null && !("then" in value),
};

const DEFINITION_RULE = objectWith("an object with the functions initial and apply", {
  initial: RULES.function,
  apply: RULES.function,
});

const PAIRED_FUNCTION_RULE: Rule = {
  ...RULES.function,
  expected: "a function, because a definition needs both snapshot and restore, or neither",
};

const OPTION_RULES: Rules<ReplicateOptions> = { from: integerBetween(1), ...CALL_OPTION_RULES };

/** The states that replicas have mutated, and that therefore no longer match their indexes. */
const usedStates = new WeakSet<object>();

const UNUSED_STATE_RULE: Rule = {
  expected: "a new state, and not one that an earlier replica has mutated",
  accepts: (value) => !usedStates.has(value as object),
};

/** The parts of a client that a replica uses. */
interface ReplicaDependencies {
  readonly group: SessionGroup;
  readonly readPages: ReadPages;
  readonly client: SnapshotClient;
}

/** Implements `RaftClient.replicate`. */
export async function startReplica<State extends object, Command, Result>(
  dependencies: ReplicaDependencies,
  name: string,
  definition: StateMachine<State, Command, Result, SnapshotData>,
  options: ReplicateOptions,
): Promise<StateMachineReplica<State, Command, Result>> {
  // The name begins each entry, so it follows the rule of cluster names, which have no spaces.
  checkArgument("name", name, RULES.clusterName);
  checkArgument("definition", definition, DEFINITION_RULE);
  const hasSnapshots = definition.snapshot !== undefined || definition.restore !== undefined;
  for (const method of hasSnapshots ? (["snapshot", "restore"] as const) : [])
    checkArgument(`definition.${method}`, definition[method], PAIRED_FUNCTION_RULE);
  checkOptions(options, OPTION_RULES);
  const { group, readPages, client } = dependencies;
  const { from = 1, ...callOptions } = options;

  const log = new ReplicaLog(name, group, readPages);
  let store: SnapshotStore | null = null;
  let replica: StateMachineReplica<State, Command, Result> | undefined;
  try {
    let commitIndex = await log.readIndex(log.timeLimit(options));
    if (from - 1 > commitIndex) throw beyondLogError(name, from, commitIndex);
    group.rpc.throwIfClosed();
    if (hasSnapshots) store = openStore(name, client, log.clock);
    const loaded = store && (await store.load(callOptions));
    if (loaded !== null) {
      // The snapshot may have been saved after the first request.
      commitIndex = await log.readIndex(log.timeLimit(options));
      if (loaded.head.index > commitIndex)
        throw unusableSnapshotError(name, "it is ahead of the log of this cluster");
      group.rpc.throwIfClosed();
    }
    const start = createStartingPoint(name, definition, loaded, from);
    replica = new StateMachineReplica(name, definition, start, log, store);
    await replica.catchUp(commitIndex, { ...log.timeLimit(options), deadlineMs: Infinity });
    if (await replica.startSaving(callOptions)) return replica;
    replica.close();
  } catch (error) {
    replica?.close();
    log.close(error as Error);
    if (store === null || !isRaftError(error, "TRIMMED")) throw error;
    // Another replica may have saved a later snapshot, and a trim may have followed it, while this
    // one was starting.
    const { head } = await store.readHead(callOptions);
    if (head === null) throw error;
    if (head.index < error.details.requestedIndex)
      throw snapshotTrimmedError(name, head.index, error.details);
  }
  return startReplica(dependencies, name, definition, options);
}

/** Returns the snapshots of a state machine. The client must just have received a response. */
function openStore(name: string, client: SnapshotClient, clock: Clock): SnapshotStore {
  const { bootstrapRecord } = client;
  assert(bootstrapRecord !== null, "a client has a read index, but no cluster");
  return new SnapshotStore(name, client, lineageOf(bootstrapRecord), clock);
}

/** Restores the snapshot, or creates the initial state if there is none. */
function createStartingPoint<State extends object>(
  name: string,
  definition: StateMachine<State, never, unknown, SnapshotData>,
  loaded: LoadedSnapshot | null,
  from: LogIndex,
): StartingPoint<State> {
  let state: State;
  try {
    state =
      loaded === null
        ? definition.initial()
        : requireSynchronous("restore", definition.restore!(loaded.snapshot));
  } catch (error) {
    throw loaded === null ? error : restoreFailedError(name, error);
  }
  const source = `the result of ${loaded === null ? "initial" : "restore"}()`;
  checkArgument(source, state, STATE_RULE);
  checkArgument(source, state, UNUSED_STATE_RULE);
  usedStates.add(state);
  return { state, index: loaded?.head.index ?? from - 1, head: loaded?.head ?? null };
}
