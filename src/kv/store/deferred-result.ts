/**
 * Postpones the reads of a command until a client asks for its result. Every replica applies every
 * command, also after a restart, but at most one of them has a client that waits for the result.
 *
 * A read sees the revision before its command, together with the earlier writes of that command.
 * The store retains that revision anyway, so a deferred read is only its request and those writes.
 */

import { runToCompletion, type Steps } from "../../base/steps.ts";
import {
  AFTER_ALL_KEYS,
  fromInterval,
  type KeyInterval,
  toInterval,
  toKeyString,
} from "../../formats/kv/keys.ts";
import type {
  DeleteRangeResponse,
  KeyRange,
  RangeRequest,
  RangeResponse,
  Revision,
  TxnResponse,
} from "../../formats/kv/messages.ts";
import { type KeySpace, sizeOf } from "./key-space.ts";
import { selectKeys } from "./range.ts";
import type { StoredVersion } from "../../formats/kv/stored-version.ts";

/** The response of a command that can have reads. */
export type ReadingResponse = TxnResponse | DeleteRangeResponse;

/** The outcome of a read. */
type FoundKeys = Omit<RangeResponse, "header">;

/** An interval of keys. If `kv` is set, the interval has only the key of that version. */
interface Piece extends KeyInterval {
  readonly kv: StoredVersion | null;
}

interface Read {
  readonly request: RangeRequest;
  /** The number of the command's writes that the read sees. */
  readonly writeCount: number;
  readonly fill: (found: FoundKeys) => void;
}

/** The reads of one command. Create it before the command's first write. */
export class DeferredReads {
  readonly #keys: KeySpace;
  readonly #revision: Revision;
  /** The puts and the deletions, in order. A deletion has no `kv`. */
  readonly #writes: Piece[] = [];
  readonly #reads: Read[] = [];
  #oldestRevision: Revision;
  #bytes = 0;

  constructor(keys: KeySpace) {
    this.#keys = keys;
    this.#revision = this.#oldestRevision = keys.revision;
  }

  /** True if no read has been added. */
  get isEmpty(): boolean {
    return this.#reads.length === 0;
  }

  /** The oldest revision that a read needs. */
  get oldestRevision(): Revision {
    return this.#oldestRevision;
  }

  /** The size of the keys and values that this object retains, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Records that the command has just put `key`. */
  handlePut(key: Uint8Array): void {
    const start = toKeyString(key);
    const kv = this.#keys.get(key)!;
    this.#writes.push({ start, end: `${start}\0`, kv });
    this.#bytes += sizeOf(kv) + 2 * key.length;
  }

  /** Records that the command has just deleted at least one key of `range`. */
  handleDeletion(range: KeyRange): void {
    this.#writes.push({ ...toInterval(range), kv: null });
    this.#bytes += 2 * sizeOf({ key: range.key, value: range.rangeEnd });
  }

  /** Adds a read at the current position in the command. `evaluate` passes its keys to `fill`. */
  add(borrowed: RangeRequest, fill: (found: FoundKeys) => void): void {
    const [key, rangeEnd] = [new Uint8Array(borrowed.key), new Uint8Array(borrowed.rangeEnd)];
    const request = { ...borrowed, key, rangeEnd };
    const isPast = request.revision > 0;
    if (isPast) this.#oldestRevision = Math.min(this.#oldestRevision, request.revision);
    this.#reads.push({ request, writeCount: isPast ? 0 : this.#writes.length, fill });
    this.#bytes += 2 * sizeOf({ key: request.key, value: request.rangeEnd });
  }

  /** Evaluates the reads. Returns false if a compaction has discarded a revision that they need. */
  *evaluate(): Steps<boolean> {
    const keys = this.#keys;
    for (const { request, writeCount, fill } of this.#reads) {
      const revision = request.revision > 0 ? request.revision : this.#revision;
      if (revision < keys.compactRevision) return false;
      const pieces = divide(toInterval(request), this.#writes.slice(0, writeCount));
      let count = 0;
      for (const piece of pieces) count += piece.kv ? 1 : keys.count(fromInterval(piece), revision);
      const selected = request.countOnly
        ? { kvs: [], more: false }
        : yield* selectKeys(viewOf(keys, pieces), request, revision);
      if (selected === null) return false;
      fill({ ...selected, count });
      yield;
    }
    return true;
  }
}

/** The result of a command that has succeeded, and whose reads have not been evaluated. */
export class DeferredResult<Response extends ReadingResponse = ReadingResponse> {
  /** An upper bound on the work of the evaluation, as a number of keys. */
  readonly cost: number;
  /** The size of the keys and values that the reads retain before the evaluation, in bytes. */
  readonly bytes: number;
  /** The oldest revision that the evaluation needs. */
  readonly oldestRevision: Revision;
  /** The remaining steps, or null once the evaluation has ended. */
  #steps: Steps<boolean> | null;
  #response: Response | null;

  /** @param response - The response, which `reads` complete in place. */
  constructor(response: Response, reads: DeferredReads, cost: number) {
    this.cost = cost;
    this.bytes = reads.bytes;
    this.oldestRevision = reads.oldestRevision;
    this.#steps = reads.evaluate();
    this.#response = response;
  }

  /** The response without the keys that have yet to be read, or null if it is lost. */
  get partial(): Response | null {
    return this.#response;
  }

  /**
   * Returns the complete response. Commands may run between the steps, and all calls share one
   * evaluation. Returns null after `discard`, or after a compaction beyond `oldestRevision`.
   */
  *evaluate(): Steps<Response | null> {
    while (this.#steps !== null) {
      const step = this.#steps.next();
      if (!step.done) yield;
      else if (step.value) this.#steps = null;
      else this.discard();
    }
    return this.#response;
  }

  /** Releases the keys that have been read, which `bytes` does not count. */
  discard(): void {
    this.#steps = this.#response = null;
  }

  /** Runs the remaining steps of `evaluate` without a pause. */
  finish(): Response | null {
    return runToCompletion(this.evaluate());
  }
}

/**
 * Divides an interval into the versions that `writes` have left in it, and the parts that they have
 * not touched, in key order.
 */
function divide(interval: KeyInterval, writes: readonly Piece[]): Piece[] {
  let pieces: Piece[] = [{ start: "", end: AFTER_ALL_KEYS, kv: null }];
  for (const write of writes)
    pieces = [
      ...clip(pieces, { start: "", end: write.start }),
      ...(write.kv === null ? [] : [write]),
      ...clip(pieces, { start: write.end, end: AFTER_ALL_KEYS }),
    ];
  return clip(pieces, interval);
}

/** Returns the parts of the pieces that are inside an interval. */
function clip(pieces: readonly Piece[], { start, end }: KeyInterval): Piece[] {
  return pieces
    .map((piece) => ({
      start: piece.start > start ? piece.start : start,
      end: piece.end < end ? piece.end : end,
      kv: piece.kv,
    }))
    .filter((piece) => piece.start < piece.end);
}

/** Returns a key space that has only the keys of the pieces. */
function viewOf(
  keys: KeySpace,
  pieces: readonly Piece[],
): Pick<KeySpace, "scan" | "compactRevision"> {
  return {
    get compactRevision() {
      return keys.compactRevision;
    },
    *scan(range, revision, isDescending) {
      const inside = clip(pieces, toInterval(range));
      for (const piece of isDescending ? inside.toReversed() : inside) {
        if (piece.kv === null) yield* keys.scan(fromInterval(piece), revision, isDescending);
        else yield piece.kv;
      }
    },
  };
}
