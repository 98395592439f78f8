/** A log in memory behind the calls that the gateway makes of a client. */

import type { SendOptions, PagesOptions } from "../../../src/client/options.ts";
import type { Entry } from "../../../src/client/session.ts";
import type { LogEntry, LogPage } from "../../../src/client/types.ts";
import type { GatewayOptions } from "../../../src/http/gateway.ts";

/** One page of the real client holds about as much. */
const PAGE_ENTRIES = 700;

/** Nobody asks these for lines. */
export function pageOf(entries: readonly LogEntry[]): LogPage {
  const next = (entries.at(-1)?.index ?? 0) + 1;
  return { next, entries: () => entries, lines: () => new Uint8Array(0) };
}

type Client = GatewayOptions["client"];

export class FakeLog implements Client {
  clusterId: string | null = "c1".repeat(16);
  readonly entries: LogEntry[] = [];
  /** What `send` was given besides entries. */
  readonly options: (SendOptions | undefined)[] = [];
  /** How often somebody began to read. */
  reads = 0;
  /** Thrown by the next call. */
  failure: Error | null = null;
  #growth = Promise.withResolvers<void>();

  add(kind: LogEntry["kind"], ...texts: readonly (string | Uint8Array)[]): void {
    for (const text of texts) {
      const bytes = typeof text === "string" ? new TextEncoder().encode(text) : text;
      this.entries.push({ index: this.entries.length + 1, term: 1, timeMs: 5, kind, bytes });
    }
    this.#growth.resolve();
    this.#growth = Promise.withResolvers();
  }

  async send(given: Entry | readonly Entry[], options?: SendOptions) {
    this.#fail();
    this.options.push(options);
    const index = this.entries.length + 1;
    const all = typeof given === "string" || given instanceof Uint8Array ? [given] : given;
    this.add("entry", ...all);
    const place = { index, count: all.length, term: 1, timeMs: 5 };
    return { ...place, duplicate: false, persistedOn: [1], tookMs: 1 };
  }

  async *pages(options: PagesOptions = {}) {
    const follows = options.follow === true;
    this.#fail();
    this.reads += 1;
    const isWanted = ({ kind }: LogEntry) => options.all === true || kind === "entry";
    let at = typeof options.from === "number" ? options.from - 1 : 0;
    if (options.last !== undefined)
      at = (this.entries.filter(isWanted).at(-options.last)?.index ?? 1) - 1;
    const end = Math.min(options.to ?? Infinity, follows ? Infinity : this.entries.length);
    while (at < end && options.signal?.aborted !== true) {
      const page = this.entries.slice(at, Math.min(end, at + PAGE_ENTRIES));
      at += page.length;
      if (page.length > 0) yield { ...pageOf(page.filter(isWanted)), next: at + 1 };
      else {
        const gone = new Promise((resolve) => options.signal?.addEventListener("abort", resolve));
        await Promise.race([this.#growth.promise, gone]);
      }
    }
  }

  /** Makes the reads that wait for new entries fail. */
  failWaitingReads(error: Error): void {
    this.#growth.reject(error);
    this.#growth = Promise.withResolvers();
  }

  async entry(index: number) {
    const entry = this.entries[index - 1];
    return entry?.kind === "entry" ? entry.bytes : null;
  }

  async close() {}

  async leader() {
    this.#fail();
    return { id: 2, address: { host: "10.0.0.5", port: 7_402 }, term: 7 };
  }

  status(): never {
    throw new Error("no test asks for it");
  }

  #fail(): void {
    const { failure } = this;
    this.failure = null;
    if (failure !== null) throw failure;
  }
}
