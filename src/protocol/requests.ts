/** What clients ask of nodes, and what nodes answer: the bodies of request and response frames,
 *  field by field. Codes and places are the wire format: never change one, only add. */

import { ID_BYTES, readId, idToBytes, writeId } from "../base/ids.ts";
import {
  MAX_ENTRIES_PER_RECORD,
  MAX_ENTRY_BYTES,
  MAX_MEMBERS,
  MAX_PAYLOADS_BYTES,
  MAX_NODE_ID,
} from "../base/limits.ts";
import {
  FALSE_BYTE,
  NULL_BYTE,
  numberBytes,
  Packed,
  packedBytes,
  MsgpackReader,
  TRUE_BYTE,
  write,
  writeNumber,
} from "../base/msgpack.ts";
import {
  bytes,
  choice,
  transform,
  uint,
  decode,
  encode,
  finiteNumber,
  bool,
  id16,
  integer,
  json,
  list,
  nullable,
  nodeId,
  rawText,
  struct,
  withDefault,
  text as textUpTo,
  u32,
  type ValueOf,
  variants,
  jsonKey,
  jsonValues,
} from "../base/schema.ts";
import { printable } from "../base/text.ts";
import type { MembershipChange } from "../raft/types.ts";
import { decodeLeases, encodeLeases, heldLock, leaseRequest } from "./leases.ts";
import { address, configuration, retentionPolicy, predecessor } from "./schemas.ts";

/** One answer to a read is at most 1 MiB and one record. */
const RECORDS_BYTES_MAX = 4 << 20;
const REPORT_BYTES_MAX = 1 << 20;
const ROWS_BYTES_MAX = 4 << 20;
const PEERS_MAX = 1_024;
const SUCCESSORS_MAX = 64;
export const MAX_WARNINGS = 8;
export const MAX_TEXT_CHARACTERS = 4_096;
const text = textUpTo(MAX_TEXT_CHARACTERS);
/** Several of them, each harmless by itself. */
const lines = transform(
  rawText(MAX_TEXT_CHARACTERS),
  (value) => value.split("\n").map(printable).join("\n"),
  (value) => value,
);
/** From 1 on. */
const ordinal = integer(1, Number.MAX_SAFE_INTEGER);
const entryCount = integer(1, MAX_ENTRIES_PER_RECORD);

/** "" travels as no bytes: the leader fills in the one that it has met. */
const incarnation = transform(
  bytes(16),
  (given) => (given.length === 16 ? readId(given, 0) : given.length === 0 ? "" : undefined),
  idToBytes,
);

const change = transform(
  struct({
    type: choice("addLearner", "promote", "demote", "remove", "replace", "add"),
    id: nodeId,
    /** Only of whom is let in. */
    incarnation: nullable(incarnation),
  }),
  ({ type, id, incarnation }): MembershipChange | undefined => {
    const letsIn = type === "add" || type === "addLearner" || type === "replace";
    if (letsIn) return incarnation === null ? undefined : { type, id, incarnation };
    return incarnation === null ? { type, id } : undefined;
  },
  (change) => ({ incarnation: null, ...change }),
);

const APPEND_CODE = 0;
/** Appends `count` entries as one record. */
const append = {
  clientId: id16,
  firstSequence: ordinal,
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
  append: [APPEND_CODE, append],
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
      by: text,
      /** Whoever leads was meant, not this node by its id: for the sentence that it says. */
      asLeader: bool,
    },
  ],
  transfer: [6, { term: uint, to: nullable(nodeId) }],
  members: [7, { configurationIndex: uint, change }],
  /** What is kept of the log from now on. `replacesIndex`: the index of the rule that it replaces, so that
   *  a late copy changes nothing; null: only asks what would be kept. */
  retention: [8, { replacesIndex: nullable(uint), policy: retentionPolicy }],
  /** Entries before that one go, once. */
  trim: [9, { firstEntry: ordinal }],
  /** How names stand, or what is to become of one. */
  leases: [10, { ask: leaseRequest }],
  /** An append that enters only while that token has that lock. */
  lockedAppend: [11, { ...append, lock: heldLock }],
  /** Asks a member for its table of client sessions, which a backup needs to remember the request
   *  IDs of trimmed entries. */
  sessions: [12, {}],
  /** Tells a node to stop waiting for these successor clusters, which the user has deleted. */
  resume: [13, { successors: list(id16, SUCCESSORS_MAX) }],
  /** A linearizable read of single entries, without the rest of their records. */
  readEntries: [14, { indexes: list(ordinal, MAX_POINT_READS_PER_REQUEST) }],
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

/** Returns the frame that precedes an administrative request. Its own request ID is 0, which is
 *  never pending, so the sender ignores the rejection from an older node. */
export function callerFrame(caller: Omit<CallerRequest, "type">) {
  const body = encodeRequest({ type: "caller", ...caller });
  return { type: "request", requestId: 0, hops: 0, body } as const;
}

const leaderHint = struct({ id: nodeId, term: uint, address: nullable(address) });
export type LeaderHint = ValueOf<typeof leaderHint>;

/** Why not. For an append every one of these but "unknown" says that THIS copy was not appended. */
export const rejectionCode = jsonValues(
  choice(
    "not leader",
    "no leader",
    "not bootstrapped",
    "not member",
    "busy",
    "transferring",
    /** A gap: the entries of one client enter in order; `number` is the next sequence. */
    "out of order",
    /** The session was forgotten: never executed again. With a `number` the entries are in the log,
     *  at an index that is no longer known here; without one an earlier copy may be there. */
    "session expired",
    "last index mismatch",
    "too large",
    "disk full",
    /** Appended or handed on, and this node can no longer say what became of it. */
    "unknown",
    "configuration changed",
    /** The boot id or term that the request was bound to is over. */
    "outdated",
    "forbidden",
    "corrupt",
    "trimmed",
    "bad request",
    "stopping",
    /** The lock that an append was bound to is somebody else's, as `text` says, or nobody's; since
     *  when, `number` says: the leader's wall clock. It is final: a token that was given up never
     *  counts again. */
    "lock lost",
  ),
  {
    "not bootstrapped": "not founded",
    "out of order": "expected",
    "session expired": "forgotten",
    "last index mismatch": "if last",
    corrupt: "damaged",
  },
);
export type RejectionCode = ValueOf<typeof rejectionCode>;

/** A process of a restored or recovered cluster that ran under the ID of one of our members. */
const successorNode = struct({ clusterId: id16, userHost: text, dataDir: nullable(text) });
export type SuccessorNode = ValueOf<typeof successorNode>;

/** What a node knows of another one. */
const peerReport = struct({
  id: nodeId,
  incarnation: nullable(id16),
  userHost: nullable(text),
  address: nullable(address),
  rttMs: nullable(finiteNumber),
  /** Since the last datagram from it; null: never heard. */
  lastContactMs: nullable(finiteNumber),
  lastContactWallMs: jsonKey("lastHeardWallMs", nullable(finiteNumber)),
  /** It said goodbye and was not heard since. */
  stopped: bool,
  /** Where its data is; null: in the usual place, or nobody knows. */
  dataDir: nullable(text),
  /** The highest index that it was seen to hold durably; null: nothing seen. */
  matchIndex: nullable(uint),
  term: nullable(uint),
  /** In the configuration, or a stranger that waits outside. */
  member: bool,
  /** Set if the last process that was seen under this ID belonged to a successor cluster. */
  successor: withDefault<SuccessorNode | undefined>(successorNode, undefined),
});
export type PeerReport = ValueOf<typeof peerReport>;

const diskUse = struct({
  freeBytes: uint,
  diskBytes: uint,
  logBytes: uint,
  fullInMs: nullable(finiteNumber),
  /** When all old entries had been read from it, the last time since the start; null: not yet. */
  scrubbedMs: withDefault(nullable(finiteNumber), null),
});
const NO_DISK = { freeBytes: 0, diskBytes: 0, logBytes: 0, fullInMs: null, scrubbedMs: null };
export const NO_RETENTION_POLICY = { index: 0, policy: { bytes: null, ageMs: null } };

/** The conditions that keep a running member from counting toward fault tolerance. */
const health = struct({
  /** The age of the oldest unfinished disk write, or 0 if there is none. */
  writePendingMs: finiteNumber,
  /** Whether its log differs from another member's at a committed index. */
  diverged: bool,
  /** Whether it withholds its vote because a recovered cluster has replaced its own. */
  superseded: bool,
  /** Whether its log has corrupt entries that are not repaired yet. */
  corrupt: bool,
  /** Whether a segment header and its copy are both corrupt, which cannot be repaired. */
  corruptHeader: bool,
  /** The first index after all corrupt segments. Null if there are none or the active segment is
   *  among them. */
  intactFrom: nullable(uint),
  /** On the leader, the followers that lack entries, and for how long each has acknowledged
   *  none. */
  stalledPeers: list(struct({ id: nodeId, stalledMs: finiteNumber }), MAX_MEMBERS),
});
export type NodeHealth = ValueOf<typeof health>;

/** One node's own view of itself and of the others. It travels as JSON, whose unknown names are
 *  left out: a report from a newer node reads as far as this one understands it. */
export const nodeReport = struct({
  cluster: text,
  auth: choice("open", "key"),
  clusterId: nullable(id16),
  createdAtMs: jsonKey("foundedMs", nullable(finiteNumber)),
  /** Tells where its log has no entries. */
  predecessor: jsonKey("parent", withDefault(nullable(predecessor), null)),
  /** So many voters had the cluster on whose log this one was founded, as far as that is kept; 0:
   *  nobody knows. */
  predecessorVoters: jsonKey("parentVoters", withDefault(uint, 0)),
  id: nodeId,
  incarnation: id16,
  bootId: id16,
  version: text,
  /** waiting: before founding; outside: founded elsewhere, not (or no longer) a member here. */
  state: jsonValues(choice("waiting", "non-member", "member"), { "non-member": "outside" }),
  role: choice("follower", "pre-candidate", "candidate", "leader"),
  term: uint,
  votedFor: nullable(nodeId),
  leader: nullable(nodeId),
  leaderSinceMs: nullable(finiteNumber),
  /** Of the entries that are kept. */
  firstIndex: uint,
  lastIndex: uint,
  /** Of its last entry: whose log is more complete. */
  lastTerm: withDefault(uint, 0),
  commitIndex: uint,
  /** What is to be kept, and the index of the record that says so; 0: none does. */
  retention: jsonKey(
    "keep",
    withDefault(
      struct({ index: uint, policy: jsonKey("rule", retentionPolicy) }),
      NO_RETENTION_POLICY,
    ),
  ),
  configuration: nullable(configuration),
  initialVoters: jsonKey("founders", list(nodeId, MAX_MEMBERS)),
  syncMs: nullable(finiteNumber),
  /** The longest time since its start in which nothing left it, though something was due. */
  longestPauseMs: finiteNumber,
  address,
  userHost: text,
  uptimeMs: finiteNumber,
  executable: text,
  /** Why it does not vote (damage, divergence, lost data), or null. */
  votingDisabledReason: jsonKey("mute", nullable(text)),
  /** It does not vote because its disk lost what it had acknowledged: it must be replaced. */
  lostData: bool,
  networkDisk: bool,
  /** False while its disk has no room for more of the log. */
  acceptsEntries: bool,
  /** Where its data is: what is free of how much, 0 if nobody can tell; what the log's records
   *  take; and how long there is room if the log goes on growing, null: not foreseeable. */
  disk: withDefault(diskUse, NO_DISK),
  /** Where its data is; null: in the usual place. */
  dataDir: nullable(text),
  /** The absolute path of its data directory; undefined if the node runs an older release. */
  dataPath: withDefault<string | undefined>(text, undefined),
  /** The successor cluster for which it withholds its vote, if any. */
  awaitedSuccessor: withDefault<string | undefined>(id16, undefined),
  /** What stands in its way and only it can see, in sentences. */
  warnings: jsonKey("troubles", withDefault(list(lines, MAX_WARNINGS), [])),
  peers: list(peerReport, PEERS_MAX),
  /** Undefined if the node is not a member or runs an older release. */
  health: withDefault<NodeHealth | undefined>(health, undefined),
});
export type NodeReport = ValueOf<typeof nodeReport>;

const APPENDED_CODE = 0;

/** Describes a byte string that is copied when it is decoded, because the datagram's memory is
 *  reused before the caller sees the response. */
function copiedBytes(bytesMax: number) {
  return transform(
    bytes(bytesMax),
    (view): Uint8Array => new Uint8Array(view),
    (copy) => copy,
  );
}

export const responses = variants({
  appended: [
    APPENDED_CODE,
    {
      /** Of the first entry. */
      index: ordinal,
      count: entryCount,
      term: uint,
      timeMs: uint,
      duplicate: bool,
      /** Voters that hold it durably, as known when it committed; sorted. */
      persistedOn: list(nodeId, MAX_MEMBERS),
      commitIndex: uint,
    },
  ],
  records: [
    1,
    {
      /** Whole records; the first contains `from` (or empty). */
      bytes: bytes(RECORDS_BYTES_MAX),
      firstIndex: uint,
      /** Records beyond commitIndex are never included. lastIndex = firstIndex - 1 when empty. */
      lastIndex: uint,
      prevChecksum: u32,
      /** Linearizable up to here (stale: the commitIndex of this node). */
      commitIndex: uint,
      /** How long ago this node last heard from a leader (0 on the leader); null: never. */
      staleMs: nullable(
        transform(
          uint,
          (ms) => ms,
          (ms) => Math.max(0, Math.round(ms)),
        ),
      ),
    },
  ],
  readIndex: [2, { index: uint, term: uint }],
  status: [3, { report: json(nodeReport, REPORT_BYTES_MAX) }],
  leader: [
    4,
    { leader: nullable(leaderHint), commitIndex: uint, bootId: id16, configurationIndex: uint },
  ],
  done: [5, { text, configuration: nullable(configuration) }],
  rejected: [
    6,
    {
      code: rejectionCode,
      /** A sentence for people; may be empty when the code says it all. */
      text,
      leader: nullable(leaderHint),
      /** "expected": the next sequence; "if last": the index of the last user entry; "trimmed": the
       *  first index. */
      number: nullable(uint),
    },
  ],
  /** The first entry that is kept, or would be. */
  retained: [7, { firstEntry: ordinal }],
  /** The rows that were asked for, or the one that was changed, as they are committed. */
  leases: [
    8,
    { rows: transform(bytes(ROWS_BYTES_MAX), decodeLeases, encodeLeases), commitIndex: uint },
  ],
  /** The session table, encoded as in a segment header. */
  sessions: [9, { rows: copiedBytes(ROWS_BYTES_MAX) }],
  /** The payloads for a non-empty prefix of the requested indexes. */
  entries: [
    10,
    { payloads: list(nullable(copiedBytes(MAX_ENTRY_BYTES)), MAX_POINT_READS_PER_REQUEST) },
  ],
});
export type Response = ValueOf<typeof responses>;

/** The bytes of a request, owned by the caller. */
export function encodeRequest(request: Request): Uint8Array {
  return request.type === "append" ? encodeAppend(request) : encode(requests, request);
}

/** The request, or why these bytes are none. Byte strings in it alias them: copy what is kept. */
export function decodeRequest(bytes: Uint8Array): Request | string {
  return decodeAppend(bytes) ?? decode(requests, bytes);
}

/** The bytes of a response, owned by the caller. */
export function encodeResponse(response: Response): Uint8Array {
  return response.type === "appended" ? encodeAppended(response) : encode(responses, response);
}

/** The same of a page of the log, whose records are copied only where the frame is made. */
export function packedPage(page: Extract<Response, { type: "records" }>): Packed {
  return new Packed(responses.write(page));
}

/** The response, or why these bytes are none. */
export function decodeResponse(bytes: Uint8Array): Response | string {
  return decodeAppended(bytes) ?? decode(responses, bytes);
}

// ---------------------------------------------------------------------------------------------
// An append and its answer once more: there are 100,000 of them a second, and the
// schema takes two to four times as long for each. The bytes are the same.

type Appended = Extract<Response, { type: "appended" }>;

/** null: the schema says what it is, or why it is nothing. */
function decodeAppend(bytes: Uint8Array): Extract<Request, { type: "append" }> | null {
  if (bytes[0] !== 0x97 || bytes[1] !== APPEND_CODE || bytes[2] !== 0xc4 || bytes[3] !== ID_BYTES)
    return null;
  const reader = new MsgpackReader(bytes, 4 + ID_BYTES);
  const firstSequence = reader.uint();
  const entries = reader.uint();
  const sessionStartIndex = reader.uint();
  const ifLast = reader.skipByte(NULL_BYTE) ? null : reader.uint();
  const payloads = reader.bytes();
  const areCounts =
    firstSequence >= 1 && entries >= 1 && sessionStartIndex >= 0 && (ifLast ?? 0) >= 0;
  if (!reader.isAtEnd || !areCounts || entries > MAX_ENTRIES_PER_RECORD) return null;
  if (payloads === null || payloads.length > MAX_PAYLOADS_BYTES) return null;
  const clientId = readId(bytes, 4);
  return {
    type: "append",
    clientId,
    firstSequence,
    count: entries,
    sessionStartIndex,
    ifLast,
    payloads,
  };
}

function encodeAppend(request: AppendRequest): Uint8Array {
  const { clientId, firstSequence, count, sessionStartIndex, ifLast, payloads } = request;
  const numbers = numberBytes(firstSequence) + numberBytes(count) + numberBytes(sessionStartIndex);
  const rest = packedBytes(ifLast) + packedBytes(payloads);
  const bytes = new Uint8Array(4 + ID_BYTES + numbers + rest);
  bytes[0] = 0x97;
  bytes[1] = APPEND_CODE;
  bytes[2] = 0xc4;
  bytes[3] = ID_BYTES;
  writeId(bytes, 4, clientId);
  let at = writeNumber(bytes, 4 + ID_BYTES, firstSequence);
  at = writeNumber(bytes, at, count);
  at = writeNumber(bytes, at, sessionStartIndex);
  at = write(bytes, at, ifLast);
  write(bytes, at, payloads);
  return bytes;
}

/** The same of an answer. */
function decodeAppended(bytes: Uint8Array): Appended | null {
  if (bytes[0] !== 0x98 || bytes[1] !== APPENDED_CODE) return null;
  const reader = new MsgpackReader(bytes, 2);
  const index = reader.uint();
  const count = reader.uint();
  const term = reader.uint();
  const timeMs = reader.uint();
  const duplicate = reader.skipByte(TRUE_BYTE);
  if (!duplicate && !reader.skipByte(FALSE_BYTE)) return null;
  const holders: number[] = [];
  let left = reader.array();
  if (left < 0 || left > MAX_MEMBERS) return null;
  for (; left > 0; left--) {
    const id = reader.uint();
    if (id < 1 || id > MAX_NODE_ID) return null;
    holders.push(id);
  }
  const commitIndex = reader.uint();
  if (index < 1 || count < 1 || count > MAX_ENTRIES_PER_RECORD || !reader.isAtEnd) return null;
  if (term < 0 || timeMs < 0 || commitIndex < 0) return null;
  return {
    type: "appended",
    index,
    count,
    term,
    timeMs,
    duplicate,
    persistedOn: holders,
    commitIndex,
  };
}

function encodeAppended(response: Appended): Uint8Array {
  const { index, count, term, timeMs, duplicate, persistedOn: holders, commitIndex } = response;
  const numbers = numberBytes(index) + numberBytes(count) + numberBytes(term) + numberBytes(timeMs);
  const rest = packedBytes(holders) + numberBytes(commitIndex);
  const bytes = new Uint8Array(3 + numbers + rest);
  bytes[0] = 0x98;
  bytes[1] = APPENDED_CODE;
  let at = writeNumber(bytes, 2, index);
  at = writeNumber(bytes, at, count);
  at = writeNumber(bytes, at, term);
  at = writeNumber(bytes, at, timeMs);
  bytes[at] = duplicate ? TRUE_BYTE : FALSE_BYTE;
  at = write(bytes, at + 1, holders);
  writeNumber(bytes, at, commitIndex);
  return bytes;
}
