/**
 * A minimal NATS client that publishes to a JetStream stream and reads it back. It implements the
 * text protocol itself, because a general client would be the bottleneck.
 *
 *     PUB <subject> <reply> <bytes>\r\n<entry>\r\n
 *     MSG <subject> <subscription> <bytes>\r\n{"stream":"...","seq":7}\r\n
 */
import type { LogIndex } from "../../../src/index.ts";
import { type Place, Wire } from "./wire.ts";

const STREAM = "BENCH";
const SUBJECT = "bench";
const API = "$JS.API";
const END = "\r\n";
/** The offset of the subject in a line that starts with "MSG ". */
const SUBJECT_AT = 4;
/**
 * The maximum number of entries to read per request. Pages are limited because the server closes a
 * connection that falls too far behind.
 */
const PAGE = 5_000;
const PAGE_BYTES = 8 << 20;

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
interface Answer extends Place {
  readonly text: string;
}

/** A benchmark client that appends entries to a JetStream stream. */
export class NatsClient extends Wire<Answer> {
  readonly #inbox = `_INBOX.${crypto.randomUUID()}.`;
  #requests = 0;
  #entryBytes = 1;
  /** The entries that have arrived so far for the current read request. */
  #page: { readonly index: LogIndex; readonly bytes: Uint8Array }[] = [];
  #pageEntries = 0;

  constructor(port: number) {
    super(port);
    const options = { verbose: false, pedantic: false, headers: true, no_responders: true };
    const about = { lang: "raft-bench", version: "1", protocol: 1 };
    const hello = JSON.stringify({ ...options, ...about });
    this.write(`CONNECT ${hello}${END}SUB ${this.#inbox}* 1${END}`);
  }

  /** Creates the benchmark's stream unless it already exists. */
  makeStream(): Promise<StreamInfo> {
    const replicas = { num_replicas: 3, storage: "file", retention: "limits" };
    return this.#order("STREAM.CREATE", { name: STREAM, subjects: [SUBJECT], ...replicas });
  }

  /** Publishes an entry, and resolves when JetStream has acknowledged it. */
  send(entry: Uint8Array): Promise<Place> {
    this.#entryBytes = entry.length;
    return this.#ask(SUBJECT, entry);
  }

  /** Reads the stream from position `from` to its current end. */
  async *log({ from }: { readonly from: LogIndex }) {
    const config = { ack_policy: "none", deliver_policy: "by_start_sequence", opt_start_seq: from };
    const wanted = { stream_name: STREAM, config };
    const consumer = await this.#order<Consumer>("CONSUMER.CREATE", wanted);
    const most = Math.max(1, Math.min(PAGE, Math.floor(PAGE_BYTES / this.#entryBytes)));
    for (let left = consumer.num_pending; left > 0; left -= this.#pageEntries) {
      this.#pageEntries = Math.min(left, most);
      this.#page = [];
      await this.#ask(
        `${API}.CONSUMER.MSG.NEXT.${STREAM}.${consumer.name}`,
        JSON.stringify({ batch: this.#pageEntries }),
      );
      yield* this.#page;
    }
  }

  async #order<T>(what: string, request: object): Promise<T> {
    const { text } = await this.#ask(`${API}.${what}.${STREAM}`, JSON.stringify(request));
    return JSON.parse(text) as T;
  }

  #ask(subject: string, body: Uint8Array | string): Promise<Answer> {
    const request = ++this.#requests;
    this.write(`PUB ${subject} ${this.#inbox}${request} ${body.length}${END}`);
    this.write(body);
    this.write(END);
    return this.answerTo(request);
  }

  protected hear(bytes: Buffer): number {
    for (let at = 0; ;) {
      const lineEnd = bytes.indexOf(END, at);
      if (lineEnd < 0) return at;
      const line = bytes.toString("latin1", at, lineEnd);
      const from = lineEnd + END.length;
      const isMessage = /^H?MSG /.test(line);
      const to = isMessage ? from + Number(line.slice(line.lastIndexOf(" ") + 1)) : from;
      const end = isMessage ? to + END.length : to;
      if (end > bytes.length) return at;
      if (isMessage) this.#take(line, bytes.subarray(from, to));
      else if (line.startsWith("PING")) this.write(`PONG${END}`);
      else if (line.startsWith("-ERR")) this.fail(line);
      at = end;
    }
  }

  /**
   * Handles a message, which is either a response or an entry that is being read. The reply subject
   * of an entry contains its position in the stream.
   */
  #take(line: string, payload: Buffer): void {
    const isAnswer = line.startsWith(this.#inbox, SUBJECT_AT);
    if (isAnswer) {
      const text = payload.toString("latin1");
      const seq = /"seq":(\d+)/.exec(text)?.[1];
      if (seq === undefined && text.includes('"error":')) return this.fail(text);
      const from = SUBJECT_AT + this.#inbox.length;
      const request = Number(line.slice(from, line.indexOf(" ", from)));
      return this.answered(request, { text, index: Number(seq) });
    }
    const reply = line.split(" ")[3] ?? "";
    this.#page.push({ index: Number(reply.split(".").at(-4)), bytes: Buffer.from(payload) });
    if (this.#page.length === this.#pageEntries)
      this.answered(this.#requests, { text: "", index: 0 });
  }
}

interface Consumer {
  readonly name: string;
  readonly num_pending: number;
}
