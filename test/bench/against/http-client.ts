/**
 * A minimal HTTP client that appends entries through the gateway of raft or etcd. It implements
 * only what the benchmark needs, because a general HTTP client would be the bottleneck.
 */
import type { LogIndex } from "../../../src/index.ts";
import type { Readable } from "../library-load.ts";
import { keyOf, placeOf, readEtcd } from "./etcd.ts";
import { type Place, Wire } from "./wire.ts";

/**
 * One HTTP connection with at most one request in flight. Entries that are queued in the meantime
 * are sent together in the next request.
 */
export class HttpClient extends Wire<string> implements Readable {
  readonly #to: "raft" | "etcd";
  /** The entries for the next request. */
  #waiting: string[] = [];
  #request = 1;
  #answer: Promise<string> | null = null;
  #isAsked = false;
  #first = "";

  constructor(to: "raft" | "etcd", port: number) {
    super(port);
    this.#to = to;
  }

  /** Queues an entry, and resolves when the request that contains it has succeeded. */
  async send(entry: Uint8Array): Promise<Place> {
    const text = Buffer.from(entry).toString("latin1");
    this.#first ||= text;
    const at = this.#waiting.push(text) - 1;
    this.leaveSoon();
    const answer = await (this.#answer ??= this.answerTo(this.#request));
    // A response from etcd has no index, so the index is then derived from the entry itself.
    const first = /"index":(\d+)/.exec(answer)?.[1];
    return { index: first === undefined ? placeOf(text) : Number(first) + at };
  }

  /** Reads the log from index `from`. For etcd, reads all entries of the benchmark run. */
  log({ from }: { readonly from: LogIndex }) {
    return this.#to === "raft" ? readOurs(this.port, from) : readEtcd(this.port, this.#first);
  }

  protected override fill(): void {
    if (this.#isAsked || this.#waiting.length === 0) return;
    const entries = this.#waiting;
    const [path, body] = this.#to === "raft" ? ["/log", entries.join("\n")] : putsOf(entries);
    this.write(
      `POST ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-ndjson\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
    this.#waiting = [];
    this.#request += 1;
    this.#answer = null;
    this.#isAsked = true;
  }

  protected hear(bytes: Buffer): number {
    const answer = bytes.toString("latin1");
    if (!answer.startsWith("HTTP/1.1 200")) this.fail(answer);
    else if (!isWhole(answer)) return 0;
    this.#isAsked = false;
    this.answered(this.#request - 1, answer);
    return bytes.length;
  }
}

/** Returns the path and body of an etcd request that stores all of `entries`. */
function putsOf(entries: readonly string[]): readonly [path: string, body: string] {
  const puts = entries.map((entry) => ({ key: btoa(keyOf(entry)), value: btoa(entry) }));
  if (puts.length === 1) return ["/v3/kv/put", JSON.stringify(puts[0])];
  return ["/v3/kv/txn", JSON.stringify({ success: puts.map((put) => ({ request_put: put })) })];
}

/**
 * Reports whether an HTTP response is complete, based on its Content-Length or its final empty
 * chunk.
 */
function isWhole(answer: string): boolean {
  const head = answer.indexOf("\r\n\r\n");
  if (head < 0) return false;
  const length = /\r\ncontent-length: (\d+)/i.exec(answer)?.[1];
  if (length === undefined) return answer.endsWith("\r\n0\r\n\r\n");
  return answer.length >= head + 4 + Number(length);
}

async function* readOurs(port: number, from: LogIndex) {
  for (let next = String(from); ;) {
    const answer = await fetch(`http://127.0.0.1:${port}/log?from=${next}`);
    const lines = (await answer.text()).split("\n").slice(0, -1);
    if (lines.length === 0) return;
    for (const line of lines) {
      const { index, entry } = JSON.parse(line) as { index: LogIndex; entry: string };
      yield { index, bytes: Buffer.from(entry) };
    }
    next = answer.headers.get("raft-next") ?? "";
  }
}
