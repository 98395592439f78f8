/** A log in memory behind the calls that the gateway makes of a client. */

import type { SendOptions, PagesOptions } from "../../../src/client/options.ts";
import type { Entry } from "../../../src/client/session.ts";
import type { LogEntry, LogPage } from "../../../src/client/types.ts";
import type { GatewayOptions } from "../../../src/http/gateway.ts";

/** One page of the real client holds about as much. */
const MAX_PAGE_ENTRIES = 700;

/** Nobody asks these for lines. */
export function pageOf(entries: readonly LogEntry[]): LogPage {
  const next = (entries.at(-1)?.index ?? 0) + 1;
  return { next, entries: () => entries, lines: () => new Uint8Array(0) };
}

type Client = GatewayOptions["client"];

export class FakeLogClient implements Client {
  clusterId: string | null = "c1".repeat(16);
  readonly entries: LogEntry[] = [];
  /** What `send` was given besides entries. */
  readonly sendOptions: (SendOptions | undefined)[] = [];
  /** How often somebody began to read. */
  readCount = 0;
  /** Thrown by the next call. */
  nextError: Error | null = null;
  #nextAppend = Promise.withResolvers<void>();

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
    this.readCount += 1;
    const isIncluded = ({ kind }: LogEntry) => options.all === true || kind === "entry";
    let offset = typeof options.from === "number" ? options.from - 1 : 0;
    if (options.last !== undefined)
      offset = (this.entries.filter(isIncluded).at(-options.last)?.index ?? 1) - 1;
    const end = Math.min(options.to ?? Infinity, isFollowing ? Infinity : this.entries.length);
    while (offset < end && options.signal?.aborted !== true) {
      const page = this.entries.slice(offset, Math.min(end, offset + MAX_PAGE_ENTRIES));
      offset += page.length;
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

  status(): never {
    throw new Error("no test asks for it");
  }

  #maybeThrow(): void {
    const { nextError } = this;
    this.nextError = null;
    if (nextError !== null) throw nextError;
  }
}
