/**
 * `raft send` appends entries to the log: one per argument, one per line of standard input, or a
 * whole file as one entry.
 */

import { MAX_ENTRY_BYTES, MAX_REQUEST_ID_LENGTH } from "../../base/limits.ts";
import { messageOf } from "../../base/text.ts";
import { RaftError } from "../../client/errors.ts";
import { type SendOptions } from "../../client/options.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "../../client/timeouts.ts";
import type { AppendResult } from "../../client/types.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import { absolutePath, type HostEnvironment } from "../../client/lookup/paths.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { customFlag, pickFlags, SEND_TIMEOUT_FLAG, valueFlag } from "../args/options.ts";
import { type SenderClient, StdinSender } from "../cluster/stdin-sender.ts";
import { earlySuggestions } from "../cluster/target.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../command.ts";
import { CommandError, type ExitCode, UsageError, exitCodeOf } from "../exit-codes.ts";
import { readUserFile } from "../host/user-file.ts";
import { formatAppendResult } from "../output/entries.ts";

/** The character that replaces invalid UTF-8 bytes in a command-line argument. */
const REPLACEMENT_CHARACTER = "\uFFFD";

/** The maximum length of `--request-id`. `raft send -` adds the number of each batch to the ID. */
const MAX_ID_ARGUMENT_LENGTH = MAX_REQUEST_ID_LENGTH - 24;

/** The options of `raft send`, in the order of its help. */
const SEND_FLAGS = {
  file: valueFlag(
    "FILE",
    `Append the exact contents of this file as one entry of at most ${MAX_ENTRY_BYTES} bytes`,
    "none",
  ),
  "if-last": valueFlag(
    "INDEX",
    "Append only if the last entry in the log has this index (compare-and-swap); 0 means that the log must be empty",
    "none",
  ),
  "request-id": valueFlag(
    "ID",
    "ID that makes the request safe to retry: requests with the same ID are applied only once. Choose your own, or use the ID that a failed send printed",
    "a new ID",
  ),
  ...pickFlags("quiet"),
  json: customFlag("json", "Print one JSON object per appended entry, or one for an error"),
  ...CLIENT_FLAGS,
  timeout: SEND_TIMEOUT_FLAG,
};

type SendOption = keyof typeof SEND_FLAGS;

/** The declaration of `raft send`. */
export const sendCommand = defineRaftCommand({
  name: "send",
  overview: [
    "Each argument is one entry. Several entries are appended atomically. Once they are committed, the command prints one line per entry, starting with its index.",
  ],
  notes: [
    "With arguments or --file, exit codes 3 and 4 mean that nothing was appended, so it is safe to run the command again. After exit code 5, the entries may be in the log, so retry with the --request-id from the error message.",
    "With a --request-id that you chose, a retry within 30 seconds never appends twice. On a busy cluster, a later retry can.",
    "`raft send -` appends each line of standard input, including empty ones. It drops the CR of a CRLF and a UTF-8 byte order mark, and refuses UTF-16, whereas --file keeps every byte. After any failure, some lines may have been appended, and the error says which. Sending the whole input again creates duplicates, unless both runs have the same --request-id.",
    "Do not use --request-id when standard input is a slow stream. With that option, `raft send -` holds lines back until it has a full batch (2,048 lines or 256 KiB) or the input ends.",
  ],
  positionals: {
    usage: "ENTRY... | - | --file FILE",
    min: 1,
    max: Number.POSITIVE_INFINITY,
    freeText: {
      alternativeOption: "file",
      missingAdvice: 'With "-", each line of standard input is appended as one entry.',
    },
  },
  args: SEND_FLAGS,
  json: {
    shape: "{index, term, timeMs, duplicate}",
    fields: [
      ["timeMs", "Time at which the entry was appended, as Unix time in milliseconds"],
      [
        "duplicate",
        "True if an earlier attempt had already appended the entry. With `raft send -`, the other fields are null for a duplicate whose index is no longer known",
      ],
      ["error, lastIndex", "Printed instead of the usual fields if the --if-last condition fails"],
      [
        "error, requestId",
        "Printed instead of the usual fields if the outcome is unknown (exit code 5)",
      ],
    ],
  },
  commonOptions: ["file", "request-id", "json", "cluster"],
  examples: [
    ['send "hello"', "Append one entry"],
    ['send -- "-5 degrees"', "Append an entry that starts with a dash"],
    ["send - < FILE", "Append each line of a file as an entry"],
    ["send --file FILE", "Append a whole file as one entry"],
    ['send --if-last 41 "mine"', "Append only if the last entry is still at index 41"],
  ],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const { positionals } = args;
    const ifLast = args.readInteger("if-last", "an index", 0, Number.MAX_SAFE_INTEGER) ?? undefined;
    const requestId = args.text("request-id") ?? undefined;
    const file = args.text("file");
    const readsStdin = positionals.length === 1 && positionals[0] === "-";
    if (requestId === "") args.problems.push("--request-id must not be empty");
    if (requestId !== undefined && requestId.length > MAX_ID_ARGUMENT_LENGTH)
      args.problems.push(`--request-id must have at most ${MAX_ID_ARGUMENT_LENGTH} characters`);
    if (requestId?.endsWith("\r") === true)
      args.problems.push(
        "--request-id must not end with a carriage return\nSave the script or file that sets it with Unix line ends (LF).",
      );
    if (file === "") args.problems.push("--file requires a file name");
    if (!readsStdin)
      args.problems.push(...findEntryProblems(positionals, () => earlySuggestions(args, context)));
    else if (ifLast !== undefined)
      args.problems.push("--if-last cannot be used when entries are read from standard input (-)");
    args.throwIfInvalid();
    const entries = file === null ? positionals : readEntryFile(file, context.machine);
    const append = (client: CommandClient): Promise<ExitCode> =>
      readsStdin
        ? new StdinSender(client, args, context, requestId).run()
        : sendEntries(client, entries, { ifLast, requestId }, args, context);
    return withClient(args, context, append, {
      defaultTimeoutMs: DEFAULT_SEND_TIMEOUT_MS,
      reportsLongWait: !readsStdin,
    });
  },
});

/** Returns one message for each problem with the entries on the command line. */
function findEntryProblems(
  entries: readonly string[],
  suggest: () => CommandSuggestions,
): readonly string[] {
  // The user almost certainly meant standard input here, not an entry with the text "-".
  if (entries[0] === "-")
    return [
      advice(
        "- cannot be combined with other entries\nTo append each line of standard input:",
        suggest().command("send -", " < FILE"),
      ),
    ];
  return entries.flatMap((entry, position) => {
    const subject = entries.length === 1 ? "the entry" : `entry ${position + 1}`;
    if (entry === "")
      return [
        advice(
          `${subject} is empty\nAn entry on the command line must have at least one byte. To append an empty entry, send an empty line on standard input:`,
          `echo | ${suggest().command("send -")}`,
        ),
      ];
    const bytes = Buffer.byteLength(entry);
    if (bytes > MAX_ENTRY_BYTES)
      return [`${subject} has ${bytes} bytes, but the limit is ${MAX_ENTRY_BYTES} bytes`];
    if (entry.includes(REPLACEMENT_CHARACTER))
      return [
        advice(
          `${subject} is not valid UTF-8\nTo append binary data, put it in a file and run:`,
          suggest().command("send --file FILE"),
        ),
      ];
    return [];
  });
}

/**
 * Appends the entries atomically and prints their indexes. If the outcome is unknown, the error
 * tells the user how to avoid a duplicate.
 */
async function sendEntries(
  { client, timeoutMs, suggestions, explain }: SenderClient,
  entries: readonly string[] | Uint8Array,
  options: SendOptions,
  args: ArgumentReader<SendOption>,
  { terminal, signal }: CommandContext,
): Promise<ExitCode> {
  let result: AppendResult;
  try {
    result = await client.send(entries, { ...options, timeoutMs, signal });
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    if (error.code === "ABORTED")
      throw new CommandError("interrupted: this command appended nothing", exitCodeOf(error));
    const { requestId } = error;
    if (error.code !== "OUTCOME_UNKNOWN" || requestId === null) throw error;
    const summary = messageOf(explain(error, false));
    if (error.details.isClusterReplaced) {
      const message = advice(
        `${summary}\nThe old cluster may have committed the append. Check whether the new cluster has it before you send it again:`,
        suggestions.command("log -n 20"),
      );
      throw new CommandError(message, 5, { requestId, clusterReplaced: true });
    }
    const file = args.text("file");
    const entryArgs = file === null ? ["--", ...args.positionals] : ["--file", file];
    const retryArgs = ["--request-id", requestId, ...entryArgs].map(shellQuote).join(" ");
    const message = advice(
      `${summary}\nThe append may or may not have been committed. To retry without creating a duplicate:`,
      `${suggestions.command("send")} ${retryArgs}`,
    );
    throw new CommandError(message, 5, { requestId });
  }
  if (args.isEnabled("quiet")) return 0;
  await terminal.writeOutput(formatAppendResult(result, args.isEnabled("json"), args.positionals));
  return 0;
}

/**
 * Returns the bytes of the file given with `--file`, unchanged.
 *
 * @throws {UsageError} If the path is not a file, or the file is empty or too large for an entry.
 */
function readEntryFile(path: string, machine: HostEnvironment): Uint8Array {
  const file = readUserFile("the file", absolutePath(machine, path), MAX_ENTRY_BYTES);
  if (file === null) throw new UsageError(`the file "${path}" does not exist`, false);
  if (file.bytes.length > 0) return file.bytes;
  throw new UsageError(`the file "${path}" is empty, so there is nothing to append`, false);
}
