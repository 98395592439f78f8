/** Implements `raft kv put`, `get`, `list`, `delete` and `defrag`. */

import { printableJson, quoted } from "../../base/text.ts";
import { isRaftError, SAFE_TO_RETRY } from "../../client/errors.ts";
import type {
  KvClient,
  KvEntry,
  KvList,
  KvOperation,
  KvTransactionResult,
} from "../../client/kv/types.ts";
import { formatCount } from "../../diagnostics/format.ts";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import { MAX_REQUEST_BYTES } from "../../protocol/kv/limits.ts";
import type { CommandContext } from "../command.ts";
import { confirmAction } from "../confirmation.ts";
import { CommandError, EXIT, type ExitCode } from "../exit-codes.ts";
import { formatBytes } from "../output/entries.ts";
import { keyValueJson } from "./keys.ts";
import { formatPrefixHint, type KvRequest, selectorOf } from "./request.ts";

/** The maximum number of terminal columns of a value that an error message repeats. */
const MAX_ECHO_COLUMNS = 60;
/** The prefixes that an unset shell variable produces, and that usually select every key. */
const DANGEROUS_PREFIXES = ["", "/"];

/** Stores a value, if the request's condition holds. */
export async function putKey(
  request: KvRequest,
  kv: KvClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { key, ttlSeconds } = request;
  const value = request.value ?? (await readInput(context));
  // A lease needs no cleanup if the put fails, because it expires by itself.
  const lease = ttlSeconds === null ? null : await grantLease(ttlSeconds, kv, context);
  const { revision } = await write({ put: key, value, lease }, request, kv, context);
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
  const { key, isPrefix, keysOnly } = request;
  const options = { revision: request.revision ?? undefined };
  if (isPrefix) return printKeys(request, await kv.list(key, { ...options, keysOnly }), context);
  const entry = await kv.get(key, options);
  if (entry === null) throw keyNotFoundError(request);
  return printValue(request, entry, context);
}

/** Prints the result of `list`, or of `get` with --prefix. */
export async function printKeys(
  { keysOnly, format }: KvRequest,
  { revision, entries }: Pick<KvList, "revision" | "entries">,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  const toJson = (entry: KvEntry): object => ({
    ...keyValueJson(entry),
    ...(keysOnly && { value: undefined }),
  });
  const toLine = ({ keyBytes, valueBytes }: KvEntry): string =>
    `${formatBytes(keyBytes)}${keysOnly ? "" : `\t${formatBytes(valueBytes)}`}\n`;
  await terminal.writeOutput(
    format === "json"
      ? `${printableJson({ revision, keys: entries.map(toJson) })}\n`
      : entries.map(toLine).join(""),
  );
  return EXIT.success;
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

/** Deletes a key if the request's condition holds, or deletes all keys with a prefix. */
export async function deleteKeys(
  request: KvRequest,
  kv: KvClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { key, isPrefix, isConfirmed } = request;
  if (isPrefix && !isConfirmed && DANGEROUS_PREFIXES.includes(key)) {
    const { count } = await kv.list(key, { limit: 0 });
    const scope = key === "" ? "in the store" : `that starts with ${quoted(key)}`;
    context.terminal.printMessage(
      `This will permanently delete every key ${scope} (${formatCount(count, "key")}).`,
    );
    if (!(await confirmAction("Continue?", "Nothing was changed.", context)))
      return EXIT.notApplied;
  }
  const { revision, results } = await write({ delete: selectorOf(request) }, request, kv, context);
  const deleted = results[0]?.count ?? 0;
  if (deleted === 0 && !isPrefix) throw keyNotFoundError(request);
  const subject = isPrefix ? formatCount(deleted, "key") : quoted(key);
  const text =
    deleted === 0
      ? `Deleted nothing, because no key starts with ${quoted(key)}.`
      : `Deleted ${subject} at revision ${revision}.`;
  return print(request, text, { deleted, revision }, context);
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
    : "Wrote no snapshot, because the cluster has no store yet.";
  return print(request, text, { snapshot }, context);
}

/** Grants the lease for `--ttl`, and returns its ID. */
async function grantLease(
  ttlSeconds: number,
  kv: KvClient,
  { signal }: CommandContext,
): Promise<string> {
  try {
    return (await kv.grantLease(ttlSeconds * 1_000, { signal })).id;
  } catch (error) {
    if (!isRaftError(error, "OUTCOME_UNKNOWN")) throw error;
    // Whether or not the lease exists, the key has not been written.
    throw new CommandError(
      `the cluster did not confirm the lease for --ttl, so the key was not written\n${SAFE_TO_RETRY}`,
      EXIT.notApplied,
      { code: "NO_RESPONSE" },
    );
  }
}

/**
 * Runs `operation` in a transaction with the request's condition.
 *
 * @throws {CommandError} With exit code 10 if the condition does not hold.
 */
async function write(
  operation: KvOperation,
  { key, condition }: KvRequest,
  kv: KvClient,
  { signal }: CommandContext,
): Promise<KvTransactionResult> {
  const transaction = {
    success: [operation],
    ...(condition !== null && { conditions: [condition], failure: [{ get: key }] }),
  };
  const result = await kv.transaction(transaction, { signal }).catch((error: unknown) => {
    if (!isRaftError(error, "LEASE_NOT_FOUND")) throw error;
    const message = `the time to live ended before the key was written\n${SAFE_TO_RETRY}`;
    throw new CommandError(message, EXIT.notApplied, { code: error.code });
  });
  if (result.succeeded) return result;
  throw conditionFailedError(key, result.results[0]?.entries[0]);
}

function conditionFailedError(key: string, current: KvEntry | undefined): CommandError {
  const state =
    current === undefined
      ? "does not exist"
      : `has the value "${truncateToWidth(formatBytes(current.valueBytes), MAX_ECHO_COLUMNS)}", written at revision ${current.revision}`;
  return new CommandError(
    `the condition does not hold: ${quoted(key)} ${state}\nNothing was changed.`,
    EXIT.conditionFailed,
    { code: "CONDITION_FAILED", current: current === undefined ? null : keyValueJson(current) },
  );
}

/** Returns the error for a request whose key does not exist. */
export function keyNotFoundError(request: KvRequest): CommandError {
  const { key, revision } = request;
  const state = revision === null ? "does not exist" : `did not exist at revision ${revision}`;
  const details = { code: "KEY_NOT_FOUND" };
  const message = `the key ${quoted(key)} ${state}${formatPrefixHint(request)}`;
  return new CommandError(message, EXIT.keyNotFound, details);
}

/** Reads the value from standard input. An input that is too long is not read to its end. */
async function readInput({ terminal }: CommandContext): Promise<Uint8Array> {
  if (terminal.stdinIsTerminal) terminal.printMessage("Enter the value, then press Ctrl-D.");
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of terminal.input) {
    bytes += chunk.length;
    if (bytes > MAX_REQUEST_BYTES)
      throw new CommandError(
        `the value is too large: a request is limited to ${MAX_REQUEST_BYTES} bytes, including the key and a few bytes of encoding\nNothing was changed. Split the value among several keys.`,
        EXIT.rejected,
        { code: "TOO_LARGE" },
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
