/**
 * A minimal HTTP client that appends entries through the gateway of raft or etcd. It implements
 * only what the benchmark needs, because a general HTTP client would be the bottleneck.
 */
import type { Address } from "../../../src/base/hosts.ts";
import type { LogIndex } from "../../../src/index.ts";
import type { ReadableTarget } from "../library-load.ts";
import { keyOf, indexOf, readEtcd } from "./etcd-entries.ts";
import { type EntryPosition, TcpClient } from "./tcp-client.ts";

/**
 * One HTTP connection with at most one request in flight. Entries that are queued in the meantime
 * are sent together in the next request.
 */
export class HttpClient extends TcpClient<string> implements ReadableTarget {
  readonly #system: "raft" | "etcd";
  readonly #url: string;
  readonly #token: string | undefined;
  /** The entries for the next request. */
  #queuedEntries: string[] = [];
  #nextRequestId = 1;
  #nextResponse: Promise<string> | null = null;
  #isRequestInFlight = false;
  #firstEntry = "";

  /** @param token - The bearer token that raft's gateway requires from another machine. */
  constructor(system: "raft" | "etcd", address: Address, token?: string) {
    super(address);
    this.#url = `http://${address.host}:${address.port}`;
    this.#token = token;
    this.#system = system;
  }

  /** Queues an entry, and resolves when the request that contains it has succeeded. */
  async send(entry: Uint8Array): Promise<EntryPosition> {
    const text = Buffer.from(entry).toString("latin1");
    this.#firstEntry ||= text;
    const offset = this.#queuedEntries.push(text) - 1;
    this.scheduleFlush();
    const response = await (this.#nextResponse ??= this.waitForResponse(this.#nextRequestId));
    // A response from etcd has no index, so the index is then derived from the entry itself.
    const firstIndex = /"index":(\d+)/.exec(response)?.[1];
    return { index: firstIndex === undefined ? indexOf(text) : Number(firstIndex) + offset };
  }

  /** Reads the log from index `from`. For etcd, reads all entries of the benchmark run. */
  log({ from }: { readonly from: LogIndex }) {
    return this.#system === "raft"
      ? readRaft(this.#url, this.#token, from)
      : readEtcd(this.#url, this.#firstEntry);
  }

  protected override writeQueued(): void {
    if (this.#isRequestInFlight || this.#queuedEntries.length === 0) return;
    const entries = this.#queuedEntries;
    const [path, body] =
      this.#system === "raft" ? ["/log", entries.join("\n")] : buildEtcdRequest(entries);
    const authorization =
      this.#token === undefined ? "" : `Authorization: Bearer ${this.#token}\r\n`;
    this.write(
      `POST ${path} HTTP/1.1\r\nHost: localhost\r\n${authorization}Content-Type: application/x-ndjson\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
    this.#queuedEntries = [];
    this.#nextRequestId += 1;
    this.#nextResponse = null;
    this.#isRequestInFlight = true;
  }

  protected handleData(bytes: Buffer): number {
    const response = bytes.toString("latin1");
    if (!response.startsWith("HTTP/1.1 200")) this.fail(response);
    else if (!isComplete(response)) return 0;
    this.#isRequestInFlight = false;
    this.resolveRequest(this.#nextRequestId - 1, response);
    return bytes.length;
  }
}

/** Returns the path and body of an etcd request that stores all of `entries`. */
function buildEtcdRequest(entries: readonly string[]): readonly [path: string, body: string] {
  const puts = entries.map((entry) => ({ key: btoa(keyOf(entry)), value: btoa(entry) }));
  if (puts.length === 1) return ["/v3/kv/put", JSON.stringify(puts[0])];
  return ["/v3/kv/txn", JSON.stringify({ success: puts.map((put) => ({ request_put: put })) })];
}

/**
 * Reports whether an HTTP response is complete, based on its Content-Length or its final empty
 * chunk.
 */
function isComplete(response: string): boolean {
  const headerEnd = response.indexOf("\r\n\r\n");
  if (headerEnd < 0) return false;
  const length = /\r\ncontent-length: (\d+)/i.exec(response)?.[1];
  if (length === undefined) return response.endsWith("\r\n0\r\n\r\n");
  return response.length >= headerEnd + 4 + Number(length);
}

async function* readRaft(url: string, token: string | undefined, from: LogIndex) {
  const headers: Record<string, string> =
    token === undefined ? {} : { authorization: `Bearer ${token}` };
  for (let next = String(from); ;) {
    const response = await fetch(`${url}/log?from=${next}`, { headers });
    const lines = (await response.text()).split("\n").slice(0, -1);
    if (lines.length === 0) return;
    for (const line of lines) {
      const { index, entry } = JSON.parse(line) as { index: LogIndex; entry: string };
      yield { index, bytes: Buffer.from(entry) };
    }
    next = response.headers.get("raft-next") ?? "";
  }
}
