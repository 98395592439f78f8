/** Reads and changes the cluster's table of state machines. */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { StateMachineRequest } from "../../protocol/requests.ts";
import {
  MAX_STATE_MACHINES,
  RESERVED_NAME,
  RESERVED_NAME_REASON,
  type StateMachineStatus,
} from "../../protocol/state-machines.ts";
import type { ResponseTo, TimeLimit } from "../call.ts";
import { RaftError, RETRY_WILL_FAIL } from "../errors.ts";
import type { RpcClient } from "../rpc.ts";
import { tooManyError } from "./errors.ts";

/** The dependencies and options with which the functions in this file send requests. */
export interface TableAccess {
  readonly rpc: RpcClient;
  /** Returns the deadline or the time limit of a request that starts now. */
  readonly limit: () => MonotonicMs | TimeLimit;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Keeps a program from changing the key-value store by using its name by mistake.
 *
 * @throws {RaftError} `INVALID_ARGUMENT` if the name is reserved and the caller has not allowed it.
 */
export function checkNotReserved(name: string, isAllowed = false): void {
  if (name !== RESERVED_NAME || isAllowed) return;
  throw new RaftError("INVALID_ARGUMENT", `invalid argument: ${RESERVED_NAME_REASON}`, {
    advice:
      "Nothing was changed. Choose another name. To use the store, see 'raft help kv use-it-from-nodejs-or-bun'.",
  });
}

/** Returns the committed table, linearizably. */
export async function listStateMachines(
  access: TableAccess,
): Promise<readonly StateMachineStatus[]> {
  return (await request(access, { type: "listStateMachines" })).rows;
}

/** The row of a state machine, and the state of the leader when it read that row. */
export interface FoundRow {
  readonly row: StateMachineStatus;
  readonly commitIndex: LogIndex;
  /** Whether the leader asks the replicas of this state machine for a snapshot. */
  readonly isSnapshotNeeded: boolean;
}

/**
 * Returns the row of a state machine, which it creates if necessary.
 *
 * @throws {RaftError} `TOO_MANY_STATE_MACHINES`.
 */
export async function findOrCreate(access: TableAccess, name: string): Promise<FoundRow> {
  for (;;) {
    const { rows, commitIndex, snapshotNeededId } = await request(access, {
      type: "listStateMachines",
    });
    const row = rows.find((each) => each.name === name);
    if (row !== undefined)
      return { row, commitIndex, isSnapshotNeeded: snapshotNeededId === row.id };
    const names = rows.map((each) => each.name);
    if (rows.length >= MAX_STATE_MACHINES) throw tooManyError(name, names);
    await request(access, { type: "createStateMachine", name });
  }
}

/** Raises the version of a state machine, unless it is already as high or has been deleted. */
export async function upgradeStateMachine(
  access: TableAccess,
  id: LogIndex,
  version: number,
): Promise<void> {
  await request(access, { type: "upgradeStateMachine", id, version });
}

/**
 * Deletes a state machine, and returns its last row.
 *
 * @param changeLimit - Returns the time limit of the deletion itself, after the row has been found.
 * @param expectedId - The ID that the state machine must have, or undefined to accept any.
 * @throws {RaftError} `STATE_MACHINE_NOT_FOUND`, `PERMISSION_DENIED` or `OUTCOME_UNKNOWN`.
 */
export async function deleteStateMachine(
  access: TableAccess,
  changeLimit: () => TimeLimit,
  name: string,
  expectedId?: LogIndex,
): Promise<StateMachineStatus> {
  const row = (await listStateMachines(access)).find((each) => each.name === name);
  if (row === undefined) throw notFoundError(name);
  if (expectedId !== undefined && row.id !== expectedId)
    throw new RaftError(
      "STATE_MACHINE_NOT_FOUND",
      `the name "${name}" now belongs to the state machine with ID ${row.id}, not ID ${expectedId}`,
      { advice: "Nothing was changed. Check whether you also want to delete that state machine." },
    );
  // The request has the ID, so a delayed attempt cannot delete a later state machine of that name.
  await request(
    { ...access, limit: changeLimit },
    { type: "deleteStateMachine", id: row.id, name },
  );
  return row;
}

function request<R extends StateMachineRequest>(
  { rpc, limit, signal }: TableAccess,
  body: R,
): Promise<ResponseTo<R>> {
  return rpc.request(body, "leader", limit(), { signal });
}

function notFoundError(name: string): RaftError {
  return new RaftError("STATE_MACHINE_NOT_FOUND", `there is no state machine named "${name}"`, {
    advice: RETRY_WILL_FAIL,
  });
}
