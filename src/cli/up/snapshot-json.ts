/**
 * The JSON form in which a node sends its state to its gateway process. All keys in it are frozen,
 * because the two processes can be of different releases.
 */

import { DecodeError, toJsonValue } from "../../base/schema.ts";
import type { ParentStatus } from "../../http/parent-node.ts";
import { type RejectionCode, rejectionCode } from "../../protocol/responses.ts";
import { nodeReport } from "../../protocol/status-report.ts";

/**
 * The JSON keys of the transport's drop reasons. A reason that is not listed is its own key. A
 * gateway counts a key that it does not know as "malformed", so a renamed reason must be added.
 */
const JSON_KEY_BY_DROP_REASON: ReadonlyMap<string, string> = new Map([
  ["wrong version", "version"],
  ["wrong cluster or key", "other cluster or key"],
  ["decryption failed", "seal"],
  ["invalid public key", "a public key without a secret"],
  ["node hello without the node key", "a client that says it is a node"],
  ["unknown session", "no such connection"],
  ["unsolicited cookie reply", "a cookie that nobody asked for"],
  ["invalid cookie", "a cookie of somebody else"],
  ["unsolicited handshake response", "nobody waits for that answer"],
  ["earlier boot", "an earlier boot"],
  ["connection to self", "own voice"],
  ["duplicate node ID", "from my own id"],
  ["handshake sent to a client", "a client was asked"],
  ["frame not allowed from a client", "not a client's frame"],
  ["cluster ID mismatch", "raft frame without a common cluster id"],
  ["peer info changes identity", "introduction: names another"],
  ["stream not admitted yet", "chunk: not its turn"],
  ["connection reassembly limit exceeded", "chunk: too much unfinished"],
  ["total reassembly limit exceeded", "chunk: too much unfinished in all"],
  ["not sent: connection closed", "sent to a connection that ended"],
  ["not sent: cluster ID mismatch", "not sent: other cluster id"],
  ["not sent: frame too large", "frame too large to send"],
  ["send queue full", "chunk streams full"],
  ["outbound stream timed out", "chunk stream given up"],
  ["inbound stream timed out", "chunk stream stalled"],
]);
const DROP_REASON_BY_JSON_KEY: ReadonlyMap<string, string> = new Map(
  [...JSON_KEY_BY_DROP_REASON].map(([reason, key]) => [key, reason]),
);

/** Encodes a snapshot as one line of JSON. */
export function encodeSnapshot(snapshot: ParentStatus): string {
  const report = toJsonValue(nodeReport, snapshot.report);
  const toJsonCode = (code: string) => toJsonValue(rejectionCode, code as RejectionCode);
  return JSON.stringify({ ...mapCounters(snapshot, toJsonCode, JSON_KEY_BY_DROP_REASON), report });
}

/** Decodes a line from `encodeSnapshot`. Returns null if its status report is invalid. */
export function decodeSnapshot(line: string): ParentStatus | null {
  const parsed = JSON.parse(line) as Omit<ParentStatus, "report"> & { readonly report: unknown };
  const report = nodeReport.read(parsed.report);
  if (report instanceof DecodeError) return null;
  const fromJsonCode = (code: string) => rejectionCode.read(code);
  return mapCounters({ ...parsed, report }, fromJsonCode, DROP_REASON_BY_JSON_KEY);
}

/** Converts the keys of the snapshot's counters of rejected appends and dropped datagrams. */
function mapCounters(
  snapshot: ParentStatus,
  convertRejectionCode: (code: string) => unknown,
  dropReasons: ReadonlyMap<string, string>,
): ParentStatus {
  const { metrics } = snapshot;
  if (metrics === undefined) return snapshot;
  const rejectedAppends = mapKeys(metrics.rejectedAppends, convertRejectionCode);
  const dropped = mapKeys(metrics.dropped, (reason) => dropReasons.get(reason) ?? reason);
  return { ...snapshot, metrics: { ...metrics, rejectedAppends, dropped } };
}

/** Converts the keys of `counters`. Omits a counter if `convert` does not return a string. */
function mapKeys(
  counters: Readonly<Record<string, number>>,
  convert: (key: string) => unknown,
): Record<string, number> {
  const converted = Object.entries(counters).map(([key, count]) => [convert(key), count]);
  return Object.fromEntries(converted.filter(([key]) => typeof key === "string"));
}
