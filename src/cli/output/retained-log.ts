/** Describes the retained part of the log for `raft trim` and `raft retention`. */

import type { LogIndex } from "../../base/types.ts";
import type { RetentionInfo, LogEntry } from "../../client/types.ts";
import { formatDay, formatSize } from "../../diagnostics/format.ts";
import type { JsonHelp } from "../command.ts";

/** The help paragraph about what happens to trimmed entries. */
export const TRIMMED_ENTRIES_NOTE =
  "Trimmed entries are permanently deleted, so run `raft backup` first to keep a copy. Their bytes stay on disk until their whole file of up to 32 MB is trimmed. See `raft help operations deleting-is-not-erasing`.";

/** The paragraph of the help of `raft trim` and `raft retention` about users' state machines. */
export const TRIMMED_COMMANDS_NOTE =
  "The commands of your own state machines are user entries. If a definition has the functions `snapshot` and `restore`, no trim passes its latest snapshot. Any other state machine loses its state once a user entry is trimmed. See `raft help state-machines snapshots`.";

/** Returns the note that a retention limit requires snapshots of users' state machines. */
export function formatSnapshotsNote(executable: string): string {
  return `with a retention limit, your own state machines need snapshots\nOnce a user entry is trimmed, a replica cannot start without one. If you use client.replicate, give each definition the functions snapshot and restore. See '${executable} help state-machines snapshots'.`;
}

/** The help text for the output of {@link formatRetainedJson}. */
export const RETAINED_JSON_HELP: JsonHelp = {
  shape: "{cluster, bytes, ageMs, first, cleanedBefore, last, logBytes, defaultBytes}",
  fields: [
    [
      "bytes, ageMs",
      "Size limit and age limit of the retention policy; null if there is no such limit",
    ],
    ["first, last", "Indexes of the oldest and newest entry in the log"],
    ["cleanedBefore", "Index before which the log has only user entries"],
    ["logBytes", "Size of the log on each node; null if this command has just trimmed the log"],
    [
      "defaultBytes",
      "Size of the log above which old internal entries are deleted; null if the policy has a size limit",
    ],
  ],
};

/** The retained part of the log. `bytes` is null while a trim is still freeing space. */
export type RetainedLog = Omit<RetentionInfo, "bytes"> & { readonly bytes: number | null };

/** The index and timestamp of an entry. `timeMs` is null if the entry is corrupt. */
export type DatedEntry = Pick<LogEntry, "index"> & { readonly timeMs: number | null };

/**
 * Describes the part of the log that has not been trimmed.
 *
 * @param oldest - The first client entry in the log, or null if there is none.
 */
export function formatRetained(
  { firstIndex, cleanedBefore, lastIndex, gaps, bytes, store }: RetainedLog,
  oldest: DatedEntry | null,
): string {
  const trimmed = formatTrimmed(firstIndex);
  const size = bytes === null ? "" : ` (${formatSize(bytes)} on each node)`;
  const range =
    firstIndex < lastIndex ? `indexes ${firstIndex} to ${lastIndex}` : `index ${firstIndex}`;
  const skipped = gaps
    .filter(({ to }) => to >= firstIndex)
    .map(
      ({ from, to }) =>
        `\nA restore or recovery left a gap: there are no entries at indexes ${from} to ${to}.`,
    );
  const cleaned =
    cleanedBefore > firstIndex ? `\nBefore index ${cleanedBefore}, it has only user entries.` : "";
  const needed =
    store === null
      ? ""
      : `\nThe key-value store needs the entries from index ${store.firstIndex} on.`;
  return `${trimmed}The log covers ${range}${size}. ${formatOldest(oldest)}${cleaned}${skipped.join("")}${needed}`;
}

function formatOldest(oldest: DatedEntry | null): string {
  if (oldest === null)
    return "It contains only internal entries, such as no-ops or the commands of the key-value store.";
  return oldest.timeMs === null
    ? "The oldest entry is corrupt."
    : `The oldest entry was written on ${formatDay(oldest.timeMs)}.`;
}

/** Returns the `--json` output of `raft trim` and `raft retention`. */
export function formatRetainedJson(cluster: string, log: RetainedLog): string {
  const { firstIndex: first, cleanedBefore, lastIndex: last, bytes: logBytes } = log;
  const entries = { first, cleanedBefore, last, logBytes };
  return JSON.stringify({
    cluster,
    ...log.policy,
    ...entries,
    defaultBytes: log.defaultLimitBytes,
  });
}

/** Returns a line that says which entries have been trimmed, or "" if the log is complete. */
export function formatTrimmed(firstIndex: LogIndex): string {
  return firstIndex > 1 ? `Entries before index ${firstIndex} have been trimmed.\n` : "";
}

/** Formats a range of indexes as "entry 2" or "entries 2 to 4". */
export function formatRange(first: LogIndex, last: LogIndex): string {
  return first < last ? `entries ${first} to ${last}` : `entry ${first}`;
}

/**
 * Formats the day or range of days on which two entries were written, such as " (written on 26
 * Dec)". Returns "" if either entry is corrupt.
 */
export function formatWritten(oldest: DatedEntry, newest: DatedEntry): string {
  if (oldest.timeMs === null || newest.timeMs === null) return "";
  const [first, last] = [formatDay(oldest.timeMs), formatDay(newest.timeMs)];
  return first === last ? ` (written on ${first})` : ` (written from ${first} to ${last})`;
}
