/**
 * Checks that a recorded history is linearizable, and that no entry is lost or duplicated.
 *
 *     npx bun test/chaos/check-history.ts FILE
 *
 * This is the second of two independent checkers. It shares nothing with the first except the file
 * format, which test/support/simulator/history.ts describes.
 *
 * The exit code is 1 if the history has a violation. It is 2 if the file does not exist, has no
 * operations or has a malformed line.
 */

import { createHash } from "node:crypto";
import { existsSync, readFileSync, statSync } from "node:fs";
import { parseArgs } from "node:util";
import { answer, UsageError, wordsOf } from "../support/command-line.ts";

/** One line of a history file. Each `kind` of line has only some of these fields. */
interface Line {
  kind: "send" | "read" | "final";
  outcome: string;
  callNs: number;
  returnNs: number | null;
  requestId: string | null;
  ifLast: number | null;
  lastUser?: number | null;
  index: number;
  from: number;
  count: number;
  payloads: string[];
  payload: string | null;
  digest: string;
}

/**
 * Checks the text of a history file.
 *
 * @returns A description of the first violation, or null if there is none.
 */
export function independentVerdict(text: string): string | null {
  const lines = text.split("\n").filter((line) => line !== "");
  const all = lines.map((line) => JSON.parse(line) as Line);
  const log: (string | null | undefined)[] = [null];
  for (const { kind, index, payload } of all) {
    if (kind !== "final") continue;
    if (log[index] !== undefined && log[index] !== payload)
      return `the final log has two different entries at index ${index}`;
    log[index] = payload;
  }
  if (log.includes(undefined)) return "the final log has gaps";
  const sums = log.map(() => 0n);
  const userBefore = log.map(() => 0);
  for (let at = 1; at < log.length; at++) {
    const hash = createHash("sha256").update(`${at} ${log[at] ?? "-"}`);
    sums[at] = (sums[at - 1] ?? 0n) + BigInt(`0x${hash.digest("hex").slice(0, 12)}`);
    userBefore[at] = (log[at - 1] ?? null) === null ? (userBefore[at - 1] ?? 0) : at - 1;
  }
  const userAfter = log.map(() => Infinity);
  for (let at = log.length - 2; at >= 0; at--)
    userAfter[at] = typeof log[at + 1] === "string" ? at + 1 : (userAfter[at + 1] ?? Infinity);
  const sends = Map.groupBy(
    all.filter(({ kind, outcome }) => kind === "send" && outcome !== "refused"),
    ({ requestId, payloads }) => requestId ?? payloads.join(),
  );
  const owner = new Map<string, number>();
  for (const [at, payload] of log.entries()) {
    if (typeof payload !== "string") continue;
    if (owner.has(payload))
      return `${payload} is duplicated at the indexes ${owner.get(payload)} and ${at}`;
    owner.set(payload, at);
  }
  /** Intervals with the first and the last place of each in the order of the log. */
  /**
   * The operations, each with its real-time interval and its first and last position in the log.
   */
  const events: { call: number; end: number; first: number; last: number; what: string }[] = [];
  /** Indexes that follow another of the same send. */
  /** The indexes of all entries that are not the first entry of their atomic append. */
  const inside = new Set<number>();
  for (const [id, copies] of sends) {
    const { payloads, ifLast } = copies[0] as Line;
    if (copies.some((copy) => copy.payloads.join() !== payloads.join()))
      return `request ${id} was sent with different entries`;
    const place = owner.get(payloads[0] ?? "");
    if (payloads.some((payload, i) => owner.get(payload) !== (place ?? NaN) + i)) {
      if (place !== undefined || payloads.some((payload) => owner.has(payload)))
        return `the entries of request ${id} were not appended atomically`;
    }
    const told = copies.filter(({ outcome }) => outcome === "ok");
    if (told.some(({ index }) => index !== place))
      return `request ${id} is not at the index that was acknowledged`;
    for (const payload of payloads) owner.delete(payload);
    if (place === undefined) continue;
    if (ifLast !== null && userBefore[place] !== ifLast)
      return `request ${id} was appended although its ifLast condition was false`;
    const call = Math.min(...copies.map(({ callNs }) => callNs));
    const end = Math.min(...told.map(({ returnNs }) => returnNs ?? Infinity));
    events.push({ call, end, first: place, last: place + payloads.length - 1, what: id });
    for (let i = 1; i < payloads.length; i++) inside.add(place + i);
  }
  if (owner.size > 0)
    return `the log contains ${[...owner.keys()][0]}, which was rejected or never sent`;
  for (const { kind, outcome, from, index, count, digest, callNs, returnNs } of all) {
    if (kind !== "read" || outcome !== "ok") continue;
    const sum = ((sums[index] ?? 0n) - (sums[from - 1] ?? 0n)) & 0xffffffffffffn;
    if (count !== index - from + 1) return `a read of ${from}..${index} returned ${count} entries`;
    if (count > 0 && (index >= log.length || sum !== BigInt(`0x${digest}`)))
      return `a read of ${from}..${index} differs from the final log`;
    if (count > 0 && inside.has(index + 1))
      return `a read ends in the middle of an atomic append, at index ${index}`;
    const last = count > 0 ? index + 0.5 : 0;
    const what = `a read up to index ${index}`;
    events.push({ call: callNs, end: returnNs ?? Infinity, first: index + 0.5, last, what });
  }
  for (const { kind, outcome, ifLast, lastUser, callNs, returnNs } of all) {
    if (kind !== "send" || outcome !== "refused" || ifLast === null) continue;
    if (typeof lastUser !== "number") continue;
    const what = `an ifLast rejection reported the last index ${lastUser}`;
    if (lastUser === ifLast) return `${what}, which is the index that the request expected`;
    const isEntry = lastUser === 0 || typeof log[lastUser] === "string";
    if (!isEntry || inside.has(lastUser + 1)) return `${what}, which was never the last entry`;
    const first = (userAfter[lastUser] ?? Infinity) - 0.5;
    events.push({ call: callNs, end: returnNs ?? Infinity, first, last: lastUser + 0.5, what });
  }
  return backwards(events);
}

/**
 * Checks real-time order. If one operation returned before another was called, the second operation
 * must not precede the first in the log.
 *
 * @returns A description of the first violation, or null if there is none.
 */
function backwards(
  events: readonly { call: number; end: number; first: number; last: number; what: string }[],
): string | null {
  const ended = events.filter(({ end }) => end !== Infinity).toSorted((a, b) => a.end - b.end);
  const highest: number[] = [];
  for (const { last } of ended) highest.push(Math.max(last, highest.at(-1) ?? 0));
  for (const { call, first, what } of events) {
    let [low, high] = [0, ended.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((ended[middle]?.end ?? 0) < call) low = middle + 1;
      else high = middle;
    }
    const before = highest[low - 1] ?? 0;
    if (first < before)
      return `${what} is ordered at ${first}, but an earlier operation had already observed ${before}`;
  }
  return null;
}

/** Returns the reason why `text` is not a valid history, or null if it is valid. */
function whyNoHistory(text: string): string | null {
  let operations = 0;
  for (const [at, line] of text.split("\n").entries()) {
    if (line === "") continue;
    let fields: Record<string, unknown>;
    try {
      fields = Object(JSON.parse(line)) as Record<string, unknown>;
    } catch {
      return `line ${at + 1} is not JSON: ${line.slice(0, 60)}`;
    }
    const wrong = whyNoLine(fields);
    if (wrong !== null) return `line ${at + 1} ${wrong}`;
    if (fields["kind"] !== "final") operations += 1;
  }
  return operations === 0 ? "the history has no operations, so there is nothing to check" : null;
}

const OPERATION = ["client", "callNs", "returnNs", "outcome", "index"];
/** The required fields for each kind of line. */
const FIELDS: Readonly<Record<string, readonly string[]>> = {
  send: [...OPERATION, "requestId", "ifLast", "payloads"],
  read: [...OPERATION, "from", "count", "digest"],
  final: ["index", "payload"],
};

function whyNoLine(fields: Readonly<Record<string, unknown>>): string | null {
  const kind = String(fields["kind"]);
  const wanted = FIELDS[kind];
  if (wanted === undefined) return `has the kind ${kind}, not send, read or final`;
  const missing = wanted.find((name) => !(name in fields));
  return missing === undefined ? null : `(${kind}) lacks the field ${missing}`;
}

if (import.meta.main) {
  await answer(import.meta.url, () => {
    const [file] = wordsOf(parseArgs({ allowPositionals: true }).positionals, 1);
    if (file === undefined) throw new UsageError("expected the path of a history file");
    if (!existsSync(file) || !statSync(file).isFile())
      throw new UsageError(`${file}: no such file`);
    const text = readFileSync(file, "utf8");
    const why = whyNoHistory(text);
    if (why !== null) throw new UsageError(`${file}: ${why}`);
    const verdict = independentVerdict(text);
    console.log(
      verdict === null
        ? "the history is linearizable, and no entry is lost or duplicated"
        : `violation: ${verdict}`,
    );
    return Promise.resolve(verdict === null ? 0 : 1);
  });
}
