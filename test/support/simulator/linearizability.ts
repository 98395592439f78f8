/**
 * Checks that a client history is linearizable, which means that the cluster behaved like a single
 * log in a single process.
 *
 * No search is needed, because every acknowledgment contains its log index. Give entry i the
 * position 2i, and give a read of the first L entries the position 2L + 1. This is the only order
 * in which the operations can have taken effect, so it must agree with real time. That is, if
 * operation A returned before operation B was called, A must not have a later position than B.
 * Comparing each call with the highest position that has already returned checks all pairs in O(n
 * log n) time.
 *
 * Three kinds of response allow a range of positions. A read that saw no entries after index L has
 * a position of at most 2L + 1. A send that was rejected because entry n was the last user entry
 * lies between entry n and the next user entry. A read may also have ended among internal entries
 * that a cleaning deleted while it ran. Such an operation takes the earliest position that
 * real time allows.
 *
 * The remaining checks ensure that the final log contains everything that was acknowledged or read,
 * contains no entry twice, and contains only entries that a client sent.
 */

import type { LogIndex } from "../../../src/base/types.ts";
import {
  digestOfRange,
  digestPrefixes,
  type FinalLog,
  mergeFinalLogs,
  type Operation,
  parseHistory,
  type ReadOperation,
  type SendOperation,
} from "./history.ts";

/** The maximum number of violations that are listed. Further violations are only counted. */
const MAX_VIOLATIONS = 100;

/**
 * Checks that a history is linearizable and that each request was applied at most once.
 *
 * @param lineOf - Maps a position in `operations` to the line number to use in messages.
 * @returns A description of each violation. The list is empty if the history is valid.
 */
export function checkHistory(
  operations: readonly Operation[],
  finalLog: FinalLog,
  lineOf: (position: number) => number = (position) => position + 1,
): readonly string[] {
  const violations: string[] = [];
  const numbered = operations.map((operation, position) => ({ operation, line: lineOf(position) }));
  const sends = numbered.flatMap(({ operation, line }) =>
    operation.kind === "send" ? [{ ...operation, line }] : [],
  );
  const reads = numbered.flatMap(({ operation, line }) =>
    operation.kind === "read" && operation.outcome === "ok" ? [{ ...operation, line }] : [],
  );
  const requests = requestsOf(sends, violations);
  locateRequests(requests, finalLog, violations);
  for (const request of requests) checkRequest(request, finalLog, violations);
  const partialEnds = partialEndsOf(requests);
  checkReads(reads, partialEnds, finalLog, violations);
  checkTerms(requests, reads, violations);
  const rejections = sends.flatMap((send) =>
    checkRejection(send, partialEnds, finalLog, violations),
  );
  const appends = requests.flatMap(eventOfRequest);
  const readEvents = reads.map((read) => eventOfRead(read, finalLog));
  checkRealTime([...appends, ...readEvents, ...rejections], violations);
  if (violations.length <= MAX_VIOLATIONS) return violations;
  return [...violations.slice(0, MAX_VIOLATIONS), `and ${violations.length - MAX_VIOLATIONS} more`];
}

/** Parses the text of a history file and checks it with `checkHistory`. */
export function checkHistoryText(text: string): readonly string[] {
  const { operations, lines, finals } = parseHistory(text);
  const final = mergeFinalLogs(finals);
  if ("reason" in final) return [final.reason];
  return checkHistory(operations, final.log, (position) => lines[position] ?? 0);
}

type Read = ReadOperation & { readonly line: number };
type Send = SendOperation & { readonly line: number };

/** One append request, combined from all sends that have the same request ID. */
interface AppendRequest {
  /** The line number of the first send of this request. */
  readonly line: number;
  readonly payloads: readonly string[];
  readonly ifLast: LogIndex | null;
  /** The sends of this request that were acknowledged. */
  readonly acknowledgments: Send[];
  /**
   * The call time of the first send that may have taken effect, or Infinity if all were rejected.
   */
  callNs: number;
  /** The time of the first acknowledgment, or Infinity if the request was never acknowledged. */
  returnNs: number;
  /**
   * The index of the request's first entry in the final log, or null if the request is not there.
   */
  finalIndex: LogIndex | null;
}

/** Groups the sends by request ID, and checks that all sends in a group have the same entries. */
function requestsOf(sends: readonly Send[], violations: string[]): readonly AppendRequest[] {
  const requests = new Map<string | number, AppendRequest>();
  for (const send of sends) {
    const { line, payloads, ifLast, outcome } = send;
    const fresh = { line, payloads, ifLast, acknowledgments: [], finalIndex: null };
    const id = send.requestId ?? line;
    const request = requests.get(id) ?? { ...fresh, callNs: Infinity, returnNs: Infinity };
    requests.set(id, request);
    if (request.payloads.join() !== payloads.join())
      violations.push(
        `lines ${request.line} and ${line} send different entries with the same request ID`,
      );
    else if (outcome !== "refused") {
      request.callNs = Math.min(request.callNs, send.callNs);
      if (outcome === "unknown") continue;
      request.returnNs = Math.min(request.returnNs, send.returnNs ?? Infinity);
      request.acknowledgments.push(send);
    }
  }
  return [...requests.values()];
}

/**
 * Sets the `finalIndex` of each request. Reports entries in the final log that were never sent,
 * were rejected, or appear twice.
 */
function locateRequests(
  requests: readonly AppendRequest[],
  finalLog: FinalLog,
  violations: string[],
): void {
  const owners = new Map<string, { readonly request: AppendRequest; readonly offset: number }>();
  for (const request of requests) {
    for (const [offset, payload] of request.payloads.entries()) {
      const other = owners.get(payload)?.request;
      if (other === undefined) owners.set(payload, { request, offset });
      else violations.push(`lines ${other.line} and ${request.line} send equal entries`);
    }
  }
  const seenAt = new Map<string, LogIndex>();
  for (const [at, payload] of finalLog.entries()) {
    if (payload === null) continue;
    const index = at + 1;
    const owner = owners.get(payload);
    if (owner === undefined) {
      violations.push(`the final log has an entry at ${index} that no client sent`);
      continue;
    }
    const { request, offset } = owner;
    const previous = seenAt.get(payload);
    if (previous !== undefined)
      violations.push(
        `the entry of line ${request.line} is in the final log at ${previous} and ${index}`,
      );
    seenAt.set(payload, previous ?? index);
    if (request.callNs === Infinity)
      violations.push(
        `line ${request.line} was rejected, but its entry is in the final log at ${index}`,
      );
    request.finalIndex ??= index - offset;
  }
}

/**
 * Checks that a request is in the final log at its acknowledged index, that its entries are
 * consecutive, and that its `ifLast` condition was met.
 */
function checkRequest(request: AppendRequest, finalLog: FinalLog, violations: string[]): void {
  const { finalIndex, payloads, ifLast, line } = request;
  for (const reported of request.acknowledgments) {
    const actual = finalIndex === null ? "is not in the final log" : `is at ${finalIndex}`;
    if (reported.index !== finalIndex)
      violations.push(`line ${reported.line} was acknowledged at ${reported.index}, but ${actual}`);
  }
  if (finalIndex === null) return;
  if (payloads.some((payload, offset) => finalLog[finalIndex - 1 + offset] !== payload))
    violations.push(
      `line ${line} sent ${payloads.length} entries atomically, but ` +
        `the log does not contain them consecutively from index ${finalIndex}`,
    );
  let previous = finalIndex - 1;
  while (previous > 0 && finalLog[previous - 1] === null) previous--;
  if (ifLast !== null && previous !== ifLast)
    violations.push(
      `line ${line} required the last entry to be ${ifLast}, but was appended after entry ${previous}`,
    );
}

/**
 * Returns every index that is inside a multi-entry request but is not its last, with the request's
 * line number. Appends are atomic, so the log must never appear to end at such an index.
 */
function partialEndsOf(requests: readonly AppendRequest[]): ReadonlyMap<LogIndex, number> {
  const partialEnds = new Map<LogIndex, number>();
  for (const { line, finalIndex, payloads } of requests) {
    if (finalIndex === null) continue;
    for (let offset = 0; offset < payloads.length - 1; offset++)
      partialEnds.set(finalIndex + offset, line);
  }
  return partialEnds;
}

/** Checks that each read saw a gapless range of the final log and did not end inside a request. */
function checkReads(
  reads: readonly Read[],
  partialEnds: ReadonlyMap<LogIndex, number>,
  finalLog: FinalLog,
  violations: string[],
): void {
  const prefixes = digestPrefixes(finalLog);
  for (const { line, from, count, node, digest, ...read } of reads) {
    const index = read.index ?? 0;
    const where = `line ${line}${node === null ? "" : ` (at node ${node})`} read ${from}..${index}`;
    if (count !== index - from + 1) violations.push(`${where} and saw ${count} entries`);
    else if (count === 0) continue;
    else if (index > finalLog.length || digestOfRange(prefixes, from, index) !== digest)
      violations.push(`${where} and saw other entries than the final log holds`);
    else if (partialEnds.has(index))
      violations.push(
        `${where}, which includes only a part of the atomic send on line ${partialEnds.get(index)}`,
      );
  }
}

/**
 * Checks a send that was rejected because of `ifLast`. The reported last user entry must differ
 * from `ifLast`, and must have been the last user entry at some time.
 *
 * @returns The rejection as an event for the real-time check, or no event for any other send.
 */
function checkRejection(
  { line, outcome, callNs, returnNs, ifLast, lastUser = null }: Send,
  partialEnds: ReadonlyMap<LogIndex, number>,
  finalLog: FinalLog,
  violations: string[],
): readonly OrderedEvent[] {
  if (outcome !== "refused" || ifLast === null || lastUser === null) return [];
  if (lastUser === ifLast)
    violations.push(
      `line ${line} was rejected although the last entry was ${lastUser}, as it required`,
    );
  const text = `was told that entry ${lastUser} is the last one`;
  if ((lastUser > 0 && (finalLog[lastUser - 1] ?? null) === null) || partialEnds.has(lastUser)) {
    violations.push(`line ${line} ${text}, which it never was`);
    return [];
  }
  let next = lastUser;
  while (finalLog[next] === null) next++;
  const upperBound = next < finalLog.length ? 2 * next + 1 : Infinity;
  return [
    {
      name: `line ${line}`,
      text,
      callNs,
      returnNs: returnNs ?? Infinity,
      upperBound,
      lowerBound: 2 * lastUser + 1,
    },
  ];
}

/**
 * Checks that the reported terms never decrease along the log, and that each entry has one term.
 */
function checkTerms(
  requests: readonly AppendRequest[],
  reads: readonly Read[],
  violations: string[],
): void {
  const reported = [...requests.flatMap((request) => request.acknowledgments), ...reads]
    .flatMap(({ line, index, term }) =>
      index === null || term === null ? [] : { line, index, term },
    )
    .toSorted((a, b) => a.index - b.index);
  for (const [at, { line, index, term }] of reported.entries()) {
    const previous = reported[at - 1];
    if (previous === undefined) continue;
    if (previous.term > term || (previous.index === index && previous.term !== term)) {
      violations.push(
        `line ${previous.line} was told that entry ${previous.index} has term ${previous.term}, ` +
          `line ${line} that entry ${index} has term ${term}`,
      );
    }
  }
}

/**
 * An operation with its real-time interval and its possible positions in the linearization order.
 */
export interface OrderedEvent {
  /** The name of the operation in messages, such as "line 12". */
  readonly name: string;
  readonly text: string;
  readonly callNs: number;
  readonly returnNs: number;
  /**
   * The latest position at which this operation can start. An operation that returned before this
   * one was called must not have a later position.
   */
  readonly upperBound: number;
  /**
   * The earliest position at which this operation can end. An operation that is called after this
   * one returned must not have an earlier position.
   */
  readonly lowerBound: number;
}

/**
 * Checks that no operation is ordered before another operation that returned before it was called.
 */
export function checkRealTime(events: readonly OrderedEvent[], violations: string[]): void {
  const byCall = events.toSorted((a, b) => a.callNs - b.callNs);
  const byReturn = events
    .filter(({ returnNs }) => returnNs !== Infinity)
    .sort((a, b) => a.returnNs - b.returnNs);
  let next = 0;
  let highest: OrderedEvent | null = null;
  for (const called of byCall) {
    for (; ; next++) {
      const returned = byReturn[next];
      if (returned === undefined || returned.returnNs >= called.callNs) break;
      if (highest === null || returned.lowerBound > highest.lowerBound) highest = returned;
    }
    if (highest !== null && called.upperBound < highest.lowerBound) {
      violations.push(
        `${called.name} ${called.text}, although ${highest.name}, ` +
          `which ${highest.text}, had returned before it was called`,
      );
    }
  }
}

function eventOfRequest(request: AppendRequest): readonly OrderedEvent[] {
  const { line, callNs, returnNs, finalIndex, payloads } = request;
  if (finalIndex === null || callNs === Infinity) return [];
  const entries = payloads.length === 1 ? "entry" : `${payloads.length} entries from`;
  const lowerBound = 2 * (finalIndex + payloads.length - 1);
  return [
    {
      name: `line ${line}`,
      text: `appended ${entries} ${finalIndex}`,
      callNs,
      returnNs,
      upperBound: 2 * finalIndex,
      lowerBound,
    },
  ];
}

function eventOfRead({ line, callNs, count, ...read }: Read, finalLog: FinalLog): OrderedEvent {
  const index = read.index ?? 0;
  const position = 2 * index + 1;
  let end = index;
  while (end + 1 < (read.firstReadableIndex ?? 1) && finalLog[end] === null) end++;
  const returnNs = read.returnNs ?? Infinity;
  const text = count > 0 ? `read up to ${index}` : `saw no entries after ${index}`;
  // A read that saw no entries proves only that the log was not longer, so it has no lower bound.
  return {
    name: `line ${line}`,
    text,
    callNs,
    returnNs,
    upperBound: 2 * end + 1,
    lowerBound: count > 0 ? position : 0,
  };
}
