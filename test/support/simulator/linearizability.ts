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
  joinFinals,
  type Operation,
  parseHistory,
  type ReadOperation,
  type SendOperation,
} from "./history.ts";

/** More are counted only. */
const VIOLATIONS_MAX = 100;

/** Every broken promise as a sentence; none: the history is linearizable and exactly-once.
 *  `lineOf` names an operation by its position; without it they are counted from 1. */
export function checkHistory(
  operations: readonly Operation[],
  finalLog: FinalLog,
  lineOf: (position: number) => number = (position) => position + 1,
): readonly string[] {
  const found: string[] = [];
  const lined = operations.map((operation, position) => ({ operation, line: lineOf(position) }));
  const sends = lined.flatMap(({ operation, line }) =>
    operation.kind === "send" ? [{ ...operation, line }] : [],
  );
  const reads = lined.flatMap(({ operation, line }) =>
    operation.kind === "read" && operation.outcome === "ok" ? [{ ...operation, line }] : [],
  );
  const requests = requestsOf(sends, found);
  placeRequests(requests, finalLog, found);
  for (const request of requests) checkPlace(request, finalLog, found);
  const halves = halvesOf(requests);
  checkReads(reads, halves, finalLog, found);
  checkTerms(requests, reads, found);
  const refusals = sends.flatMap((send) => checkRefusal(send, halves, finalLog, found));
  const added = requests.flatMap(happeningOfRequest);
  checkRealTime([...added, ...reads.map(happeningOfRead), ...refusals], found);
  if (found.length <= VIOLATIONS_MAX) return found;
  return [...found.slice(0, VIOLATIONS_MAX), `and ${found.length - VIOLATIONS_MAX} more`];
}

/** The same for a file as `encodeLine` writes it. */
export function checkHistoryText(text: string): readonly string[] {
  const { operations, lines, finals } = parseHistory(text);
  const final = joinFinals(finals);
  if ("reason" in final) return [final.reason];
  return checkHistory(operations, final.log, (position) => lines[position] ?? 0);
}

type Read = ReadOperation & { readonly line: number };
type Send = SendOperation & { readonly line: number };

/** All sends under one request id: copies of one request. */
interface Request {
  /** Of its first copy. */
  readonly line: number;
  readonly payloads: readonly string[];
  readonly ifLast: LogIndex | null;
  /** Its acknowledgements. */
  readonly told: Send[];
  /** The first call that may have had an effect; Infinity: all were refused. */
  callNs: number;
  /** When it was first acknowledged; Infinity: never. */
  returnNs: number;
  /** Where it stands in the final log. */
  place: LogIndex | null;
}

function requestsOf(sends: readonly Send[], found: string[]): readonly Request[] {
  const requests = new Map<string | number, Request>();
  for (const send of sends) {
    const { line, payloads, ifLast, outcome } = send;
    const fresh = { line, payloads, ifLast, told: [], place: null };
    const id = send.requestId ?? line;
    const request = requests.get(id) ?? { ...fresh, callNs: Infinity, returnNs: Infinity };
    requests.set(id, request);
    if (request.payloads.join() !== payloads.join())
      found.push(`lines ${request.line} and ${line} send different entries under one request id`);
    else if (outcome !== "refused") {
      request.callNs = Math.min(request.callNs, send.callNs);
      if (outcome === "unknown") continue;
      request.returnNs = Math.min(request.returnNs, send.returnNs ?? Infinity);
      request.told.push(send);
    }
  }
  return [...requests.values()];
}

/** Finds every entry's request: nothing that nobody sent, nothing refused, each once. */
function placeRequests(requests: readonly Request[], finalLog: FinalLog, found: string[]): void {
  const owners = new Map<string, { readonly request: Request; readonly offset: number }>();
  for (const request of requests) {
    for (const [offset, payload] of request.payloads.entries()) {
      const other = owners.get(payload)?.request;
      if (other === undefined) owners.set(payload, { request, offset });
      else found.push(`lines ${other.line} and ${request.line} send equal entries`);
    }
  }
  const seenAt = new Map<string, LogIndex>();
  for (const [at, payload] of finalLog.entries()) {
    if (payload === null) continue;
    const index = at + 1;
    const owner = owners.get(payload);
    if (owner === undefined) {
      found.push(`the final log holds at ${index} what nobody sent`);
      continue;
    }
    const { request, offset } = owner;
    const before = seenAt.get(payload);
    if (before !== undefined)
      found.push(`the entry of line ${request.line} is in the final log at ${before} and ${index}`);
    seenAt.set(payload, before ?? index);
    if (request.callNs === Infinity)
      found.push(`line ${request.line} was refused, but its entry is in the final log at ${index}`);
    request.place ??= index - offset;
  }
}

/** What was acknowledged is there, at its index; each request stands whole, and right behind the
 *  entry that it was to follow. */
function checkPlace(request: Request, finalLog: FinalLog, found: string[]): void {
  const { place, payloads, ifLast, line } = request;
  for (const told of request.told) {
    const is = place === null ? "is not in the final log" : `is at ${place}`;
    if (told.index !== place)
      found.push(`line ${told.line} was acknowledged at ${told.index}, but ${is}`);
  }
  if (place === null) return;
  if (payloads.some((payload, offset) => finalLog[place - 1 + offset] !== payload))
    found.push(
      `line ${line} sent ${payloads.length} entries as one; ` +
        `they do not all stand in their order from ${place} on`,
    );
  let before = place - 1;
  while (before > 0 && finalLog[before - 1] === null) before--;
  if (ifLast !== null && before !== ifLast)
    found.push(`line ${line} was to follow entry ${ifLast} and follows entry ${before}`);
}

/** Every index at which a part of a send ends and not the whole, with the send's line. */
function halvesOf(requests: readonly Request[]): ReadonlyMap<LogIndex, number> {
  const halves = new Map<LogIndex, number>();
  for (const { line, place, payloads } of requests) {
    if (place === null) continue;
    for (let offset = 0; offset < payloads.length - 1; offset++) halves.set(place + offset, line);
  }
  return halves;
}

/** A read saw the final log, without holes, and what was sent as one as one. */
function checkReads(
  reads: readonly Read[],
  halves: ReadonlyMap<LogIndex, number>,
  finalLog: FinalLog,
  found: string[],
): void {
  const prefixes = digestPrefixes(finalLog);
  for (const { line, from, count, node, digest, ...read } of reads) {
    const index = read.index ?? 0;
    const where = `line ${line}${node === null ? "" : ` (at node ${node})`} read ${from}..${index}`;
    if (count !== index - from + 1) found.push(`${where} and saw ${count} entries`);
    else if (count === 0) continue;
    else if (index > finalLog.length || digestOfRange(prefixes, from, index) !== digest)
      found.push(`${where} and saw other entries than the final log holds`);
    else if (halves.has(index))
      found.push(`${where}, only a part of what line ${halves.get(index)} sent as one`);
  }
}

/** What was named as the last user entry was that at some time, and was not what was asked for. */
function checkRefusal(
  { line, outcome, callNs, returnNs, ifLast, lastUser = null }: Send,
  halves: ReadonlyMap<LogIndex, number>,
  finalLog: FinalLog,
  found: string[],
): readonly Happening[] {
  if (outcome !== "refused" || ifLast === null || lastUser === null) return [];
  if (lastUser === ifLast)
    found.push(`line ${line} was refused because of entry ${lastUser}, which it was to follow`);
  const text = `was told that entry ${lastUser} is the last one`;
  if ((lastUser > 0 && (finalLog[lastUser - 1] ?? null) === null) || halves.has(lastUser)) {
    found.push(`line ${line} ${text}, which it never was`);
    return [];
  }
  let next = lastUser;
  while (finalLog[next] === null) next++;
  const first = next < finalLog.length ? 2 * next + 1 : Infinity;
  return [{ line, text, callNs, returnNs: returnNs ?? Infinity, first, last: 2 * lastUser + 1 }];
}

/** Terms rise along the log, and an entry has one. */
function checkTerms(requests: readonly Request[], reads: readonly Read[], found: string[]): void {
  const told = [...requests.flatMap((request) => request.told), ...reads]
    .flatMap(({ line, index, term }) =>
      index === null || term === null ? [] : { line, index, term },
    )
    .toSorted((a, b) => a.index - b.index);
  for (const [at, { line, index, term }] of told.entries()) {
    const before = told[at - 1];
    if (before === undefined) continue;
    if (before.term > term || (before.index === index && before.term !== term)) {
      found.push(
        `line ${before.line} was told that entry ${before.index} has term ${before.term}, ` +
          `line ${line} that entry ${index} has term ${term}`,
      );
    }
  }
}

/** Something with its places in the one order, and the time in which it happened. */
interface Happening {
  readonly line: number;
  readonly text: string;
  readonly callNs: number;
  readonly returnNs: number;
  /** Its last possible position; nothing that returned before it was called may stand behind
   *  this. */
  readonly first: number;
  /** The position of its last entry, or its first possible one; whatever is called after it
   *  returned must not stand before it. */
  readonly last: number;
}

/** Real time agrees with the order of the log. */
function checkRealTime(happenings: readonly Happening[], found: string[]): void {
  const byCall = happenings.toSorted((a, b) => a.callNs - b.callNs);
  const byReturn = happenings
    .filter(({ returnNs }) => returnNs !== Infinity)
    .sort((a, b) => a.returnNs - b.returnNs);
  let next = 0;
  let highest: Happening | null = null;
  for (const called of byCall) {
    for (; ; next++) {
      const returned = byReturn[next];
      if (returned === undefined || returned.returnNs >= called.callNs) break;
      if (highest === null || returned.last > highest.last) highest = returned;
    }
    if (highest !== null && called.first < highest.last) {
      found.push(
        `line ${called.line} ${called.text}, although line ${highest.line}, ` +
          `which ${highest.text}, had returned before it was called`,
      );
    }
  }
}

function happeningOfRequest(request: Request): readonly Happening[] {
  const { line, callNs, returnNs, place, payloads } = request;
  if (place === null || callNs === Infinity) return [];
  const what = payloads.length === 1 ? "entry" : `${payloads.length} entries from`;
  const last = 2 * (place + payloads.length - 1);
  return [{ line, text: `added ${what} ${place}`, callNs, returnNs, first: 2 * place, last }];
}

function happeningOfRead({ line, callNs, count, ...read }: Read): Happening {
  const index = read.index ?? 0;
  const position = 2 * index + 1;
  const returnNs = read.returnNs ?? Infinity;
  const text = count > 0 ? `read up to ${index}` : `saw nothing behind ${index}`;
  // A read that saw nothing says only that the log was not longer.
  return { line, text, callNs, returnNs, first: position, last: count > 0 ? position : 0 };
}
