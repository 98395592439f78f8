/**
 * Defines the requests that clients send to nodes. Nodes use the same requests to query each other.
 *
 * The numeric codes and the order of the fields are part of the wire format. Add new request types,
 * but never change an existing one.
 */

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
  type ValueOf,
  variants,
} from "../base/schema.ts";
import type { MembershipChange } from "../raft/types.ts";
import { logPoint, revocationChange } from "./revocations.ts";
import { retentionPolicy } from "./schemas.ts";
import { messageText } from "./status-report.ts";

const MAX_SUCCESSORS_PER_REQUEST = 64;
/** The schema for an integer of at least 1, such as the index of an existing entry. */
export const positiveInteger = integer(1, Number.MAX_SAFE_INTEGER);
/** The schema for the number of entries in one append. */
export const entryCount = integer(1, MAX_ENTRIES_PER_RECORD);

/**
 * The incarnation (data directory ID) of a node to add. An empty string tells the leader to use the
 * incarnation of the node that is connected under that node ID.
 */
const incarnation = transform(
  bytes(16),
  (encoded) => (encoded.length === 16 ? readId(encoded, 0) : encoded.length === 0 ? "" : undefined),
  idToBytes,
);

const membershipChange = transform(
  struct({
    type: choice("addLearner", "promote", "demote", "remove", "replace", "add"),
    id: nodeId,
    /** The incarnation of the node to add. Null for changes that add no member. */
    incarnation: nullable(incarnation),
  }),
  ({ type, id, incarnation }): MembershipChange | undefined => {
    const addsMember = type === "add" || type === "addLearner" || type === "replace";
    if (addsMember) return incarnation === null ? undefined : { type, id, incarnation };
    return incarnation === null ? { type, id } : undefined;
  },
  (change) => ({ incarnation: null, ...change }),
);

/** The wire code of the `append` request. */
export const APPEND_REQUEST_CODE = 0;
/** The fields of a request to append `count` entries atomically, as one record. */
const appendFields = {
  /** The random ID of the client's session. */
  clientId: id16,
  /**
   * The sequence number of the first entry in its session. The leader uses it to detect retries.
   */
  firstSequence: positiveInteger,
  count: entryCount,
  /** The latest commit index that the client knew when it started the session. */
  sessionStartIndex: uint,
  /**
   * The index that the last client entry in the log must have, or 0 if the log must have no client
   * entries. Null for an unconditional append.
   */
  ifLast: nullable(uint),
  /** The entries, already encoded by the client with `encodePayloads`. */
  payloads: bytes(MAX_PAYLOADS_BYTES),
};

/** The maximum size of the body of a `store` request or response. */
export const MAX_STORE_BODY_BYTES = 4 << 20;

/** The maximum number of indexes in one `readEntries` request. */
export const MAX_POINT_READS_PER_REQUEST = 64;

/** The schema of all requests, with the wire code and the fields of each type. */
export const requests = variants({
  append: [APPEND_REQUEST_CODE, appendFields],
  /** Reads a page of committed records, starting with the record that contains the index `from`. */
  read: [
    1,
    {
      from: uint,
      maxBytes: uint,
      /**
       * A linearizable read first confirms the commit index with a quorum (thesis §6.4). A stale
       * read immediately returns what the node knows to be committed.
       */
      consistency: choice("linearizable", "stale"),
      /** The maximum time for which the node waits if no entry at or after `from` is committed. */
      waitMs: uint,
    },
  ],
  /**
   * Asks the leader for a confirmed commit index, so that a follower can serve a linearizable read.
   */
  readIndex: [2, {}],
  /**
   * Requests a node's status report. If `targetId` is set, the node fetches the report of that
   * other node for a client that cannot reach it directly.
   */
  status: [3, { targetId: nullable(uint) }],
  /** Asks any node for the leader and the commit index that it currently knows. */
  leader: [4, {}],
  /** Stops the node process whose boot ID is `bootId`. */
  stop: [
    5,
    {
      bootId: id16,
      kill: bool,
      by: messageText,
      /** True if the user asked to stop "the leader" and not a node ID. Affects only messages. */
      asLeader: bool,
    },
  ],
  /** Transfers leadership to node `to` (thesis §3.10), provided that `term` is still current. */
  transfer: [6, { term: uint, to: nullable(nodeId) }],
  /** Changes the membership, provided that the configuration is still at `configurationIndex`. */
  members: [7, { configurationIndex: uint, change: membershipChange }],
  /**
   * Sets the retention policy. `replacesIndex` is the log index of the policy to replace, so that a
   * delayed retransmission has no effect. If it is null, the request is a dry run.
   */
  retention: [8, { replacesIndex: nullable(uint), policy: retentionPolicy }],
  /** Deletes all entries before the index `firstEntry`. */
  trim: [9, { firstEntry: positiveInteger }],
  /**
   * Asks a member for its table of client sessions, which a backup needs to remember the request
   * IDs of trimmed entries.
   */
  sessions: [10, {}],
  /** Tells a node to stop waiting for these successor clusters, which the user has deleted. */
  resume: [11, { successors: list(id16, MAX_SUCCESSORS_PER_REQUEST) }],
  /** A linearizable read of single entries, without the rest of their records. */
  readEntries: [12, { indexes: list(positiveInteger, MAX_POINT_READS_PER_REQUEST) }],
  /**
   * Requests the receiving node's recent Raft events, starting at `fromSequence`. If `bootId` is
   * not the boot ID of the node's process, the events start at sequence number 0 instead.
   */
  trace: [13, { bootId: nullable(id16), fromSequence: uint }],
  /** A linearizable read of where in the log the key-value store begins. */
  storeState: [14, {}],
  /**
   * Empties the store, unless it has been emptied after `knownIndex`, which is from the response to
   * `storeState`. `knownRevision` is the store's revision as read after that, or 0 if it is
   * unknown.
   */
  clearStore: [15, { knownIndex: uint, knownRevision: uint }],
  /** Appends commands, chunks or one snapshot record for a service. `ifLast` must be null. */
  serviceAppend: [16, { ...appendFields, kind: choice("command", "chunk", "snapshot") }],
  /**
   * Carries queries (kv/queries.ts) to the receiving node's store service. `waitMs` is the time for
   * which the client expects the service to hold them. `consistency` is what the node ensures
   * first:
   *
   * - "stale": Nothing. The service then refuses linearizable reads, except for ranges.
   * - "linearizable": That the service has every command that was committed before the request.
   * - "leader": The same, and that this node is still the leader. Other nodes forward the request.
   */
  store: [
    17,
    {
      waitMs: uint,
      body: bytes(MAX_STORE_BODY_BYTES),
      consistency: choice("stale", "linearizable", "leader"),
    },
  ],
  /** Appends commands of the store, and waits for their results. `ifLast` must be null. */
  storeAppend: [18, appendFields],
  /** Reports that a backup is complete, and has the entries up to `lastIndex`. */
  reportBackup: [19, { lastIndex: positiveInteger }],
  /**
   * Asks for the revoked certificates. `known` is the version of the list that the sender has, if
   * any. For a stale read, a follower asks its leader, and uses its own log if that fails.
   */
  revocations: [20, { known: nullable(logPoint), consistency: choice("linearizable", "stale") }],
  /** Revokes a certificate, or undoes a revocation. */
  changeRevocations: [21, { change: revocationChange }],
});
/** Any request that a node can receive. */
export type Request = ValueOf<typeof requests>;
/** A request to append user entries, or records of the store, in a client session. */
export type AppendRequest = Extract<Request, { type: "append" | "serviceAppend" | "storeAppend" }>;
/** The kind of record that an append creates. "client" stands for user entries. */
export type AppendKind = "client" | Extract<Request, { type: "serviceAppend" }>["kind"];
/** A request to read a page of committed records. */
export type ReadRequest = Extract<Request, { type: "read" }>;
/** A request that sets the retention policy or trims the log. */
export type RetentionRequest = Extract<Request, { type: "retention" | "trim" }>;

/** Reports whether a request appends in a client session. */
export function isAppendRequest(request: Request): request is AppendRequest {
  return "payloads" in request;
}

/** Returns the kind of record that an append request creates. */
export function appendKindOf(request: AppendRequest): AppendKind {
  if (request.type === "storeAppend") return "command";
  return request.type === "serviceAppend" ? request.kind : "client";
}
