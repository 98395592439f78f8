/** `raft log` prints or follows the log. Reads are linearizable unless `--stale` is given. */

import { printableJson, shellQuote } from "../../base/text.ts";
import { ignoreRaftError } from "../../client/errors.ts";
import { entryJson } from "../../client/json.ts";
import type { FollowOptions } from "../../client/options.ts";
import type { LogEntry, LogPage } from "../../client/types.ts";
import { labeled } from "../../diagnostics/format.ts";
import { isStoreUsed } from "../../formats/store-log.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { customFlag, valueFlag, booleanFlag } from "../args/options.ts";
import { parseIndex, parseNodeId } from "../args/values.ts";
import { CLIENT_FLAGS, withClient, type CommandClient } from "../cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../command.ts";
import { CommandError, EXIT, type ExitCode } from "../exit-codes.ts";
import { type LogSelection, openOfflineLog, readOfflineLog } from "../host/offline-log.ts";
import { createAvailabilityReporter } from "../output/availability.ts";
import {
  formatStoreHint,
  formatUnknownCommit,
  wantsStoreHint,
  withEmptyLogHint,
} from "../output/empty-log-hint.ts";
import { formatEntryLine, formatVerboseEntryLine } from "../output/entries.ts";

/** The approximate amount of output that is collected before each write. */
const WRITE_BATCH_BYTES = 64 * 1_024;

/** The options of `raft log`, in the order of its help. */
const LOG_FLAGS = {
  from: valueFlag("INDEX", "First index to print", "the oldest retained entry"),
  to: valueFlag("INDEX", "Last index to print", "the newest entry"),
  tail: valueFlag("N", "Print only the last N entries", "all entries", "n"),
  follow: booleanFlag("Keep running and print new entries as they are committed", "f"),
  all: booleanFlag("Also print internal entries, such as no-op entries and membership changes"),
  node: valueFlag(
    "ID",
    "Read from the node with this ID. The node first gets the commit index from the leader, so the result is up to date. --stale skips that step",
    "the leader, or any node with --stale",
  ),
  stale: booleanFlag(
    "Read without contacting the leader, which works without a quorum but may miss the newest entries. After the node has crashed, --follow with --tail can print those entries as new",
  ),
  offline: valueFlag(
    "DIR",
    "Read from a backup or from the data directory of a stopped node, instead of from a running cluster",
    "none",
  ),
  raw: booleanFlag("Print only the bytes of each entry, unescaped and followed by a newline"),
  json: customFlag("json", "Print one JSON object per entry, or one for an error"),
  ...CLIENT_FLAGS,
  verbose: customFlag("verbose", "Also print the term and the time of each entry"),
};

type LogCommandOption = keyof typeof LOG_FLAGS;

/** The declaration of `raft log`. */
export const logCommand = defineRaftCommand({
  name: "log",
  overview: [
    "Each line shows the index of an entry and its text, with control characters escaped. Indexes can skip numbers, because internal entries appear only with --all.",
  ],
  notes: [
    "With --verbose, the time is the one that the leader gave the entry, shown in this machine's time zone. The option does not change the output of --raw, or of --json, which always has the term and the time.",
    "With --all, a write to the key-value store appears as `put color = blue`, even if it had no effect. Long commands are cut. Old internal entries are missing once the leader has cleaned the log; see `raft help retention`.",
    "If your program needs every user entry, pass --from 1. The command then exits with code 8 if any have been trimmed. It also does so if --follow falls behind a trim, or if the cluster is restored or recovered.",
    "With --stale, a node that has restarted without a quorum shows the entries that it had recorded as committed. A crash loses the last second or more of that record. If the node has no record and can show no entry, the command exits with code 4, or waits with --follow.",
    "With --offline, a stopped node's log may end with uncommitted entries, which are printed too. The output stops at a corrupt entry; to read on, pass a later index to --from. If the node was catching up and lacks old entries, the command exits with code 7.",
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: LOG_FLAGS,
  json: {
    shape: "{index, term, timeMs, entry}",
    fields: [
      ["timeMs", "Time at which the entry was appended, as Unix time in milliseconds"],
      ["entry", "Text of the entry"],
      ["base64", 'Replaces the field "entry" if the entry is not valid UTF-8'],
      [
        "kind",
        "Only with --all. The value is entry if a client appended the entry. Internal entries have the kinds noop, configuration, trim, retention, format, backup, revocation, copy and cleaning. The key-value store adds the kinds command, chunk, snapshot and clear",
      ],
      ["members", "For the kind configuration: the members of the cluster"],
      ["firstEntry", "For the kind trim: the first index that is kept"],
      ["cleanedBefore", "For the kind cleaning: the index before which only user entries remain"],
      ["retention", "For the kind retention: the new retention policy"],
      ["format", "For the kind format: the new version of the log format"],
      ["backedUpTo", "For the kind backup: the last index in that backup"],
      [
        "revocation",
        "For the kind revocation: the certificate, or the index of the revocation that is undone",
      ],
      ["command", "For the kind command: its text for people, or null if it is unreadable"],
      ["snapshotIndex", "For the kind snapshot: the last index that it includes"],
      ["revision", "For the kind clear: the revision at which the empty store continues"],
    ],
  },
  commonOptions: ["tail", "follow", "from", "all", "verbose", "node", "stale", "json", "cluster"],
  examples: [
    ["log", "Print all entries"],
    ["log -n 10 -f", "Print the last 10 entries, then follow new ones"],
    ["log --from 45 --to 60 --json", "Print a range of entries as JSON"],
    ["log --node 3 --stale", "Read from node 3, even if there is no leader"],
    ["log --offline DIR -n 10", "Print the last 10 entries of a backup or a stopped node"],
  ],
  exitCodes: [3, 4, 7, 8, 130],
  async run(args, context) {
    const options = readOptions(args);
    const offlineDirectory = args.text("offline");
    args.throwIfInvalid();
    if (offlineDirectory !== null) {
      const pages = readOfflineLog(offlineDirectory, options, context);
      const isUsed = () => isStoreUsed(openOfflineLog(offlineDirectory, context).log.storeState());
      const format = (command: string): string =>
        `${context.executable} ${command} --offline ${shellQuote(offlineDirectory)}`;
      const findHint = async () =>
        wantsStoreHint(args) && isUsed() ? formatStoreHint(format) : null;
      return printEntries(withEmptyLogHint(pages, findHint, args, context), args, context);
    }
    const show = (commandClient: CommandClient): Promise<ExitCode> => {
      const { client, timeoutMs } = commandClient;
      const onUnavailable = createAvailabilityReporter(commandClient, context);
      const from = options.from ?? "oldest";
      const followOptions: FollowOptions = {
        ...options,
        from,
        timeoutMs,
        signal: context.signal,
        onUnavailable,
      };
      const pages = client.pages({ ...followOptions, follow: args.isEnabled("follow") });
      const findHint = (page: LogPage) => findClusterHint(commandClient, options, page, args);
      return printEntries(withEmptyLogHint(pages, findHint, args, context), args, context);
    };
    return withClient(args, context, show, { targetNodeId: options.node ?? null });
  },
});

function readOptions(args: ArgumentReader<LogCommandOption>): LogSelection {
  const from = args.read("from", parseIndex, undefined);
  const to = args.read("to", parseIndex, undefined);
  const last =
    args.readInteger("tail", "the number of entries", 0, Number.MAX_SAFE_INTEGER) ?? undefined;
  const node = args.read("node", parseNodeId, undefined);
  if (from !== undefined && to !== undefined && from > to)
    args.problems.push(`--from ${from} must not be greater than --to ${to}`);
  if (last !== undefined && from !== undefined)
    args.problems.push("--tail and --from cannot be used together");
  if (args.isEnabled("raw") && args.isEnabled("json"))
    args.problems.push("--raw and --json cannot be used together");
  if (args.isEnabled("follow") && to !== undefined)
    args.problems.push("--follow and --to cannot be used together");
  const onlineFlag = (["follow", "node", "stale"] as const).find((name) => args.isSpecified(name));
  if (args.isSpecified("offline") && onlineFlag !== undefined)
    args.problems.push(
      `--offline and --${onlineFlag} cannot be used together, because --${onlineFlag} requires a running cluster`,
    );
  return { from, to, last, node, all: args.isEnabled("all"), stale: args.isEnabled("stale") };
}

/**
 * Asks the nodes why a read has returned no entry. That needs no leader, so `--stale` works.
 *
 * @returns The hint, or null if there is none.
 * @throws {CommandError} With exit code 4 if the node cannot tell whether its entries are
 *   committed, unless the command follows the log.
 */
async function findClusterHint(
  { client, timeoutMs, suggestions }: CommandClient,
  options: LogSelection,
  { next, isCommitUnknown }: LogPage,
  args: ArgumentReader<LogCommandOption>,
): Promise<string | null> {
  // Without a quorum, the status takes a second, so ask for it only if the result is in doubt.
  const isInDoubt = options.stale === true && isCommitUnknown === true && options.last !== 0;
  if (!isInDoubt && !wantsStoreHint(args)) return null;
  const status = client.status({ timeoutMs });
  const reports = (await (isInDoubt ? status : status.catch(ignoreRaftError)))?.reports ?? [];
  const problem = isInDoubt
    ? formatUnknownCommit(reports, options, next, suggestions.executable)
    : null;
  if (problem !== null) {
    if (args.isEnabled("follow")) return labeled("note", problem);
    throw new CommandError(problem, EXIT.notApplied);
  }
  const isUsed = reports.some(({ storeState }) => storeState && isStoreUsed(storeState));
  return isUsed && wantsStoreHint(args)
    ? formatStoreHint((command) => suggestions.command(command))
    : null;
}

/** Prints the entries of all pages to standard output as text, JSON or raw bytes. */
async function printEntries(
  pages: AsyncIterable<LogPage>,
  args: ArgumentReader<LogCommandOption>,
  { terminal, clock }: CommandContext,
): Promise<ExitCode> {
  const isRaw = args.isEnabled("raw");
  const formatLine = args.isEnabled("verbose") ? formatVerboseEntryLine : formatEntryLine;
  const formatEntry = args.isEnabled("json")
    ? (entry: LogEntry) => printableJson(entryJson(entry, args.isEnabled("all")))
    : formatLine;
  // Collect many lines in one string, so that they are encoded and written together.
  let text = "";
  const write = async (lines: string | Uint8Array = text): Promise<void> => {
    if (lines.length > 0) await terminal.writeOutput(lines);
    text = "";
    // Yield to the event loop, because a write to a file completes without yielding. Otherwise the
    // client would not handle incoming datagrams, and the nodes would retransmit them.
    await new Promise<void>((resolve) => clock.defer(resolve));
  };
  try {
    for await (const page of pages) {
      if (isRaw) await write(page.lines());
      const entries = isRaw ? [] : page.entries();
      for (const entry of entries) {
        text += `${formatEntry(entry)}\n`;
        if (text.length >= WRITE_BATCH_BYTES) await write();
      }
      if (args.isEnabled("follow")) await write();
    }
  } finally {
    await write();
  }
  return 0;
}
