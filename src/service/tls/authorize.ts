/**
 * Decides what a limited certificate may request of the key-value store. The etcd port and the HTTP
 * gateway call {@link authorize} for every request, before the store sees it.
 *
 * These rules need no state. The owner of a lease and its keys can change until a command is
 * applied, so the store (kv/store/lease-access.ts) checks those.
 */

import { formatList } from "../../base/lists.ts";
import { formatRange } from "../../formats/command-text/store-command.ts";
import { contenderRange, isWithinPrefixes, NO_BYTES } from "../../formats/kv/keys.ts";
import {
  ALARM_ACTION,
  type AlarmRequest,
  type CompactionRequest,
  type DeleteRangeRequest,
  type KeyRange,
  type LeaseIdRequest,
  type LockRequest,
  type PutRequest,
  type RangeRequest,
  type ResignRequest,
  type TxnRequest,
  type UnlockRequest,
  type WatchRequest,
} from "../../formats/kv/messages.ts";
import type { CertifiedClient } from "./clients.ts";
import type { AccessLimits } from "./limits.ts";

/** One thing that a request may do. Writing a key includes reading it, as with `prevKv`. */
type Use =
  | { readonly type: "read" | "write" | "delete"; readonly keys: KeyRange }
  /** Grants, renews or revokes a lease. */
  | { readonly type: "change a lease" }
  /** Grants a lease with an ID that the store may have given to another client before. */
  | { readonly type: "reuse an ID" }
  /** Concerns all keys, or the server itself. */
  | { readonly type: "administer" };

/**
 * The lowest ID that the store chooses for a lease, unless its clock shows the year 1970. A limited
 * client must not choose one, or it could take the place of a lease that has just expired, whose
 * holder would then go on renewing it.
 */
const MIN_STORE_LEASE_ID = 2n ** 53n;
/** The number of ranges that the log lists for one request. */
const MAX_LOGGED_RANGES = 8;

const NOTHING = (): readonly Use[] => [];
const CHANGES_LEASE = (): readonly Use[] => [{ type: "change a lease" }];
const ADMINISTERS = (): readonly Use[] => [{ type: "administer" }];

/**
 * What each method may do with a request, by its gRPC path without the package. A method without a
 * row, such as Compact, Snapshot or HashKV, administers.
 */
const USES: Readonly<Record<string, (request: never) => readonly Use[]>> = {
  "KV/Range": (keys: RangeRequest) => [{ type: "read", keys }],
  "KV/RangeStream": (keys: RangeRequest) => [{ type: "read", keys }],
  "KV/Put": ({ key }: PutRequest) => [{ type: "write", keys: oneKey(key) }],
  "KV/DeleteRange": (keys: DeleteRangeRequest) => [{ type: "delete", keys }],
  "KV/Txn": usesOfTxn,
  "Watch/Watch": ({ createRequest: keys }: WatchRequest) => (keys ? [{ type: "read", keys }] : []),
  "Lease/LeaseGrant": ({ id }: LeaseIdRequest) => [
    { type: id < MIN_STORE_LEASE_ID ? "change a lease" : "reuse an ID" },
  ],
  "Lease/LeaseRevoke": CHANGES_LEASE,
  "Lease/LeaseKeepAlive": CHANGES_LEASE,
  "Lease/LeaseTimeToLive": NOTHING,
  "Lease/LeaseLeases": NOTHING,
  "Lock/Lock": ({ name }: LockRequest) => [{ type: "write", keys: contenderRange(name) }],
  "Lock/Unlock": ({ key }: UnlockRequest) => [{ type: "delete", keys: oneKey(key) }],
  "Election/Campaign": ({ name }: LockRequest) => [{ type: "write", keys: contenderRange(name) }],
  "Election/Proclaim": (request: ResignRequest) => [{ type: "write", keys: leaderKey(request) }],
  "Election/Resign": (request: ResignRequest) => [{ type: "delete", keys: leaderKey(request) }],
  "Election/Leader": ({ name }: LockRequest) => [{ type: "read", keys: contenderRange(name) }],
  "Election/Observe": ({ name }: LockRequest) => [{ type: "read", keys: contenderRange(name) }],
  "Cluster/MemberList": NOTHING,
  "Maintenance/Status": NOTHING,
  // `etcdctl endpoint health` lists the alarms.
  "Maintenance/Alarm": ({ action }: AlarmRequest) =>
    action === ALARM_ACTION.list ? NOTHING() : ADMINISTERS(),
  "Auth/AuthStatus": NOTHING,
  "Auth/UserList": NOTHING,
  "Auth/RoleList": NOTHING,
  "Health/Check": NOTHING,
  "Health/Watch": NOTHING,
};

/** The words in the log for the calls that destroy or copy data without naming any keys. */
const DESTRUCTIVE_CALLS: Readonly<Record<string, (request: never) => string>> = {
  "KV/Compact": ({ revision }: CompactionRequest) =>
    `asked to compact the history before revision ${revision}`,
  "Lease/LeaseRevoke": ({ id }: LeaseIdRequest) =>
    `asked to revoke lease ${id.toString(16)}, which deletes its keys`,
  "Maintenance/Snapshot": () => "asked for a snapshot of all keys",
};

/**
 * Reports whether a client may send a request. Logs the request if it may not, or if it is
 * destructive.
 *
 * @param method - The service and the method, such as "KV/Put".
 */
export function authorize(client: CertifiedClient, method: string, request: object): boolean {
  const uses = (USES[method] ?? ADMINISTERS)(request as never);
  const refusal = client.limits && findRefusal(client.limits, uses);
  if (refusal !== null) {
    reportRefusal(client, method, refusal);
    return false;
  }
  const describe = DESTRUCTIVE_CALLS[method];
  if (describe !== undefined)
    client.report("destructive", method, () => describe(request as never));
  const deletions = uses.flatMap((use) => (use.type === "delete" ? use.keys : []));
  if (deletions.length === 0) return true;
  // Count the two kinds separately, so that routine deletions do not hide that of a range.
  const kind = deletions.every(({ rangeEnd }) => rangeEnd.length === 0) ? "key" : "range";
  client.report("destructive", kind, () => describeDeletions(deletions));
  return true;
}

/** Logs that a call was refused. `reason` follows the word "because". */
export function reportRefusal(client: CertifiedClient, method: string, reason: string): void {
  client.report("refused", method, () => `was denied a call of ${method}, because ${reason}`);
}

/** Returns the reason why one of the uses exceeds the limits, or null if none does. */
function findRefusal({ prefixes, isReadOnly }: AccessLimits, uses: readonly Use[]): string | null {
  for (const use of uses) {
    if (prefixes.length === 0) return "the URI with its limits is invalid";
    if (use.type === "administer") return "the method needs a certificate without limits";
    if (isReadOnly && use.type !== "read") return "it is read-only";
    if (use.type === "reuse an ID") return "it may choose only lease IDs below 2^53";
    if ("keys" in use && !isWithinPrefixes(use.keys, prefixes))
      return `it may not ${use.type} ${formatRange(use.keys)}`;
  }
  return null;
}

function describeDeletions(ranges: readonly KeyRange[]): string {
  const texts = ranges.slice(0, MAX_LOGGED_RANGES).map(formatRange);
  const more = ranges.length > texts.length ? [`${ranges.length - texts.length} more`] : [];
  return `asked to delete ${formatList([...texts, ...more])}`;
}

/** Lists the uses of all conditions and both branches, because either branch may run. */
function usesOfTxn({ compare, success, failure }: TxnRequest): readonly Use[] {
  const uses: Use[] = compare.map((keys) => ({ type: "read", keys }));
  for (const { requestRange, requestPut, requestDeleteRange, requestTxn } of [
    ...success,
    ...failure,
  ]) {
    if (requestRange) uses.push({ type: "read", keys: requestRange });
    if (requestPut) uses.push({ type: "write", keys: oneKey(requestPut.key) });
    if (requestDeleteRange) uses.push({ type: "delete", keys: requestDeleteRange });
    if (requestTxn) uses.push(...usesOfTxn(requestTxn));
  }
  return uses;
}

/** The server uses only the key of a leader, and not the name that comes with it. */
function leaderKey({ leader }: ResignRequest): KeyRange {
  return oneKey(leader?.key ?? NO_BYTES);
}

function oneKey(key: Uint8Array): KeyRange {
  return { key, rangeEnd: NO_BYTES };
}
