/** Defines how the store records its writes, and derives the events of watches from them. */

import { partitionPoint } from "../../base/lists.ts";
import type { KeyInterval, KeyString } from "../../protocol/kv/keys.ts";
import {
  EVENT_TYPE,
  type KeyValue,
  type Revision,
  type WatchEvent,
} from "../../protocol/kv/messages.ts";
import { type KeyHistory, tombstoneOf } from "./key-history.ts";

/** The number of events in a revision from which watches of the same keys share one list. */
export const MIN_SHARED_EVENTS = 10_000;

/** A put, or the deletion of any number of keys. A revision consists of one or more writes. */
export type Write = {
  readonly revision: Revision;
  /** The bytes that the write has added to the history, or 0 once a compaction has freed them. */
  historyBytes: number;
} & (
  | { readonly kv: KeyValue; readonly target: KeyHistory }
  /** A deletion. Its keys are in key order. */
  | { readonly kv: null; readonly target: readonly KeyHistory[] }
);

/** Returns the keys that a write has changed, in key order. */
export function keysOf(write: Write): readonly KeyHistory[] {
  return write.kv === null ? write.target : [write.target];
}

/** Returns the event of one key of a write. At the compaction revision, it has no `prevKv`. */
export function eventOf({ revision, kv }: Write, history: KeyHistory): WatchEvent {
  // A transaction can write a key twice. As in etcd, `prevKv` is from before the transaction.
  const prevKv = kv?.version === 1 ? null : history.at(revision - 1);
  if (kv !== null) return { type: EVENT_TYPE.put, kv, prevKv };
  return { type: EVENT_TYPE.delete, kv: tombstoneOf(history.key, revision), prevKv };
}

/**
 * The events of one revision, in order. They are created only when they are read, because a
 * deletion can have millions that no watch wants. Read them before the revision is compacted.
 */
export class RevisionEvents implements Iterable<WatchEvent> {
  /** The number of events. */
  readonly length: number = 0;
  readonly #writes: readonly Write[];
  /** The events that `within` has created, by position. All watches share them. */
  #created: (WatchEvent | undefined)[] | null = null;
  /** The results of `within` for a large revision, by interval. */
  #lists: Map<string, readonly WatchEvent[]> | null = null;

  constructor(writes: readonly Write[]) {
    this.#writes = writes;
    for (const write of writes) this.length += keysOf(write).length;
  }

  /** The number of puts and deletions. `touches` and `within` search each of them. */
  get writeCount(): number {
    return this.#writes.length;
  }

  *[Symbol.iterator](): Generator<WatchEvent> {
    for (const write of this.#writes) for (const key of keysOf(write)) yield eventOf(write, key);
  }

  /** Iterates over the keys of the events. */
  *names(): Generator<KeyString> {
    for (const write of this.#writes) for (const { name } of keysOf(write)) yield name;
  }

  /** Returns true if the key of any event is in an interval. */
  touches(interval: KeyInterval): boolean {
    return this.#writes.some((write) => {
      const { from, to } = locate(keysOf(write), interval);
      return from < to;
    });
  }

  /** Returns the events whose keys are in an interval. */
  within(interval: KeyInterval): readonly WatchEvent[] {
    if (this.length < MIN_SHARED_EVENTS) return this.#select(interval);
    const name = JSON.stringify([interval.start, interval.end]);
    const events =
      (this.#lists ??= new Map<string, readonly WatchEvent[]>()).get(name) ??
      this.#select(interval);
    this.#lists.set(name, events);
    return events;
  }

  #select(interval: KeyInterval): WatchEvent[] {
    const created = (this.#created ??= Array<WatchEvent | undefined>(this.length));
    const events: WatchEvent[] = [];
    let offset = 0;
    for (const write of this.#writes) {
      const keys = keysOf(write);
      const { from, to } = locate(keys, interval);
      for (let i = from; i < to; i++)
        events.push((created[offset + i] ??= eventOf(write, keys[i]!)));
      offset += keys.length;
    }
    return events;
  }
}

/** Returns the positions at which an interval starts and ends in a list in key order. */
export function locate(
  keys: readonly KeyHistory[],
  { start, end }: KeyInterval,
): { from: number; to: number } {
  const from = partitionPoint(keys, ({ name }) => name < start);
  return { from, to: start < end ? partitionPoint(keys, ({ name }) => name < end) : from };
}
