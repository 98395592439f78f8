/**
 * Records client operations and their results as a history, in the format of
 * test/support/simulator/history.ts.
 */
import { writeFileSync } from "node:fs";
import { isRaftError } from "../../src/client/errors.ts";
import { type LogEntry, type RaftClient, RaftError, type SendOptions } from "../../src/index.ts";
import {
  encodeLine,
  type FinalEntry,
  type Operation,
  ReadDigest,
  type ReadOperation,
  type SendOperation,
} from "../support/simulator/history.ts";
import { payloadHash } from "../support/simulator/record-tree.ts";

/** The options of a recorded read. */
export interface RecordedReadOptions {
  /** The first index to read. */
  readonly from: number;
  /** The ID of the node to read from, or null to read from the leader. */
  readonly node: number | null;
  readonly timeoutMs: number;
}

/** Performs appends and reads for clients, and records each operation in a history. */
export class Recorder {
  /** The path of the history file. */
  readonly path: string;
  /** The number of finished operations by outcome, and how many of them were reads. */
  readonly counts = { ok: 0, refused: 0, unknown: 0, reads: 0 };
  entriesAcknowledged = 0;
  /** The highest index that any client has observed. */
  highestIndex = 0;
  /** Client behavior that the API does not allow, such as an undocumented error. */
  readonly anomalies: string[] = [];
  /** The callbacks that are notified of each acknowledged append. */
  readonly #lines: string[] = [];
  readonly #watchers = new Set<(send: SendOperation) => void>();

  constructor(path: string) {
    this.path = path;
  }

  /** The number of finished operations. */
  get operations(): number {
    return this.counts.ok + this.counts.refused + this.counts.unknown;
  }

  /**
   * Appends entries and records the outcome. A failed append is recorded instead of thrown.
   *
   * @param name - The client's name in the history.
   */
  async send(
    client: RaftClient,
    name: string,
    entries: readonly string[],
    options: SendOptions = {},
  ): Promise<SendOperation> {
    const callNs = nowNs();
    const specifiedId = options.requestId ?? null;
    let result: Pick<SendOperation, "outcome" | "requestId" | "index" | "term" | "lastUser">;
    try {
      const { index, term, count } = await client.send(entries, options);
      if (count !== entries.length)
        this.anomalies.push(`${name} sent ${entries.length} entries, ${count} acknowledged`);
      result = { outcome: "ok", requestId: specifiedId, index, term };
    } catch (error) {
      const outcome = this.#classifyError(error, name);
      const isClientError = error instanceof RaftError;
      const lastUser = isRaftError(error, "LAST_INDEX_MISMATCH") ? error.details.lastIndex : null;
      const requestId = specifiedId ?? (isClientError ? error.requestId : null);
      result = { outcome, requestId, index: null, term: null, lastUser };
    }
    const operation: SendOperation = {
      ...{ kind: "send", client: name, node: null, callNs, returnNs: nowNs(), ...result },
      ifLast: options.ifLast ?? null,
      count: entries.length,
      payloads: entries.map((entry) => payloadHash(entry)),
    };
    this.#record(operation);
    return operation;
  }

  /**
   * Performs a linearizable read up to the end of the log, and records the outcome.
   *
   * @returns The recorded operation, and the payload hash of each entry (null for an internal
   *   entry).
   */
  async read(
    client: RaftClient,
    name: string,
    { from, node, timeoutMs }: RecordedReadOptions,
  ): Promise<{ readonly operation: ReadOperation; readonly payloads: readonly (string | null)[] }> {
    const called = { kind: "read", client: name, node, callNs: nowNs(), from } as const;
    const payloads: (string | null)[] = [];
    const digest = new ReadDigest();
    let last: LogEntry | null = null;
    let outcome: Operation["outcome"] = "ok";
    try {
      const target = node === null ? {} : { node };
      for await (const entry of client.log({ from, all: true, timeoutMs, ...target })) {
        const payload = entry.kind === "entry" ? payloadHash(entry.bytes) : null;
        payloads.push(payload);
        digest.add(entry.index, payload);
        last = entry;
      }
    } catch (error) {
      // A read has no side effects, so the checkers can ignore a read that failed halfway.
      outcome = this.#classifyError(error, name);
    }
    const isOk = outcome === "ok";
    const operation: ReadOperation = {
      ...called,
      returnNs: nowNs(),
      outcome,
      index: isOk ? (last?.index ?? from - 1) : null,
      count: payloads.length,
      term: isOk ? (last?.term ?? null) : null,
      digest: isOk ? digest.toString() : null,
    };
    this.counts.reads++;
    this.#record(operation);
    return { operation, payloads };
  }

  /** Records an entry that was not appended through `send`, and that its campaign checks itself. */
  recordOtherEntry(name: string, entry: Uint8Array): void {
    const call = { kind: "send", client: name, node: null, callNs: 0, returnNs: nowNs() } as const;
    const request = { requestId: null, ifLast: null, count: 1, payloads: [payloadHash(entry)] };
    const result = { outcome: "unknown", index: null, term: null } as const;
    this.#lines.push(encodeLine({ ...call, ...request, ...result }));
  }

  /** Records an entry of the final log, against which the checkers verify all operations. */
  recordFinalEntry(entry: FinalEntry): void {
    this.#lines.push(encodeLine(entry));
  }

  /** Waits for the next acknowledged append that satisfies `predicate`. Returns null on timeout. */
  nextSend(
    predicate: (send: SendOperation) => boolean,
    timeoutMs: number,
  ): Promise<SendOperation | null> {
    return new Promise((resolve) => {
      const finish = (send: SendOperation | null): void => {
        clearTimeout(timer);
        this.#watchers.delete(watch);
        resolve(send);
      };
      const watch = (send: SendOperation): void => {
        if (predicate(send)) finish(send);
      };
      const timer = setTimeout(() => finish(null), timeoutMs);
      this.#watchers.add(watch);
    });
  }

  /** Writes the history so far to its file, and returns its text. */
  saveHistory(): string {
    const text = this.#lines.map((line) => `${line}\n`).join("");
    writeFileSync(this.path, text);
    return text;
  }

  #record(operation: Operation): void {
    this.counts[operation.outcome]++;
    if (operation.index !== null) {
      const last = operation.index + (operation.kind === "send" ? operation.count - 1 : 0);
      this.highestIndex = Math.max(this.highestIndex, last);
    }
    if (operation.kind === "send" && operation.outcome === "ok") {
      this.entriesAcknowledged += operation.count;
      for (const watch of [...this.#watchers]) watch(operation);
    }
    this.#lines.push(encodeLine(operation));
  }

  /**
   * Classifies a failed call as rejected or as having an unknown outcome, and records errors that
   * the API does not allow.
   */
  #classifyError(error: unknown, name: string): "refused" | "unknown" {
    if (!(error instanceof RaftError)) {
      this.anomalies.push(`${name}: ${String(error)}`);
      return "unknown";
    }
    const isCorrupt = error.code === "CORRUPT_LOG" || error.code === "CORRUPT_RESPONSE";
    if (isCorrupt) this.anomalies.push(`${name}: ${error.message}`);
    return error.code === "OUTCOME_UNKNOWN" || isCorrupt ? "unknown" : "refused";
  }
}

/** Returns the monotonic time in nanoseconds. All timestamps in a history use this clock. */
export function nowNs(): number {
  return Math.round(performance.now() * 1e6);
}
