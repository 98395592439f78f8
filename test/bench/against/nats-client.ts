/**
 * A minimal NATS client that publishes to a JetStream stream and reads it back. It implements the
 * text protocol itself, because a general client would be the bottleneck.
 *
 *     PUB <subject> <reply> <bytes>\r\n<entry>\r\n
 *     MSG <subject> <subscription> <bytes>\r\n{"stream":"...","seq":7}\r\n
 */
import type { Address } from "../../../src/base/hosts.ts";
import type { LogIndex } from "../../../src/index.ts";
import { type EntryPosition, TcpClient } from "./tcp-client.ts";

const STREAM = "BENCH";
const SUBJECT = "bench";
const API = "$JS.API";
/** The timeout for JetStream's API. The servers do not respond at all until they have a leader. */
const API_TIMEOUT_MS = 2_000;
const CRLF = "\r\n";
/** The offset of the subject in a line that starts with "MSG ". */
const SUBJECT_OFFSET = 4;
/**
 * The maximum number of entries to read per request. Pages are limited because the server closes a
 * connection that falls too far behind.
 */
const MAX_PAGE_ENTRIES = 5_000;
const MAX_PAGE_BYTES = 8 << 20;

/**
 * The part of JetStream's stream description that shows the leader and the state of the replicas.
 */
export interface StreamInfo {
  readonly cluster?: {
    readonly leader?: string;
    readonly replicas?: readonly { readonly name: string; readonly current: boolean }[];
  };
}

/**
 * A response from the NATS server. For a published entry, `index` is its position in the stream.
 */
interface NatsResponse extends EntryPosition {
  readonly text: string;
}

/** A benchmark client that appends entries to a JetStream stream. */
export class NatsClient extends TcpClient<NatsResponse> {
  readonly #inbox = `_INBOX.${crypto.randomUUID()}.`;
  #lastRequestId = 0;
  #entryBytes = 1;
  /** The entries that have arrived so far for the current read request. */
  #page: { readonly index: LogIndex; readonly bytes: Uint8Array }[] = [];
  #pageEntries = 0;

  constructor(address: Address) {
    super(address);
    const options = { verbose: false, pedantic: false, headers: true, no_responders: true };
    const clientInfo = { lang: "raft-bench", version: "1", protocol: 1 };
    const hello = JSON.stringify({ ...options, ...clientInfo });
    this.write(`CONNECT ${hello}${CRLF}SUB ${this.#inbox}* 1${CRLF}`);
  }

  /** Creates the benchmark's stream unless it already exists. */
  createStream(replicaCount: number): Promise<StreamInfo> {
    const replicas = { num_replicas: replicaCount, storage: "file", retention: "limits" };
    return this.#callApi("STREAM.CREATE", { name: STREAM, subjects: [SUBJECT], ...replicas });
  }

  /** Publishes an entry, and resolves when JetStream has acknowledged it. */
  send(entry: Uint8Array): Promise<EntryPosition> {
    this.#entryBytes = entry.length;
    return this.#request(SUBJECT, entry);
  }

  /** Reads the stream from position `from` to its current end. */
  async *log({ from }: { readonly from: LogIndex }) {
    const config = { ack_policy: "none", deliver_policy: "by_start_sequence", opt_start_seq: from };
    const consumerRequest = { stream_name: STREAM, config };
    const consumer = await this.#callApi<Consumer>("CONSUMER.CREATE", consumerRequest);
    const maxEntries = Math.max(
      1,
      Math.min(MAX_PAGE_ENTRIES, Math.floor(MAX_PAGE_BYTES / this.#entryBytes)),
    );
    for (let remaining = consumer.num_pending; remaining > 0; remaining -= this.#pageEntries) {
      this.#pageEntries = Math.min(remaining, maxEntries);
      this.#page = [];
      await this.#requestWithTimeout(
        `${API}.CONSUMER.MSG.NEXT.${STREAM}.${consumer.name}`,
        JSON.stringify({ batch: this.#pageEntries }),
      );
      yield* this.#page;
    }
  }

  async #callApi<T>(operation: string, request: object): Promise<T> {
    const { text } = await this.#requestWithTimeout(
      `${API}.${operation}.${STREAM}`,
      JSON.stringify(request),
    );
    return JSON.parse(text) as T;
  }

  #requestWithTimeout(subject: string, body: string): Promise<NatsResponse> {
    const timer = setTimeout(() => this.fail(`no response to ${subject}`), API_TIMEOUT_MS);
    return this.#request(subject, body).finally(() => clearTimeout(timer));
  }

  #request(subject: string, body: Uint8Array | string): Promise<NatsResponse> {
    const request = ++this.#lastRequestId;
    this.write(`PUB ${subject} ${this.#inbox}${request} ${body.length}${CRLF}`);
    this.write(body);
    this.write(CRLF);
    return this.waitForResponse(request);
  }

  protected handleData(bytes: Buffer): number {
    for (let offset = 0; ;) {
      const lineEnd = bytes.indexOf(CRLF, offset);
      if (lineEnd < 0) return offset;
      const line = bytes.toString("latin1", offset, lineEnd);
      const from = lineEnd + CRLF.length;
      const isMessage = /^H?MSG /.test(line);
      const to = isMessage ? from + Number(line.slice(line.lastIndexOf(" ") + 1)) : from;
      const end = isMessage ? to + CRLF.length : to;
      if (end > bytes.length) return offset;
      if (isMessage) this.#handleMessage(line, bytes.subarray(from, to));
      else if (line.startsWith("PING")) this.write(`PONG${CRLF}`);
      else if (line.startsWith("-ERR")) this.fail(line);
      offset = end;
    }
  }

  /**
   * Handles a message, which is either a response or an entry that is being read. The reply subject
   * of an entry contains its position in the stream.
   */
  #handleMessage(line: string, payload: Buffer): void {
    const isResponse = line.startsWith(this.#inbox, SUBJECT_OFFSET);
    if (isResponse) {
      const text = payload.toString("latin1");
      const seq = /"seq":(\d+)/.exec(text)?.[1];
      if (seq === undefined && text.includes('"error":')) return this.fail(text);
      const from = SUBJECT_OFFSET + this.#inbox.length;
      const request = Number(line.slice(from, line.indexOf(" ", from)));
      return this.resolveRequest(request, { text, index: Number(seq) });
    }
    const reply = line.split(" ")[3] ?? "";
    this.#page.push({ index: Number(reply.split(".").at(-4)), bytes: Buffer.from(payload) });
    if (this.#page.length === this.#pageEntries)
      this.resolveRequest(this.#lastRequestId, { text: "", index: 0 });
  }
}

interface Consumer {
  readonly name: string;
  readonly num_pending: number;
}
