/** Implements `raft kv put`, `get`, `delete` and `defrag`. */

import { printableJson, quoted, shellQuote } from "../../base/text.ts";
import { formatCount } from "../../diagnostics/format.ts";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import type { CommandContext } from "../command.ts";
import { confirmAction } from "../confirmation.ts";
import { CommandError, EXIT, type ExitCode } from "../exit-codes.ts";
import { callServer, type KvServer } from "./connection.ts";
import type { FindServer } from "./find-server.ts";
import {
  formatField,
  fromBase64,
  type HeaderJson,
  type KeyValueJson,
  keyValueJson,
  rangeOf,
  toBase64,
} from "./keys.ts";
import type { Condition, KvRequest } from "./request.ts";

/** The server's limit for a whole request. A longer input is not read to its end. */
const MAX_VALUE_BYTES = 1_000_000;
/** The maximum number of terminal columns of a value that an error message repeats. */
const MAX_ECHO_COLUMNS = 60;
/** The prefixes that an unset shell variable produces, and that usually select every key. */
const DANGEROUS_PREFIXES = ["", "/"];

interface RangeJson {
  readonly header: HeaderJson;
  readonly kvs?: readonly KeyValueJson[];
  readonly count?: string;
}

interface TxnJson {
  readonly header: HeaderJson;
  readonly succeeded?: boolean;
  readonly responses: readonly {
    readonly response_range?: RangeJson;
    readonly response_delete_range?: { readonly deleted?: string };
  }[];
}

/** Stores a value, if the request's condition holds. */
export async function putKey(
  request: KvRequest,
  findServer: FindServer,
  context: CommandContext,
): Promise<ExitCode> {
  const { key, ttlSeconds } = request;
  const value = toBase64(request.value ?? (await readInput(context)));
  const server = await findServer();
  // A lease needs no cleanup if the put fails, because it expires by itself.
  const lease =
    ttlSeconds === null
      ? null
      : await callServer<{ ID: string }>(server, "lease/grant", { TTL: ttlSeconds }, context);
  const put = { key: toBase64(key), value, ...(lease !== null && { lease: lease.ID }) };
  const { header } = await write({ request_put: put }, request, server, context);
  const revision = Number(header.revision);
  const expiry = ttlSeconds === null ? "" : ` It expires in ${ttlSeconds} s.`;
  const text = `Stored ${quoted(key)} at revision ${revision}.${expiry}`;
  return print(request, text, { key, revision, lease: lease?.ID ?? null }, context);
}

/** Prints the value of a key, or all keys with a prefix. */
export async function getKeys(
  request: KvRequest,
  findServer: FindServer,
  context: CommandContext,
): Promise<ExitCode> {
  const { key, isPrefix, format } = request;
  const { terminal } = context;
  const range = rangeOf(key, isPrefix);
  const server = await findServer();
  const { header, kvs = [] } = await callServer<RangeJson>(server, "kv/range", range, context);
  const [first] = kvs;
  if (isPrefix && format === "json") {
    const list = { revision: Number(header.revision), keys: kvs.map(keyValueJson) };
    await terminal.writeOutput(`${printableJson(list)}\n`);
  } else if (isPrefix)
    await terminal.writeOutput(
      kvs.map((kv) => `${formatField(kv.key)}\t${formatField(kv.value)}\n`).join(""),
    );
  else if (first === undefined) throw keyNotFoundError(key);
  else if (format === "json") await terminal.writeOutput(`${printableJson(keyValueJson(first))}\n`);
  else if (format === "raw") await terminal.writeOutput(fromBase64(first.value));
  else if (terminal.stdoutIsTerminal) await terminal.writeOutput(`${formatField(first.value)}\n`);
  else await terminal.writeOutput(Buffer.concat([fromBase64(first.value), Buffer.from("\n")]));
  return EXIT.success;
}

/** Deletes a key if the request's condition holds, or deletes all keys with a prefix. */
export async function deleteKeys(
  request: KvRequest,
  findServer: FindServer,
  context: CommandContext,
): Promise<ExitCode> {
  const { key, isPrefix, isConfirmed } = request;
  const range = rangeOf(key, isPrefix);
  if (isPrefix && !isConfirmed && DANGEROUS_PREFIXES.includes(key)) {
    const query = { ...range, count_only: true };
    const { count = 0 } = await callServer<RangeJson>(
      await findServer(),
      "kv/range",
      query,
      context,
    );
    const scope = key === "" ? "in the store" : `that starts with ${quoted(key)}`;
    context.terminal.printMessage(
      `This will permanently delete every key ${scope} (${formatCount(Number(count), "key")}).`,
    );
    if (!(await confirmAction("Continue?", "Nothing was changed.", context)))
      return EXIT.notApplied;
  }
  const operation = { request_delete_range: range };
  const { header, responses } = await write(operation, request, await findServer(), context);
  const deleted = Number(responses[0]?.response_delete_range?.deleted ?? 0);
  if (deleted === 0 && !isPrefix) throw keyNotFoundError(key);
  const revision = Number(header.revision);
  const subject = isPrefix ? formatCount(deleted, "key") : quoted(key);
  const text =
    deleted === 0
      ? `Deleted nothing, because no key starts with ${quoted(key)}.`
      : `Deleted ${subject} at revision ${revision}.`;
  return print(request, text, { deleted, revision }, context);
}

/** Makes the server write a snapshot. */
export async function defragment(
  request: KvRequest,
  findServer: FindServer,
  context: CommandContext,
): Promise<ExitCode> {
  await callServer(await findServer(), "maintenance/defragment", {}, context);
  const text = "Wrote a snapshot of the store. The log before it can now be trimmed.";
  return print(request, text, { snapshot: true }, context);
}

/**
 * Runs `operation` in a transaction with the request's condition.
 *
 * @throws {CommandError} With exit code 10 if the condition does not hold.
 */
async function write(
  operation: object,
  { key, isPrefix, condition }: KvRequest,
  server: KvServer,
  context: CommandContext,
): Promise<TxnJson> {
  const range = rangeOf(key, false);
  const txn = {
    success: [operation],
    ...(condition !== null && {
      compare: [{ ...range, result: "EQUAL", ...compareJson(condition) }],
      failure: [{ request_range: range }],
    }),
  };
  const get = server.suggestions.command(`kv get${isPrefix ? " --prefix" : ""}`);
  const check = `${get}${key.startsWith("-") ? " --" : ""} ${shellQuote(key)}`;
  const response = await callServer<TxnJson>(server, "kv/txn", txn, context, check);
  if (response.succeeded === true) return response;
  throw conditionFailedError(key, response.responses[0]?.response_range?.kvs?.[0]);
}

function compareJson(condition: Condition): object {
  switch (condition.type) {
    case "absent":
      return { target: "CREATE", create_revision: 0 };
    case "value":
      return { target: "VALUE", value: toBase64(condition.value) };
    case "revision":
      return { target: "MOD", mod_revision: condition.revision };
  }
}

function conditionFailedError(key: string, current: KeyValueJson | undefined): CommandError {
  const state =
    current === undefined
      ? "does not exist"
      : `has the value "${truncateToWidth(formatField(current.value), MAX_ECHO_COLUMNS)}", written at revision ${current.mod_revision}`;
  return new CommandError(
    `the condition does not hold: ${quoted(key)} ${state}\nNothing was changed.`,
    EXIT.conditionFailed,
    { code: "CONDITION_FAILED", current: current === undefined ? null : keyValueJson(current) },
  );
}

function keyNotFoundError(key: string): CommandError {
  const details = { code: "KEY_NOT_FOUND" };
  return new CommandError(`the key ${quoted(key)} does not exist`, EXIT.keyNotFound, details);
}

async function readInput({ terminal }: CommandContext): Promise<Uint8Array> {
  if (terminal.stdinIsTerminal) terminal.printMessage("Enter the value, then press Ctrl-D.");
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of terminal.input) {
    bytes += chunk.length;
    if (bytes > MAX_VALUE_BYTES)
      throw new CommandError(
        `the value is too large: a key and its value are limited to ${MAX_VALUE_BYTES} bytes\nNothing was changed.`,
        EXIT.rejected,
        { code: "REJECTED" },
      );
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

async function print(
  { format }: KvRequest,
  text: string,
  json: object,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  await terminal.writeOutput(`${format === "json" ? printableJson(json) : text}\n`);
  return EXIT.success;
}
