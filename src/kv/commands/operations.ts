/** Implements `raft kv put`, `get`, `list`, `delete` and `defrag`. */

import { printableJson, quoted } from "../../base/text.ts";
import { fieldJson, keyValueJson } from "../../client/json.ts";
import type { KvClient, KvEntry, KvPage, KvRawEntry } from "../../client/kv/types.ts";
import type { HeldLock } from "../../client/lock/keys.ts";
import { advice, formatCount, labeled } from "../../diagnostics/format.ts";
import { STATE_MACHINES_WARNING } from "../../diagnostics/request-failures.ts";
import { MAX_REQUEST_BYTES } from "../../formats/kv/limits.ts";
import { SNAPSHOTS_PREFIX } from "../../formats/snapshot-head.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { confirmAction, reportCluster } from "../../cli/confirmation.ts";
import { CommandError, EXIT, type ExitCode, UsageError } from "../../cli/exit-codes.ts";
import { formatBytes } from "../../cli/output/entries.ts";
import { formatListedValue, formatListJson } from "./keys.ts";
import { readAhead } from "./read-ahead.ts";
import {
  DANGEROUS_PREFIXES,
  formatPrefixHint,
  formatRangeOptions,
  type KvRequest,
  listOptionsOf,
  selectorOf,
} from "./request.ts";

/** Stores a value, if the request's condition holds and `lock` is held. */
export async function putKey(
  request: KvRequest,
  kv: KvClient,
  context: CommandContext,
  lock: HeldLock | undefined,
): Promise<ExitCode> {
  const { key, condition, ttlSeconds } = request;
  const value = request.value ?? (await readValue(context));
  const ttlMs = ttlSeconds === null ? undefined : ttlSeconds * 1_000;
  const options = { ...condition, ttlMs, lock, signal: context.signal };
  const { revision, lease = null } = await kv.put(key, value, options);
  const expiry = ttlSeconds === null ? "" : ` It expires in ${ttlSeconds} s.`;
  const text = `Stored ${quoted(key)} at revision ${revision}.${expiry}`;
  return print(request, text, { key, revision, lease }, context);
}

/** Prints the value of a key, or all keys with a prefix. */
export async function getKeys(
  request: KvRequest,
  kv: KvClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { key, isPrefix } = request;
  if (isPrefix) {
    const pages = kv.listPages({ prefix: key }, listOptionsOf(request));
    return printKeys(request, readAhead(pages), context);
  }
  const entry = await kv.get(key, { revision: request.revision ?? undefined });
  if (entry === null) throw keyNotFoundError(request);
  return printValue(request, entry, context);
}

/**
 * Prints the result of `list`, or of `get` with --prefix, page by page. If a
 * later page fails, the JSON stays unclosed, so that no program mistakes it for the whole list.
 */
export async function printKeys(
  request: KvRequest,
  pages: AsyncIterable<KvPage> | readonly KvPage[],
  context: CommandContext,
): Promise<ExitCode> {
  const { keysOnly, format, end, limit } = request;
  const { terminal } = context;
  const toJson = (entry: KvRawEntry): object => ({
    ...keyValueJson(entry),
    ...(keysOnly && { value: undefined }),
  });
  const toLine = ({ keyBytes, valueBytes }: KvRawEntry): string =>
    `${formatBytes(keyBytes)}${keysOnly ? "" : `\t${formatListedValue(valueBytes, terminal)}`}\n`;
  const isJson = format === "json";
  let printedCount = 0;
  let last: KvPage | undefined;
  try {
    for await (last of pages) {
      const { revision, entries } = last;
      if (printedCount > 0 && entries.length === 0) continue;
      const opening = printedCount === 0 ? `{"revision":${revision},"keys":[` : ",";
      await terminal.writeOutput(
        isJson
          ? opening + entries.map((entry) => formatListJson(toJson(entry), context)).join(",")
          : entries.map(toLine).join(""),
      );
      printedCount += entries.length;
    }
  } catch (error) {
    if (printedCount === 0) throw error;
    // The JSON of the error follows, and needs a line of its own.
    if (isJson) await terminal.writeOutput("\n");
    const printed = formatCount(printedCount, "key");
    terminal.printMessage(labeled("warning", `the list is incomplete, and ends after ${printed}`));
    throw error;
  }
  const { revision, count, nextBytes: start } = last!;
  if (isJson) await terminal.writeOutput(`]${formatLastFields(request, start, context)}\n`);
  else if (start !== undefined) {
    const omitted = `--limit has left out ${formatCount(count - printedCount, "key")}`;
    const options = `--revision ${revision}${formatRangeOptions({ start, end, limit })}${keysOnly ? " --keys-only" : ""}`;
    terminal.printMessage(
      labeled("note", advice(`${omitted}\nTo continue, list with these options:`, options)),
    );
  }
  return EXIT.success;
}

/** Returns the end of a list's JSON object, with the fields that show that keys are left out. */
function formatLastFields(
  { start, end }: KvRequest,
  next: Uint8Array | undefined,
  context: CommandContext,
): string {
  // An empty start leaves out no key. A loop over pages begins with it.
  const partial = (start !== null && start.length > 0) || end !== null ? ',"partial":true' : "";
  if (next === undefined) return `${partial}}`;
  // Unlike `next`, `nextBase64` is always present, so that one loop can page through any keys.
  const fields = { ...fieldJson("next", next), nextBase64: Buffer.from(next).toString("base64") };
  return `${partial},${formatListJson(fields, context).slice(1)}`;
}

/** Prints the result of `get`. */
export async function printValue(
  { format }: KvRequest,
  entry: KvEntry,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  if (format === "json") await terminal.writeOutput(`${printableJson(keyValueJson(entry))}\n`);
  else if (format === "raw") await terminal.writeOutput(entry.valueBytes);
  else if (terminal.stdoutIsTerminal)
    await terminal.writeOutput(`${formatBytes(entry.valueBytes)}\n`);
  else await terminal.writeOutput(Buffer.concat([entry.valueBytes, Buffer.from("\n")]));
  return EXIT.success;
}

/** Deletes a key if the request's condition holds, or all keys with a prefix, under `lock`. */
export async function deleteKeys(
  request: KvRequest,
  { client: { kv }, cluster }: CommandClient,
  context: CommandContext,
  lock: HeldLock | undefined,
): Promise<ExitCode> {
  const { key, isPrefix, isConfirmed, condition } = request;
  const mayAsk = isPrefix && !isConfirmed;
  const deletesSnapshots =
    mayAsk &&
    SNAPSHOTS_PREFIX.startsWith(key) &&
    (key === "" || (await kv.list({ prefix: SNAPSHOTS_PREFIX }, { limit: 0 })).count > 0);
  if (deletesSnapshots || (mayAsk && DANGEROUS_PREFIXES.includes(key))) {
    const { count } = await kv.list({ prefix: key }, { limit: 0 });
    const scope = key === "" ? "" : ` that starts with ${quoted(key)}`;
    context.terminal.printMessage(
      `This will permanently delete every key${scope} in the store of cluster "${cluster}" (${formatCount(count, "key")}).`,
    );
    if (deletesSnapshots) context.terminal.printMessage(STATE_MACHINES_WARNING);
    if (!(await confirmAction("Continue?", "Nothing was changed.", cluster, context)))
      return EXIT.notApplied;
  }
  const options = { ...condition, lock, signal: context.signal };
  const { revision, deleted } = await kv.delete(selectorOf(request), options);
  if (deleted === 0 && !isPrefix) throw keyNotFoundError(request);
  const subject = isPrefix ? formatCount(deleted, "key") : quoted(key);
  const text =
    deleted === 0
      ? `Deleted nothing, because no key starts with ${quoted(key)}.`
      : `Deleted ${subject} at revision ${revision}.`;
  const exitCode = await print(request, text, { deleted, revision }, context);
  if (isPrefix && request.format !== "json") reportCluster(cluster, context);
  return exitCode;
}

/** Writes a snapshot of the store. */
export async function defragment(
  request: KvRequest,
  kv: KvClient,
  context: CommandContext,
  timeoutMs: number,
): Promise<ExitCode> {
  const snapshot = await kv.defragment({ timeoutMs });
  const text = snapshot
    ? "Wrote a snapshot of the store. The log before it can now be trimmed."
    : "Wrote no snapshot, because the store has never been used.";
  return print(request, text, { snapshot }, context);
}

/** Returns the error for a request whose key does not exist. */
export function keyNotFoundError(request: KvRequest): CommandError {
  const { key, revision } = request;
  const state = revision === null ? "does not exist" : `did not exist at revision ${revision}`;
  const details = { code: "KEY_NOT_FOUND" };
  const message = `the key ${quoted(key)} ${state}${formatPrefixHint(request)}`;
  return new CommandError(message, EXIT.keyNotFound, details);
}

/**
 * Reads all of standard input. Returns null, without reading to the end, if it exceeds `maxBytes`.
 *
 * @param subject - What a user at a terminal is asked to enter, such as "the value".
 */
export async function readInput(
  { terminal }: CommandContext,
  subject: string,
  maxBytes: number,
): Promise<Uint8Array | null> {
  if (terminal.stdinIsTerminal) terminal.printMessage(`Enter ${subject}, then press Ctrl-D.`);
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of terminal.input) {
    bytes += chunk.length;
    if (bytes > maxBytes) return null;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/**
 * Reads the value from standard input.
 *
 * @throws {UsageError} If the input is empty, as it is if the command before a pipe has failed.
 */
export async function readValue(context: CommandContext): Promise<Uint8Array> {
  const value = await readInput(context, "the value", MAX_REQUEST_BYTES);
  if (value === null)
    throw new CommandError(
      `the value is too large: a request is limited to ${MAX_REQUEST_BYTES} bytes, including the key and a few bytes of encoding\nNothing was changed. Split the value among several keys.`,
      EXIT.rejected,
      { code: "TOO_LARGE" },
    );
  if (value.length === 0) {
    const nextStep = 'Nothing was changed. To store an empty value, give "" in place of -.';
    throw new UsageError(`standard input is empty\n${nextStep}`, false);
  }
  return value;
}

/** Prints the result of a subcommand as `text`, or with --json as `json`. */
export async function print(
  { format }: KvRequest,
  text: string,
  json: object,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  await terminal.writeOutput(`${format === "json" ? printableJson(json) : text}\n`);
  return EXIT.success;
}
