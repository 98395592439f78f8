/**
 * Follows the newest client entries and commands of the log at a bounded cost. `log({ last })` is
 * unsuitable, because it reads as much as it takes to find that many entries.
 */

import type { LogIndex } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import type { LogEntry } from "../client/types.ts";
import { formatCommandLabel } from "../formats/command-text/command.ts";
import { isInternalCommand } from "../formats/kv/commands.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { LiveUpdate } from "./portable/api.ts";

/** The number of entries that the page lists. */
const MAX_ENTRIES = 20;
/** The number of bytes of each entry that the page shows. */
const MAX_TEXT_BYTES = 200;
/** The most indexes in one read. It exceeds `MAX_ENTRIES`, because some entries are internal. */
const MAX_SPAN = 200;
/** The factor by which the span shrinks if its entries exceed a page, and later grows again. */
const SPAN_FACTOR = 10;
/** The span grows again after a read of fewer bytes than this. */
const SMALL_READ_BYTES = 16 << 10;

/** The list of the newest entries. It may omit entries if they are large or arrive quickly. */
export class NewestEntries {
  /** The entries, newest first. */
  entries: LiveUpdate["entries"] = [];
  readonly #client: Pick<RaftClient, "pages">;
  /** The index up to which `entries` is current. */
  #lastIndex: LogIndex = 0;
  #span = MAX_SPAN;

  constructor(client: Pick<RaftClient, "pages">) {
    this.#client = client;
  }

  /**
   * Reads one page of the log if the reports show a new entry. The read needs no leader.
   *
   * @returns The size of the entries that were read, in bytes.
   * @throws {RaftError} If the read fails.
   */
  async refresh(reports: readonly NodeReport[]): Promise<number> {
    const [source] = reports.toSorted((a, b) => lastListedIndexOf(b) - lastListedIndexOf(a));
    if (source === undefined) return 0;
    this.entries = this.entries.filter(({ index }) => index >= source.firstRetainedIndex);
    const to = lastListedIndexOf(source);
    const from = Math.max(source.firstRetainedIndex, this.#lastIndex + 1, to - this.#span + 1);
    if (from > to) return 0;
    const selection = { from, to, node: source.id, stale: true, all: true };
    for await (const page of this.#client.pages(selection)) {
      const entries = page.entries();
      const bytes = entries.reduce((sum, entry) => sum + entry.bytes.length, 0);
      if (page.next <= to) {
        this.#span = Math.ceil((to - from + 1) / SPAN_FACTOR);
        return bytes;
      }
      if (bytes < SMALL_READ_BYTES) this.#span = Math.min(MAX_SPAN, this.#span * SPAN_FACTOR);
      const listed = entries.filter((entry) => isListed(entry));
      const added = listed.slice(-MAX_ENTRIES).map((entry) => toRow(entry));
      this.entries = [...added.reverse(), ...this.entries].slice(0, MAX_ENTRIES);
      this.#lastIndex = to;
      return bytes;
    }
    return 0;
  }
}

/** Returns the last committed index that may hold a client entry or a command. */
function lastListedIndexOf({ lastClientIndex, commitIndex, disk }: NodeReport): LogIndex {
  return disk.store !== undefined ? commitIndex : (lastClientIndex ?? commitIndex);
}

function isListed({ kind, bytes }: LogEntry): boolean {
  return kind === "entry" || (kind === "command" && !isInternalCommand(bytes));
}

function toRow({ index, term, kind, timeMs, bytes }: LogEntry): LiveUpdate["entries"][number] {
  if (kind === "command") {
    const text = formatCommandLabel(bytes, MAX_TEXT_BYTES);
    return { index, term, kind, timeMs, text };
  }
  const isCut = bytes.length > MAX_TEXT_BYTES;
  // Shortening the text can split a UTF-8 character. With `stream`, the decoder omits that
  // character instead of showing a replacement character.
  const text = new TextDecoder().decode(bytes.subarray(0, MAX_TEXT_BYTES), { stream: isCut });
  return { index, term, kind, timeMs, text: isCut ? `${text}…` : text };
}
