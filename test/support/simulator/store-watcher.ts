/** Simulates a client that watches the key-value store, and is sometimes slow to read. */

import type { Random } from "../../../src/base/random.ts";
import type { WatchResponse } from "../../../src/formats/kv/messages.ts";
import { DEFAULT_CALL } from "../../../src/kv/etcd/server/failures.ts";
import { pick } from "../../../src/teaching/simulator/random-streams.ts";
import { EMPTY_REVISION, type WatchMessage, type WatchRecord } from "../../chaos/kv-history.ts";
import { createWatch, FakeResponseStream } from "../etcd/fake-response-stream.ts";
import { toVersion } from "./store-log.ts";
import type { RunningServer, StoreObserver } from "./store-servers.ts";

/** The probability that the client disconnects after a read, in order to use another server. */
const DISCONNECT_PROBABILITY = 0.03;

/** One watch, which the client resumes after the revision in the last header that it has read. */
export class StoreWatcher {
  /** The messages so far. A new record begins after each compaction that canceled the watch. */
  readonly records: (WatchRecord & { readonly messages: WatchMessage[] })[];
  readonly #prefix: string;
  readonly #random: Random;
  readonly #observer: StoreObserver;
  #reachedRevision = EMPTY_REVISION;

  constructor(prefix: string, random: Random, observer: StoreObserver) {
    this.records = [{ prefix, messages: [] }];
    this.#prefix = prefix;
    this.#random = random;
    this.#observer = observer;
  }

  /** Reports whether the watch has passed all changes of its keys up to `revision`. */
  hasReached(revision: number): boolean {
    const last = this.#observer
      .log()
      .changes.findLast((kv) => kv.modRevision <= revision && kv.key.startsWith(this.#prefix));
    return (last?.modRevision ?? 0) <= this.#reachedRevision;
  }

  /**
   * Watches through one server until the watch or its stream ends, or the client disconnects.
   *
   * @param intervalMs - The usual time between two reads from the stream.
   * @throws If the watch goes silent, or is canceled without a reason.
   */
  async watch({ api, program }: RunningServer, intervalMs: number): Promise<void> {
    const random = this.#random;
    const stream = new FakeResponseStream<WatchResponse>();
    const handler = api.watch(stream, { ...DEFAULT_CALL, requiresLeader: random() < 0.5 });
    const fields = { startRevision: this.#reachedRevision + 1, progressNotify: random() < 0.5 };
    handler.handleRequest(createWatch(this.#prefix, `${this.#prefix}\x7f`, fields));
    if (this.#reachedRevision > EMPTY_REVISION) this.#observer.count("watch resumed");
    while (stream.outcome === null && random() >= DISCONNECT_PROBABILITY) {
      const wasFull = stream.room <= 0;
      stream.room = pick(random, [1, 3, Infinity]);
      if (wasFull) handler.handleDrain();
      if (random() < 0.2) handler.handleRequest({ progressRequest: {} });
      const { revision } = (await api.status({}, DEFAULT_CALL)).header;
      await program.sleep(intervalMs * pick(random, [1, 1, 1, 5]));
      if (!stream.take().every((response) => this.#handleResponse(response))) break;
      if (stream.room <= 0) this.#observer.count("watch blocked");
      // Check now and not at the end of the run, because a reconnection revives a silent watch.
      else if (stream.outcome === null) this.#checkNotSilent(revision, program.host);
    }
    handler.handleClose();
  }

  #checkNotSilent(serverRevision: number, host: string): void {
    this.#observer.count("watch checked for silence");
    if (this.hasReached(serverRevision)) return;
    throw new Error(
      `the watch of ${this.#prefix} is silent after revision ${this.#reachedRevision}, although its server on ${host} has revision ${serverRevision}`,
    );
  }

  /** Records a response, and returns false if it cancels the watch. */
  #handleResponse({ header, created, canceled, compactRevision, events }: WatchResponse): boolean {
    if (canceled) this.#handleCompaction(compactRevision);
    else if (!created) {
      this.#reachedRevision = header.revision;
      this.records.at(-1)!.messages.push({
        returnNs: this.#observer.nowNs(),
        revision: header.revision,
        events: events.map(({ kv }) => toVersion(kv)),
      });
    }
    return !canceled;
  }

  #handleCompaction(compactRevision: number): void {
    const afterRevision = compactRevision - 1;
    const isCommitted = compactRevision <= this.#observer.log().store.compactRevision;
    if (!isCommitted || afterRevision <= this.#reachedRevision)
      throw new Error(
        `the watch of ${this.#prefix} was canceled after revision ${this.#reachedRevision}, which a compaction at ${compactRevision} does not explain`,
      );
    this.#observer.count("watch compacted");
    this.#reachedRevision = afterRevision;
    this.records.push({ prefix: this.#prefix, afterRevision, messages: [] });
  }
}
