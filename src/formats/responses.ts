/**
 * Defines the responses that nodes send for the requests in requests.ts.
 *
 * The numeric codes, the order of the fields and the order of the rejection codes are part of the
 * wire format. Add new ones at the end, but never change an existing one.
 */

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
} from "../base/schema.ts";
import {
  positiveInteger,
  entryCount,
  MAX_POINT_READS_PER_REQUEST,
  MAX_STORE_BODY_BYTES,
} from "./requests.ts";
import { revocationReportFields } from "./revocations.ts";
import { address, configuration } from "./schemas.ts";
import { storeState } from "./store-log.ts";
import { messageText, nodeReport } from "./status-report.ts";
import { traceReport } from "./trace-report.ts";

/** The decoder's size limit for a page of records. Nodes send at most 1 MiB plus one record. */
const MAX_PAGE_BYTES = 4 << 20;
const MAX_REPORT_BYTES = 1 << 20;
const MAX_TABLE_BYTES = 4 << 20;

const leaderHint = struct({ id: nodeId, term: uint, address: nullable(address) });
/** The leader that a responding node knows of, so that the client can contact it directly. */
export type LeaderHint = ValueOf<typeof leaderHint>;

/**
 * The reasons for which a node rejects a request. For an append, every code except "unknown"
 * guarantees that this attempt appended nothing, although an earlier attempt may have.
 */
export const rejectionCode = choice(
  "not leader",
  "no leader",
  "not bootstrapped",
  "not member",
  "busy",
  "transferring",
  /** An earlier append of the same session is missing from the log. */
  "out of order",
  /**
   * The cluster no longer remembers the result of this append and will not execute it again. If
   * the response has a `number`, the entries are in the log at an unknown index. Otherwise an
   * earlier attempt may or may not have appended them.
   */
  "session expired",
  "last index mismatch",
  "too large",
  "disk full",
  /** The node appended or forwarded the request, but cannot determine whether it committed. */
  "unknown",
  "configuration changed",
  /** The request names a boot ID, term or policy that is no longer current. */
  "outdated",
  "forbidden",
  "corrupt",
  "trimmed",
  "bad request",
  "stopping",
);
/** The reason for which a node rejected a request. */
export type RejectionCode = ValueOf<typeof rejectionCode>;

/** The `number` of the rejection "forbidden" if only the machines of members get the data. */
export const FOREIGN_MACHINE_DETAIL = 1;
/** The same if only those machines may administer the cluster. */
export const FOREIGN_ADMIN_DETAIL = 2;

/** The wire code of the `appended` response. */
export const APPENDED_CODE = 0;

/**
 * Creates the schema for a byte string that the decoder copies, because the datagram's buffer is
 * reused before the caller sees the response.
 */
function copiedBytes(maxBytes: number) {
  return transform(
    bytes(maxBytes),
    (view): Uint8Array => new Uint8Array(view),
    (copy) => copy,
  );
}

const appendedFields = {
  /** The index of the first appended entry. */
  index: positiveInteger,
  count: entryCount,
  term: uint,
  timeMs: uint,
  /** True if an earlier attempt of the same request had already appended the entries. */
  duplicate: bool,
  /** The sorted IDs of the voters known to have persisted the entries when they committed. */
  persistedOn: list(nodeId, MAX_MEMBERS),
  commitIndex: uint,
};

/** The schema of all responses, with the wire code and the fields of each type. */
export const responses = variants({
  /** Confirms that the entries of an append are committed. */
  appended: [APPENDED_CODE, appendedFields],
  /** A page of committed records, in response to a read. */
  records: [
    1,
    {
      /** Zero or more complete records, the first of which contains the requested index. */
      bytes: bytes(MAX_PAGE_BYTES),
      firstIndex: uint,
      /** The last index in the page, or `firstIndex - 1` if the page is empty. */
      lastIndex: uint,
      /** The checksum of the record before the page, which the client needs to verify the page. */
      prevChecksum: u32,
      /** The commit index that a quorum confirmed, or the node's own one for a stale read. */
      commitIndex: uint,
      /**
       * The time since the node's last contact with a leader. It is 0 on the leader, and null if
       * the node has had no such contact, or knows that its log differs from the leader's log.
       */
      staleMs: nullable(
        transform(
          uint,
          (ms) => ms,
          (ms) => Math.max(0, Math.round(ms)),
        ),
      ),
      /**
       * 0 if the page has records of all kinds. Otherwise it is part of a cleaned range (see
       * cleaning.ts), and this is the index from which the node's log is complete.
       */
      cleanedBefore: uint,
    },
  ],
  readIndex: [2, { index: uint, term: uint }],
  status: [3, { report: json(nodeReport, MAX_REPORT_BYTES) }],
  leader: [
    4,
    { leader: nullable(leaderHint), commitIndex: uint, bootId: id16, configurationIndex: uint },
  ],
  /** Confirms an administrative request, with a message for the user. */
  done: [5, { text: messageText, configuration: nullable(configuration) }],
  rejected: [
    6,
    {
      code: rejectionCode,
      /** An explanation for the user. It may be empty if the code is sufficient. */
      text: messageText,
      leader: nullable(leaderHint),
      /**
       * A detail that depends on the code: the expected sequence number for "out of order", the
       * index of the last client entry for "last index mismatch", and the first available index for
       * "trimmed". For "forbidden", it can be {@link FOREIGN_MACHINE_DETAIL} or
       * {@link FOREIGN_ADMIN_DETAIL}.
       */
      number: nullable(uint),
    },
  ],
  /**
   * The first index that the log retains after a trim or a policy change, or would in a dry run.
   */
  retained: [7, { firstEntry: positiveInteger }],
  /** The table of client sessions, encoded as in the header of a segment file. */
  sessions: [8, { rows: copiedBytes(MAX_TABLE_BYTES) }],
  /** The payloads of the requested entries. The node may omit entries at the end, but not all. */
  entries: [
    9,
    { payloads: list(nullable(copiedBytes(MAX_ENTRY_BYTES)), MAX_POINT_READS_PER_REQUEST) },
  ],
  /** Where in the log the key-value store begins, as of the committed `index`. */
  storeState: [10, { store: storeState, index: uint }],
  /** The node's current state and one page of its recent events. */
  trace: [11, { report: json(traceReport, MAX_REPORT_BYTES) }],
  /** The replies to the queries of a `store` request. */
  store: [12, { body: copiedBytes(MAX_STORE_BODY_BYTES) }],
  /**
   * Confirms that the commands of a `storeAppend` are committed. `results` is the body of a `store`
   * response with the first page of each result, or null if the leader's service has none.
   */
  applied: [13, { ...appendedFields, results: nullable(copiedBytes(MAX_STORE_BODY_BYTES)) }],
  /** The revoked certificates at the end of one node's log. */
  revocations: [14, revocationReportFields],
});
/** Any response that a node can send. */
export type Response = ValueOf<typeof responses>;

/** A response in which a node rejects a request. */
export type Rejection = Extract<Response, { type: "rejected" }>;
