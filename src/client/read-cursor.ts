/** Verifies the records that a node returns, and decodes them into pages of entries. */

import type { LogIndex, Term } from "../base/types.ts";
import { decodeControlCommand, hasControlCommand, NO_COMMAND } from "../formats/control-command.ts";
import { unknownFormatReason } from "../formats/format.ts";
import {
  coversRange,
  forEachPayload,
  verifyRecords,
  ENTRY_KINDS,
  RECORD_KIND,
  type RecordHeader,
} from "../formats/record.ts";
import type { Response } from "../formats/responses.ts";
import { RaftError } from "./errors.ts";
import type { LogEntry, LogPage } from "./types.ts";

/** A node's response to a read request, which contains consecutive encoded records. */
export type RecordsResponse = Extract<Response, { type: "records" }>;

/** Reports whether the sender of a response has not learned the commit index from a leader. */
export function isCommitUnknown({ staleMs, commitIndex }: RecordsResponse): boolean {
  return staleMs === null || commitIndex === 0;
}

/**
 * A reader's position in the log. The cursor returns each entry once and in order, and never skips
 * an entry.
 */
export class ReadCursor {
  /** The index of the next entry to return. */
  next: LogIndex;
  /**
   * Whether the read must fail if the entry at `next` has been trimmed. True if the caller chose
   * the index or has already read up to it. If false, the read starts at the oldest retained entry
   * instead.
   */
  isFixed: boolean;
  /** True if the page that was passed to `advance` last had no entries to return. */
  wasPageEmpty = false;
  /**
   * The checksum of the record that contains the entry before `next`. Null until a record has been
   * read.
   */
  #checksum: number | null = null;
  /**
   * The term of the record that contains the entry before `next`, or 0 until a record has been
   * read.
   */
  #term: Term = 0;
  /** The reason why this release cannot decode the record at `next`, or null if none is known. */
  #tooNewReason: string | null = null;

  constructor(next: LogIndex, isFixed = true) {
    this.next = next;
    this.isFixed = isFixed;
  }

  /**
   * Verifies a response, returns its entries from `next` to `untilIndex` inclusive, and moves the
   * cursor past them. Stops before a record from a newer release; see `throwIfBlocked`.
   *
   * @param includeInternal - Whether to return internal entries, such as no-ops and configurations.
   * @throws {RaftError} With the code `CORRUPT_RESPONSE` if the records are corrupt or do not
   *   continue the earlier pages.
   */
  advance(
    page: RecordsResponse,
    untilIndex: LogIndex = Infinity,
    includeInternal = false,
  ): LogPage {
    const slices = this.#advance(page, untilIndex, includeInternal);
    this.wasPageEmpty = slices.length === 0;
    return { ...createPage(page.bytes, slices, this.next), isCommitUnknown: isCommitUnknown(page) };
  }

  /** Moves the cursor forward to `index`. The caller must know that it skips no client entry. */
  skipTo(index: LogIndex): void {
    this.next = index;
    this.#checksum = null;
  }

  /**
   * Checks that the cursor has not stopped before a record from a newer release. Call this method
   * after the entries of each page have been delivered.
   *
   * @throws {RaftError} With the code `CLIENT_TOO_OLD`.
   */
  throwIfBlocked(): void {
    if (this.#tooNewReason === null) return;
    const summary = `this client is too old to read the log from index ${this.next} on, because ${unknownFormatReason(this.#tooNewReason)}`;
    throw new RaftError("CLIENT_TOO_OLD", summary, {
      details: { index: this.next },
      advice: "The log is intact. Upgrade this client to the release that the nodes run.",
    });
  }

  #advance(page: RecordsResponse, untilIndex: LogIndex, includeInternal: boolean): RecordSlice[] {
    const slices: RecordSlice[] = [];
    if (page.bytes.length === 0) return slices;
    const { firstIndex, prevChecksum } = page;
    if (firstIndex > this.next)
      throw corruptResponseError(
        `a node returned entries from index ${firstIndex}, but index ${this.next} was requested`,
      );
    // Compare checksums with the previous page only if this page starts exactly where that page
    // ended.
    const isContiguous = this.#checksum !== null && firstIndex === this.next;
    if (isContiguous && this.#checksum !== prevChecksum) throw divergedLogsError(this.next);
    const verified = verifyRecords(page.bytes, prevChecksum, firstIndex);
    if ("reason" in verified && !verified.isTooNew)
      throw corruptResponseError(
        `the entries received from index ${firstIndex} onward are corrupt (${verified.reason})`,
      );
    let offset = 0;
    for (const header of verified.headers) {
      if (header.firstIndex > untilIndex) break;
      if (header.term < this.#term && header.firstIndex >= this.next)
        throw divergedLogsError(header.firstIndex);
      if (header.lastIndex >= this.next) {
        // Skip an entire range without entries, which a restore, a recovery or a cleaning has left.
        const { kind, lastIndex } = header;
        const end = (coversRange(kind) ? lastIndex : Math.min(lastIndex, untilIndex)) + 1;
        if (kind === RECORD_KIND.client || (includeInternal && kind !== RECORD_KIND.placeholder))
          slices.push({ header, offset, from: this.next, end });
        this.next = Math.max(this.next, end);
        this.#checksum = header.checksum;
        this.#term = header.term;
      }
      offset += header.bytes;
    }
    if ("reason" in verified && this.next <= untilIndex) this.#tooNewReason = verified.reason;
    return slices;
  }
}

/**
 * The part of one record that a page contains: the entries from index `from` up to, but not
 * including, index `end`.
 */
interface RecordSlice {
  readonly header: RecordHeader;
  /** The byte offset of the record in the response. */
  readonly offset: number;
  readonly from: LogIndex;
  readonly end: LogIndex;
}

const NEWLINE = 10;

function createPage(bytes: Uint8Array, slices: readonly RecordSlice[], next: LogIndex): LogPage {
  /**
   * Calls `visit` with the index and byte range of each entry. A record that covers an index jump
   * contains a single entry, at its first index.
   */
  const forEachEntry = (
    visit: (header: RecordHeader, index: LogIndex, from: number, to: number) => void,
  ) => {
    for (const { header, offset, from, end } of slices) {
      let index = header.firstIndex;
      const isIntact = forEachPayload(bytes, offset, (start, stop) => {
        if (index >= from && index < end) visit(header, index, start, stop);
        index += 1;
      });
      if (!isIntact)
        throw corruptResponseError(`the entry at index ${header.firstIndex} is corrupt`);
    }
  };
  return {
    next,
    entries() {
      const entries: LogEntry[] = [];
      // Use a plain `Uint8Array` so that `slice` copies. On a `Buffer`, `slice` creates a view,
      // which costs several times as much as a small copy.
      const plain = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
      forEachEntry((header, index, from, to) =>
        entries.push(createEntry(header, index, plain.slice(from, to))),
      );
      return entries;
    },
    lines() {
      let length = 0;
      // Rewriting the buffer in place is safe, because the encoded prefix of each entry is longer
      // than the newline that is added.
      forEachEntry((_header, _index, from, to) => {
        bytes.copyWithin(length, from, to);
        length += to - from;
        bytes[length++] = NEWLINE;
      });
      return bytes.subarray(0, length);
    },
  };
}

/** Concatenates the payloads of the entries, each followed by a newline. */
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

function createEntry(header: RecordHeader, index: LogIndex, bytes: Uint8Array): LogEntry {
  const { term, timeMs } = header;
  const entry = { index, term, timeMs, kind: ENTRY_KINDS[header.kind], bytes };
  if (!hasControlCommand(header.kind)) return entry;
  const {
    members,
    cleaning,
    lastClientIndex: _,
    jump: _jump,
    ...command
  } = decodeControlCommand(header.kind, bytes) ?? NO_COMMAND;
  return {
    ...entry,
    ...(members && { configuration: { index, members } }),
    ...(cleaning && { cleanedBefore: cleaning.before }),
    ...command,
  };
}
