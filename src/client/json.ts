/** What a cluster says as programs read it: the fields of `--json` and of the answers over HTTP.
 *  They rely on each; new ones may come. */

import { formatAddress } from "../base/hosts.ts";
import type { LeaseChange, LeaseKind } from "../protocol/leases.ts";
import { type RaftError, isClusterReplaced } from "./errors.ts";
import type { ClusterStatus, LeaderAnswer, LogEntry, NobodyAnswers, StatusRow } from "./types.ts";

/** The JSON name of each kind of entry. */
const KIND_NAMES: Readonly<Record<LogEntry["kind"], string>> = {
  entry: "entry",
  noop: "noop",
  configuration: "configuration",
  trim: "trim",
  keep: "retention",
  format: "format",
  acquire: "acquire",
  release: "release",
  done: "done",
  offset: "offset",
};

/** One entry: text, or base64 for bytes that are not UTF-8. `kind` only with --all. */
export function entryJson(entry: LogEntry, withKind: boolean): Record<string, unknown> {
  const { index, term, timeMs, kind, bytes } = entry;
  const said: Record<string, unknown> = { index, term, timeMs };
  if (withKind) said["kind"] = KIND_NAMES[kind];
  if (kind === "configuration") said["members"] = entry.configuration?.members ?? [];
  else if (kind === "trim") said["firstEntry"] = entry.firstEntry;
  else if (kind === "keep") said["retention"] = entry.keep;
  else if (kind === "format") said["format"] = entry.format;
  else if (kind === "entry") {
    const text = textOf(bytes);
    if (text === null) said["base64"] = base64Of(bytes);
    else said["entry"] = text;
  } else if (entry.change !== undefined) said["change"] = changeJson(entry.change);
  return said;
}

/** Returns the JSON form of a change to a lock, consumer or run-once job. */
function changeJson(change: LeaseChange): Record<string, unknown> {
  const common = { type: KIND_NAMES[change.type], name: change.name };
  switch (change.type) {
    case "acquire":
      return {
        ...common,
        kind: publicLeaseKind(change.kind),
        holder: change.holder,
        ttlMs: change.ttlMs,
        offset: change.offset,
        afterIndex: change.afterIndex,
      };
    case "release":
      return { ...common, token: change.token, deleted: change.deletes };
    case "done":
      return { ...common, token: change.token, exit: change.exit, tookMs: change.tookMs };
    case "offset":
      return { ...common, token: change.token, offset: change.offset };
  }
}

/** One for all entries: to make it takes longer than to use it. */
const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The text of UTF-8 bytes; null for any others. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    return UTF8.decode(bytes);
  } catch {
    return null;
  }
}

function base64Of(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64");
}

export function leaderJson({ id, address, term }: LeaderAnswer): Record<string, unknown> {
  return { id, address: address === null ? null : formatAddress(address), term };
}

/** Returns the name by which tables and JSON show a role. */
export function publicRole(role: StatusRow["role"]): string {
  if (role === "outside") return "non-member";
  return role === "unheard" ? "undiscovered" : role;
}

/** Returns the name by which JSON shows a kind of authentication. */
export function publicAuth(auth: ClusterStatus["auth"]): "none" | "key" {
  return auth === "open" ? "none" : auth;
}

/** Returns the name by which JSON shows a kind of lease. */
export function publicLeaseKind(kind: LeaseKind): "lock" | "once" | "consumer" {
  return kind;
}

/** Returns the object that `raft status --json` prints and `GET /cluster` responds with. */
export function statusJson(status: ClusterStatus): Record<string, unknown> {
  return {
    cluster: status.cluster,
    auth: publicAuth(status.auth),
    leader: status.leader,
    term: status.term,
    healthy: status.healthy,
    voters: status.voters,
    reachableVoters: status.reachableVoters,
    failureTolerance: status.canLose,
    bootstrapped: status.founded,
    nodes: status.rows.map((row) => ({
      id: row.id,
      member: row.member,
      role: publicRole(row.role),
      stopped: row.stopped,
      term: row.term,
      lastIndex: row.lastIndex,
      commitIndex: row.commitIndex,
      lag: row.lag,
      lastContactMs: row.lastContactMs,
      rttMs: row.rttMs,
      fsyncMs: row.fsyncMs,
      longestPauseMs: row.longestPauseMs,
      address: row.address === null ? null : formatAddress(row.address),
      host: row.host,
      uptimeS: row.uptimeMs === null ? null : Math.floor(row.uptimeMs / 1_000),
      version: row.version,
      firstIndex: row.firstIndex,
      diskFull: row.diskFull,
      stalledMs: row.stalledMs,
      corrupt: row.corrupt,
      scrubbedMs: row.disk?.scrubbedMs ?? null,
    })),
  };
}

/** What a failure has beside its sentence. */
export function failureJson(error: RaftError): Record<string, unknown> {
  if (isClusterReplaced(error)) return { clusterReplaced: true };
  if (error.code === "UNREACHABLE") return nobodyAnswersJson(error.details);
  if (error.code === "LAST_INDEX_MISMATCH") return { lastIndex: error.details.lastIndex };
  return error.code === "TRIMMED" ? { first: error.details.firstIndex } : {};
}

export function nobodyAnswersJson(nobody: NobodyAnswers): Record<string, unknown> {
  const problems = nobody.facts.flatMap((fact) => (fact.type === "problem" ? [fact.text] : []));
  return {
    error: "cluster unreachable",
    cluster: nobody.cluster,
    discovered: [...new Set(nobody.heard.map((heard) => heard.cluster))],
    ...(problems.length === 0 ? {} : { problems }),
  };
}
