/** Reads single entries. The reads of one event-loop iteration share a request, as appends do. */

import type { LogIndex } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import { MAX_POINT_READS_PER_REQUEST } from "../formats/requests.ts";
import { isRaftError } from "./errors.ts";

/** An entry's bytes, or null if there is no user entry at the index. */
type Payload = Uint8Array | null;

/**
 * Reads the entries at the first few of `indexes`, and at least one. If the error is about a single
 * entry, that entry is at the first index.
 */
type ReadPrefix = (indexes: readonly LogIndex[]) => Promise<readonly Payload[]>;

/** The settlement functions of one call's promise. */
interface Caller {
  readonly resolve: (payload: Payload) => void;
  readonly reject: (error: unknown) => void;
}

/** Merges concurrent calls of `RaftClient.entry` into requests of up to 64 indexes. */
export class PointReads {
  readonly #clock: Clock;
  readonly #readPrefix: ReadPrefix;
  /**
   * The callers that wait for each index whose read has not been sent yet. A new caller must not
   * join a read that has been sent, because the response could miss an entry that was committed
   * before the call.
   */
  #queued = new Map<LogIndex, Caller[]>();

  constructor(clock: Clock, readPrefix: ReadPrefix) {
    this.#clock = clock;
    this.#readPrefix = readPrefix;
  }

  /** Reads the entry at `index`. Concurrent callers may get the same array. */
  read(index: LogIndex): Promise<Payload> {
    if (this.#queued.size === 0) this.#clock.defer(() => this.#flush());
    const callers = this.#queued.get(index) ?? [];
    this.#queued.set(index, callers);
    return new Promise((resolve, reject) => void callers.push({ resolve, reject }));
  }

  #flush(): void {
    // Sort the indexes so that the node reads each record only once.
    const reads = [...this.#queued]
      .map(([index, callers]) => ({ index, callers }))
      .sort((a, b) => a.index - b.index);
    this.#queued = new Map();
    while (reads.length > 0) void this.#complete(reads.splice(0, MAX_POINT_READS_PER_REQUEST));
  }

  async #complete(
    reads: { readonly index: LogIndex; readonly callers: readonly Caller[] }[],
  ): Promise<void> {
    while (reads.length > 0) {
      try {
        const payloads = await this.#readPrefix(reads.map(({ index }) => index));
        for (const payload of payloads)
          for (const { resolve } of reads.shift()?.callers ?? []) resolve(payload);
      } catch (error) {
        const isTrimmedOrCorrupt =
          isRaftError(error, "TRIMMED") ||
          isRaftError(error, "CORRUPT_LOG") ||
          isRaftError(error, "CORRUPT_RESPONSE");
        for (const { callers } of reads.splice(0, isTrimmedOrCorrupt ? 1 : reads.length))
          for (const { reject } of callers) reject(error);
      }
    }
  }
}
