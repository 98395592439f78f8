/** Calls the JSON API of a local etcd server, and converts its failures to exit codes. */

import { type IncomingMessage, request as httpRequest } from "node:http";
import { printable } from "../../base/text.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice } from "../../diagnostics/format.ts";
import { sleep } from "../../os/clock.ts";
import { orNull } from "../../os/disk.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/** The delay before repeating a request that the server has refused for lack of a leader. */
const RETRY_DELAY_MS = 100;
/** No attempt begins this close to the timeout, which could turn it into an unknown outcome. */
const MIN_ATTEMPT_MS = 1_000;
/** The time after the timeout in which the server can still report why the request has failed. */
const RESPONSE_GRACE_MS = 2_000;

/** The gRPC status codes with which the server rejects a request that can never succeed. */
const REJECTIONS: ReadonlySet<number> = new Set([3, 5, 7, 8, 9, 11, 12]);
/** The texts with which the server refuses a request for now, without applying it. */
export const NO_LEADER = "etcdserver: no leader";
const BUSY = "etcdserver: too many requests";
const NO_SPACE = "etcdserver: mvcc: database space exceeded";
const LEASE_NOT_FOUND = "etcdserver: requested lease not found";
/** The start of the text with which a server that cannot load the store gives the reason. */
const BLOCKED_PREFIX = "raft: ";

/** A server, and the settings for calling it. */
export interface KvServer {
  readonly port: number;
  readonly timeoutMs: number;
  readonly suggestions: CommandSuggestions;
}

/** The body of a failed call. */
interface FailureJson {
  readonly code?: number;
  readonly message?: string;
}

/**
 * Sends one request on a new connection, and resolves when the response begins. The request is a
 * POST if it has a body. `signal` also aborts the reading of the response.
 */
export function sendRequest(
  port: number,
  path: string,
  body: object | null,
  signal: AbortSignal,
  headers: Readonly<Record<string, string>> = {},
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const method = body === null ? "GET" : "POST";
    httpRequest({ host: "127.0.0.1", port, path, method, headers, signal, agent: false }, resolve)
      .on("error", reject)
      .end(body === null ? undefined : JSON.stringify(body));
  });
}

/** Reads the body of a response. Returns null if it is not JSON or is longer than `maxBytes`. */
export async function readJson(response: IncomingMessage, maxBytes = Infinity): Promise<unknown> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > maxBytes) return null;
    chunks.push(chunk);
  }
  return orNull((): unknown => JSON.parse(Buffer.concat(chunks).toString()));
}

/**
 * Calls a method, such as "kv/range". Repeats the call while the cluster has no leader.
 *
 * @param checkCommand - For a write, the command that shows whether it took effect.
 * @throws {CommandError} With exit code 5 if a write may have taken effect.
 */
export async function callServer<Response>(
  server: KvServer,
  method: string,
  request: object,
  { clock, signal }: CommandContext,
  checkCommand: string | null = null,
): Promise<Response> {
  const { port, timeoutMs } = server;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const timeout = AbortSignal.timeout(timeoutMs + RESPONSE_GRACE_MS);
  const abort = AbortSignal.any([signal, timeout]);
  for (;;) {
    signal.throwIfAborted();
    let failure: FailureJson;
    try {
      const serverMs = Math.max(1, Math.ceil(deadlineMs - clock.monotonicMs()));
      // Without the first header, the server reports a missing leader as a timeout.
      const headers = { "grpc-metadata-hasleader": "true", "grpc-timeout": `${serverMs}m` };
      const response = await sendRequest(port, `/v3/${method}`, request, abort, headers);
      const body = await readJson(response);
      if (response.statusCode === 200 && body !== null) return body as Response;
      failure = body ?? {};
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ECONNREFUSED")
        throw notAppliedError(`the etcd server on port ${port} has stopped`, server);
      if (signal.aborted && checkCommand === null) throw error;
      const reason = signal.aborted
        ? "the command was interrupted"
        : timeout.aborted
          ? `the etcd server on port ${port} did not respond in time`
          : `the connection to the etcd server on port ${port} was lost`;
      throw unansweredError(reason, server, checkCommand);
    }
    const hasTime = clock.monotonicMs() + MIN_ATTEMPT_MS < deadlineMs;
    if (failure.message !== NO_LEADER || !hasTime)
      throw explainFailure(failure, server, checkCommand);
    await sleep(clock, RETRY_DELAY_MS, signal);
  }
}

function explainFailure(
  { code = 0, message = "the response is not valid" }: FailureJson,
  server: KvServer,
  checkCommand: string | null,
): CommandError {
  if (message === NO_LEADER)
    return notAppliedError("the etcd server cannot reach a leader of the cluster", server);
  if (message === BUSY) return notAppliedError("the etcd server is overloaded", server);
  if (message === LEASE_NOT_FOUND)
    return notAppliedError("the time to live ended before the key was written", server);
  const reason = message
    .replace(/^(etcdserver|raft): (mvcc: )?/, "")
    .split("\n")
    .map(printable)
    .join("\n");
  if (!REJECTIONS.has(code) && !message.startsWith(BLOCKED_PREFIX))
    return unansweredError(`the etcd server reports: ${reason}`, server, checkCommand);
  const remedy =
    message === NO_SPACE
      ? advice(
          "Nothing was changed. Either the store is full and you must delete some keys, or the nodes' disks are full. To check the disks:",
          server.suggestions.command("status"),
        )
      : "Nothing was changed.";
  const text = `the etcd server rejected the request: ${reason}\n${remedy}`;
  return new CommandError(text, EXIT.rejected, { code: "REJECTED" });
}

function notAppliedError(reason: string, { suggestions }: KvServer): CommandError {
  const remedy = advice(
    "Nothing was changed. It is safe to retry. To check the cluster:",
    suggestions.command("status"),
  );
  return new CommandError(`${reason}\n${remedy}`, EXIT.notApplied, { code: "NOT_APPLIED" });
}

/** Returns the error for a request that the server may have received. */
function unansweredError(
  reason: string,
  server: KvServer,
  checkCommand: string | null,
): CommandError {
  if (checkCommand === null) return notAppliedError(reason, server);
  const message = advice(
    `the outcome is unknown, because ${reason}\nThe change may have been applied, or may still be applied later. To check:`,
    checkCommand,
  );
  return new CommandError(message, EXIT.outcomeUnknown, { code: "OUTCOME_UNKNOWN" });
}
