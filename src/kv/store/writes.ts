/** Derives the events of watches from the writes of a revision. */

import { partitionRange } from "../../base/lists.ts";
import { type KeyInterval, type KeyString, toKeyString } from "../../protocol/kv/keys.ts";
import { EVENT_TYPE, type WatchEvent } from "../../protocol/kv/messages.ts";
import type { KeyIndex } from "./key-index.ts";
import { type RecordAddress, NO_ADDRESS, type RecordReader } from "./records.ts";
import type { WriteLog } from "./write-log.ts";

/** The number of events in a revision from which watches of the same keys share one list. */
export const MIN_SHARED_EVENTS = 10_000;

/** The parts of a key space from which its events are read. */
export interface EventSource {
  readonly records: RecordReader;
  readonly index: KeyIndex;
  readonly log: WriteLog;
}

/** The events of a revision from number `from` up to, but not including, `to`. */
interface Run {
  readonly from: number;
  readonly to: number;
}

/** Returns the event of a write. At the compaction revision, it has no `prevKv`. */
export function eventOf({ records, index }: EventSource, address: RecordAddress): WatchEvent {
  const kv = records.read(address);
  // A transaction can write a key twice. As in etcd, `prevKv` is from before the transaction.
  const previous = kv.version === 1 ? NO_ADDRESS : index.find(kv.key, kv.modRevision - 1);
  const prevKv = previous === NO_ADDRESS ? null : records.read(previous);
  return { type: kv.version === 0 ? EVENT_TYPE.delete : EVENT_TYPE.put, kv, prevKv };
}

/**
 * The events of one revision, in order. They are created only when they are read, because a
 * deletion can have millions that no watch wants. Read them before the revision is compacted.
 */
export class RevisionEvents implements Iterable<WatchEvent> {
  /** The number of events. */
  readonly length: number;
  readonly #source: EventSource;
  /** The position of the first event in the write log. */
  readonly #start: number;
  #runs: Run[] | null = null;
  /** The keys that searches have visited. Those of all watches visit mostly the same keys. */
  #names: Map<number, KeyString> | null = null;
  /** The events that `within` has created, in order. All watches share them. */
  #created: (WatchEvent | undefined)[] | null = null;
  /** The results of `within` for a large revision, by interval. */
  #lists: Map<string, readonly WatchEvent[]> | null = null;

  /** Selects the writes from position `start` up to `end`. */
  constructor(source: EventSource, start: number, end: number) {
    this.#source = source;
    this.#start = start;
    this.length = end - start;
  }

  /**
   * The number of runs of events with ascending keys. A deletion is at most one run, however many
   * keys it has. `touches` and `within` search each run.
   */
  get writeCount(): number {
    return this.#findRuns().length;
  }

  *[Symbol.iterator](): Generator<WatchEvent> {
    for (let i = 0; i < this.length; i++) yield eventOf(this.#source, this.#addressAt(i));
  }

  /** Iterates over the keys of the events. */
  *names(): Generator<KeyString> {
    for (let i = 0; i < this.length; i++) yield this.#nameAt(i);
  }

  /** Returns true if the key of any event is in an interval. */
  touches(interval: KeyInterval): boolean {
    return this.#findRuns().some((run) => {
      const { from, to } = this.#narrow(run, interval);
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
    for (const run of this.#findRuns()) {
      const { from, to } = this.#narrow(run, interval);
      for (let i = from; i < to; i++)
        events.push((created[i] ??= eventOf(this.#source, this.#addressAt(i))));
    }
    return events;
  }

  #findRuns(): readonly Run[] {
    if (this.#runs !== null) return this.#runs;
    const { records } = this.#source;
    this.#runs = [];
    for (let from = 0, to = 1; to <= this.length; to++) {
      if (to < this.length && records.compareKeys(this.#addressAt(to - 1), this.#addressAt(to)) < 0)
        continue;
      this.#runs.push({ from, to });
      from = to;
    }
    return this.#runs;
  }

  /** Returns the part of a run whose keys are in an interval. */
  #narrow(run: Run, { start, end }: KeyInterval): Run {
    const from = partitionRange(run.from, run.to, (i) => this.#cachedNameAt(i) < start);
    return { from, to: partitionRange(from, run.to, (i) => this.#cachedNameAt(i) < end) };
  }

  #addressAt(i: number): RecordAddress {
    return this.#source.log.at(this.#start + i);
  }

  #nameAt(i: number): KeyString {
    return toKeyString(this.#source.records.key(this.#addressAt(i)));
  }

  #cachedNameAt(i: number): KeyString {
    let name = (this.#names ??= new Map<number, KeyString>()).get(i);
    if (name === undefined) this.#names.set(i, (name = this.#nameAt(i)));
    return name;
  }
}
