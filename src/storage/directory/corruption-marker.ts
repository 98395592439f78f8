/**
 * Remembers across restarts how far the log had reached before corruption was found in it.
 *
 * The terms of corrupt entries are unknown, so a leader may make the node truncate them. The log
 * then no longer shows that the node has acknowledged more entries than it holds. After a restart,
 * the node could vote for a candidate that lacks committed entries.
 *
 * To prevent this, the node makes the marker durable before it sends any message. It deletes the
 * marker once the log is durable up to the stored index again, and is intact or known to be
 * committed that far. The file has one line with the index and one line with its CRC-32.
 */

import type { LogIndex } from "../../base/types.ts";
import { type Disk, toDiskError } from "../../base/os/disk.ts";
import { textChecksum } from "../../formats/bytes.ts";
import { replaceFile } from "./replace-file.ts";

/** The name of the marker file. */
export const CORRUPTION_MARKER_FILE = "corruption";

/** A file that stores the index that a log with corruption must reach again. */
export class CorruptionMarker {
  readonly #disk: Disk;
  /** The index that the marker file stores, or 0 if there is no marker. */
  index: LogIndex;

  private constructor(disk: Disk, index: LogIndex) {
    this.#disk = disk;
    this.index = index;
  }

  /**
   * Loads the marker when a node starts, and raises or clears it to match the log. If the log is
   * intact up to the stored index, leaders have since sent all missing entries.
   *
   * @param isCorrupt - Whether this start has found corruption in the log.
   * @param lastIndex - The last index of the log.
   * @throws {DiskFailure} If the marker cannot be written.
   */
  static open(disk: Disk, isCorrupt: boolean, lastIndex: LogIndex): CorruptionMarker {
    const storedIndex = readCorruptionMarker(disk);
    const marker = new CorruptionMarker(disk, storedIndex ?? 0);
    // An unreadable marker is replaced by one that covers at least the current log.
    if (isCorrupt || storedIndex === null || storedIndex > lastIndex) marker.raise(lastIndex);
    else marker.clear();
    return marker;
  }

  /**
   * Durably stores `index` in the marker, unless the stored index is already as high.
   *
   * @throws {DiskFailure} If the marker cannot be written.
   */
  raise(index: LogIndex): void {
    if (index <= this.index) return;
    try {
      replaceFile(this.#disk, CORRUPTION_MARKER_FILE, () =>
        new TextEncoder().encode(encodeMarker(index)),
      );
    } catch (thrown) {
      throw toDiskError(thrown, CORRUPTION_MARKER_FILE);
    }
    this.index = index;
  }

  /** Deletes the marker file. This may fail or be undone by a crash, as a stale marker is safe. */
  clear(): void {
    if (this.index === 0) return;
    this.index = 0;
    try {
      this.#disk.remove(CORRUPTION_MARKER_FILE);
    } catch (thrown) {
      // Ignore disk errors. `toDiskError` rethrows any other exception, which indicates a bug.
      toDiskError(thrown, CORRUPTION_MARKER_FILE);
    }
  }
}

/**
 * Returns the index in the corruption marker, 0 if there is no marker, or null if it is invalid.
 */
export function readCorruptionMarker(disk: Disk): LogIndex | null {
  if (!disk.exists(CORRUPTION_MARKER_FILE)) return 0;
  const file = disk.open(CORRUPTION_MARKER_FILE, false);
  const text = new TextDecoder().decode(file.readSync(0, file.size()));
  file.close();
  const index = Number.parseInt(text, 10);
  return text === encodeMarker(index) ? index : null;
}

function encodeMarker(index: LogIndex): string {
  return `${index}\n${textChecksum(String(index))}\n`;
}
