/**
 * Writes one segment file of a backup under a temporary name, with its header last, and renames it
 * once it is durable. A tool that copies the directory meanwhile therefore sees only complete
 * segments. An interrupted run leaves at most one temporary file, which the next run replaces.
 *
 * Concurrent runs exclude each other without a lock, because many network shares have no working
 * locks. Each run creates its own temporary file, deletes the temporary files of other runs, and
 * only then looks at the segments. If two runs write at the same time, the later run either finds
 * the finished segment or has deleted the file that the earlier run would rename.
 */

import type { LogIndex } from "../../base/types.ts";
import { type Disk, DiskFailure, type DiskFile, orNull } from "../../base/os/disk.ts";
import { BATCH_HEADER_BYTES, batchSeed, encodeBatchHeader } from "../log/batch-header.ts";
import { preparingName, segmentName } from "../log/file-names.ts";
import { encodeSegmentHeader, type SegmentHeader } from "../log/segment-header.ts";
import type { LogOwner } from "../offline/offline-log.ts";

/** Matches the name of a segment file that is being written, with an optional run ID. */
export const TEMPORARY_NAME = /^\d{10}\.preparing(\.[0-9a-f]+)?$/;

/** The error with which a run of `raft backup` stops if another run writes to its directory. */
export class ConcurrentBackupError extends DiskFailure {
  constructor() {
    super("EBUSY", ".", "another backup is being written to this directory");
  }
}

/** One run that writes to a directory. */
export interface WritingRun {
  readonly disk: Disk;
  readonly owner: LogOwner;
  /** Random hex digits, or "" if no other run can write concurrently. */
  readonly runId: string;
  /** The temporary files that existed when this run started. */
  readonly leftovers: readonly string[];
}

/** Returns the names of the temporary segment files in a directory. */
export function temporaryNames(disk: Disk): readonly string[] {
  return disk.list().filter((name) => TEMPORARY_NAME.test(name));
}

type Header = Omit<SegmentHeader, "headerBytes">;

/** A segment that is being written. Every method throws a `DiskFailure` if the disk fails. */
export class PendingSegment {
  /** The byte offset in the file at which the next batch of records will be written. */
  offset: number;
  readonly header: Header;
  readonly #run: WritingRun;
  readonly #seed: number;
  /** The temporary name of `#file`. */
  readonly #name: string;
  readonly #file: DiskFile;
  #batchNumber = 1;

  constructor(run: WritingRun, header: Header) {
    const { disk, owner, runId } = run;
    this.#run = run;
    this.header = header;
    this.#name = preparingName(header.segmentNumber) + (runId === "" ? "" : `.${runId}`);
    if (disk.exists(this.#name)) disk.remove(this.#name);
    this.#file = disk.open(this.#name, true);
    this.#seed = batchSeed(owner.logId, owner.incarnation, header.segmentNumber);
    this.offset = encodeSegmentHeader(header).length;
  }

  /**
   * Ensures that no other run can finish the segment that it has started.
   *
   * @param isOutdated - Reports whether another run has already finished a conflicting segment.
   * @throws {ConcurrentBackupError} If this run must stop.
   */
  excludeOtherRuns(isOutdated: () => boolean): void {
    const { disk, leftovers } = this.#run;
    const others = temporaryNames(disk).filter((other) => other !== this.#name);
    // Two runs that start together must not delete each other's files, so the lower name wins.
    const yields = others.some((other) => other < this.#name && !leftovers.includes(other));
    if (yields || isOutdated()) throw new ConcurrentBackupError();
    for (const other of others) {
      try {
        disk.remove(other);
      } catch (thrown) {
        // An SMB server refuses to delete a file that another process has open.
        if (thrown instanceof DiskFailure && thrown.code === "EBUSY")
          throw new ConcurrentBackupError();
        if (disk.exists(other)) throw thrown;
      }
    }
    if (isOutdated()) throw new ConcurrentBackupError();
  }

  /** Writes one batch of records, which follow the record with the checksum `checksumBefore`. */
  write(records: Uint8Array, firstIndex: LogIndex, checksumBefore: number): void {
    const number = this.#batchNumber;
    const { length } = records;
    const batch = { isFirst: number === 1, length, number, firstIndex, checksumBefore };
    this.#file.writeSync(this.offset, encodeBatchHeader(batch, this.#seed));
    this.#file.writeSync(this.offset + BATCH_HEADER_BYTES, records);
    this.offset += BATCH_HEADER_BYTES + length;
    this.#batchNumber += 1;
  }

  /**
   * Makes the segment durable under its final name, which replaces any file of that name.
   *
   * @param firstReadableIndex - The value for the header. See `OfflineLog.firstIndex`.
   * @throws {ConcurrentBackupError} If another run has interfered.
   */
  finish(lastIndex: LogIndex, lastChecksum: number, firstReadableIndex: LogIndex): void {
    const { disk } = this.#run;
    // End with an empty batch as a sync marker. Without it, corruption in the last batch would be
    // indistinguishable from an interrupted write.
    this.write(new Uint8Array(0), lastIndex + 1, lastChecksum);
    const header = { ...this.header, firstReadableIndex, segmentBytes: this.offset };
    this.#file.writeSync(0, encodeSegmentHeader(header));
    this.#file.fsyncSync();
    // Close the file first, because some network shares cannot rename an open file.
    this.#file.close();
    try {
      disk.rename(this.#name, segmentName(header.segmentNumber));
    } catch (thrown) {
      throw thrown instanceof DiskFailure && thrown.code === "ENOENT"
        ? new ConcurrentBackupError()
        : thrown;
    }
    disk.syncDirectory();
  }

  /** Deletes the unfinished file to free its space. If that fails, the next run deletes it. */
  discard(): void {
    orNull(() => this.#file.close());
    orNull(() => this.#run.disk.remove(this.#name));
  }
}
