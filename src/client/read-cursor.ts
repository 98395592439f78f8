/** Verifies the records that a node returns, and decodes them into pages of entries. */

import type { LogIndex, Term } from "../base/types.ts";
import { decodeControlCommand, NO_COMMAND } from "../protocol/control-command.ts";
import {
  forEachPayload,
  startsSuccessorCluster,
  verifyRecords,
  RECORD_KIND,
  type RecordHeader,
  type RecordKind,
} from "../protocol/record.ts";
import type { Response } from "../protocol/responses.ts";
import { RaftError } from "./errors.ts";
import type { LogEntry, LogPage } from "./types.ts";

export type RecordsResponse = Extract<Response, { type: "records" }>;

/** Where a reader is: every entry from `next` on is given once and in order, and what was not given
 *  is not passed. */
export class ReadCursor {
  /** The next index wanted. */
  next: LogIndex;
  /** Somebody named that index, or has read up to it: whoever finds it gone is told so. Else the
   *  cursor goes to where the log begins. */
  isFixed: boolean;
  /** Chain and term of the record that holds next - 1, when known. */
  #checksum: number | null = null;
  #term: Term = 0;

  constructor(next: LogIndex, isFixed = true) {
    this.next = next;
    this.isFixed = isFixed;
  }

  /** What is wanted of a page: from `next` up to `until`, the cluster's own entries only where
   *  `all` are. Throws when the page is damaged or contradicts what was read before. */
  advance(
    page: RecordsResponse,
    untilIndex: LogIndex = Infinity,
    includeInternal = false,
  ): LogPage {
    const slices: RecordSlice[] = [];
    if (page.bytes.length === 0) return createPage(page.bytes, slices, this.next);
    const { firstIndex, prevChecksum } = page;
    if (firstIndex > this.next)
      throw corruptResponseError(
        `a node returned entries from index ${firstIndex}, but index ${this.next} was requested`,
      );
    // Only a page that begins where the last one ended can be compared with it.
    const isContiguous = this.#checksum !== null && firstIndex === this.next;
    if (isContiguous && this.#checksum !== prevChecksum) throw divergedLogsError(this.next);
    const verified = verifyRecords(page.bytes, prevChecksum, firstIndex);
    if ("reason" in verified)
      throw corruptResponseError(
        `the entries received from index ${firstIndex} onward are corrupt (${verified.reason})`,
      );
    let offset = 0;
    for (const header of verified.headers) {
      if (header.firstIndex > untilIndex) break;
      if (header.term < this.#term && header.firstIndex >= this.next)
        throw divergedLogsError(header.firstIndex);
      if (header.lastIndex >= this.next) {
        // The indexes of a gap hold no entries, so the cursor passes all of them at once.
        const end =
          (startsSuccessorCluster(header)
            ? header.lastIndex
            : Math.min(header.lastIndex, untilIndex)) + 1;
        if (includeInternal || header.kind === RECORD_KIND.user)
          slices.push({ header, offset, from: this.next, end });
        this.next = Math.max(this.next, end);
        this.#checksum = header.checksum;
        this.#term = header.term;
      }
      offset += header.bytes;
    }
    return createPage(page.bytes, slices, this.next);
  }
}

/** The entries of the record at `offset` from `from` on and before `end`. */
interface RecordSlice {
  readonly header: RecordHeader;
  readonly offset: number;
  readonly from: LogIndex;
  readonly end: LogIndex;
}

const NEWLINE = 10;

function createPage(bytes: Uint8Array, slices: readonly RecordSlice[], next: LogIndex): LogPage {
  /** Where each entry lies. A record that covers a gap holds a single one, at its first index. */
  const forEachEntry = (
    visit: (header: RecordHeader, index: LogIndex, from: number, to: number) => void,
  ) => {
    for (const { header: head, offset, from, end } of slices) {
      let index = head.firstIndex;
      const isIntact = forEachPayload(bytes, offset, (start, stop) => {
        if (index >= from && index < end) visit(head, index, start, stop);
        index += 1;
      });
      if (!isIntact) throw corruptResponseError(`the entry at index ${head.firstIndex} is corrupt`);
    }
  };
  return {
    next,
    entries() {
      const entries: LogEntry[] = [];
      // Of a Buffer a slice would be a view, which costs several times as much as a small copy.
      const plain = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
      forEachEntry((header, index, from, to) =>
        entries.push(createEntry(header, index, plain.slice(from, to))),
      );
      return entries;
    },
    lines() {
      let length = 0;
      // What stands in front of an entry in a record is longer than a newline.
      forEachEntry((_header, _index, from, to) => {
        bytes.copyWithin(length, from, to);
        length += to - from;
        bytes[length++] = NEWLINE;
      });
      return bytes.subarray(0, length);
    },
  };
}

export function joinLines(entries: readonly LogEntry[]): Uint8Array {
  return Buffer.concat(entries.flatMap(({ bytes }) => [bytes, Uint8Array.of(NEWLINE)]));
}

function divergedLogsError(index: LogIndex): RaftError {
  return corruptResponseError(
    `the entry at index ${index} does not continue the entries that were read before it, so the logs of two nodes differ`,
  );
}

function corruptResponseError(reason: string): RaftError {
  const advice =
    "Nothing was changed. It is safe to retry, but if the error persists, stop one node at a time and verify its data.";
  return new RaftError("CORRUPT_RESPONSE", `cannot read the log: ${reason}`, { advice });
}

/** By the number of the record's kind. */
const ENTRY_KINDS: Readonly<Record<RecordKind, LogEntry["kind"]>> = {
  [RECORD_KIND.user]: "entry",
  [RECORD_KIND.noop]: "noop",
  [RECORD_KIND.configuration]: "configuration",
  [RECORD_KIND.trim]: "trim",
  [RECORD_KIND.retention]: "retention",
  [RECORD_KIND.acquire]: "acquire",
  [RECORD_KIND.release]: "release",
  [RECORD_KIND.done]: "done",
  [RECORD_KIND.offset]: "offset",
  [RECORD_KIND.format]: "format",
};

function createEntry(header: RecordHeader, index: LogIndex, bytes: Uint8Array): LogEntry {
  const { term, timeMs } = header;
  const entry = { index, term, timeMs, kind: ENTRY_KINDS[header.kind], bytes };
  if (header.kind <= RECORD_KIND.noop) return entry;
  const { members, ...decision } = decodeControlCommand(header.kind, bytes) ?? NO_COMMAND;
  return { ...entry, ...(members && { configuration: { index, members } }), ...decision };
}
