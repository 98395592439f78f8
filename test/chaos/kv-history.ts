/**
 * Checks a history of the key-value store: its operations, its watches and its leases.
 *
 * No search is needed, because every response contains a revision. The list of all changes gives
 * the state at each revision. Every operation runs again on that state, and must give the same
 * response and make the same changes. The write of revision r has position 2r and a read at that
 * revision has position 2r + 1, and these positions must agree with real time.
 *
 * An operation without a response stays open: it may explain one revision at any time after its
 * call. The expiry of a lease is like an operation that is called one TTL after the last
 * acknowledged renewal was sent.
 */
import { isDeepStrictEqual } from "node:util";
import { checkRealTime, type OrderedEvent } from "../support/simulator/linearizability.ts";

/** One version of a key. For a deletion, only `key` and `modRevision` are not empty or 0. */
export interface KeyVersion {
  readonly key: string;
  readonly value: string;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

/** One step of an operation. A get reads all keys that start with `key`. */
export type KvStep =
  | { readonly type: "get" | "delete"; readonly key: string }
  | { readonly type: "put"; readonly key: string; readonly value: string };

/** A transaction. A plain get, put or delete has one step and no conditions. */
export interface KvRequest {
  /** The steps run only if each of these keys has this revision, which is 0 for a missing key. */
  readonly conditions: readonly Pick<KeyVersion, "key" | "modRevision">[];
  readonly steps: readonly KvStep[];
}

/** The response to a request. */
export interface KvResponse {
  readonly returnNs: number;
  readonly revision: number;
  /** For each step, the versions that it read or replaced. Empty if a condition did not hold. */
  readonly results: readonly (readonly KeyVersion[])[];
}

/** A request with its outcome. No two operations put the same value. */
export interface KvOperation extends KvRequest {
  readonly callNs: number;
  /** Null if the outcome is unknown. */
  readonly response: KvResponse | null;
}

/** A message of a watch. If it has no events, it is a progress notification for `revision`. */
export interface WatchMessage {
  readonly returnNs: number;
  /** The revision after which the client would resume the watch. */
  readonly revision: number;
  readonly events: readonly KeyVersion[];
}

/** A watch, which its client resumed after each disconnection. */
export interface WatchRecord {
  readonly prefix: string;
  /** The revision after which the watch starts. By default, it reports all changes. */
  readonly afterRevision?: number;
  readonly messages: readonly WatchMessage[];
}

/** A lease with one key, which no operation deletes. */
export interface LeaseRecord {
  readonly key: string;
  /** The time at which the last acknowledged grant or renewal was sent, plus the TTL. */
  readonly validUntilNs: number;
  /** The time at which a server reported that the lease does not exist, or null. */
  readonly missingNs: number | null;
}

/** Everything that the clients of a new store have seen. All times are from one clock. */
export interface KvHistory {
  readonly operations: readonly KvOperation[];
  readonly watches: readonly WatchRecord[];
  readonly leases: readonly LeaseRecord[];
  /** All changes of the store in order, which were read after everything else. */
  readonly changes: readonly KeyVersion[];
}

/** The revision of an empty store. */
export const EMPTY_REVISION = 1;

/** The keys of the store, and the changes that produced them, at one revision. */
interface Revision {
  readonly keys: ReadonlyMap<string, KeyVersion>;
  readonly changes: readonly KeyVersion[];
}

/** All revisions of the store, by their numbers. */
type Revisions = ReadonlyMap<number, Revision>;

/** Returns a description of each violation. The list is empty if the history is valid. */
export function checkKvHistory(history: KvHistory): readonly string[] {
  const revisions = new Map<number, Revision>([[EMPTY_REVISION, { keys: new Map(), changes: [] }]]);
  for (const [number, changes] of Map.groupBy(history.changes, (each) => each.modRevision)) {
    const previous = revisions.get(number - 1);
    if (previous === undefined) return [`the list of all changes lacks revision ${number - 1}`];
    const keys = new Map(previous.keys);
    for (const change of changes) applyChange(keys, change);
    revisions.set(number, { keys, changes });
  }
  const violations: string[] = [];
  const unexplained = new Set([...revisions.keys()].slice(1));
  const events = [
    ...checkResponses(history, revisions, unexplained, violations),
    ...explainRevisions(history, revisions, unexplained, violations),
    ...history.watches.flatMap((watch, i) => checkWatch(watch, i + 1, revisions, violations)),
  ];
  for (const { key, validUntilNs, missingNs } of history.leases)
    if (missingNs !== null && missingNs < validUntilNs)
      violations.push(`the lease of ${key} was reported as missing within its TTL`);
  checkRealTime(events, violations);
  return violations;
}

/** Checks every operation that has a response, and removes its revision from `unexplained`. */
function checkResponses(
  { operations }: KvHistory,
  revisions: Revisions,
  unexplained: Set<number>,
  violations: string[],
): readonly OrderedEvent[] {
  return operations.flatMap((operation, i) => {
    const { callNs, steps, response } = operation;
    if (response === null) return [];
    const { returnNs, revision, results } = response;
    const hasWritten = results.some(
      ({ length }, step) =>
        steps[step]?.type === "put" || (steps[step]?.type === "delete" && length > 0),
    );
    const name = `operation ${i + 1}`;
    const text = `${hasWritten ? "wrote" : "read"} revision ${revision}`;
    if (!revisions.has(revision) || (hasWritten && !unexplained.delete(revision))) {
      violations.push(`${name} ${text}, which is lost or belongs to another operation`);
      return [];
    }
    const expected = execute(operation, revisions, hasWritten ? revision - 1 : revision);
    if (!isDeepStrictEqual(results, expected.results))
      violations.push(`${name} ${text} and ${formatDifference(results, expected.results)}`);
    else if (hasWritten && !isDeepStrictEqual(revisions.get(revision)!.changes, expected.changes))
      violations.push(`${name} ${text}, which has other changes than the operation makes`);
    return eventAt(2 * revision + (hasWritten ? 0 : 1), { name, text, callNs, returnNs });
  });
}

/**
 * Attributes each of the remaining revisions to an expiry or to an operation without a response. Of
 * several such operations it takes the one that was called first, which leaves the later ones for
 * later revisions.
 */
function explainRevisions(
  { operations, leases }: KvHistory,
  revisions: Revisions,
  unexplained: ReadonlySet<number>,
  violations: string[],
): readonly OrderedEvent[] {
  const open = operations.filter(({ response }) => response === null);
  open.sort((a, b) => a.callNs - b.callNs);
  return [...unexplained].flatMap((revision) => {
    const { changes } = revisions.get(revision)!;
    const event = { text: `wrote revision ${revision}`, returnNs: Infinity };
    const lease = leases.find(({ key }) => isDeepStrictEqual(changes, [deletion(key, revision)]));
    if (lease !== undefined) {
      const name = `the expiry of ${lease.key}`;
      return eventAt(2 * revision, { ...event, name, callNs: lease.validUntilNs });
    }
    const position = open.findIndex((operation) =>
      isDeepStrictEqual(changes, execute(operation, revisions, revision - 1).changes),
    );
    if (position < 0) {
      violations.push(`no operation explains revision ${revision}: ${JSON.stringify(changes)}`);
      return [];
    }
    const [operation] = open.splice(position, 1) as [KvOperation];
    const name = `operation ${operations.indexOf(operation) + 1}`;
    return eventAt(2 * revision, { ...event, name, callNs: operation.callNs });
  });
}

/** Checks that each message has exactly the watched changes since the previous message. */
function checkWatch(
  { prefix, afterRevision = EMPTY_REVISION, messages }: WatchRecord,
  number: number,
  revisions: Revisions,
  violations: string[],
): readonly OrderedEvent[] {
  let reached = afterRevision;
  return messages.map(({ returnNs, revision, events }, i) => {
    const name = `message ${i + 1} of watch ${number}`;
    const text = `reported revision ${revision}`;
    const expected = Array.from({ length: revision - reached }, (_, offset) => reached + 1 + offset)
      .flatMap((each) => revisions.get(each)?.changes ?? [])
      .filter(({ key }) => key.startsWith(prefix));
    if (!revisions.has(revision)) violations.push(`${name} ${text}, which is lost`);
    else if (revision < reached) violations.push(`${name} ${text} after revision ${reached}`);
    else if (!isDeepStrictEqual(events, expected))
      violations.push(`${name} ${text} and ${formatDifference(events, expected)}`);
    reached = Math.max(reached, revision);
    // A watch may lag by any amount, but proves that its revision had been written.
    return { name, text, callNs: 0, returnNs, lowerBound: 2 * revision + 1, upperBound: Infinity };
  });
}

/** Runs a request on the state at `revision`. This is the model of the store. */
function execute({ conditions, steps }: KvRequest, revisions: Revisions, revision: number) {
  const keys = new Map(revisions.get(revision)!.keys);
  const modRevision = revision + 1;
  const changes: KeyVersion[] = [];
  const holds = conditions.every(
    (each) => (keys.get(each.key)?.modRevision ?? 0) === each.modRevision,
  );
  const results = (holds ? steps : []).map((step) => {
    const { key } = step;
    if (step.type === "get")
      return [...keys.keys()]
        .filter((each) => each.startsWith(key))
        .sort()
        .map((each) => keys.get(each)!);
    const previous = keys.get(key);
    if (step.type === "delete" && previous === undefined) return [];
    const { createRevision = modRevision, version = 0 } = previous ?? {};
    const change =
      step.type === "put"
        ? { key, value: step.value, createRevision, modRevision, version: version + 1 }
        : deletion(key, modRevision);
    changes.push(change);
    applyChange(keys, change);
    return previous === undefined ? [] : [previous];
  });
  return { results, changes };
}

function applyChange(keys: Map<string, KeyVersion>, change: KeyVersion): void {
  if (change.version === 0) keys.delete(change.key);
  else keys.set(change.key, change);
}

function deletion(key: string, modRevision: number): KeyVersion {
  return { key, value: "", createRevision: 0, modRevision, version: 0 };
}

function eventAt(
  position: number,
  event: Omit<OrderedEvent, "lowerBound" | "upperBound">,
): readonly OrderedEvent[] {
  return [{ ...event, lowerBound: position, upperBound: position }];
}

/** Describes the first position at which two lists differ. */
function formatDifference(actual: readonly unknown[], expected: readonly unknown[]): string {
  let position = 0;
  while (isDeepStrictEqual(actual[position], expected[position])) position++;
  const format = (list: readonly unknown[]) => JSON.stringify(list[position]) ?? "nothing";
  return `has ${format(actual)} instead of ${format(expected)}`;
}
