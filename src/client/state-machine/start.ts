/** Checks the arguments of `RaftClient.replicate`, and starts a replica at the right position. */

import { assert } from "../../base/assert.ts";
import type { ClusterId, LogIndex } from "../../base/types.ts";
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
import { beyondLogError, otherClusterError } from "./errors.ts";
import { type ReadPages, ReplicaLog } from "./replica-log.ts";
import { StateMachineReplica } from "./replica.ts";
import type { ReplicateOptions, SavedState, StateMachine } from "./types.ts";

const STATE_RULE: Rule = {
  expected: "an object that apply() can mutate, such as { value: 0 }",
  accepts: (value) => typeof value === "object" && value !== null && !("then" in value),
};

const DEFINITION_RULE = objectWith("an object with the functions initial and apply", {
  initial: RULES.function,
  apply: RULES.function,
});

const OPTION_RULES: Rules<ReplicateOptions<object>> = {
  from: integerBetween(1),
  saved: objectWith("an object with the state and the position that read() has passed on", {
    state: STATE_RULE,
    position: objectWith("a position", { clusterId: RULES.id, index: RULES.index }),
  }),
  ...CALL_OPTION_RULES,
};

/** The states that replicas have mutated, and that therefore no longer match their positions. */
const usedStates = new WeakSet<object>();

const UNUSED_STATE_RULE: Rule = {
  expected: "a newly loaded state, and not one that an earlier replica has mutated",
  accepts: (value) => !usedStates.has(value as object),
};

/** Implements `RaftClient.replicate`. */
export async function startReplica<State extends object, Command, Result>(
  group: SessionGroup,
  readPages: ReadPages,
  name: string,
  definition: StateMachine<State, Command, Result>,
  options: ReplicateOptions<State>,
): Promise<StateMachineReplica<State, Command, Result>> {
  // The name begins each entry, so it follows the rule of cluster names, which have no spaces.
  checkArgument("name", name, RULES.clusterName);
  checkArgument("definition", definition, DEFINITION_RULE);
  checkOptions(options, OPTION_RULES);
  const { saved, from = 1 } = options;
  const state = saved?.state ?? definition.initial();
  checkArgument("the result of initial()", state, STATE_RULE);

  const log = new ReplicaLog(name, group, readPages);
  const limit = log.timeLimit(options);
  let replica: StateMachineReplica<State, Command, Result> | undefined;
  try {
    const commitIndex = await log.readIndex(limit);
    group.rpc.throwIfClosed();
    // A client never changes its cluster, so the replica cannot continue across a restore either.
    const { clusterId } = group.rpc.tracker.binding;
    assert(clusterId !== null, "a client has a read index, but no cluster");
    const start = { state, position: saved?.position ?? { clusterId, index: from - 1 } };
    checkPosition(name, start, clusterId, commitIndex);
    checkArgument(
      saved ? "options.saved.state" : "the result of initial()",
      state,
      UNUSED_STATE_RULE,
    );
    usedStates.add(state);
    replica = new StateMachineReplica(name, definition, start, log);
    await replica.catchUp(commitIndex, { ...limit, deadlineMs: Infinity });
    return replica;
  } catch (error) {
    replica?.close();
    log.close(error as Error);
    throw error;
  }
}

/** Throws unless the position is part of the log of the cluster `clusterId`. */
function checkPosition(
  name: string,
  { position }: SavedState<object>,
  clusterId: ClusterId,
  commitIndex: LogIndex,
): void {
  if (position.clusterId !== clusterId)
    throw otherClusterError(name, position.clusterId, clusterId);
  if (position.index > commitIndex) throw beyondLogError(name, position.index + 1, commitIndex);
}
