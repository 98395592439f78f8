/**
 * Lists, creates, upgrades and deletes state machines on the leader. Their commands and snapshots
 * do not pass through this file, because they are appends (append-queue.ts).
 *
 * The response to a request for a change only says that the leader has dealt with it. A
 * request that would have no effect, such as a retry, therefore needs no special response. After a
 * create request, the client learns the result by listing the table, which is linearizable.
 */

import { encode } from "../../base/schema.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { RECORD_KIND } from "../../protocol/record.ts";
import type { StateMachineRequest } from "../../protocol/requests.ts";
import type { Response } from "../../protocol/responses.ts";
import {
  applyStateMachineChange,
  lastIncludedIndexOf,
  type StateMachineChange,
  stateMachineChange,
  type StateMachineRow,
  type StateMachineStatus,
} from "../../protocol/state-machines.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { Respond } from "../responses.ts";
import {
  type AppendInternal,
  immediateRejection,
  type PendingResponse,
} from "./internal-entries.ts";
import type { ReadQueue } from "./read-queue.ts";
import { copiedBytesAfter } from "./state-machine-space.ts";

const DONE: Response = { type: "done", text: "", configuration: null };

/** The dependencies of `StateMachineManager`. */
export interface StateMachineManagerDependencies {
  readonly core: Pick<Core, "commitIndex">;
  readonly log: Pick<
    LogStore,
    "lastIndex" | "acceptsEntries" | "state" | "closedSegments" | "recordBytes" | "copiedBytes"
  >;
  readonly reads: Pick<ReadQueue, "handleRequest">;
  readonly trimmer: { readonly snapshotNeededId: LogIndex | null };
  readonly append: AppendInternal;
}

/** Serves the requests that read or change the table of state machines. Only the leader uses it. */
export class StateMachineManager {
  readonly #deps: StateMachineManagerDependencies;

  constructor(deps: StateMachineManagerDependencies) {
    this.#deps = deps;
  }

  /** Responds with the committed table, once a quorum has confirmed this leader (thesis §6.4). */
  handleListRequest(respond: Respond, nowMs: MonotonicMs): void {
    const onReadIndex: Respond = (response) =>
      respond(response.type === "readIndex" ? this.#listCommitted() : response);
    this.#deps.reads.handleRequest(null, onReadIndex, nowMs);
  }

  /** Appends the record of a change, unless it would have no effect at the end of the log. */
  handleChangeRequest(
    request: Exclude<StateMachineRequest, { type: "listStateMachines" }>,
  ): PendingResponse {
    if (request.type === "deleteStateMachine") return this.#handleDeleteRequest(request.id);
    if (request.type === "upgradeStateMachine")
      return this.#append({ ...request, type: "upgrade" });
    return this.#append({ ...request, type: "create" });
  }

  /**
   * Appends a delete record, unless no state machine has the ID at the end of the log. This works
   * on a full disk, because the state machine may be what keeps the log from being trimmed.
   */
  #handleDeleteRequest(id: number): PendingResponse {
    // The client has seen this ID committed. If the log ends before it, this node has been deposed
    // without noticing, and must not conclude that the state machine is already deleted.
    if (id > this.#deps.log.lastIndex) return immediateRejection("busy");
    return this.#append({ type: "delete", id });
  }

  #append(change: StateMachineChange): PendingResponse {
    const { log, append } = this.#deps;
    const table = log.state.summary.stateMachines;
    const hasEffect = applyStateMachineChange(table, change, log.lastIndex + 1, 0) !== table;
    // Wait for the end of the log, because the entry that made this request redundant may not be
    // committed yet.
    if (!hasEffect) return { index: log.lastIndex, response: DONE };
    if (change.type !== "delete" && !log.acceptsEntries) return immediateRejection("disk full");
    const index = append(RECORD_KIND[change.type], encode(stateMachineChange, change));
    return index === null ? immediateRejection("busy") : { index, response: DONE };
  }

  #listCommitted(): Response {
    const { core, log, trimmer } = this.#deps;
    const { commitIndex } = core;
    const rows = stateMachinesAt(commitIndex, log);
    return { type: "stateMachines", rows, commitIndex, snapshotNeededId: trimmer.snapshotNeededId };
  }
}

/** Returns the state machines as of `commitIndex`, with the size of the log that each retains. */
export function stateMachinesAt(
  commitIndex: LogIndex,
  log: Pick<LogStore, "state" | "closedSegments" | "recordBytes" | "copiedBytes">,
): StateMachineStatus[] {
  const { rows } = log.state.summaryAt(commitIndex).stateMachines;
  return rows.map((row) => ({ ...row, retainedBytes: retainedBytesOf(row, log) }));
}

/** Returns the size of the records in all segments that a state machine needs, without copies. */
export function retainedBytesOf(
  row: StateMachineRow,
  log: Pick<LogStore, "state" | "closedSegments" | "recordBytes" | "copiedBytes">,
): number {
  const deletable = log.closedSegments.filter(
    ({ lastIndex }) => lastIndex <= lastIncludedIndexOf(row),
  );
  const neededBytes = deletable.reduce(
    (bytes, { recordBytes }) => bytes - recordBytes,
    log.recordBytes,
  );
  return Math.max(0, neededBytes - copiedBytesAfter(row, log));
}
