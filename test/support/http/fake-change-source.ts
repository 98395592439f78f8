/** Provides a history of changes in memory, for the tests of the followers of keys. */

import { onAbort } from "../../../src/base/abort.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type {
  KvChanges,
  KvEvent,
  KvPrefix,
  KvSelector,
  KvWatchOptions,
} from "../../../src/client/kv/types.ts";
import type { WatchPosition } from "../../../src/formats/kv/queries.ts";
import type { ChangeSource } from "../../../src/http/kv-feed.ts";

/** Serves polls as the store does, except that a poll without changes waits indefinitely. */
export class FakeChangeSource implements ChangeSource {
  /** The maximum number of events in a page. */
  pageEvents = Infinity;
  /** The oldest revision that a poll can read. */
  compactRevision = 0;
  /** The number of polls that have begun. */
  polls = 0;
  /** The number of events that all polls have returned. */
  sentEvents = 0;
  /** The keys that each revision has deleted. A new store is at revision 1. */
  readonly #history: (readonly string[])[] = [[], []];
  readonly #wakers = new Set<() => void>();
  #error: Error | null = null;

  /** The number of polls that wait for a change. */
  get waitingPolls(): number {
    return this.#wakers.size;
  }

  /** Adds a revision that deletes `keys`, and returns it. */
  write(...keys: string[]): number {
    const revision = this.#history.push(keys) - 1;
    for (const wake of this.#wakers) wake();
    return revision;
  }

  /** Fails all current and future polls. */
  fail(error: Error): void {
    this.#error = error;
    for (const wake of this.#wakers) wake();
  }

  async startWatch(): Promise<number> {
    return this.#history.length;
  }

  async pollWatch(
    keys: KvSelector,
    position: WatchPosition,
    { signal }: KvWatchOptions,
  ): Promise<KvChanges> {
    this.polls += 1;
    if (position.from < this.compactRevision)
      throw new RaftError("COMPACTED", "compacted", {
        details: { oldestRevision: this.compactRevision },
      });
    for (;;) {
      signal?.throwIfAborted();
      if (this.#error !== null) throw this.#error;
      const page = this.#read(Buffer.from((keys as KvPrefix).prefix).toString(), position);
      this.sentEvents += page.events.length;
      if (page.events.length > 0) return page;
      await new Promise<void>((resolve) => {
        const wake = (): void => {
          this.#wakers.delete(wake);
          removeAbortHandler();
          resolve();
        };
        const removeAbortHandler = onAbort(signal, wake);
        this.#wakers.add(wake);
      });
    }
  }

  #read(prefix: string, start: WatchPosition): KvChanges {
    const events: KvEvent[] = [];
    for (let { from, skip } = start; from < this.#history.length; from++, skip = 0)
      for (const key of this.#history[from]!.slice(skip)) {
        if (events.length === this.pageEvents) return { events, next: { from, skip } };
        if (key.startsWith(prefix))
          events.push({ type: "delete", key, keyBytes: Buffer.from(key), revision: from });
        skip += 1;
      }
    return { events, next: { from: this.#history.length, skip: 0 } };
  }
}
