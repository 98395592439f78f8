/** Implements `raft kv list`. */

import { type Parsed, parseFailure } from "../../base/parse.ts";
import { fieldJson, keyValueJson } from "../../client/json.ts";
import { findBoundMistake } from "../../client/kv/conversions.ts";
import type { KvPage, KvRawEntry } from "../../client/kv/types.ts";
import { advice, formatCount, labeled } from "../../diagnostics/format.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { formatBytes } from "../../cli/output/entries.ts";
import { readRemedies } from "./failures.ts";
import { formatListedValue, formatListJson } from "./keys.ts";
import { readAhead } from "./read-ahead.ts";
import {
  checkExclusive,
  formatRangeOptions,
  type KvArguments,
  OFFLINE_HINT,
  parseBound,
  readRead,
  type ReadRequest,
} from "./request.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";

/** The declaration of `raft kv list`. */
export const listSubcommand: KvSubcommand<ReadRequest> = {
  usage: "list [PREFIX]",
  summary: "Print keys and their values",
  notes: [
    "`kv list [PREFIX]` prints one line per key: the key, a tab and the value, always escaped. On a terminal, list and watch shorten a large value.",
    "--start and --end take whole keys, with the prefix. If --limit cuts the list, a note on standard error gives the options that continue it at the same revision.",
    "With --offline, get and list read a backup or a stopped node, whose log may end with uncommitted writes. They load the whole store into memory. --revision then also reaches compacted revisions, as far back as the files go. If the key has been deleted, the error names the revision and the time of the deletion.",
  ],
  options: ["keys-only", "start", "start-base64", "end", "limit", "revision", "stale", "offline"],
  impliedOptions: ["prefix"],
  hints: { extraArgument: OFFLINE_HINT },
  parse(args) {
    checkExclusive(args, "start", "start-base64");
    const start = readStart(args);
    const end = args.read(
      "end",
      (text) => parseBound(text, "Use the library for binary keys."),
      undefined,
    );
    const mistake = findBoundMistake(args.positionals[1] ?? "", { start, end });
    if (mistake !== null) args.problems.push(`--${mistake}`);
    const limit =
      args.readInteger("limit", "a number of keys", 1, Number.MAX_SAFE_INTEGER) ?? undefined;
    return { ...readRead(args, true), start, end, limit, keysOnly: args.isEnabled("keys-only") };
  },
  async run(request, args, context) {
    if (args.isSpecified("offline"))
      return (await import("./offline.ts")).getKeysOffline(request, args, context);
    const { key: prefix, start, end, limit, revision, keysOnly, stale } = request;
    const options = { start, end, limit, revision, keysOnly, stale };
    const remedies = readRemedies.bind(null, request);
    return withStore(args, context, { remedies, stale }, ({ client }) =>
      printKeys(request, readAhead(client.kv.listPages({ prefix }, options)), context),
    );
  },
};

function readStart(args: KvArguments): Uint8Array | undefined {
  const text = args.read("start", (key) => parseBound(key, "Use --start-base64."), null);
  return text === null ? args.read("start-base64", parseBase64, undefined) : Buffer.from(text);
}

function parseBase64(text: string): Parsed<Uint8Array> {
  const value = Buffer.from(text, "base64");
  // The decoder skips invalid characters, which would start the list at another key.
  if (value.toString("base64") === text) return { ok: true, value };
  return parseFailure("expected base64, such as the field nextBase64 of --json");
}

/**
 * Prints the result of `list`, or of `get` with --prefix, page by page. If a
 * later page fails, the JSON stays unclosed, so that no program mistakes it for the whole list.
 */
export async function printKeys(
  request: ReadRequest,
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
  { start, end }: ReadRequest,
  next: Uint8Array | undefined,
  context: CommandContext,
): string {
  // An empty start leaves out no key. A loop over pages begins with it.
  const partial = (start?.length ?? 0) > 0 || end !== undefined ? ',"partial":true' : "";
  if (next === undefined) return `${partial}}`;
  // Unlike `next`, `nextBase64` is always present, so that one loop can page through any keys.
  const fields = { ...fieldJson("next", next), nextBase64: Buffer.from(next).toString("base64") };
  return `${partial},${formatListJson(fields, context).slice(1)}`;
}
