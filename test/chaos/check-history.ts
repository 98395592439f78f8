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
import { runScript, UsageError, checkPositionals } from "../support/command-line.ts";

/** One line of a history file. Each `kind` of line has only some of these fields. */
interface HistoryLine {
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
export function findViolation(text: string): string | null {
  const lines = text.split("\n").filter((line) => line !== "");
  const history = lines.map((line) => JSON.parse(line) as HistoryLine);
  const log: (string | null | undefined)[] = [null];
  for (const { kind, index, payload } of history) {
    if (kind !== "final") continue;
    if (log[index] !== undefined && log[index] !== payload)
      return `the final log has two different entries at index ${index}`;
    log[index] = payload;
  }
  if (log.includes(undefined)) return "the final log has gaps";
  const digestSums = log.map(() => 0n);
  const previousClientIndex = log.map(() => 0);
  for (let index = 1; index < log.length; index++) {
    const hash = createHash("sha256").update(`${index} ${log[index] ?? "-"}`);
    digestSums[index] =
      (digestSums[index - 1] ?? 0n) + BigInt(`0x${hash.digest("hex").slice(0, 12)}`);
    previousClientIndex[index] =
      (log[index - 1] ?? null) === null ? (previousClientIndex[index - 1] ?? 0) : index - 1;
  }
  const nextClientIndex = log.map(() => Infinity);
  for (let index = log.length - 2; index >= 0; index--)
    nextClientIndex[index] =
      typeof log[index + 1] === "string" ? index + 1 : (nextClientIndex[index + 1] ?? Infinity);
  const sends = Map.groupBy(
    history.filter(({ kind, outcome }) => kind === "send" && outcome !== "refused"),
    ({ requestId, payloads }) => requestId ?? payloads.join(),
  );
  const indexByPayload = new Map<string, number>();
  for (const [index, payload] of log.entries()) {
    if (typeof payload !== "string") continue;
    if (indexByPayload.has(payload))
      return `${payload} is duplicated at the indexes ${indexByPayload.get(payload)} and ${index}`;
    indexByPayload.set(payload, index);
  }
  /**
   * The operations, each with its real-time interval and its first and last position in the log.
   */
  const events: { call: number; end: number; first: number; last: number; description: string }[] =
    [];
  /** The indexes of all entries that are not the first entry of their atomic append. */
  const continuations = new Set<number>();
  for (const [id, attempts] of sends) {
    const { payloads, ifLast } = attempts[0] as HistoryLine;
    if (attempts.some((attempt) => attempt.payloads.join() !== payloads.join()))
      return `request ${id} was sent with different entries`;
    const firstIndex = indexByPayload.get(payloads[0] ?? "");
    if (payloads.some((payload, i) => indexByPayload.get(payload) !== (firstIndex ?? NaN) + i)) {
      if (firstIndex !== undefined || payloads.some((payload) => indexByPayload.has(payload)))
        return `the entries of request ${id} were not appended atomically`;
    }
    const acknowledged = attempts.filter(({ outcome }) => outcome === "ok");
    if (acknowledged.some(({ index }) => index !== firstIndex))
      return `request ${id} is not at the index that was acknowledged`;
    for (const payload of payloads) indexByPayload.delete(payload);
    if (firstIndex === undefined) continue;
    if (ifLast !== null && previousClientIndex[firstIndex] !== ifLast)
      return `request ${id} was appended although its ifLast condition was false`;
    const call = Math.min(...attempts.map(({ callNs }) => callNs));
    const end = Math.min(...acknowledged.map(({ returnNs }) => returnNs ?? Infinity));
    events.push({
      call,
      end,
      first: firstIndex,
      last: firstIndex + payloads.length - 1,
      description: id,
    });
    for (let i = 1; i < payloads.length; i++) continuations.add(firstIndex + i);
  }
  if (indexByPayload.size > 0)
    return `the log contains ${[...indexByPayload.keys()][0]}, which was rejected or never sent`;
  for (const { kind, outcome, from, index, count, digest, callNs, returnNs } of history) {
    if (kind !== "read" || outcome !== "ok") continue;
    const sum = ((digestSums[index] ?? 0n) - (digestSums[from - 1] ?? 0n)) & 0xffffffffffffn;
    if (count !== index - from + 1) return `a read of ${from}..${index} returned ${count} entries`;
    if (count > 0 && (index >= log.length || sum !== BigInt(`0x${digest}`)))
      return `a read of ${from}..${index} differs from the final log`;
    if (count > 0 && continuations.has(index + 1))
      return `a read ends in the middle of an atomic append, at index ${index}`;
    const last = count > 0 ? index + 0.5 : 0;
    const description = `a read up to index ${index}`;
    events.push({ call: callNs, end: returnNs ?? Infinity, first: index + 0.5, last, description });
  }
  for (const { kind, outcome, ifLast, lastUser, callNs, returnNs } of history) {
    if (kind !== "send" || outcome !== "refused" || ifLast === null) continue;
    if (typeof lastUser !== "number") continue;
    const description = `an ifLast rejection reported the last index ${lastUser}`;
    if (lastUser === ifLast) return `${description}, which is the index that the request expected`;
    const isEntry = lastUser === 0 || typeof log[lastUser] === "string";
    if (!isEntry || continuations.has(lastUser + 1))
      return `${description}, which was never the last entry`;
    const first = (nextClientIndex[lastUser] ?? Infinity) - 0.5;
    events.push({
      call: callNs,
      end: returnNs ?? Infinity,
      first,
      last: lastUser + 0.5,
      description,
    });
  }
  return checkRealTimeOrder(events);
}

/**
 * Checks real-time order. If one operation returned before another was called, the second operation
 * must not precede the first in the log.
 *
 * @returns A description of the first violation, or null if there is none.
 */
function checkRealTimeOrder(
  events: readonly {
    call: number;
    end: number;
    first: number;
    last: number;
    description: string;
  }[],
): string | null {
  const ended = events.filter(({ end }) => end !== Infinity).toSorted((a, b) => a.end - b.end);
  const highest: number[] = [];
  for (const { last } of ended) highest.push(Math.max(last, highest.at(-1) ?? 0));
  for (const { call, first, description } of events) {
    let [low, high] = [0, ended.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((ended[middle]?.end ?? 0) < call) low = middle + 1;
      else high = middle;
    }
    const before = highest[low - 1] ?? 0;
    if (first < before)
      return `${description} is ordered at ${first}, but an earlier operation had already observed ${before}`;
  }
  return null;
}

/** Returns the reason why `text` is not a valid history, or null if it is valid. */
function validateHistory(text: string): string | null {
  let operations = 0;
  for (const [position, line] of text.split("\n").entries()) {
    if (line === "") continue;
    let fields: Record<string, unknown>;
    try {
      fields = Object(JSON.parse(line)) as Record<string, unknown>;
    } catch {
      return `line ${position + 1} is not JSON: ${line.slice(0, 60)}`;
    }
    const problem = validateLine(fields);
    if (problem !== null) return `line ${position + 1} ${problem}`;
    if (fields["kind"] !== "final") operations += 1;
  }
  return operations === 0 ? "the history has no operations, so there is nothing to check" : null;
}

const OPERATION_FIELDS = ["client", "callNs", "returnNs", "outcome", "index"];
/** The required fields for each kind of line. */
const REQUIRED_FIELDS: Readonly<Record<string, readonly string[]>> = {
  send: [...OPERATION_FIELDS, "requestId", "ifLast", "payloads"],
  read: [...OPERATION_FIELDS, "from", "count", "digest"],
  final: ["index", "payload"],
};

function validateLine(fields: Readonly<Record<string, unknown>>): string | null {
  const kind = String(fields["kind"]);
  const required = REQUIRED_FIELDS[kind];
  if (required === undefined) return `has the kind ${kind}, not send, read or final`;
  const missing = required.find((name) => !(name in fields));
  return missing === undefined ? null : `(${kind}) lacks the field ${missing}`;
}

if (import.meta.main) {
  await runScript(import.meta.url, () => {
    const [file] = checkPositionals(parseArgs({ allowPositionals: true }).positionals, 1);
    if (file === undefined) throw new UsageError("expected the path of a history file");
    if (!existsSync(file) || !statSync(file).isFile())
      throw new UsageError(`${file}: no such file`);
    const text = readFileSync(file, "utf8");
    const problem = validateHistory(text);
    if (problem !== null) throw new UsageError(`${file}: ${problem}`);
    const violation = findViolation(text);
    console.log(
      violation === null
        ? "the history is linearizable, and no entry is lost or duplicated"
        : `violation: ${violation}`,
    );
    return Promise.resolve(violation === null ? 0 : 1);
  });
}
