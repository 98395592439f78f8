/** Who a data directory is: one small file of JSON, replaced whole or not at all.
 *
 *  It holds its own inode and time of birth, so a copy of the directory knows that it is one: moved
 *  to another disk, restored from an archive, or a clone. Two with one memory could vote twice, and
 *  nobody can tell whether the original lives. So a copy keeps its log and is somebody else from
 *  its first start on, under a new incarnation, until the members give it the original's place. */

import { DISCOVERY_PORT, defaultPort } from "../../base/hosts.ts";
import { MAX_MEMBERS } from "../../base/limits.ts";
import {
  clusterName,
  uint,
  finiteNumber,
  bool,
  fromJson,
  id16,
  type Schema,
  list,
  nullable,
  nodeId,
  rawText,
  struct,
  DecodeError,
  withDefault,
  type ValueOf,
  jsonKey,
  toJsonValue,
} from "../../base/schema.ts";
import type { Incarnation, NodeId, WallMs } from "../../base/types.ts";
import { type Disk, type DiskError, UnsupportedFormatError } from "../../os/disk.ts";
import { textChecksum } from "../../protocol/bytes.ts";
import { FIRST_FORMAT, isSupportedFormat, unsupportedFormatReason } from "../../protocol/format.ts";
import {
  successorCluster,
  MAX_SUCCESSOR_CLUSTERS,
  bootstrapRecord,
} from "../../protocol/schemas.ts";
import { IDENTITY_FILE, syncFiles, isRaftStateFile, findUnrelatedFile } from "./files.ts";
import { HARD_STATE_FILE } from "./hard-state.ts";
import { openReplacement, replaceFile } from "./replace-file.ts";
import { wipeDisk, finishWipe } from "./wipe.ts";

const MAX_IDENTITY_BYTES = 262_144;

/** Texts by names that are free; in files only. */
const stringMap: Schema<Readonly<Record<string, string>>> = {
  write: () => null,
  read: (input) =>
    Object.values(input ?? [0]).every((value) => typeof value === "string")
      ? { ...(input as Readonly<Record<string, string>>) }
      : new DecodeError("expected an object with string values"),
};

/** A member whose node ID was last used by a node of the successor cluster `clusterId`. */
const successorMember = struct({
  id: nodeId,
  /** The member's incarnation. The entry does not apply to a node that replaces the member. */
  incarnation: id16,
  clusterId: id16,
  userHost: rawText(1_024),
  dataDir: nullable(rawText(1_024)),
});
export type SuccessorMember = ValueOf<typeof successorMember>;

const identityFields = struct({
  cluster: clusterName,
  id: nodeId,
  incarnation: id16,
  /** The one under which the log was begun, which seeds its checksums. */
  logIncarnation: id16,
  /** Rises at every start; the hello says it, so that copied directories are detected. */
  bootCount: uint,
  bootstrapRecord: jsonKey("founding", nullable(bootstrapRecord)),
  /** When this directory learned of the founding. */
  createdAtMs: jsonKey("foundedMs", nullable(finiteNumber)),
  /** True once this node has been a member (signed by all, or admitted): it never founds again. */
  member: bool,
  /** Clusters that were founded on this one's log (src/node/bootstrap/bootstrap-record.ts). */
  successors: jsonKey("children", list(successorCluster, MAX_SUCCESSOR_CLUSTERS)),
  /** Used only for advice in `raft status`. Omitted if there are none. */
  successorMembers: jsonKey(
    "successors",
    withDefault<readonly SuccessorMember[] | undefined>(
      list(successorMember, MAX_MEMBERS),
      undefined,
    ),
  ),
  /** Last good addresses of others: "host:port" by node id. Hints. */
  addresses: stringMap,
  /** The port to use at the next start. Null stands for 7400 + ID, even if that exceeds 7499. */
  port: nullable(uint),
  lastUsedMs: finiteNumber,
});
export type Identity = ValueOf<typeof identityFields>;

/** Why a directory is not opened. */
export type IdentityProblem = {
  readonly problem: "unreadable" | "other cluster" | "other id" | "other files";
  readonly found: Identity | null;
  readonly reason: string;
  /** True if the identity file is intact but has a format that this version cannot read. */
  readonly isUnsupported?: boolean;
};

/** `file`: its own inode and time of birth. */
const identityFile = struct({ file: rawText(64), identity: identityFields });

/** What `raft up` was told, and what a fresh directory becomes. */
interface IdentityOptions {
  readonly cluster: string;
  readonly id: NodeId;
  readonly nowMs: WallMs;
  /** 16 random bytes as hex, used when the directory is fresh. */
  readonly freshIncarnation: Incarnation;
}

/** Opens the identity at a start: finishes a wipe that was cut off, makes a fresh one, or checks
 *  the one that is there; counts the boot and syncs that. Throws DiskError. */
export function openIdentity(
  disk: Disk,
  options: IdentityOptions,
):
  | { readonly ok: true; readonly identity: Identity; readonly fresh: boolean }
  | ({ readonly ok: false } & IdentityProblem) {
  finishWipe(disk);
  const found = readIdentity(disk);
  if (found === null) {
    if (disk.list().some(isRaftStateFile)) {
      const reason = "the directory contains a log, but its identity file is missing";
      return { ok: false, problem: "unreadable", found: null, reason };
    }
    const unrelatedFile = findUnrelatedFile(disk);
    if (unrelatedFile !== undefined) {
      const reason = `it contains unrelated files, such as ${unrelatedFile}`;
      return { ok: false, problem: "other files", found: null, reason };
    }
    const identity = freshIdentity(options);
    writeIdentity(disk, identity);
    return { ok: true, identity, fresh: true };
  }
  if (!found.ok) return found;
  const { identity, isCopy } = found;
  if (identity.cluster !== options.cluster) {
    const reason = `it belongs to cluster "${identity.cluster}"`;
    return { ok: false, problem: "other cluster", found: identity, reason };
  }
  if (identity.id !== options.id) {
    const reason = `it belongs to node ${identity.id}`;
    return { ok: false, problem: "other id", found: identity, reason };
  }
  // Whoever was moved before holds a member's log.
  const wasMember = identity.member || identity.incarnation !== identity.logIncarnation;
  const isEmpty = !wasMember && !disk.exists(HARD_STATE_FILE);
  if (isCopy && isEmpty) {
    wipeDisk(disk);
    return openIdentity(disk, options);
  }
  if (isCopy) syncFiles(disk);
  const renewed = isCopy ? { incarnation: options.freshIncarnation, member: false } : {};
  const bootCount = identity.bootCount + 1;
  const booted = { ...identity, ...renewed, bootCount, lastUsedMs: options.nowMs };
  writeIdentity(disk, booted);
  return { ok: true, identity: booted, fresh: false };
}

/** Of a directory that was never a member's. */
export function freshIdentity(options: IdentityOptions): Identity {
  return {
    cluster: options.cluster,
    id: options.id,
    incarnation: options.freshIncarnation,
    logIncarnation: options.freshIncarnation,
    bootCount: 1,
    bootstrapRecord: null,
    createdAtMs: null,
    member: false,
    successors: [],
    successorMembers: undefined,
    addresses: {},
    port: defaultPort(options.id) === DISCOVERY_PORT + options.id ? null : defaultPort(options.id),
    lastUsedMs: options.nowMs,
  };
}

/** Reads and checks the file without changing anything; null when there is none. `isCopy`: it was
 *  written to another file. */
export function readIdentity(
  disk: Disk,
):
  | { readonly ok: true; readonly identity: Identity; readonly isCopy: boolean }
  | ({ readonly ok: false } & IdentityProblem)
  | null {
  if (!disk.exists(IDENTITY_FILE)) return null;
  const parsed = parseIdentityFile(disk);
  if (typeof parsed === "string")
    return { ok: false, problem: "unreadable", found: null, reason: parsed };
  if (parsed instanceof UnsupportedFormatError)
    return {
      ok: false,
      problem: "unreadable",
      found: null,
      reason: parsed.message,
      isUnsupported: true,
    };
  const actualFileId = disk.fileId(IDENTITY_FILE, parsed.file.includes(":"));
  return { ok: true, identity: parsed.identity, isCopy: actualFileId !== parsed.file };
}

/** Whose directory it is by its own word, also of a copy; null when it does not say. */
export function tryReadIdentity(disk: Disk): Identity | null {
  const read = readIdentity(disk);
  return read?.ok === true ? read.identity : null;
}

/** Replaces the identity, durable on return. Throws DiskError. */
export function writeIdentity(disk: Disk, identity: Identity): void {
  replaceFile(disk, IDENTITY_FILE, () => encodeIdentityFile(disk, identity, true));
  const written = readIdentity(disk);
  // Some file systems report the last change as the birth: there the inode alone must do.
  if (written?.ok !== true || written.isCopy)
    replaceFile(disk, IDENTITY_FILE, () => encodeIdentityFile(disk, identity, false));
}

/** The same, off the loop. One that is written meanwhile by `writeIdentity` is newer, and stays.
 *  Throws DiskError, as the end of the write does. */
export function writeIdentityAsync(
  disk: Disk,
  identity: Identity,
  done: (error: DiskError | null) => void,
): void {
  const before = parseIdentityFile(disk);
  const includeBirthTime =
    typeof before === "object" && "identity" in before && before.file.includes(":");
  const file = openReplacement(disk, IDENTITY_FILE);
  const written = disk.fileId(file.path, false);
  file.writeDurablyAsync(0, encodeIdentityFile(disk, identity, includeBirthTime), (error) => {
    const isNewest = disk.fileId(file.path, false) === written;
    file.close();
    if (error !== null || !isNewest) return done(error);
    disk.rename(file.path, IDENTITY_FILE);
    disk.syncDirectoryAsync(done);
  });
}

/** Of the new file, which is there already. */
function encodeIdentityFile(disk: Disk, identity: Identity, includeBirthTime: boolean): Uint8Array {
  const file = disk.fileId(`${IDENTITY_FILE}.new`, includeBirthTime);
  const body = JSON.stringify({
    format: FIRST_FORMAT,
    file,
    identity: toJsonValue(identityFields, identity),
  });
  return new TextEncoder().encode(`${body}\n${textChecksum(body)}\n`);
}

function parseIdentityFile(
  disk: Disk,
): { readonly file: string; readonly identity: Identity } | UnsupportedFormatError | string {
  const file = disk.open(IDENTITY_FILE, false);
  const text = new TextDecoder().decode(
    file.readSync(0, Math.min(file.size(), MAX_IDENTITY_BYTES)),
  );
  file.close();
  const [body = "", storedChecksum = ""] = text.split("\n");
  if (textChecksum(body) !== storedChecksum) return "checksum mismatch in the identity file";
  const bytes = new TextEncoder().encode(body);
  const { format } = fromJson(struct({ format: uint }), bytes) ?? { format: 0 };
  if (!isSupportedFormat(format))
    return new UnsupportedFormatError(unsupportedFormatReason(format), IDENTITY_FILE, 0);
  return fromJson(identityFile, bytes) ?? "a field of the identity file is missing or invalid";
}
