/**
 * Converts the client's results to the objects that `--json` prints and the HTTP API returns. Other
 * programs depend on these fields, so a field may be added but never renamed or removed.
 */

import { formatAddress } from "../base/hosts.ts";
import { diagnoseStoreSize } from "../diagnostics/service-health.ts";
import { formatCommand } from "../formats/command-text/command.ts";
import { type RaftError, isClusterReplaced } from "./errors.ts";
import type { KvRawEntry, KvEvent } from "./kv/types.ts";
import { listMemberKeys } from "./status/keys.ts";
import { memberReports } from "./status/reports.ts";
import { clusterStoreUsage, listServices } from "./status/services.ts";
import type { ClusterStatus, LeaderInfo, LogEntry, UnreachableDetails } from "./types.ts";

/**
 * Returns the JSON form of an entry. The payload is in the field `entry` if it is valid UTF-8, and
 * in `base64` otherwise.
 *
 * @param withKind - Whether to include the field `kind`, which is useful if internal entries are
 *   listed too.
 */
export function entryJson(entry: LogEntry, withKind: boolean): Record<string, unknown> {
  const { index, term, timeMs, kind, bytes } = entry;
  const json: Record<string, unknown> = { index, term, timeMs };
  if (withKind) json["kind"] = kind;
  if (kind === "configuration") json["members"] = entry.configuration?.members ?? [];
  else if (kind === "trim") json["firstEntry"] = entry.firstEntry;
  else if (kind === "cleaning") json["cleanedBefore"] = entry.cleanedBefore;
  else if (kind === "retention") json["retention"] = entry.retention;
  else if (kind === "format") json["format"] = entry.format;
  else if (kind === "backup") json["backedUpTo"] = entry.backedUpTo;
  else if (kind === "revocation") json["revocation"] = entry.revocationChange;
  else if (kind === "entry") {
    const text = decodeUtf8(bytes);
    if (text === null) json["base64"] = encodeBase64(bytes);
    else json["entry"] = text;
  } else if (kind === "command") json["command"] = formatCommand(bytes);
  else if (kind === "snapshot") json["snapshotIndex"] = entry.snapshot?.lastIncludedIndex;
  else if (kind === "clear") json["revision"] = entry.clear?.revision;
  return json;
}

/** A shared decoder, because creating a decoder takes longer than decoding a typical entry. */
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Decodes UTF-8 text. Returns null if the bytes are not valid UTF-8. */
export function decodeUtf8(bytes: Uint8Array): string | null {
  try {
    return UTF8.decode(bytes);
  } catch {
    return null;
  }
}

function encodeBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64");
}

/** Returns the field `name` with the text, or `nameBase64` if the bytes are not valid UTF-8. */
export function fieldJson(
  name: "key" | "value" | "next",
  bytes: Uint8Array,
): Record<string, string> {
  const text = decodeUtf8(bytes);
  return text === null ? { [`${name}Base64`]: encodeBase64(bytes) } : { [name]: text };
}

/** Returns the JSON form of one version of a key. */
export function keyValueJson(entry: KvRawEntry): Record<string, unknown> {
  const { keyBytes, valueBytes, revision, createRevision, version, lease } = entry;
  return {
    ...fieldJson("key", keyBytes),
    ...fieldJson("value", valueBytes),
    revision,
    createRevision,
    version,
    lease,
  };
}

/** Returns the JSON form of a change to a key. */
export function eventJson(event: KvEvent): Record<string, unknown> {
  const { type, keyBytes, revision } = event;
  return type === "delete"
    ? { type, ...fieldJson("key", keyBytes), revision }
    : { type, ...keyValueJson(event) };
}

/** Returns the object that `raft leader --json` prints. */
export function leaderJson({ id, address, term }: LeaderInfo): Record<string, unknown> {
  return { id, address: address === null ? null : formatAddress(address), term };
}

/** Returns the object that `raft status --json` prints and `GET /cluster` responds with. */
export function statusJson(status: ClusterStatus): Record<string, unknown> {
  return {
    cluster: status.cluster,
    auth: status.auth,
    leader: status.leader,
    term: status.term,
    healthy: status.healthy,
    voters: status.voters,
    reachableVoters: status.reachableVoters,
    failureTolerance: status.failureTolerance,
    bootstrapped: status.bootstrapped,
    nodes: status.nodes.map((node) => ({
      id: node.id,
      member: node.member,
      role: node.role,
      stopped: node.stopped,
      term: node.term,
      lastIndex: node.lastIndex,
      commitIndex: node.commitIndex,
      lag: node.lag,
      lastContactMs: node.lastContactMs,
      rttMs: node.rttMs,
      fsyncMs: node.fsyncMs,
      longestPauseMs: node.longestPauseMs,
      electionTimeoutMs: node.electionTimeoutMs,
      electionTimeoutReason: node.electionTimeoutReason,
      clockOffsetMs: node.clockOffsetMs,
      address: node.address === null ? null : formatAddress(node.address),
      host: node.host,
      uptimeS: node.uptimeMs === null ? null : Math.floor(node.uptimeMs / 1_000),
      version: node.version,
      firstIndex: node.firstIndex,
      diskFull: node.diskFull,
      stalledMs: node.stalledMs,
      corrupt: node.corrupt,
      scrubbedMs: node.disk?.scrubbedMs ?? null,
    })),
    services: listServices(status.reports).map(
      ({ store: _store, stoppedAt: _stoppedAt, checksUsers: _checksUsers, tls, ...service }) => ({
        ...service,
        certificates: tls?.certificates ?? [],
      }),
    ),
    keys: listMemberKeys(status).nodes,
    store: storeJson(status),
    storeLog: storeLogJson(status),
    lastBackup: status.lastBackup,
  };
}

function storeJson({ reports }: ClusterStatus): object | null {
  const usage = clusterStoreUsage(reports);
  if (usage === null) return null;
  const { dataBytes, quotaBytes, keys, leases, isRefusingWrites: full } = usage;
  const disks = memberReports(reports).map(({ disk }) => disk);
  const nearlyFull = diagnoseStoreSize(usage, disks).length > 0;
  return { dataBytes, quotaBytes, keys, leases, nearlyFull, full };
}

/** Describes the store's part of the log, as the member with the highest commit index has it. */
function storeLogJson({ reports }: ClusterStatus): object | null {
  const [newest] = reports
    .filter(({ disk }) => disk.store !== undefined)
    .toSorted((a, b) => b.commitIndex - a.commitIndex);
  if (newest === undefined) return null;
  const snapshot = newest.storeState?.snapshot;
  const { retainedBytes, isIncomplete } = newest.disk.store!.retention;
  return {
    snapshotIndex: snapshot?.lastIncludedIndex ?? null,
    snapshotBytes: snapshot?.bytes ?? null,
    snapshotTimeMs: snapshot?.timeMs ?? null,
    retainedBytes,
    incomplete: isIncomplete,
  };
}

/** Returns the fields that the JSON form of an error has in addition to its message. */
export function failureJson(error: RaftError): Record<string, unknown> {
  if (isClusterReplaced(error)) return { clusterReplaced: true };
  if (error.code === "UNREACHABLE") return unreachableJson(error.details);
  if (error.code === "LAST_INDEX_MISMATCH") return { lastIndex: error.details.lastIndex };
  return error.code === "TRIMMED" ? { first: error.details.firstIndex } : {};
}

/** Returns the JSON fields of an `UNREACHABLE` error. */
export function unreachableJson(details: UnreachableDetails): Record<string, unknown> {
  const problems = details.diagnostics.flatMap((diagnostic) =>
    diagnostic.type === "discovery failed" ? [diagnostic.text] : [],
  );
  return {
    error: "cluster unreachable",
    cluster: details.cluster,
    discovered: [...new Set(details.discovered.map((discovered) => discovered.cluster))],
    ...(problems.length === 0 ? {} : { problems }),
  };
}
