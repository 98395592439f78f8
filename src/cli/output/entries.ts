/** Formats append results for `raft send`, and log entries for `raft log`. Performs no I/O. */

import { formatNodes } from "../../base/lists.ts";
import { formatTimestamp } from "../../base/os/clock.ts";
import { escapeBytes, printable } from "../../base/text.ts";
import { decodeUtf8 } from "../../client/json.ts";
import type { LogEntry, AppendResult } from "../../client/types.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import { formatCount, formatEntryCount, formatRetentionPolicy } from "../../diagnostics/format.ts";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import { formatCommand } from "../../formats/command-text/command.ts";
import { formatToVersion } from "../../formats/format.ts";
import { decodeChunk } from "../../formats/store-log.ts";
import { formatRevocationChange } from "./revocations.ts";

/** The maximum number of terminal columns of an entry's text that `raft send` repeats. */
const MAX_ECHO_COLUMNS = 40;

/**
 * Formats one line per entry, as JSON or as "42  term 2, committed in 1.4ms, stored on nodes 1 and
 * 3". If there are several `entries`, each line ends with its entry, so that the user notices
 * missing shell quotes.
 */
export function formatAppendResult(
  result: AppendResult,
  asJson: boolean,
  entries: readonly string[] = [],
): string {
  const { index, count, term, timeMs, duplicate } = result;
  const outcome = duplicate
    ? "already committed by an earlier attempt"
    : `committed in ${formatLatency(result.tookMs, "compact")}, stored on ${formatPersistedOn(result)}`;
  const lineOf = (offset: number): string => {
    if (asJson) return JSON.stringify({ index: index + offset, term, timeMs, duplicate });
    const entry = entries.length > 1 ? entries[offset] : undefined;
    const echo =
      entry === undefined ? "" : `  "${truncateToWidth(printable(entry), MAX_ECHO_COLUMNS)}"`;
    return `${index + offset}  term ${term}, ${outcome}${echo}`;
  };
  return Array.from({ length: count }, (_, offset) => `${lineOf(offset)}\n`).join("");
}

/**
 * Formats the result line for an entry that an earlier attempt appended, if the entry's index is no
 * longer known.
 */
export function formatDuplicateWithoutIndex(asJson: boolean): string {
  const unknown = { index: null, term: null, timeMs: null, duplicate: true };
  return `${asJson ? JSON.stringify(unknown) : "-  already committed by an earlier attempt, index unknown"}\n`;
}

function formatPersistedOn({ persistedOn }: AppendResult): string {
  return persistedOn.length === 0 ? "a quorum of voters" : formatNodes(persistedOn);
}

/** Formats the summary that `raft send -` prints after it has appended all lines of its input. */
export function formatAppendSummary(
  { entries, firstIndex, lastIndex }: Record<"entries" | "firstIndex" | "lastIndex", number>,
  tookMs: number,
): string {
  if (entries === 0) return "Appended nothing, because the input was empty.";
  const span = entries === 1 ? `index ${firstIndex}` : `indexes ${firstIndex} to ${lastIndex}`;
  const between = lastIndex - firstIndex + 1 > entries ? " Other entries lie between them." : "";
  return `Appended ${formatEntryCount(entries)} at ${span} in ${formatLatency(tookMs)}.${between}`;
}

/** Formats one line of `raft log`: the index and the entry, with control characters escaped. */
export function formatEntryLine(entry: LogEntry): string {
  return `${entry.index}  ${formatEntryBody(entry)}`;
}

/**
 * Formats one line of `raft log --verbose`, such as "42  term 2  2026-11-14T14:05:02.318Z  hello".
 */
export function formatVerboseEntryLine(entry: LogEntry): string {
  const { index, term, timeMs } = entry;
  return `${index}  term ${term}  ${formatTimestamp(timeMs)}  ${formatEntryBody(entry)}`;
}

function formatEntryBody(entry: LogEntry): string {
  switch (entry.kind) {
    case "noop":
      return `(no-op: a new leader started term ${entry.term})`;
    case "configuration":
      return `(membership: ${formatMembers(entry)})`;
    case "trim":
      return `(trim: entries before index ${entry.firstEntry} are deleted)`;
    case "copy":
      return `(copy of old user entries, ${formatCount(entry.bytes.length, "byte")})`;
    case "cleaning":
      return `(cleaning: internal entries before index ${entry.cleanedBefore} are deleted)`;
    case "retention":
      return `(retention policy: ${formatRetentionPolicy(entry.retention ?? { bytes: null, ageMs: null })})`;
    case "format":
      return `(log format: later entries require raft ${formatToVersion(entry.format ?? 0)} or newer)`;
    case "backup":
      return `(backup: complete up to index ${entry.backedUpTo})`;
    case "revocation":
      return `(${formatRevocationChange(entry.revocationChange)})`;
    case "command":
      return `(${formatCommand(entry.bytes) ?? `key-value store: unreadable command, ${formatCount(entry.bytes.length, "byte")}`})`;
    case "chunk":
      return `(key-value store: ${formatChunk(entry.bytes)})`;
    case "snapshot":
      return `(key-value store: snapshot up to index ${entry.snapshot?.lastIncludedIndex}, ${formatCount(entry.snapshot?.bytes ?? 0, "byte")})`;
    case "clear":
      return `(key-value store emptied, now at revision ${entry.clear?.revision})`;
    case "entry":
      return formatBytes(entry.bytes);
  }
}

/** Formats untrusted text or binary data for one line of a terminal. */
export function formatBytes(bytes: Uint8Array): string {
  const text = decodeUtf8(bytes);
  return text === null ? escapeBytes(bytes) : printable(text);
}

function formatMembers(entry: LogEntry): string {
  const members = entry.configuration?.members ?? [];
  return members.map(({ id, role }) => `node ${id} ${role}`).join(", ");
}

function formatChunk(payload: Uint8Array): string {
  const chunk = decodeChunk(payload);
  if (chunk === null) return "malformed chunk, which is ignored";
  return `snapshot chunk ${chunk.counter + 1}, ${formatCount(chunk.content.length, "byte")}`;
}
