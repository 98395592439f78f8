/**
 * Copies the records of a key space into the blocks of a snapshot, and back.
 *
 * A block has whole records as they are in memory, so the loader adopts it as a buffer. The
 * versions come in the order of the index, and each write names its position in the write log, so
 * the loader neither searches nor sorts. README.md describes the format.
 */

import type { RevisionRange } from "../../formats/kv/import.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import { EMPTY_REVISION } from "../../formats/kv/queries.ts";
import type { FrozenIndex, KeyIndex } from "./key-index.ts";
import {
  MAX_BUFFER_BYTES,
  NO_ADDRESS,
  type RecordAddress,
  type RecordReader,
  type Records,
} from "./records.ts";
import type { WriteLog } from "./write-log.ts";

/** The end of a record that only the write log refers to, such as a tombstone. */
const NOT_INDEXED: Revision = 0;
/** The number of records that are prefetched at a time. */
const PREFETCHED_RECORDS = 64;

/** A key space as it was at one moment. Later commands do not change it. */
export interface FrozenKeys {
  readonly records: RecordReader;
  readonly index: FrozenIndex;
  /** The write log, and the position of its first write. */
  readonly writes: Uint32Array;
  readonly firstPosition: number;
}

/** Yields the blocks with all records that the index or the write log refers to. */
export function* encodeRecordBlocks(
  keys: FrozenKeys,
  compactRevision: Revision,
): Generator<Uint8Array> {
  const isWritten = new Uint8Array(keys.writes.length);
  function* blocksOf(addresses: Uint32Array, ends: Float64Array | null): Generator<Uint8Array> {
    for (let from = 0; from < addresses.length;) {
      const { to, bytes } = measureBlock(keys.records, addresses, from);
      const block = new Uint8Array(bytes);
      const fields = new DataView(block.buffer);
      for (let offset = 0; from < to; from++) {
        const address = addresses[from]!;
        const revision = keys.records.modRevision(address);
        // The position and the history size of an older write depend on how the store was built.
        const isLogged = revision >= compactRevision;
        const position = isLogged ? (keys.records.position(address) - keys.firstPosition) >>> 0 : 0;
        const historyBytes = revision > compactRevision ? keys.records.historyBytes(address) : 0;
        const end = ends === null ? NOT_INDEXED : ends[from]!;
        offset += keys.records.save(address, block, fields, offset, end, position, historyBytes);
        if (isLogged) isWritten[position] = 1;
      }
      yield block;
    }
  }
  yield* blocksOf(keys.index.addresses, keys.index.ends);
  yield* blocksOf(
    keys.writes.filter((_, position) => isWritten[position] === 0),
    null,
  );
}

/** Returns where the block that starts with the record at `from` ends, and its size. */
function measureBlock(
  records: RecordReader,
  addresses: Uint32Array,
  from: number,
): { to: number; bytes: number } {
  let to = from;
  let bytes = 0;
  for (; to < addresses.length; to++) {
    if ((to - from) % PREFETCHED_RECORDS === 0)
      records.prefetch(addresses, to, Math.min(to + PREFETCHED_RECORDS, addresses.length));
    const size = records.size(addresses[to]!);
    if (to > from && bytes + size > MAX_BUFFER_BYTES) break;
    bytes += size;
  }
  return { to, bytes };
}

/**
 * Fills an empty key space from the blocks of `encodeRecordBlocks`. The blocks have passed their
 * checksums. This class checks what the store relies on, so that even a forged snapshot is rejected
 * or gives a store that works. If a method returns false, the key space must be discarded.
 */
export class RecordLoader {
  readonly #records: Records;
  readonly #index: KeyIndex;
  readonly #log: WriteLog;
  readonly #revisions: RevisionRange;
  readonly #onLoaded: (address: RecordAddress, isCurrent: boolean) => void;
  /** The last version in the index so far, and its end. */
  #last = NO_ADDRESS;
  #lastEnd: Revision = 0;

  /** @param onLoaded - Called for each valid record. */
  constructor(
    { records, index, log }: { records: Records; index: KeyIndex; log: WriteLog },
    revisions: RevisionRange,
    onLoaded: (address: RecordAddress, isCurrent: boolean) => void,
  ) {
    this.#records = records;
    this.#index = index;
    this.#log = log;
    this.#revisions = revisions;
    this.#onLoaded = onLoaded;
  }

  /** Adds the next block, and takes over its memory. Returns false if it is invalid. */
  add(block: Uint8Array): boolean {
    return this.#records.adopt(block, (address, end) => this.#addRecord(address, end));
  }

  /** Completes the index and the write log. Returns false if the writes are invalid. */
  finish(): boolean {
    this.#index.finishAppending();
    return this.#log.sortLoaded();
  }

  #addRecord(address: RecordAddress, end: Revision): boolean {
    const records = this.#records;
    const modRevision = records.modRevision(address);
    if (!this.#isValid(address, modRevision, end)) return false;
    if (end === NOT_INDEXED) records.release(address);
    else {
      const order = this.#last === NO_ADDRESS ? -1 : records.compareKeys(this.#last, address);
      if (order > 0 || (order === 0 && this.#lastEnd > modRevision)) return false;
      this.#index.append(address, end, order === 0);
      this.#last = address;
      this.#lastEnd = end;
    }
    if (modRevision >= this.#revisions.compactRevision) this.#log.load(address);
    this.#onLoaded(address, end === Infinity);
    return true;
  }

  #isValid(address: RecordAddress, modRevision: Revision, end: Revision): boolean {
    const records = this.#records;
    const { revision, compactRevision } = this.#revisions;
    if (records.keyLength(address) === 0) return false;
    if (!isBetween(modRevision, EMPTY_REVISION + 1, revision)) return false;
    const version = records.version(address);
    if (version === 0) return end === NOT_INDEXED && modRevision >= compactRevision;
    if (!isBetween(version, 1, Number.MAX_SAFE_INTEGER)) return false;
    if (!isBetween(records.createRevision(address), 1, modRevision)) return false;
    // The write at the compaction revision remains, even if that revision has also ended it.
    if (end === NOT_INDEXED) return modRevision === compactRevision;
    return end === Infinity || isBetween(end, Math.max(modRevision, compactRevision + 1), revision);
  }
}

function isBetween(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}
