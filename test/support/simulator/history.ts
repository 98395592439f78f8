/** What clients did and what they were told, one operation a line (JSONL), followed by the log as
 *  it was in the end: all that anybody needs to judge whether a cluster kept its promises.
 *  test/README.md shows one. Pure. */

import { createHash } from "node:crypto";
import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";

/** ok: acknowledged, or read. refused: not done by this call, and none of its copies ever will be.
 *  unknown: nobody could tell the client. */
export type Outcome = "ok" | "refused" | "unknown";

interface OperationBase {
  /** One name for each client; it may have several operations under way. */
  readonly client: string;
  /** The node that was asked or answered, null where that is not known. */
  readonly node: NodeId | null;
  /** When the operation was called, ns on one monotonic clock for the whole history. */
  readonly callNs: number;
  /** When its outcome was known, ns; null: never. */
  readonly returnNs: number | null;
  readonly outcome: Outcome;
}

export interface SendOperation extends OperationBase {
  readonly kind: "send";
  /** Operations with the same id are one request, sent again; null: an id of its own. */
  readonly requestId: string | null;
  /** It was to be added only behind this user entry (0: as the first one). */
  readonly ifLast: LogIndex | null;
  /** Refused because of `ifLast`: the last user entry, as it was told then (0: there was none). */
  readonly lastUser?: LogIndex | null;
  /** Of its first entry, as acknowledged. */
  readonly index: LogIndex | null;
  readonly count: number;
  readonly term: Term | null;
  /** Of each entry the first 16 hex digits of the SHA-256 of its bytes. No two are equal. */
  readonly payloads: readonly string[];
}

export interface ReadOperation extends OperationBase {
  readonly kind: "read";
  /** The first index that was asked for; the end was open. */
  readonly from: LogIndex;
  /** The last index that it saw, `from - 1` when it saw nothing; null unless ok. */
  readonly index: LogIndex | null;
  /** Entries that it saw, those of the cluster itself included. */
  readonly count: number;
  /** Of the last entry that it saw. */
  readonly term: Term | null;
  /** `ReadDigest` of what it saw; null unless ok. */
  readonly digest: string | null;
}

export type Operation = SendOperation | ReadOperation;

/** One entry of the log as it was in the end. */
export interface FinalEntry {
  readonly kind: "final";
  /** Whose log it is; several nodes may be listed. */
  readonly node: NodeId | null;
  readonly index: LogIndex;
  /** null: an entry of the cluster itself (a no-op or a configuration). */
  readonly payload: string | null;
}

/** `[i]` is the entry at index i + 1. */
export type FinalLog = readonly (string | null)[];

/** A parsed file. `lines[i]` is the line, from 1, on which `operations[i]` stands. */
export interface History {
  readonly operations: readonly Operation[];
  readonly lines: readonly number[];
  readonly finals: readonly FinalEntry[];
}

const DIGEST_MODULUS = 2 ** 48;

/** 48 bits of SHA-256 over "INDEX PAYLOAD", "INDEX -" for an entry of the cluster itself. */
function entryDigest(index: LogIndex, payload: string | null): number {
  const hash = createHash("sha256").update(`${index} ${payload ?? "-"}`);
  return hash.digest().readUIntBE(0, 6);
}

/** The digest of a range of entries: the sum of theirs modulo 2^48, so that the digest of any range
 *  is the difference of two prefixes' sums. */
export class ReadDigest {
  #sum = 0;

  add(index: LogIndex, payload: string | null): void {
    this.#sum = (this.#sum + entryDigest(index, payload)) % DIGEST_MODULUS;
  }

  toString(): string {
    return formatDigest(this.#sum);
  }
}

/** `prefixes[i]` is the sum of the digests of entries 1..i. */
export function digestPrefixes(log: FinalLog): Float64Array {
  const prefixes = new Float64Array(log.length + 1);
  for (const [at, payload] of log.entries()) {
    prefixes[at + 1] = ((prefixes[at] ?? 0) + entryDigest(at + 1, payload)) % DIGEST_MODULUS;
  }
  return prefixes;
}

/** The digest of entries from..to. */
export function digestOfRange(prefixes: Float64Array, from: LogIndex, to: LogIndex): string {
  const difference = (prefixes[to] ?? 0) - (prefixes[from - 1] ?? 0);
  return formatDigest((difference + DIGEST_MODULUS) % DIGEST_MODULUS);
}

function formatDigest(sum: number): string {
  return sum.toString(16).padStart(12, "0");
}

/** One line without its end. */
export function encodeLine(line: Operation | FinalEntry): string {
  return JSON.stringify(line);
}

/** Reads a whole file; empty lines are skipped. */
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

/** One log of what all nodes held in the end; some may be behind. A reason when two differ, or when
 *  an entry is missing. */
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
