/** Tracks the free space of this node's disk, and decides which writes may use the reserve. */

import { diskReserveBytes } from "../../base/limits.ts";
import type { DiskSpace } from "../../base/os/disk.ts";
import type { SpacePurpose } from "../../storage/types.ts";

/** Determines the disk space in the background. Passes null to `done` if it is unknown. */
type SpaceQuery = (done: (space: DiskSpace | null) => void) => void;

/** The free space of the disk that holds the data directory. */
export class FreeSpace {
  readonly #query: SpaceQuery;
  readonly #recordBytes: () => number;
  readonly #minSegmentBytes: number;
  /**
   * The last known disk space, or null if it is unknown. `recordBytes` is the log size that
   * `freeBytes` already accounts for, including segments that were allocated since the last query.
   */
  #space: (DiskSpace & { readonly recordBytes: number }) | null = null;
  #isQueryingSpace = false;

  /** @param recordBytes - Returns `DiskLog.recordBytes`, or 0 while the node has no log. */
  constructor(query: SpaceQuery, recordBytes: () => number, minSegmentBytes: number) {
    this.#query = query;
    this.#recordBytes = recordBytes;
    this.#minSegmentBytes = minSegmentBytes;
  }

  /**
   * The number of bytes by which the log can still grow, or Infinity if the free space is unknown.
   * This is the last known free space, minus the reserve and the records that were written since.
   */
  get availableBytes(): number {
    if (this.#space === null) return Infinity;
    const { freeBytes, diskBytes, recordBytes } = this.#space;
    const writtenSinceBytes = Math.max(0, this.#recordBytes() - recordBytes);
    return Math.max(0, freeBytes - diskReserveBytes(diskBytes) - writtenSinceBytes);
  }

  /** The last known free and total disk space. Both are 0 if they are unknown. */
  get space(): DiskSpace {
    const { freeBytes = 0, diskBytes = 0 } = this.#space ?? {};
    return { freeBytes, diskBytes };
  }

  /** Starts to determine the free space again. */
  refresh(): void {
    // Run only one query at a time, because a network file system may respond slowly.
    if (this.#isQueryingSpace) return;
    this.#isQueryingSpace = true;
    this.#query((space) => {
      this.#isQueryingSpace = false;
      this.#space = space === null ? null : { ...space, recordBytes: this.#recordBytes() };
    });
  }

  /**
   * Decides whether the log may allocate a segment of `bytes`, and deducts it from the free space.
   *
   * Entries from the leader may use half of the disk reserve, because the trim that frees space
   * comes after them in the log. Internal entries, such as that trim, may use everything except one
   * segment, which is left for the deletion itself.
   */
  canAllocate(bytes: number, purpose: SpacePurpose): boolean {
    if (this.#space === null) return true;
    const minSegmentBytes = this.#minSegmentBytes;
    const freeBytes = this.#space.freeBytes - bytes;
    const halfReserveBytes = diskReserveBytes(this.#space.diskBytes) / 2;
    const minFreeBytes = {
      entries: Math.max(halfReserveBytes, 2 * minSegmentBytes),
      internal: minSegmentBytes,
      deletion: -Infinity,
    };
    if (freeBytes < minFreeBytes[purpose]) return false;
    // Deduct the segment now instead of at the next query. Raise `recordBytes` too, so that the
    // records that fill the segment are not deducted a second time.
    const recordBytes = this.#space.recordBytes + bytes;
    this.#space = { ...this.#space, freeBytes: Math.max(0, freeBytes), recordBytes };
    return true;
  }
}
