/** What clients ask of nodes, and what nodes answer: the bodies of request and response frames,
 *  field by field. Codes and places are the wire format: never change one, only add. */

import { readId, idToBytes } from "../base/ids.ts";
import { MAX_ENTRIES_PER_RECORD, MAX_PAYLOADS_BYTES } from "../base/limits.ts";
import {
  bytes,
  choice,
  transform,
  uint,
  bool,
  id16,
  integer,
  list,
  nullable,
  nodeId,
  struct,
  text as textUpTo,
  type ValueOf,
  variants,
} from "../base/schema.ts";
import type { MembershipChange } from "../raft/types.ts";
import { heldLock, leaseRequest } from "./leases.ts";
import { address, retentionPolicy } from "./schemas.ts";
import { messageText } from "./status-report.ts";

const MAX_SUCCESSORS_PER_REQUEST = 64;
/** From 1 on. */
export const positiveInteger = integer(1, Number.MAX_SAFE_INTEGER);
export const entryCount = integer(1, MAX_ENTRIES_PER_RECORD);

/** "" travels as no bytes: the leader fills in the one that it has met. */
const incarnation = transform(
  bytes(16),
  (encoded) => (encoded.length === 16 ? readId(encoded, 0) : encoded.length === 0 ? "" : undefined),
  idToBytes,
);

const membershipChange = transform(
  struct({
    type: choice("addLearner", "promote", "demote", "remove", "replace", "add"),
    id: nodeId,
    /** Only of whom is let in. */
    incarnation: nullable(incarnation),
  }),
  ({ type, id, incarnation }): MembershipChange | undefined => {
    const addsMember = type === "add" || type === "addLearner" || type === "replace";
    if (addsMember) return incarnation === null ? undefined : { type, id, incarnation };
    return incarnation === null ? { type, id } : undefined;
  },
  (change) => ({ incarnation: null, ...change }),
);

export const APPEND_CODE = 0;
/** Appends `count` entries as one record. */
const appendFields = {
  clientId: id16,
  firstSequence: positiveInteger,
  count: entryCount,
  /** The commitIndex that the client had last heard when its session began. */
  sessionStartIndex: uint,
  /** Refuse unless the last committed user entry is at this index (0: the log is empty of user
   *  entries). */
  ifLast: nullable(uint),
  /** The MessagePack array of bins, made once by the client. */
  payloads: bytes(MAX_PAYLOADS_BYTES),
};

/** The maximum number of indexes in one `readEntries` request. */
export const MAX_POINT_READS_PER_REQUEST = 64;

export const requests = variants({
  append: [APPEND_CODE, appendFields],
  /** Committed records from `from` on (the record that contains it). */
  read: [
    1,
    {
      from: uint,
      maxBytes: uint,
      /** linearizable: after a ReadIndex round; stale: what this node has committed, at once. */
      consistency: choice("linearizable", "stale"),
      /** Hold the answer up to this long while nothing at or after `from` is committed (follow). */
      waitMs: uint,
    },
  ],
  /** A follower asks the leader for a read index. */
  readIndex: [2, {}],
  /** Answered by any node, at once: its own view, or that of another one for a client that cannot
   *  reach it. */
  status: [3, { targetId: nullable(uint) }],
  /** Answered by any node, at once: the leader hint and the commitIndex. */
  leader: [4, {}],
  stop: [
    5,
    {
      bootId: id16,
      kill: bool,
      by: messageText,
      /** Whoever leads was meant, not this node by its id: for the sentence that it says. */
      asLeader: bool,
    },
  ],
  transfer: [6, { term: uint, to: nullable(nodeId) }],
  members: [7, { configurationIndex: uint, change: membershipChange }],
  /** What is kept of the log from now on. `replacesIndex`: the index of the rule that it replaces, so that
   *  a late copy changes nothing; null: only asks what would be kept. */
  retention: [8, { replacesIndex: nullable(uint), policy: retentionPolicy }],
  /** Entries before that one go, once. */
  trim: [9, { firstEntry: positiveInteger }],
  /** How names stand, or what is to become of one. */
  leases: [10, { operation: leaseRequest }],
  /** An append that enters only while that token has that lock. */
  lockedAppend: [11, { ...appendFields, lock: heldLock }],
  /** Asks a member for its table of client sessions, which a backup needs to remember the request
   *  IDs of trimmed entries. */
  sessions: [12, {}],
  /** Tells a node to stop waiting for these successor clusters, which the user has deleted. */
  resume: [13, { successors: list(id16, MAX_SUCCESSORS_PER_REQUEST) }],
  /** A linearizable read of single entries, without the rest of their records. */
  readEntries: [14, { indexes: list(positiveInteger, MAX_POINT_READS_PER_REQUEST) }],
  /** Names the sender of the administrative request `requestId`, for the node's log. It has no
   *  response. `address` is set by a node that forwards the request. */
  caller: [15, { requestId: uint, userHost: nullable(textUpTo(128)), address: nullable(address) }],
});
export type Request = ValueOf<typeof requests>;
export type AppendRequest = Extract<Request, { type: "append" | "lockedAppend" }>;
export type ReadRequest = Extract<Request, { type: "read" }>;
export type RetentionRequest = Extract<Request, { type: "retention" | "trim" }>;
/** The request that names the sender of the next administrative request. */
export type CallerRequest = Extract<Request, { type: "caller" }>;

const ADMIN_TYPES = ["members", "transfer", "retention", "trim", "resume", "stop"] as const;
/** A request that needs administrative permission. See {@link isAdminRequest}. */
export type AdminRequest = Extract<Request, { type: (typeof ADMIN_TYPES)[number] }>;

/** Reports whether a request needs administrative permission and is logged with its sender. */
export function isAdminRequest(request: Request): request is AdminRequest {
  return (ADMIN_TYPES as readonly string[]).includes(request.type);
}
