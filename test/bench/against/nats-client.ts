/** Publishes to a JetStream stream, and asks for what it holds. NATS' protocol is lines of text:
 *
 *      PUB <subject> <reply> <bytes>\r\n<entry>\r\n
 *      MSG <subject> <subscription> <bytes>\r\n{"stream":"...","seq":7}\r\n
 *
 *  It is spoken here for the reason given in `etcd-client.ts`. */
import type { LogIndex } from "../../../src/index.ts";
import { type Place, Wire } from "./wire.ts";

const STREAM = "BENCH";
const SUBJECT = "bench";
const API = "$JS.API";
const END = "\r\n";
/** Behind "MSG ". */
const SUBJECT_AT = 4;
/** Entries read at once, and bytes of them: servers end a connection that is too far behind. */
const PAGE = 5_000;
const PAGE_BYTES = 8 << 20;

export interface StreamInfo {
  readonly cluster?: {
    readonly leader?: string;
    readonly replicas?: readonly { readonly name: string; readonly current: boolean }[];
  };
}

/** What a server says; `index`: where it put an entry. */
interface Answer extends Place {
  readonly text: string;
}

export class NatsClient extends Wire<Answer> {
  readonly #inbox = `_INBOX.${crypto.randomUUID()}.`;
  #requests = 0;
  #entryBytes = 1;
  /** Of the stream, since they were asked for. */
  #page: { readonly index: LogIndex; readonly bytes: Uint8Array }[] = [];
  #pageEntries = 0;

  constructor(port: number) {
    super(port);
    const options = { verbose: false, pedantic: false, headers: true, no_responders: true };
    const about = { lang: "raft-bench", version: "1", protocol: 1 };
    const hello = JSON.stringify({ ...options, ...about });
    this.write(`CONNECT ${hello}${END}SUB ${this.#inbox}* 1${END}`);
  }

  /** Makes the stream if it is not there. */
  makeStream(): Promise<StreamInfo> {
    const replicas = { num_replicas: 3, storage: "file", retention: "limits" };
    return this.#order("STREAM.CREATE", { name: STREAM, subjects: [SUBJECT], ...replicas });
  }

  send(entry: Uint8Array): Promise<Place> {
    this.#entryBytes = entry.length;
    return this.#ask(SUBJECT, entry);
  }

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

  /** An answer, or an entry of the page that is being read, which names its place. */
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
