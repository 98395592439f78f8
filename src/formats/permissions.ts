/**
 * Decides what a sender without administrative permission may request. In a cluster with a key,
 * that is a holder of the client key. The node decides who is an administrator (base/access.ts).
 *
 * The tables in this file list what is permitted, and they are exhaustive. A new type of request,
 * store command or store query does not compile until it has a row. WIRE.md has the threat model.
 */

import type { Operation } from "../base/access.ts";
import { MAX_BATCH_BYTES, MAX_ENTRY_BYTES } from "../base/limits.ts";
import { type StoreCommand, tryDecodeCommand } from "./kv/commands.ts";
import { MAX_REQUEST_BYTES } from "./kv/limits.ts";
import type { StoreQuery } from "./kv/queries.ts";
import { decodeQueries } from "./kv/query-codec.ts";
import { validateDeleteRange, validatePut, validateTxn } from "./kv/validation.ts";
import { checkPayloads, payloadsIn } from "./record.ts";
import type { Request } from "./requests.ts";

/**
 * Who may send a request.
 *
 * - "client": Every sender that may use the data.
 * - "admin": Only an administrator.
 * - "invalid": No client, because the request is malformed or could harm the store.
 */
export type Permission = "client" | "admin" | "invalid";

/** A row for each type in a union: either a fixed permission, or a function that decides. */
type Table<Union extends { readonly type: string }> = {
  readonly [Type in Union["type"]]:
    | "client"
    | "admin"
    | ((value: Extract<Union, { type: Type }>) => Permission);
};

/** The permission that each type of request needs. */
const REQUESTS = {
  append: "client",
  read: "client",
  readEntries: "client",
  readIndex: "client",
  sessions: "client",
  // A client key is enough to make a backup, so it must be enough to report one.
  reportBackup: "client",
  // An HTTP gateway with a client key must know which certificates to reject.
  revocations: "client",
  status: "client",
  leader: "client",
  trace: "client",
  storeState: "client",
  storeAppend: ({ payloads }) => permissionToAppend(payloads),
  // A member forwards these for its service. A function keeps them out of the log of admin
  // requests.
  serviceAppend: () => "admin",
  store: ({ body }) => {
    const queries = decodeQueries(body);
    if (typeof queries === "string") return "invalid";
    return firstObstacle(queries, (query) => lookUp(STORE_QUERIES, query));
  },
  clearStore: "admin",
  changeRevocations: "admin",
  members: "admin",
  transfer: "admin",
  retention: "admin",
  trim: "admin",
  resume: "admin",
  stop: "admin",
} as const satisfies Table<Request>;

/** The permission that each store command needs. Those open to clients are the *data commands*. */
const STORE_COMMANDS: Table<StoreCommand> = {
  put: ({ request }) => (validatePut(request) === null ? "client" : "invalid"),
  deleteRange: ({ request }) => (validateDeleteRange(request) === null ? "client" : "invalid"),
  txn: ({ request }) => (validateTxn(request) === null ? "client" : "invalid"),
  compact: "client",
  grant: "client",
  renew: "admin",
  revoke: "client",
  expire: "admin",
  checkpoint: "admin",
  register: "admin",
  unregister: "admin",
  setQuota: "admin",
  import: "admin",
};

/** The permission that each query in a `store` request needs. */
const STORE_QUERIES: Table<StoreQuery> = {
  range: "client",
  txn: "client",
  lease: "client",
  renew: "client",
  result: "client",
  watch: "client",
  quota: "client",
  snapshot: "admin",
};

/** Returns who may send an untrusted request. It takes time in proportion to the request's size. */
export function permissionOf(request: Request): Permission {
  return lookUp<Request>(REQUESTS, request);
}

/**
 * Returns the operation that a request needs at least. A new type of request counts as a use of the
 * data, so that a machine without a member gets only what is listed here.
 */
export function leastOperationOf({ type }: Request): Exclude<Operation, "admin"> {
  if (type === "status" || type === "leader") return "monitor";
  return type === "append" ? "append" : "data";
}

type AdminType = {
  [Type in Request["type"]]: (typeof REQUESTS)[Type] extends "admin" ? Type : never;
}[Request["type"]];
/** A request that always needs administrative permission. See {@link isAdminRequest}. */
export type AdminRequest = Extract<Request, { type: AdminType }>;

/** Reports whether a request always needs administrative permission. Nodes log its sender. */
export function isAdminRequest(request: Request): request is AdminRequest {
  return REQUESTS[request.type] === "admin";
}

/** Returns the permission that a table gives to a request, command or query. */
function lookUp<Union extends { readonly type: string }>(
  table: Table<Union>,
  value: Union,
): Permission {
  const row: Table<Union>[Union["type"]] = table[value.type as Union["type"]];
  return typeof row === "string" ? row : row(value as never);
}

/** Returns "client" if every item has that permission, and otherwise the first other permission. */
function firstObstacle<Item>(
  items: readonly Item[],
  permissionFor: (item: Item) => Permission,
): Permission {
  for (const item of items) {
    const permission = permissionFor(item);
    if (permission !== "client") return permission;
  }
  return "client";
}

/** Returns who may append these commands to the store. */
function permissionToAppend(payloads: Uint8Array): Permission {
  if (typeof checkPayloads(payloads, MAX_ENTRY_BYTES) === "string") return "invalid";
  const entries = payloadsIn(payloads);
  // A full request of dense transactions would take longer to validate than an election timeout.
  const isTooCostly =
    entries.length > 1 && entries.reduce((sum, { length }) => sum + length, 0) > MAX_BATCH_BYTES;
  return isTooCostly ? "invalid" : firstObstacle(entries, permissionForStoreCommand);
}

/** Returns who may append one command to the store. */
function permissionForStoreCommand(payload: Uint8Array): Permission {
  const command = payload.length <= MAX_REQUEST_BYTES ? tryDecodeCommand(payload) : null;
  if (command === null) return "invalid";
  // Only a server knows the certificate of a caller.
  return command.caller === undefined ? lookUp(STORE_COMMANDS, command) : "admin";
}
