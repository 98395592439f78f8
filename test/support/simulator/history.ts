/**
 * Defines the client history, which is the only input of the linearizability checkers.
 *
 * A history lists each client operation with its response, followed by the final log. As a file, it
 * has one JSON object per line. README.md in this folder shows an example.
 */

import { createHash } from "node:crypto";
import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";

/**
 * The outcome of an operation as the client saw it.
 *
 * - "ok": the send was acknowledged, or the read succeeded.
 * - "refused": this call had no effect, and none of its retransmissions ever will.
 * - "unknown": the client never learned whether the call took effect.
 */
export type Outcome = "ok" | "refused" | "unknown";

interface OperationBase {
  /** The name of the client. A client may have several operations in flight. */
  readonly client: string;
  /** The node that received or answered the request, or null if that node is unknown. */
  readonly node: NodeId | null;
  /** The time of the call in nanoseconds. All times in a history come from one monotonic clock. */
  readonly callNs: number;
  /** The time at which the call returned, in nanoseconds, or null if it never returned. */
  readonly returnNs: number | null;
  readonly outcome: Outcome;
}

/** A call that tried to append one or more entries atomically. */
export interface SendOperation extends OperationBase {
  readonly kind: "send";
  /**
   * The request ID. Sends with the same ID are retries of one request. Null marks a unique request.
   */
  readonly requestId: string | null;
  /**
   * The index that the last user entry must have for the send to succeed, or null if the send is
   * unconditional. A value of 0 requires a log without user entries.
   */
  readonly ifLast: LogIndex | null;
  /**
   * The index of the last user entry, as reported when the `ifLast` condition failed. A value of 0
   * means that the log had no user entries.
   */
  readonly lastUser?: LogIndex | null;
  /** The index of the first appended entry, or null if the send was not acknowledged. */
  readonly index: LogIndex | null;
  readonly count: number;
  readonly term: Term | null;
  /**
   * The first 16 hexadecimal digits of the SHA-256 hash of each entry. All entries are distinct.
   */
  readonly payloads: readonly string[];
}

/** A call that read the log from a given index to its end. */
export interface ReadOperation extends OperationBase {
  readonly kind: "read";
  /** The first index that the read requested. */
  readonly from: LogIndex;
  /**
   * The last index that the read saw, or `from - 1` if it saw no entries. Null if the read failed.
   */
  readonly index: LogIndex | null;
  /** The number of entries that the read saw, including internal entries. */
  readonly count: number;
  /** The term of the last entry that the read saw. */
  readonly term: Term | null;
  /** The `ReadDigest` of the entries that the read saw, or null if the read failed. */
  readonly digest: string | null;
  /**
   * The index before which some node had deleted the internal entries when the read returned.
   * Default: 1. Only the simulator knows it.
   */
  readonly firstReadableIndex?: LogIndex;
}

/** One client call in a history. */
export type Operation = SendOperation | ReadOperation;

/** One entry of a node's log at the end of the run. */
export interface FinalEntry {
  readonly kind: "final";
  /** The node whose log contains this entry. A history may list the logs of several nodes. */
  readonly node: NodeId | null;
  readonly index: LogIndex;
  /** The hash of the entry, or null for an internal entry such as a no-op or a configuration. */
  readonly payload: string | null;
}

/** The entry hashes of the final log, starting at index 1. Null stands for an internal entry. */
export type FinalLog = readonly (string | null)[];

/** A parsed history file. `lines[i]` is the line number of `operations[i]`, counted from 1. */
export interface History {
  readonly operations: readonly Operation[];
  readonly lines: readonly number[];
  readonly finals: readonly FinalEntry[];
}

const DIGEST_MODULUS = 2 ** 48;

/**
 * Returns 48 bits of the SHA-256 hash of "INDEX PAYLOAD", or of "INDEX -" for an internal entry.
 */
function entryDigest(index: LogIndex, payload: string | null): number {
  const hash = createHash("sha256").update(`${index} ${payload ?? "-"}`);
  return hash.digest().readUIntBE(0, 6);
}

/**
 * Computes the digest of a range of log entries, which is the sum of the entries' digests modulo
 * 2^48. The digest of any range is therefore the difference of two prefix sums.
 */
export class ReadDigest {
  #sum = 0;

  /** Adds one entry to the digest. `payload` is the entry's hash, or null for an internal entry. */
  add(index: LogIndex, payload: string | null): void {
    this.#sum = (this.#sum + entryDigest(index, payload)) % DIGEST_MODULUS;
  }

  /** Returns the digest as 12 hexadecimal digits. */
  toString(): string {
    return formatDigest(this.#sum);
  }
}

/** Returns the prefix sums of the entry digests. Element `i` covers the entries 1 to `i`. */
export function digestPrefixes(log: FinalLog): Float64Array {
  const prefixes = new Float64Array(log.length + 1);
  for (const [at, payload] of log.entries()) {
    prefixes[at + 1] = ((prefixes[at] ?? 0) + entryDigest(at + 1, payload)) % DIGEST_MODULUS;
  }
  return prefixes;
}

/** Returns the digest of the entries `from` to `to`, given the result of `digestPrefixes`. */
export function digestOfRange(prefixes: Float64Array, from: LogIndex, to: LogIndex): string {
  const difference = (prefixes[to] ?? 0) - (prefixes[from - 1] ?? 0);
  return formatDigest((difference + DIGEST_MODULUS) % DIGEST_MODULUS);
}

function formatDigest(sum: number): string {
  return sum.toString(16).padStart(12, "0");
}

/** Encodes one line of a history file, without the trailing newline. */
export function encodeLine(line: Operation | FinalEntry): string {
  return JSON.stringify(line);
}

/** Parses the text of a history file, and skips empty lines. */
export function parseHistory(text: string): History {
  const operations: Operation[] = [];
  const lines: number[] = [];
  const finals: FinalEntry[] = [];
  for (const [at, line] of text.split("\n").entries()) {
    if (line === "") continue;
    const parsed = JSON.parse(line) as Operation | FinalEntry;
    if (parsed.kind === "final") finals.push(parsed);
    else {
      operations.push(parsed);
      lines.push(at + 1);
    }
  }
  return { operations, lines, finals };
}

/**
 * Merges the final logs of all nodes into one log. Some of the logs may be shorter than others.
 * Returns a reason instead if two nodes disagree about an entry or if an index is missing.
 */
export function mergeFinalLogs(
  finals: readonly FinalEntry[],
): { readonly log: FinalLog } | { readonly reason: string } {
  const entries = new Map<LogIndex, FinalEntry>();
  let last = 0;
  for (const entry of finals) {
    const known = entries.get(entry.index);
    if (known === undefined) entries.set(entry.index, entry);
    else if (known.payload !== entry.payload) {
      const nodes = `nodes ${known.node ?? "?"} and ${entry.node ?? "?"}`;
      return { reason: `${nodes} ended with different entries at ${entry.index}` };
    }
    last = Math.max(last, entry.index);
  }
  const log: (string | null)[] = [];
  for (let index = 1; index <= last; index++) {
    const entry = entries.get(index);
    if (entry === undefined) return { reason: `the final log has no entry at ${index}` };
    log.push(entry.payload);
  }
  return { log };
}
