/** Finds, creates and deletes the key-value store in the nodes' table of state machines. */

import type { MonotonicMs } from "../../base/types.ts";
import type { StateMachineRequest } from "../../protocol/requests.ts";
import { RESERVED_NAME, type StateMachineStatus } from "../../protocol/state-machines.ts";
import type { ResponseTo, TimeLimit } from "../call.ts";
import type { RpcClient } from "../rpc.ts";

/** The dependencies and options with which the functions in this file send requests. */
export interface TableAccess {
  readonly rpc: RpcClient;
  /** Returns the deadline or the time limit of a request that starts now. */
  readonly limit: () => MonotonicMs | TimeLimit;
  readonly signal?: AbortSignal | undefined;
}

/** Returns the committed table, linearizably. */
export async function listStateMachines(
  access: TableAccess,
): Promise<readonly StateMachineStatus[]> {
  return (await request(access, { type: "listStateMachines" })).rows;
}

/** Creates the store, unless it exists. */
export async function createStore(access: TableAccess): Promise<void> {
  await request(access, { type: "createStateMachine", name: RESERVED_NAME });
}

/**
 * Deletes the store. Returns false if there is none.
 *
 * @param changeLimit - Returns the time limit of the deletion itself, after the row has been found.
 * @throws {RaftError} `PERMISSION_DENIED` or `OUTCOME_UNKNOWN`.
 */
export async function deleteStore(
  access: TableAccess,
  changeLimit: () => TimeLimit,
): Promise<boolean> {
  const row = (await listStateMachines(access)).find(({ name }) => name === RESERVED_NAME);
  if (row === undefined) return false;
  // The request has the ID, so a delayed attempt cannot delete a later store.
  await request(
    { ...access, limit: changeLimit },
    { type: "deleteStateMachine", id: row.id, name: row.name },
  );
  return true;
}

function request<R extends StateMachineRequest>(
  { rpc, limit, signal }: TableAccess,
  body: R,
): Promise<ResponseTo<R>> {
  return rpc.request(body, "leader", limit(), { signal });
}
