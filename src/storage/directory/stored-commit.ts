/**
 * Remembers outside the log how far the log has certainly reached. The log alone cannot tell a
 * corrupt end from an interrupted write, because one bad block can destroy both the last entries
 * and the sync marker after them.
 *
 * The file names an entry that was both committed and durable. Such an entry is never truncated, so
 * an outdated file is still true. The file is therefore never synced, and it is ignored if it
 * cannot be read or written. It also bounds the stale reads of a node that has just started, but
 * the Raft core never takes its commit index from it. [FORMAT.md](../FORMAT.md) has the layout.
 */

import { type Disk, type DiskFile, orNull } from "../../base/os/disk.ts";
import type { LogIndex, Term } from "../../base/types.ts";
import { crc32, readU32, readU64, writeU32, writeU64 } from "../../formats/bytes.ts";
import { STORED_COMMIT_FILE } from "./files.ts";
import { readIdentity } from "./identity.ts";

const INDEX_OFFSET = 4;
const TERM_OFFSET = 12;
const FILE_BYTES = 20;

/** The index and term of one entry. */
interface EntryId {
  readonly index: LogIndex;
  readonly term: Term;
}

/** The last entry of a log. */
export interface EndOfLog {
  readonly lastIndex: LogIndex;
  /** The term of that entry, or null if corruption hides it. */
  readonly lastTerm: Term | null;
}

const NO_ENTRY: EntryId = { index: 0, term: 0 };

/** The file that names the last entry that a node has known to be committed and on its disk. */
export class StoredCommit {
  readonly #disk: Disk;
  readonly #seed: number;
  #entry: EntryId;

  /**
   * Reads the file. If a node is running in the directory, do this before you read its log.
   *
   * @throws {DiskFailure} If the identity file cannot be read.
   */
  constructor(disk: Disk) {
    // A wipe, a recovery and a copy all change the incarnation, and so invalidate the file. A copy
    // of the file proves nothing, because it can be newer than the copy of the log.
    const read = readIdentity(disk);
    const owner = read?.ok === true && !read.isCopy ? read.identity.incarnation : "";
    this.#disk = disk;
    this.#seed = crc32(new TextEncoder().encode(owner), 0);
    this.#entry = this.#withFile(false, (file) => this.#decode(file)) ?? NO_ENTRY;
  }

  /** The stored entry. Its index is 0 if there is none. */
  get entry(): EntryId {
    return this.#entry;
  }

  /**
   * Returns the index that a log must reach before it has the stored entry again, or 0 if the log
   * lacks nothing.
   *
   * Logs are compared as in an election (§5.4.1), because a log can lose entries without becoming
   * shorter: if a segment is lost, the entries that it had replaced count again. Such a log must
   * grow, which only a leader with the stored entry can make it do.
   */
  lostUpTo({ lastIndex, lastTerm }: EndOfLog): LogIndex {
    const { index, term } = this.#entry;
    const end = { index: lastIndex, term: lastTerm ?? term };
    return isNewer(this.#entry, end) ? Math.max(index, lastIndex + 1) : 0;
  }

  /**
   * Stores an entry that is committed and durable, unless the file already says as much.
   *
   * @param end - The present end of the log. A stored entry beyond it is replaced even by an older
   *   one, because the corruption marker has taken over, and must be able to end.
   */
  update(entry: EntryId, end: EndOfLog): void {
    if (!isNewer(entry, this.#entry) && this.lostUpTo(end) === 0) return;
    this.#withFile(true, (file) => {
      file.writeSync(0, this.#encode(entry));
      this.#entry = entry;
    });
  }

  #encode({ index, term }: EntryId): Uint8Array {
    const bytes = new Uint8Array(FILE_BYTES);
    writeU64(bytes, INDEX_OFFSET, index);
    writeU64(bytes, TERM_OFFSET, term);
    writeU32(bytes, 0, crc32(bytes.subarray(INDEX_OFFSET), this.#seed));
    return bytes;
  }

  #decode(file: DiskFile): EntryId | null {
    const bytes = file.readSync(0, FILE_BYTES);
    if (bytes.length < FILE_BYTES) return null;
    if (readU32(bytes, 0) !== crc32(bytes.subarray(INDEX_OFFSET), this.#seed)) return null;
    return { index: readU64(bytes, INDEX_OFFSET), term: readU64(bytes, TERM_OFFSET) };
  }

  /** Calls `use` with the open file. Returns null if anything fails. */
  #withFile<T>(create: boolean, use: (file: DiskFile) => T): T | null {
    return orNull(() => {
      const file = this.#disk.open(STORED_COMMIT_FILE, create);
      try {
        return use(file);
      } finally {
        file.close();
      }
    });
  }
}

function isNewer(a: EntryId, b: EntryId): boolean {
  return a.term > b.term || (a.term === b.term && a.index > b.index);
}
