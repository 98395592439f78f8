/** What `send` and `log` print: receipts, the summary of a long input, entries. Pure. */

import { listOf } from "../base/lists.ts";
import { printable } from "../base/text.ts";
import { textOf } from "../client/json.ts";
import type { LogEntry, Receipt } from "../client/types.ts";
import { cutText, entriesText, tookText } from "../explain/wording.ts";
import { releaseText } from "../storage/format.ts";

/** How much of an entry a receipt repeats. */
const ECHO_COLUMNS_MAX = 40;

/** "42  term 2, on the disks of nodes 1 and 3, 1.4ms", or a JSON object, one line for each entry of
 *  the receipt. `entries` are repeated behind the lines when there are several, so that forgotten
 *  quotes are seen at once. */
export function receiptText(
  receipt: Receipt,
  asJson: boolean,
  entries: readonly string[] = [],
): string {
  const { index, count, term, timeMs, duplicate } = receipt;
  const what = duplicate
    ? "was already there"
    : `${holdersText(receipt)}, ${tookText(receipt.tookMs)}`;
  const lineOf = (at: number): string => {
    if (asJson) return JSON.stringify({ index: index + at, term, timeMs, duplicate });
    const entry = entries.length > 1 ? entries[at] : undefined;
    const echo = entry === undefined ? "" : `  "${cutText(printable(entry), ECHO_COLUMNS_MAX)}"`;
    return `${index + at}  term ${term}, ${what}${echo}`;
  };
  return Array.from({ length: count }, (_, at) => `${lineOf(at)}\n`).join("");
}

/** The line for an entry that was added before, nobody knows where any more. */
export function placelessReceipt(asJson: boolean): string {
  const unknown = { index: null, term: null, timeMs: null, duplicate: true };
  return `${asJson ? JSON.stringify(unknown) : "-  was added before"}\n`;
}

function holdersText({ holders }: Receipt): string {
  if (holders.length === 0) return "on the disks of a majority";
  return holders.length === 1
    ? `on the disk of node ${holders[0]}`
    : `on the disks of nodes ${listOf(holders)}`;
}

/** "100000 entries, 45 to 100044, 1.9s"; other clients' entries may lie between. */
export function summaryLine(
  { entries, firstIndex, lastIndex }: Record<"entries" | "firstIndex" | "lastIndex", number>,
  tookMs: number,
): string {
  if (entries === 0) return "0 entries: the input was empty";
  const span = entries === 1 ? `${firstIndex}` : `${firstIndex} to ${lastIndex}`;
  const between = lastIndex - firstIndex + 1 > entries ? " with others between" : "";
  return `${entriesText(entries)}, ${span}${between}, ${tookText(tookMs)}`;
}

/** One line of `raft log`: the index and the entry, harmless for a terminal. */
export function entryLine(entry: LogEntry): string {
  return `${entry.index}  ${entryBody(entry)}`;
}

function entryBody(entry: LogEntry): string {
  switch (entry.kind) {
    case "noop":
      return `(no-op: term ${entry.term} begins)`;
    case "configuration":
      return `(members: ${membersText(entry)})`;
    case "trim":
      return `(trimmed: entries before ${entry.firstEntry} are gone)`;
    case "keep":
      return "(another rule for what is kept of the log)";
    case "claim":
    case "release":
    case "done":
    case "position":
      return `(${entry.kind} of ${entry.change?.name})`;
    case "format":
      return `(the log needs raft ${releaseText(entry.format ?? 0)} from here on)`;
    case "entry": {
      const text = textOf(entry.bytes);
      return text === null ? escapedBytes(entry.bytes) : printable(text);
    }
  }
}

function membersText(entry: LogEntry): string {
  const members = entry.configuration?.members ?? [];
  return members.map(({ id, role }) => (role === "voter" ? `${id}` : `${id} ${role}`)).join(", ");
}

/** Bytes that are not text: ASCII as it is, the rest as \xNN. */
function escapedBytes(bytes: Uint8Array): string {
  const escaped = (byte: number): string => `\\x${byte.toString(16).padStart(2, "0")}`;
  return Array.from(bytes, (byte) =>
    byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : escaped(byte),
  ).join("");
}
