/**
 * Reads the user entries that a cleaning has copied forward (formats/cleaning.ts), by
 * their original indexes.
 */

import { assert } from "../../base/assert.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import { type CopyLocation, decodeCopy, decodeCopyList } from "../../formats/cleaning.ts";
import { readControlCommand } from "../../formats/control-command.ts";
import { type RecordHeader, recordHeadersOf, recordKindAt } from "../../formats/record.ts";
import type { LogRead } from "../types.ts";

/** A decoded copy record. */
interface Copy {
  readonly index: LogIndex;
  readonly bytes: Uint8Array;
  readonly prevChecksum: number;
  readonly headers: readonly RecordHeader[];
  /** The offset of each record in `bytes`, followed by the end of the last one. */
  readonly offsets: readonly number[];
}

/**
 * Finds and decodes the copies of one cleaning. It retains their list and the last copy that it has
 * read, because a search for a duplicate request reads the same copy many times.
 */
export class CopyReader {
  /** The index of the cleaning record. */
  readonly cleaningIndex: LogIndex;
  readonly #readRecord: (index: LogIndex) => LogRead | null;
  #list: readonly CopyLocation[] | null = null;
  #copy: Copy | null = null;

  /** @param readRecord - Returns the verified record at an index, or null if it cannot now. */
  constructor(cleaningIndex: LogIndex, readRecord: (index: LogIndex) => LogRead | null) {
    this.cleaningIndex = cleaningIndex;
    this.#readRecord = readRecord;
  }

  /** The list of the copies, or null if the cleaning record cannot be read now. */
  get list(): readonly CopyLocation[] | null {
    const read = this.#list === null ? this.#readRecord(this.cleaningIndex) : null;
    if (read === null) return this.#list;
    const command = readControlCommand(recordKindAt(read.bytes, 0), read.bytes, 0);
    const cleaning = typeof command === "string" ? undefined : command.cleaning;
    assert(cleaning !== undefined, () => `entry ${this.cleaningIndex} is not a cleaning record`);
    this.#list = decodeCopyList(cleaning.copies);
    return this.#list;
  }

  /**
   * Reads records of the cleaned range, starting with the record that covers `index`.
   *
   * @param maxBytes - The size limit of the result. The first record is returned in any case.
   * @returns Null if the record at `neededIndexFor(index)` cannot be read now.
   */
  read(index: LogIndex, maxBytes: number): LogRead | null {
    const copy = this.list === null ? null : this.#load(this.neededIndexFor(index));
    if (copy === null) return null;
    const { headers, offsets } = copy;
    const first = partitionPoint(headers, ({ lastIndex }) => lastIndex < index);
    assert(
      (headers[first]?.firstIndex ?? Infinity) <= index,
      () => `the copy at index ${copy.index} does not cover entry ${index}`,
    );
    const start = offsets[first]!;
    const end = Math.max(first + 1, partitionPoint(offsets, (at) => at - start <= maxBytes) - 1);
    return {
      bytes: copy.bytes.subarray(start, offsets[end]),
      firstIndex: headers[first]!.firstIndex,
      lastIndex: headers[end - 1]!.lastIndex,
      prevChecksum: headers[first - 1]?.checksum ?? copy.prevChecksum,
    };
  }

  /** Returns the index of the record that `read` must read next in order to return `index`. */
  neededIndexFor(index: LogIndex): LogIndex {
    const list = this.#list ?? [];
    const position = partitionPoint(list, ({ firstIndex }) => firstIndex <= index) - 1;
    return list[position]?.copyIndex ?? this.cleaningIndex;
  }

  #load(index: LogIndex): Copy | null {
    if (this.#copy?.index === index) return this.#copy;
    const read = this.#readRecord(index);
    if (read === null) return null;
    // Copy the record, because the log reuses the memory of a read.
    const piece = decodeCopy(new Uint8Array(read.bytes));
    assert(piece !== null, () => `entry ${index} is not a copy record`);
    const headers = recordHeadersOf(piece.bytes);
    const offsets = [0];
    for (const { bytes } of headers) offsets.push(offsets.at(-1)! + bytes);
    this.#copy = { index, ...piece, headers, offsets };
    return this.#copy;
  }
}
