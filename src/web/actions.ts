/**
 * Validates and performs the actions of the page. Each is an ordinary client operation with the
 * user's key, so the cluster permits exactly what it permits on the command line. Only a restart
 * goes to the parent process instead.
 */

import { MAX_NODE_ID } from "../base/limits.ts";
import { messageOf } from "../base/text.ts";
import type { NodeId } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { RaftError } from "../client/errors.ts";
import type { ClusterStatus } from "../client/types.ts";
import type { Clock } from "../base/os/clock.ts";
import type { ParentLink } from "../service/child.ts";
import {
  type Action,
  type ActionResult,
  type EntriesRequest,
  MAX_REQUESTED_ENTRIES,
} from "./portable/api.ts";
import type { Collector } from "./collector.ts";

/** The number of characters of an appended entry that its events repeat. */
const MAX_EVENT_TEXT_CHARACTERS = 200;

/** Formats the results of actions, with commands to paste. The command line implements this. */
export interface ActionFormatter {
  /** Explains a failure, and says whether it is safe to retry. */
  readonly formatError: (error: RaftError) => string;
  /** Says how to start node `id` again. `status` is from before the node was stopped. */
  readonly formatRestartAdvice: (id: NodeId, status: ClusterStatus) => string;
}

/** The objects on which {@link performAction} works. */
export interface ActionDependencies {
  readonly client: Pick<RaftClient, "send" | "transferLeadership" | "status" | "stopNode">;
  readonly collector: Collector;
  readonly formatter: ActionFormatter;
  readonly clock: Clock;
  /** The connection to `raft up --local`, if that command serves the page. */
  readonly demo?: Pick<ParentLink, "announceStop" | "restartNode"> | undefined;
}

/** Returns the action that a parsed request body describes, or null if the body is invalid. */
export function parseAction(body: unknown): Action | null {
  if (typeof body !== "object" || body === null) return null;
  const { type, text, requestId, to, id, term, kill } = body as Record<string, unknown>;
  const isRequestId =
    requestId === undefined || (typeof requestId === "string" && requestId !== "");
  if (type === "append" && typeof text === "string" && isRequestId)
    return { type, text, requestId };
  if (type === "transfer" && isIntegerUpTo(to, MAX_NODE_ID)) return { type, to };
  if (type === "restart" && isIntegerUpTo(id, MAX_NODE_ID)) return { type, id };
  const isTerm = term === null || isIntegerUpTo(term, Number.MAX_SAFE_INTEGER);
  if (type === "stop" && isIntegerUpTo(id, MAX_NODE_ID) && isTerm && typeof kill === "boolean")
    return { type, id, term, kill };
  return null;
}

/** Returns the range of entries that a parsed request body names, or null if it is invalid. */
export function parseEntriesRequest(body: unknown): EntriesRequest | null {
  const { from, to } = (body ?? {}) as Record<string, unknown>;
  if (!isIntegerUpTo(to, Number.MAX_SAFE_INTEGER) || !isIntegerUpTo(from, to)) return null;
  return to - from < MAX_REQUESTED_ENTRIES ? { from, to } : null;
}

function isIntegerUpTo(value: unknown, max: number): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= max;
}

/** Performs an action. Reports a `RaftError` as a result, and rejects only because of a bug. */
export async function performAction(
  action: Action,
  dependencies: ActionDependencies,
): Promise<ActionResult> {
  const { client, collector, formatter } = dependencies;
  try {
    if (action.type === "append") return await append(action, dependencies);
    if (action.type === "stop") return await stopNode(action, dependencies);
    if (action.type === "restart") return await restartNode(action.id, dependencies);
    const { id, term, wasAlreadyLeader } = await client.transferLeadership(action.to);
    const when = wasAlreadyLeader ? "already" : "now";
    return { outcome: "done", message: `Node ${id} is ${when} the leader of term ${term}.` };
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    const outcome = error.code === "OUTCOME_UNKNOWN" ? "unknown" : "failed";
    return { outcome, message: formatter.formatError(error) };
  } finally {
    collector.refresh();
  }
}

async function append(
  { text: entry, requestId }: Extract<Action, { type: "append" }>,
  { client, collector, clock }: ActionDependencies,
): Promise<ActionResult> {
  const text = entry.slice(0, MAX_EVENT_TEXT_CHARACTERS);
  collector.record({ type: "request", text, timeMs: clock.monotonicMs() });
  const response = () => ({ type: "response", text, timeMs: clock.monotonicMs() }) as const;
  try {
    const { index, term, persistedOn, tookMs, duplicate } = await client.send(entry, { requestId });
    collector.record({ ...response(), index, result: { term, persistedOn, tookMs } });
    const message = duplicate
      ? `Entry ${index} was already committed in term ${term}, so nothing was added.`
      : `Entry ${index} was committed in term ${term}.`;
    return { outcome: "done", message };
  } catch (error) {
    const hasFailed = error instanceof RaftError && error.code !== "OUTCOME_UNKNOWN";
    const [reason] = messageOf(error).split("\n");
    collector.record({ ...response(), index: null, hasFailed, error: reason });
    throw error;
  }
}

async function restartNode(id: NodeId, { demo }: ActionDependencies): Promise<ActionResult> {
  const failure =
    (await demo?.restartNode(id)) ?? "only the page of raft up --local can start a node";
  if (failure === "") return { outcome: "done", message: `Restarted node ${id}.` };
  return { outcome: "failed", message: `Node ${id} was not restarted: ${failure}` };
}

async function stopNode(
  { id, term, kill }: Extract<Action, { type: "stop" }>,
  { client, collector, formatter, demo }: ActionDependencies,
): Promise<ActionResult> {
  const status = await client.status();
  const refuse = (reason: string): ActionResult => ({
    outcome: "failed",
    message: `No node was stopped, because node ${id} ${reason}.`,
  });
  if (!status.nodes.some((row) => row.id === id)) return refuse("is not in the cluster");
  if (term === null && status.leader === id) return refuse("has become the leader");
  if (term !== null && (status.leader !== id || status.term !== term))
    return refuse(`is no longer the leader of term ${term}`);
  demo?.announceStop(id);
  // Address the node by its ID. `stopLeader` would stop a successor that is elected meanwhile.
  await collector.observeStop(id, kill, () => client.stopNode(id, { kill }));
  const restart = formatter.formatRestartAdvice(id, status);
  return { outcome: "done", message: `${kill ? "Killed" : "Stopped"} node ${id}.\n${restart}` };
}
