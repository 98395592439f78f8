/** Implements `raft kv watch`, which continues where it stopped if the connection is lost. */

import type { Readable } from "node:stream";
import { printable, printableJson } from "../../base/text.ts";
import { type Clock, sleep } from "../../os/clock.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT, type ExitCode } from "../exit-codes.ts";
import { callServer, type KvServer, NO_LEADER, readJson, sendRequest } from "./connection.ts";
import type { FindServer } from "./find-server.ts";
import {
  fieldJson,
  formatField,
  type HeaderJson,
  type KeyValueJson,
  keyValueJson,
  rangeOf,
} from "./keys.ts";
import type { KvRequest } from "./request.ts";

const RECONNECT_DELAY_MS = 200;
/** The interval at which a watch checks that its server still responds. */
const PROBE_INTERVAL_MS = 2_000;
const CONNECTION_LOST = "The connection to the etcd server was lost. Waiting for a server.";

interface EventJson {
  readonly type?: "PUT" | "DELETE";
  readonly kv: KeyValueJson;
}

/** One message of a watch. It holds whole revisions, because the watch asks for no fragments. */
interface WatchJson {
  readonly header: HeaderJson;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compact_revision?: string;
  readonly cancel_reason?: string;
  readonly events?: readonly EventJson[];
}

/** One line of the response. A line with an error is the last. */
interface WatchLine {
  readonly result?: WatchJson;
  readonly error?: { readonly message?: string };
}

/**
 * Prints the changes to a key or a prefix until the requested count is reached, if there is one.
 *
 * @throws {CommandError} If there is no server at the start, or if events would be missed.
 */
export async function watchKeys(
  request: KvRequest,
  findServer: FindServer,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal, clock } = context;
  const range = rangeOf(request.key, request.isPrefix);
  let server: KvServer | null = await findServer();
  // Start with a linearizable read, which fails if the cluster is unavailable, and which keeps a
  // lagging server from reporting changes that were made before this command started.
  const query = { ...range, count_only: true };
  const { header } = await callServer<{ header: HeaderJson }>(server, "kv/range", query, context);
  let nextRevision = request.fromRevision ?? Number(header.revision) + 1;
  if (terminal.stderrIsTerminal)
    terminal.printMessage(`Watching from revision ${nextRevision}. Press Ctrl-C to stop.`);
  let isConnected = true;
  const onInterrupted = (text: string): void => {
    if (isConnected) terminal.printMessage(text);
    isConnected = false;
  };
  let remaining = request.count ?? Infinity;
  for (;;) {
    const create = { ...range, start_revision: nextRevision, progress_notify: true };
    const messages = server === null ? [] : openWatch(server, create, context, onInterrupted);
    for await (const message of messages) {
      throwIfIncomplete(message, header, nextRevision);
      if (!isConnected) terminal.printMessage(`Resumed at revision ${nextRevision}.`);
      isConnected = true;
      if (message.created === true) continue;
      const events = message.events?.slice(0, remaining) ?? [];
      await terminal.writeOutput(
        events.map((event) => `${formatEvent(event, request)}\n`).join(""),
      );
      remaining -= events.length;
      if (remaining === 0) return 0;
      // A message without events reports that the watch has reached the revision in its header.
      const reached = Number(events.at(-1)?.kv.mod_revision ?? message.header.revision);
      nextRevision = Math.max(nextRevision, reached + 1);
    }
    onInterrupted(CONNECTION_LOST);
    await sleep(clock, RECONNECT_DELAY_MS);
    server = await findServer().catch((error: unknown) => {
      if (error instanceof CommandError) return null;
      throw error;
    });
  }
}

/**
 * Yields the messages of one watch, until the connection fails or ends.
 *
 * @param onInterrupted - Receives a message for the user if the cause of the end is known.
 */
async function* openWatch(
  server: KvServer,
  create: object,
  { clock, signal }: CommandContext,
  onInterrupted: (text: string) => void,
): AsyncGenerator<WatchJson> {
  const ended = new AbortController();
  const abort = AbortSignal.any([signal, ended.signal]);
  void untilUnresponsive(server, clock, abort).then(() => ended.abort());
  try {
    // Without this header, a server that is cut off would keep the watch open and send no events.
    const headers = { "grpc-metadata-hasleader": "true" };
    const body = { create_request: create };
    const response = await sendRequest(server.port, "/v3/watch", body, abort, headers);
    for await (const line of completeLines(response)) {
      const { result, error } = JSON.parse(line) as WatchLine;
      if (error?.message === NO_LEADER)
        onInterrupted("The etcd server cannot reach a leader of the cluster. Waiting for one.");
      if (result === undefined) return;
      yield result;
    }
  } catch {
    // The caller connects again after any failure but Ctrl-C.
    signal.throwIfAborted();
    if (ended.signal.aborted)
      onInterrupted("The etcd server does not respond. Waiting for a server.");
  } finally {
    ended.abort();
  }
}

/**
 * Resolves when a request to the server times out, or when `signal` is aborted. A frozen server
 * keeps its connections open, so its watches look like those of keys that do not change.
 */
async function untilUnresponsive(
  { port, timeoutMs }: KvServer,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  for (;;) {
    await sleep(clock, PROBE_INTERVAL_MS, signal);
    if (signal.aborted) return;
    const timeout = AbortSignal.timeout(timeoutMs);
    try {
      await readJson(await sendRequest(port, "/raft", null, timeout));
    } catch {
      // If the server has exited, the watch's own connection shows that.
      if (timeout.aborted) return;
    }
  }
}

/** Yields the lines of a response, except for a last line that was cut off. */
async function* completeLines(response: Readable): AsyncGenerator<string> {
  let rest = "";
  for await (const chunk of response.setEncoding("utf8") as AsyncIterable<string>) {
    const lines = chunk.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    yield* lines;
  }
}

function throwIfIncomplete(message: WatchJson, first: HeaderJson, nextRevision: number): void {
  const remedy = "Read the current keys with 'raft kv get', then start a new watch.";
  const oldest = Number(message.compact_revision ?? 0);
  if ((message.header.cluster_id ?? first.cluster_id) !== first.cluster_id)
    throw new CommandError(
      `cannot continue the watch, because the store has been replaced\nThe cluster was restored or recovered, or the state machine "etcd" was deleted. ${remedy}`,
      EXIT.rejected,
      { code: "STORE_REPLACED" },
    );
  if (oldest > 0)
    throw new CommandError(
      `cannot watch from revision ${nextRevision}: the history before revision ${oldest} has been compacted\n${remedy}`,
      EXIT.rejected,
      { code: "COMPACTED", oldestRevision: oldest },
    );
  if (message.canceled === true)
    throw new CommandError(
      `the etcd server canceled the watch: ${printable(message.cancel_reason ?? "it gave no reason")}`,
      EXIT.rejected,
      { code: "REJECTED" },
    );
}

function formatEvent({ type, kv }: EventJson, { format }: KvRequest): string {
  const revision = Number(kv.mod_revision);
  if (type === "DELETE")
    return format === "json"
      ? printableJson({ type: "delete", ...fieldJson("key", kv.key), revision })
      : `${revision}\tdelete\t${formatField(kv.key)}`;
  return format === "json"
    ? printableJson({ type: "put", ...keyValueJson(kv) })
    : `${revision}\tput\t${formatField(kv.key)}\t${formatField(kv.value)}`;
}
