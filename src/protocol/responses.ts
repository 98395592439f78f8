/** Purpose. */

import { MAX_ENTRY_BYTES, MAX_MEMBERS } from "../base/limits.ts";
import {
  bytes,
  choice,
  transform,
  uint,
  bool,
  id16,
  json,
  list,
  nullable,
  nodeId,
  struct,
  u32,
  type ValueOf,
  variants,
  jsonValues,
} from "../base/schema.ts";
import { decodeLeases, encodeLeases } from "./leases.ts";
import { positiveInteger, entryCount, MAX_POINT_READS_PER_REQUEST } from "./requests.ts";
import { address, configuration } from "./schemas.ts";
import { messageText, nodeReport } from "./status-report.ts";

/** One answer to a read is at most 1 MiB and one record. */
const MAX_PAGE_BYTES = 4 << 20;
const MAX_REPORT_BYTES = 1 << 20;
const MAX_TABLE_BYTES = 4 << 20;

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
    /** The lock that an append was bound to is somebody else's, as `messageText` says, or nobody's; since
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

export const APPENDED_CODE = 0;

/** Describes a byte string that is copied when it is decoded, because the datagram's memory is
 *  reused before the caller sees the response. */
function copiedBytes(maxBytes: number) {
  return transform(
    bytes(maxBytes),
    (view): Uint8Array => new Uint8Array(view),
    (copy) => copy,
  );
}

export const responses = variants({
  appended: [
    APPENDED_CODE,
    {
      /** Of the first entry. */
      index: positiveInteger,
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
      bytes: bytes(MAX_PAGE_BYTES),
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
  status: [3, { report: json(nodeReport, MAX_REPORT_BYTES) }],
  leader: [
    4,
    { leader: nullable(leaderHint), commitIndex: uint, bootId: id16, configurationIndex: uint },
  ],
  done: [5, { text: messageText, configuration: nullable(configuration) }],
  rejected: [
    6,
    {
      code: rejectionCode,
      /** A sentence for people; may be empty when the code says it all. */
      text: messageText,
      leader: nullable(leaderHint),
      /** "expected": the next sequence; "if last": the index of the last user entry; "trimmed": the
       *  first index. */
      number: nullable(uint),
    },
  ],
  /** The first entry that is kept, or would be. */
  retained: [7, { firstEntry: positiveInteger }],
  /** The rows that were asked for, or the one that was changed, as they are committed. */
  leases: [
    8,
    { rows: transform(bytes(MAX_TABLE_BYTES), decodeLeases, encodeLeases), commitIndex: uint },
  ],
  /** The session table, encoded as in a segment header. */
  sessions: [9, { rows: copiedBytes(MAX_TABLE_BYTES) }],
  /** The payloads for a non-empty prefix of the requested indexes. */
  entries: [
    10,
    { payloads: list(nullable(copiedBytes(MAX_ENTRY_BYTES)), MAX_POINT_READS_PER_REQUEST) },
  ],
});
export type Response = ValueOf<typeof responses>;
