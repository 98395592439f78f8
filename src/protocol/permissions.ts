/**
 * Decides what a sender without administrative permission may request. In a cluster with a key,
 * that is a holder of the client key. The node decides who is an administrator (`Peers.isAdmin`).
 *
 * The tables in this file list what is permitted, and they are exhaustive. A new type of request,
 * store command or store query does not compile until it has a row. WIRE.md has the threat model.
 */

import { MAX_BATCH_BYTES, MAX_ENTRY_BYTES } from "../base/limits.ts";
import type { LogIndex } from "../base/types.ts";
import { decodeControlCommand } from "./control-command.ts";
import { type StoreCommand, tryDecodeCommand } from "./kv/commands.ts";
import { MAX_REQUEST_BYTES } from "./kv/limits.ts";
import type { StoreQuery } from "./kv/queries.ts";
import { decodeQueries } from "./kv/query-codec.ts";
import { validateDeleteRange, validatePut, validateTxn } from "./kv/validation.ts";
import { checkPayloads, payloadsIn, RECORD_KIND } from "./record.ts";
import type { AppendKind, Request } from "./requests.ts";
import {
  byteArrayIn,
  FIRST_VERSION,
  PREFIX_BYTES,
  readPrefix,
  RESERVED_NAME,
  type StateMachineRow,
} from "./state-machines.ts";

/**
 * Who may send a request.
 *
 * - "client": Every sender.
 * - "admin": Only an administrator.
 * - "invalid": No client, because the request is malformed or could harm the store.
 * - "unknown": The request names a state machine that this node does not know. It may be the store,
 *   whose creation this node has yet to see, so the client must try again.
 */
export type Permission = "client" | "admin" | "invalid" | "unknown";

/** Returns the committed state machine with an ID, or undefined if the node knows none. */
export type FindStateMachine = (id: LogIndex) => Pick<StateMachineRow, "name"> | undefined;

/** A row for each type in a union: either a fixed permission, or a function that decides. */
type Table<Union extends { readonly type: string }> = {
  readonly [Type in Union["type"]]:
    | "client"
    | "admin"
    | ((value: Extract<Union, { type: Type }>, find: FindStateMachine) => Permission);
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
  listStateMachines: "client",
  // This includes the store, so that a program's first put works in a new cluster.
  createStateMachine: "client",
  upgradeStateMachine: ({ id }, find) => permissionForStateMachine(id, find),
  stateMachineAppend: ({ kind, payloads }, find) => permissionToAppend(kind, payloads, find),
  storeAppend: ({ payloads }, find) => permissionToAppend("command", payloads, find),
  store: ({ body }, find) => {
    const queries = decodeQueries(body);
    if (typeof queries === "string") return "invalid";
    return firstObstacle(queries, (query) => lookUp(STORE_QUERIES, query, find));
  },
  deleteStateMachine: "admin",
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
  setClusterId: "admin",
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
export function permissionOf(request: Request, find: FindStateMachine): Permission {
  return lookUp<Request>(REQUESTS, request, find);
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
  find: FindStateMachine,
): Permission {
  const row: Table<Union>[Union["type"]] = table[value.type as Union["type"]];
  return typeof row === "string" ? row : row(value as never, find);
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

/** Returns who has full control of a state machine. A client controls all but the store. */
function permissionForStateMachine(id: LogIndex, find: FindStateMachine): Permission {
  const row = find(id);
  if (row === undefined) return "unknown";
  return row.name === RESERVED_NAME ? "admin" : "client";
}

/** Returns who may append these commands, chunks or this snapshot record to a state machine. */
function permissionToAppend(
  kind: Exclude<AppendKind, "client">,
  payloads: Uint8Array,
  find: FindStateMachine,
): Permission {
  if (typeof checkPayloads(payloads, MAX_ENTRY_BYTES) === "string") return "invalid";
  const entries = payloadsIn(payloads);
  // A full request of dense transactions would take longer to validate than an election timeout.
  const isTooCostly =
    entries.length > 1 && entries.reduce((sum, { length }) => sum + length, 0) > MAX_BATCH_BYTES;
  return firstObstacle(entries, (payload) => {
    if (kind === "snapshot") {
      const change = decodeControlCommand(RECORD_KIND.snapshot, payload)?.stateMachineChange;
      return change?.type === "snapshot" ? permissionForStateMachine(change.id, find) : "invalid";
    }
    const prefix = readPrefix(payload, 0, payload.length);
    if (prefix === null) return "invalid";
    const owner = permissionForStateMachine(prefix.id, find);
    if (kind === "chunk" || owner === "client") return owner;
    // A data command is safe whichever state machine has the ID, so it need not wait for this node
    // to learn of a new store.
    const permission =
      prefix.version === FIRST_VERSION && !isTooCostly
        ? permissionForStoreCommand(payload.subarray(PREFIX_BYTES), find)
        : "invalid";
    return permission !== "client" && owner === "unknown" ? owner : permission;
  });
}

/**
 * Returns who may append one command to the store.
 *
 * @param value - The payload after its prefix: the command as a byte array in msgpackr's encoding.
 */
function permissionForStoreCommand(value: Uint8Array, find: FindStateMachine): Permission {
  const bytes = byteArrayIn(value);
  const command = bytes && bytes.length <= MAX_REQUEST_BYTES ? tryDecodeCommand(bytes) : null;
  if (command === null) return "invalid";
  // Only a server knows the certificate of a caller.
  return command.caller === undefined ? lookUp(STORE_COMMANDS, command, find) : "admin";
}
