/** Provides a test double for the Raft client of the HTTP gateway. */

import type { KvClient } from "../../../src/client/kv/types.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { SendOptions, PagesOptions } from "../../../src/client/options.ts";
import type { Entry } from "../../../src/client/session.ts";
import type { ClusterStatus, LogEntry, LogPage } from "../../../src/client/types.ts";
import type { GatewayOptions } from "../../../src/http/gateway.ts";
import { stub } from "../stub.ts";

/** The maximum number of entries in a page, which is about the same as in the real client. */
const MAX_PAGE_ENTRIES = 700;

/**
 * Returns a page that contains `entries`. Its `lines` method returns no bytes, because no test uses
 * it.
 */
export function pageOf(entries: readonly LogEntry[]): LogPage {
  const next = (entries.at(-1)?.index ?? 0) + 1;
  return { next, entries: () => entries, lines: () => new Uint8Array(0) };
}

type Client = GatewayOptions["client"];

/** Implements the client methods that the HTTP gateway calls, on a log in memory. */
export class FakeLogClient implements Client {
  clusterId: string | null = "c1".repeat(16);
  readonly entries: LogEntry[] = [];
  /** The options of each call to `send`, in order. */
  readonly sendOptions: (SendOptions | undefined)[] = [];
  /** The number of reads that have been started with `pages`. */
  readCount = 0;
  /** The index of each entry that `pages` has returned, in order. */
  readonly returnedIndexes: number[] = [];
  /**
   * The error that the next call to `send`, `pages` or `leader` throws. Null if that call succeeds.
   */
  nextError: Error | null = null;
  /** False to make `pages` fail unless the read may be stale. */
  hasQuorum = true;
  #nextAppend = Promise.withResolvers<void>();
  readonly #pageEntries: number;

  /** @param pageEntries - The maximum number of entries in a page. */
  constructor(pageEntries = MAX_PAGE_ENTRIES) {
    this.#pageEntries = pageEntries;
  }

  /** Appends one entry of the given kind per payload, and wakes the reads that wait for entries. */
  append(kind: LogEntry["kind"], ...payloads: readonly (string | Uint8Array)[]): void {
    for (const payload of payloads) {
      const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
      this.entries.push({ index: this.entries.length + 1, term: 1, timeMs: 5, kind, bytes });
    }
    this.#nextAppend.resolve();
    this.#nextAppend = Promise.withResolvers();
  }

  async send(input: Entry | readonly Entry[], options?: SendOptions) {
    this.#maybeThrow();
    this.sendOptions.push(options);
    const index = this.entries.length + 1;
    const entries = typeof input === "string" || input instanceof Uint8Array ? [input] : input;
    this.append("entry", ...entries);
    const position = { index, count: entries.length, term: 1, timeMs: 5 };
    return { ...position, duplicate: false, persistedOn: [1], tookMs: 1 };
  }

  async *pages(options: PagesOptions = {}) {
    const isFollowing = options.follow === true;
    this.#maybeThrow();
    if (!this.hasQuorum && options.stale !== true) throw new RaftError("NO_RESPONSE", "no leader");
    this.readCount += 1;
    const isIncluded = ({ kind }: LogEntry) => options.all === true || kind === "entry";
    let offset = typeof options.from === "number" ? options.from - 1 : 0;
    if (options.last !== undefined)
      offset = (this.entries.filter(isIncluded).at(-options.last)?.index ?? 1) - 1;
    const end = Math.min(options.to ?? Infinity, isFollowing ? Infinity : this.entries.length);
    while (offset < end && options.signal?.aborted !== true) {
      const page = this.entries.slice(offset, Math.min(end, offset + this.#pageEntries));
      offset += page.length;
      for (const { index } of page) this.returnedIndexes.push(index);
      if (page.length > 0) yield { ...pageOf(page.filter(isIncluded)), next: offset + 1 };
      else {
        const aborted = new Promise((resolve) =>
          options.signal?.addEventListener("abort", resolve),
        );
        await Promise.race([this.#nextAppend.promise, aborted]);
      }
    }
  }

  /** Makes the reads that wait for new entries fail. */
  failWaitingReads(error: Error): void {
    this.#nextAppend.reject(error);
    this.#nextAppend = Promise.withResolvers();
  }

  async entry(index: number) {
    const entry = this.entries[index - 1];
    return entry?.kind === "entry" ? entry.bytes : null;
  }

  async close() {}

  async leader() {
    this.#maybeThrow();
    return { id: 2, address: { host: "10.0.0.5", port: 7_402 }, term: 7 };
  }

  acquireHttpLock(): Promise<never> {
    return Promise.reject(new Error("the fake log has no locks"));
  }

  separateKv(): KvClient {
    return stub<KvClient>({});
  }

  status(): Promise<ClusterStatus> {
    return Promise.resolve(stub<ClusterStatus>({ reports: [] }));
  }

  #maybeThrow(): void {
    const { nextError } = this;
    this.nextError = null;
    if (nextError !== null) throw nextError;
  }
}
