/** Did the log behave, to all its clients together, like one log that one process keeps?
 *
 *  For a log this needs no search, because every acknowledgement names its place. Give entry i the
 *  position 2i and a read of the first L entries the position 2L + 1: that is the only order in
 *  which they can have happened, and it must agree with real time. An operation that returned
 *  before another was called must not stand behind it; looking at the highest position that has
 *  returned at every call decides that for all pairs in O(n log n). What remains is that the log
 *  holds what was acknowledged and read, everything once, and nothing that nobody sent. Two answers
 *  name no place but a range of them: a read that saw nothing behind L stands at 2L + 1 or before,
 *  a send refused because entry n was the last one behind n and before the next user entry. Such
 *  an operation stands as early as those that returned before its call let it. */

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

/** More are counted only. */
const MAX_VIOLATIONS = 100;

/** Every broken promise as a sentence; none: the history is linearizable and exactly-once.
 *  `lineOf` names an operation by its position; without it they are counted from 1. */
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
  checkRealTime([...appends, ...reads.map(eventOfRead), ...rejections], violations);
  if (violations.length <= MAX_VIOLATIONS) return violations;
  return [...violations.slice(0, MAX_VIOLATIONS), `and ${violations.length - MAX_VIOLATIONS} more`];
}

/** The same for a file as `encodeLine` writes it. */
export function checkHistoryText(text: string): readonly string[] {
  const { operations, lines, finals } = parseHistory(text);
  const final = mergeFinalLogs(finals);
  if ("reason" in final) return [final.reason];
  return checkHistory(operations, final.log, (position) => lines[position] ?? 0);
}

type Read = ReadOperation & { readonly line: number };
type Send = SendOperation & { readonly line: number };

/** All sends under one request id: copies of one request. */
interface AppendRequest {
  /** Of its first copy. */
  readonly line: number;
  readonly payloads: readonly string[];
  readonly ifLast: LogIndex | null;
  /** Its acknowledgements. */
  readonly acknowledgments: Send[];
  /** The first call that may have had an effect; Infinity: all were refused. */
  callNs: number;
  /** When it was first acknowledged; Infinity: never. */
  returnNs: number;
  /** Where it stands in the final log. */
  finalIndex: LogIndex | null;
}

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
        `lines ${request.line} and ${line} send different entries under one request id`,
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

/** Finds every entry's request: nothing that nobody sent, nothing refused, each once. */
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
      violations.push(`the final log holds at ${index} what nobody sent`);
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
        `line ${request.line} was refused, but its entry is in the final log at ${index}`,
      );
    request.finalIndex ??= index - offset;
  }
}

/** What was acknowledged is there, at its index; each request stands whole, and right behind the
 *  entry that it was to follow. */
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
      `line ${line} sent ${payloads.length} entries as one; ` +
        `they do not all stand in their order from ${finalIndex} on`,
    );
  let previous = finalIndex - 1;
  while (previous > 0 && finalLog[previous - 1] === null) previous--;
  if (ifLast !== null && previous !== ifLast)
    violations.push(`line ${line} was to follow entry ${ifLast} and follows entry ${previous}`);
}

/** Every index at which a part of a send ends and not the whole, with the send's line. */
function partialEndsOf(requests: readonly AppendRequest[]): ReadonlyMap<LogIndex, number> {
  const partialEnds = new Map<LogIndex, number>();
  for (const { line, finalIndex, payloads } of requests) {
    if (finalIndex === null) continue;
    for (let offset = 0; offset < payloads.length - 1; offset++)
      partialEnds.set(finalIndex + offset, line);
  }
  return partialEnds;
}

/** A read saw the final log, without holes, and what was sent as one as one. */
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
      violations.push(`${where}, only a part of what line ${partialEnds.get(index)} sent as one`);
  }
}

/** What was named as the last user entry was that at some time, and was not what was asked for. */
function checkRejection(
  { line, outcome, callNs, returnNs, ifLast, lastUser = null }: Send,
  partialEnds: ReadonlyMap<LogIndex, number>,
  finalLog: FinalLog,
  violations: string[],
): readonly OrderedEvent[] {
  if (outcome !== "refused" || ifLast === null || lastUser === null) return [];
  if (lastUser === ifLast)
    violations.push(
      `line ${line} was refused because of entry ${lastUser}, which it was to follow`,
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
      line,
      text,
      callNs,
      returnNs: returnNs ?? Infinity,
      upperBound,
      lowerBound: 2 * lastUser + 1,
    },
  ];
}

/** Terms rise along the log, and an entry has one. */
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

/** Something with its places in the one order, and the time in which it happened. */
interface OrderedEvent {
  readonly line: number;
  readonly text: string;
  readonly callNs: number;
  readonly returnNs: number;
  /** Its last possible position; nothing that returned before it was called may stand behind
   *  this. */
  readonly upperBound: number;
  /** The position of its last entry, or its first possible one; whatever is called after it
   *  returned must not stand before it. */
  readonly lowerBound: number;
}

/** Real time agrees with the order of the log. */
function checkRealTime(events: readonly OrderedEvent[], violations: string[]): void {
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
        `line ${called.line} ${called.text}, although line ${highest.line}, ` +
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
      line,
      text: `added ${entries} ${finalIndex}`,
      callNs,
      returnNs,
      upperBound: 2 * finalIndex,
      lowerBound,
    },
  ];
}

function eventOfRead({ line, callNs, count, ...read }: Read): OrderedEvent {
  const index = read.index ?? 0;
  const position = 2 * index + 1;
  const returnNs = read.returnNs ?? Infinity;
  const text = count > 0 ? `read up to ${index}` : `saw nothing behind ${index}`;
  // A read that saw nothing says only that the log was not longer.
  return {
    line,
    text,
    callNs,
    returnNs,
    upperBound: position,
    lowerBound: count > 0 ? position : 0,
  };
}
