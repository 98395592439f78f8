/**
 * Names the cases that a call has reached, judging by the response of etcd, and lists the cases
 * that the random histories must reach.
 */
import type { Message, Outcome } from "./endpoint.ts";
import type { CallStep } from "./steps.ts";

const EMPTY_KEY = "etcdserver: key is not provided";
const COMPACTED = "etcdserver: mvcc: required revision has been compacted";
const FUTURE = "etcdserver: mvcc: required revision is a future revision";
const NO_LEASE = "etcdserver: requested lease not found";
const PUT_ERRORS = [
  ...[EMPTY_KEY, NO_LEASE, "etcdserver: key not found"],
  ...["etcdserver: value is provided", "etcdserver: lease is provided"],
];

const CASES_BY_METHOD: Readonly<Record<string, readonly string[]>> = {
  Range: [
    ...[EMPTY_KEY, COMPACTED, FUTURE, "more", "limit", "revision", "serializable"],
    ...["keys_only", "count_only", "min_mod_revision", "max_mod_revision"],
    ...["min_create_revision", "max_create_revision"],
    ...[0, 1, 2, 3, 4].flatMap((target) => [0, 1, 2].map((order) => sortCase(target, order))),
  ],
  Put: [...PUT_ERRORS, "lease", "ignore_value", "ignore_lease", "previous version"],
  DeleteRange: [EMPTY_KEY, "no key", "several keys"],
  Txn: [
    ...[...PUT_ERRORS, COMPACTED, FUTURE, "etcdserver: duplicate key given in txn request"],
    "etcdserver: too many operations in txn request",
    ...["response_range", "response_put", "response_delete_range"],
    ...["success", "failure"].flatMap((branch) => [
      ...[0, 1, 2].map((depth) => `${branch} at depth ${depth}`),
      ...[0, 1, 2, 3, 4].map((target) => `${branch} of target ${target}`),
      ...[0, 1, 2, 3].map((operator) => `${branch} of operator ${operator}`),
    ]),
  ],
  Compact: ["ok", COMPACTED, FUTURE],
  LeaseGrant: [
    ...["chosen ID", "raised TTL"],
    ...["etcdserver: lease already exists", "etcdserver: too large lease TTL"],
  ],
  LeaseRevoke: ["ok", NO_LEASE],
  LeaseKeepAlive: ["renewed", "unknown lease"],
  LeaseTimeToLive: ["keys", "unknown lease"],
  LeaseLeases: ["several leases"],
  Watch: [
    ...["compacted start", "oldest start", "old start", "future start", "progress", "JSON"],
    ...["cancel known ID", "cancel unknown ID", "mvcc: watcher range is empty"],
    "mvcc: duplicate watch ID provided on the WatchStream",
    ...["Put with prev_kv", "Put without prev_kv", "Delete with prev_kv", "Delete without prev_kv"],
  ],
  JSON: [
    ...["Range", "Put", "DeleteRange", "Txn", "Compact", "LeaseGrant", "LeaseRevoke"],
    ...["LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"],
    ...["status 200", "status 400", "status 404"],
  ],
};

/** The cases that even the shortest run of random histories must reach. */
export const REQUIRED_CASES: readonly string[] = Object.entries(CASES_BY_METHOD).flatMap(
  ([method, cases]) => cases.map((text) => `${method}: ${text}`),
);

/** Returns the names of the cases, such as "Put: etcdserver: key not found". */
export function casesOf({ method, request, encoding }: CallStep, outcome: Outcome): string[] {
  const name = method.split("/")[1]!;
  const { body, status } = outcome;
  if (encoding !== "grpc") return [`JSON: ${name}`, `JSON: status ${status}`];
  const cases = status === 0 ? ["ok", ...detailsOf(name, request, body)] : [body["message"]];
  return cases.filter(Boolean).map((text) => `${name}: ${text}`);
}

function detailsOf(name: string, request: Message, body: Message): (string | false)[] {
  switch (name) {
    case "Range": {
      // An option counts only if it had several keys to act on.
      const options = body["count"] > 1 ? Object.keys(request) : [];
      const order = sortCase(request["sort_target"] ?? 0, request["sort_order"] ?? 0);
      return [...options, body["more"] && "more", body["kvs"].length > 1 && order];
    }
    case "Put":
      return [...Object.keys(request), body["prev_kv"] !== null && "previous version"];
    case "DeleteRange":
      return [body["deleted"] === "0" && "no key", body["prev_kvs"].length > 1 && "several keys"];
    case "Txn":
      return txnDetailsOf(request, body, 0);
    case "LeaseGrant":
      return [Number(body["TTL"]) > Number(request["TTL"]) && "raised TTL"];
    case "LeaseKeepAlive":
      return [body["TTL"] === "0" ? "unknown lease" : "renewed"];
    case "LeaseTimeToLive":
      return [body["TTL"] === "-1" && "unknown lease", body["keys"].length > 0 && "keys"];
    case "LeaseLeases":
      return [body["leases"].length > 1 && "several leases"];
    default:
      return [];
  }
}

function sortCase(target: number, order: number): string {
  return `sort by target ${target} in order ${order}`;
}

function txnDetailsOf(request: Message, body: Message, depth: number): string[] {
  const branch = body["succeeded"] ? "success" : "failure";
  const details = [`${branch} at depth ${depth}`];
  if (request["compare"]?.length === 1) {
    const [{ target, result }] = request["compare"];
    details.push(`${branch} of target ${target}`, `${branch} of operator ${result}`);
  }
  for (const [i, response] of (body["responses"] as Message[]).entries()) {
    const nested = request[branch][i].request_txn;
    if (nested) details.push(...txnDetailsOf(nested, response["response_txn"], depth + 1));
    else details.push(...Object.keys(response));
  }
  return details;
}
