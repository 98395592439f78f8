/** `raft trim`: deletes the oldest entries once. Also contains the confirmation and the report that
 *  `raft retention` shares with it. */

import type { LogIndex } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { type KeptLog, type LogEntry, type LogOptions, RaftError } from "../../client/types.ts";
import { dayOf, labeled, sizeText } from "../../diagnostics/format.ts";
import { FLAGS, parseIndex } from "../args/options.ts";
import { agrees, type CommandContext, type JsonHelp, type RaftCommand } from "../command.ts";
import { CLIENT_FLAGS, withClient } from "../with-client.ts";

/** The help paragraph about what happens to trimmed entries. */
export const TRIMMED_ENTRIES_NOTE =
  "Trimmed entries are permanently deleted from every node. To keep a copy, run `raft backup` first. Reading a trimmed entry is an error; `raft log` without --from starts at the oldest remaining entry. The log is stored in files of up to 32 MB, and disk space is freed only when all entries in a file have been trimmed.";

/** The help text for the output of {@link formatRetainedJson}. */
export const RETAINED_JSON_HELP: JsonHelp = {
  shape: "{cluster, bytes, ageMs, first, last, logBytes}",
  fields: [
    [
      "bytes, ageMs",
      "Size limit and age limit of the retention policy; null if there is no such limit",
    ],
    ["first, last", "Indexes of the oldest and newest entry in the log"],
    ["logBytes", "Size of the log on each node; null if this command has just trimmed the log"],
  ],
};

/** The declaration of `raft trim`. */
export const trimCommand: RaftCommand = {
  name: "trim",
  summary: "Delete all entries before a given index",
  notes: [
    "The entry at the --before index is kept, and must already be committed. The command shows which entries it will delete and asks for confirmation. It warns you if a consumer (see `raft consume`) has not processed them yet.",
    TRIMMED_ENTRIES_NOTE,
    "`raft trim` deletes entries only once. To keep trimming old entries automatically, set a policy with `raft retention`.",
  ],
  words: {
    hint: "",
    min: 0,
    max: 0,
    meantBy: (word) => (parseIndex(word).ok ? `--before ${word}` : null),
  },
  args: { before: FLAGS.before, yes: FLAGS.yes, json: FLAGS.json, ...CLIENT_FLAGS },
  json: RETAINED_JSON_HELP,
  examples: [
    ["trim --before 5000", "Delete entries 1 to 4999, after confirmation"],
    ["trim --before 5000 --yes", "Delete entries 1 to 4999 without a prompt"],
  ],
  exits: [3, 4, 5, 8, 130],
  changes: true,
  async run(args, context) {
    const index = args.read("before", parseIndex, 1);
    if (!args.typed("before"))
      args.problems.push(
        "--before INDEX is required: specify the index of the first entry to keep",
      );
    return withClient(args, context, async ({ client, cluster }) => {
      const before = await client.kept();
      const plan = await confirmTrim(client, before, index, args.on("yes"), context);
      if (plan === "declined") return 4;
      const firstIndex = await client.keepFrom(index);
      const after = { ...before, firstIndex, bytes: plan === "deletes" ? null : before.bytes };
      const text = args.on("json")
        ? formatRetainedJson(cluster, after)
        : await formatAfterChange(client, after);
      await context.terminal.out(`${text}\n`);
      return 0;
    });
  },
};

/** The retained part of the log. `bytes` is null while a trim is still freeing space. */
export type Retained = Omit<KeptLog, "bytes"> & { readonly bytes: number | null };

/** The index and timestamp of an entry. `timeMs` is null if the entry is corrupt. */
export type Dated = Pick<LogEntry, "index"> & { readonly timeMs: number | null };

/**
 * Determines whether trimming before `firstIndex` deletes any user entries. If it does, shows them
 * and asks for confirmation, unless `isConfirmed` is set.
 */
export async function confirmTrim(
  client: Pick<RaftClient, "log" | "names">,
  current: KeptLog,
  firstIndex: LogIndex,
  isConfirmed: boolean,
  context: CommandContext,
): Promise<"deletes" | "deletes nothing" | "declined"> {
  const oldest = await entryFrom(client, current.firstIndex);
  // `current.lastIndex` is no bound, because the log grows and a new leader may report too little.
  if (oldest === null || oldest.index >= firstIndex) return "deletes nothing";
  if (isConfirmed) return "deletes";
  const to = firstIndex - 1;
  const newest = (await firstEntryOf(client, { to, last: 1 }, to)) ?? oldest;
  context.terminal.say(
    `This will permanently delete all log entries before index ${firstIndex}${formatWritten(oldest, newest)}.`,
  );
  for (const warning of await consumerWarnings(client, newest.index))
    context.terminal.say(labeled("warning", warning));
  return (await agrees("Continue?", "Nothing was changed.", context)) ? "deletes" : "declined";
}

/** Returns a warning for each consumer that has not processed the entries up to `lastDeleted`. */
async function consumerWarnings(
  client: Pick<RaftClient, "names">,
  lastDeleted: LogIndex,
): Promise<readonly string[]> {
  try {
    const consumers = await client.names("reader");
    return consumers
      .filter(({ position }) => (position ?? 0) < lastDeleted)
      .map(
        ({ name, position }) =>
          `consumer "${name}" has only processed the log up to index ${position ?? 0}, so entries that it still needs would be deleted`,
      );
  } catch (error) {
    // Trimming is the remedy for a full disk and for corruption, so it must remain possible.
    if (!(error instanceof RaftError)) throw error;
    return [
      `cannot check whether all consumers have processed the entries to be deleted: ${error.message}`,
    ];
  }
}

/** Returns the first user entry at or after `from`, or null if there is none. A corrupt entry is
 *  not an error, because trimming is the remedy if no member has an intact copy. */
export function entryFrom(client: Pick<RaftClient, "log">, from: LogIndex): Promise<Dated | null> {
  return firstEntryOf(client, { from }, from);
}

/** Returns the first user entry of a range, or null if it has none. If the range is corrupt,
 *  returns `fallbackIndex` without a time. */
async function firstEntryOf(
  client: Pick<RaftClient, "log">,
  range: LogOptions,
  fallbackIndex: LogIndex,
): Promise<Dated | null> {
  try {
    const next = await client.log(range).next();
    return next.done === true ? null : next.value;
  } catch (error) {
    if (error instanceof RaftError && error.exitCode === 7)
      return { index: fallbackIndex, timeMs: null };
    throw error;
  }
}

/** Describes the retained log after a successful change. A failed read must not fail the command,
 *  because its error would say that nothing was changed. */
export async function formatAfterChange(
  client: Pick<RaftClient, "log">,
  log: Retained,
): Promise<string> {
  try {
    return formatRetained(log, await entryFrom(client, log.firstIndex));
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    return `${formatTrimmed(log.firstIndex)}The command succeeded, but the oldest entry could not be read afterward: ${error.what}`;
  }
}

function formatTrimmed(firstIndex: LogIndex): string {
  return firstIndex > 1 ? `Entries before index ${firstIndex} have been trimmed.\n` : "";
}

/** Describes the retained log. `oldest` is its first user entry, or null if it has none. */
export function formatRetained(
  { firstIndex, lastIndex, gaps, bytes }: Retained,
  oldest: Dated | null,
): string {
  const trimmed = formatTrimmed(firstIndex);
  if (oldest === null) return `${trimmed}The log contains no entries.`;
  const size = bytes === null ? "" : ` (${sizeText(bytes)} on each node)`;
  const age =
    oldest.timeMs === null
      ? "The oldest entry is corrupt."
      : `The oldest entry was written on ${dayOf(oldest.timeMs)}.`;
  const range =
    firstIndex < lastIndex ? `indexes ${firstIndex} to ${lastIndex}` : `index ${firstIndex}`;
  const skipped = gaps
    .filter(({ to }) => to >= firstIndex)
    .map(
      ({ from, to }) =>
        `\nA restore or recovery left a gap: there are no entries at indexes ${from} to ${to}.`,
    );
  return `${trimmed}The log covers ${range}${size}. ${age}${skipped.join("")}`;
}

/** Returns the `--json` output of `raft trim` and `raft retention`. */
export function formatRetainedJson(cluster: string, log: Retained): string {
  const entries = { first: log.firstIndex, last: log.lastIndex, logBytes: log.bytes };
  return JSON.stringify({ cluster, ...log.rule, ...entries });
}

/** Returns "entry 2" or "entries 2 to 4". */
export function formatRange(first: LogIndex, last: LogIndex): string {
  return first < last ? `entries ${first} to ${last}` : `entry ${first}`;
}

/** Returns " (written on 26 Dec)" or a range of days, or "" if either entry is corrupt. */
function formatWritten(oldest: Dated, newest: Dated): string {
  if (oldest.timeMs === null || newest.timeMs === null) return "";
  const [first, last] = [dayOf(oldest.timeMs), dayOf(newest.timeMs)];
  return first === last ? ` (written on ${first})` : ` (written from ${first} to ${last})`;
}
