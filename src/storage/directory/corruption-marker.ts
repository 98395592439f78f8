/** Purpose. */

import type { LogIndex } from "../../base/types.ts";
import { type Disk, toDiskError } from "../../os/disk.ts";
import { textChecksum } from "../../protocol/bytes.ts";
import { replaceFile } from "./replace-file.ts";

// ---------------------------------------------------------------------------------------------
// How far a log reached in which damage was found, until nothing depends on it any more.
//
//     damaged     index, then a line with its CRC-32
//
// What damage hides may be truncated, for its terms are a guess; then no byte of the log tells
// that this node acknowledged more than it holds. A restart would vote with what is left, and help
// to elect a leader that lacks what was committed. So the note is durable before the node says a
// word, and goes once the log is durable again up to there, and whole or known to be committed.

export const CORRUPTION_MARKER_FILE = "damaged";

export class CorruptionMarker {
  readonly #disk: Disk;
  /** 0: nothing is noted. */
  index: LogIndex;

  private constructor(disk: Disk, index: LogIndex) {
    this.#disk = disk;
    this.index = index;
  }

  /** At a start over a log that ends at `lastIndex` and is damaged, or not. A log that is whole up
   *  to what an earlier start noted has got all of it from leaders since. Throws DiskError. */
  static open(disk: Disk, isCorrupt: boolean, lastIndex: LogIndex): CorruptionMarker {
    const storedIndex = readCorruptionMarker(disk);
    const marker = new CorruptionMarker(disk, storedIndex ?? 0);
    // One that cannot be read stands for what is here at least.
    if (isCorrupt || storedIndex === null || storedIndex > lastIndex) marker.raise(lastIndex);
    else marker.clear();
    return marker;
  }

  /** Durable on return. Throws DiskError. */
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

  /** Need not be durable, nor succeed: a note that comes back does no harm. */
  clear(): void {
    if (this.index === 0) return;
    this.index = 0;
    try {
      this.#disk.remove(CORRUPTION_MARKER_FILE);
    } catch (thrown) {
      // Whatever the disk refuses is harmless here; anything else is a bug and is thrown on.
      toDiskError(thrown, CORRUPTION_MARKER_FILE);
    }
  }
}

/** The index; 0: there is no note; null: it cannot be read. */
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
