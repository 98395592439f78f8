/** Who a data directory is: one small file of JSON, replaced whole or not at all.
 *
 *  It holds its own inode and time of birth, so a copy of the directory knows that it is one: moved
 *  to another disk, restored from an archive, or a clone. Two with one memory could vote twice, and
 *  nobody can tell whether the original lives. So a copy keeps its log and is somebody else from
 *  its first start on, under a new incarnation, until the members give it the original's place. */

import { createHash } from "node:crypto";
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
import type { ClusterId, BootstrapRecord, Incarnation, NodeId, WallMs } from "../../base/types.ts";
import { type Disk, type DiskError, UnsupportedFormatError } from "../../os/disk.ts";
import { openRealDisk } from "../../os/file-system.ts";
import { textChecksum } from "../../protocol/bytes.ts";
import { FIRST_FORMAT, isSupportedFormat, unsupportedFormatReason } from "../../protocol/format.ts";
import {
  successorCluster,
  MAX_SUCCESSOR_CLUSTERS,
  bootstrapRecord,
} from "../../protocol/schemas.ts";
import type { Member } from "../../raft/types.ts";
import { NO_LEASES } from "../../state/lease-table.ts";
import type { StateSnapshot } from "../../state/replicated-state.ts";
import { INITIAL_RETENTION } from "../../state/retention.ts";
import { parseSegmentName, parseHeaderCopyName } from "../log/file-names.ts";
import {
  CORRUPTION_MARKER_FILE,
  HARD_STATE_FILE,
  openReplacement,
  replaceFile,
} from "./hard-state.ts";
import { removeLock } from "./lock.ts";

export const IDENTITY_FILE = "identity";
/** While this file is there a wipe has begun and not ended. */
const WIPING_FILE = "wiping";
const IDENTITY_BYTES_MAX = 262_144;

/** Texts by names that are free; in files only. */
const texts: Schema<Readonly<Record<string, string>>> = {
  write: () => null,
  read: (given) =>
    Object.values(given ?? [0]).every((value) => typeof value === "string")
      ? { ...(given as Readonly<Record<string, string>>) }
      : new DecodeError("expected an object with string values"),
};

/** A member whose node ID was last used by a node of the successor cluster `clusterId`. */
const successor = struct({
  id: nodeId,
  /** The member's incarnation. The entry does not apply to a node that replaces the member. */
  incarnation: id16,
  clusterId: id16,
  userHost: rawText(1_024),
  dataDir: nullable(rawText(1_024)),
});
export type SuccessorMember = ValueOf<typeof successor>;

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
    withDefault<readonly SuccessorMember[] | undefined>(list(successor, MAX_MEMBERS), undefined),
  ),
  /** Last good addresses of others: "host:port" by node id. Hints. */
  addresses: texts,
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
interface IdentityWanted {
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
  wanted: IdentityWanted,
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
    const stranger = findUnrelatedFile(disk);
    if (stranger !== undefined) {
      const reason = `it contains unrelated files, such as ${stranger}`;
      return { ok: false, problem: "other files", found: null, reason };
    }
    const identity = freshIdentity(wanted);
    writeIdentity(disk, identity);
    return { ok: true, identity, fresh: true };
  }
  if (!found.ok) return found;
  const { identity, isCopy } = found;
  if (identity.cluster !== wanted.cluster) {
    const reason = `it belongs to cluster "${identity.cluster}"`;
    return { ok: false, problem: "other cluster", found: identity, reason };
  }
  if (identity.id !== wanted.id) {
    const reason = `it belongs to node ${identity.id}`;
    return { ok: false, problem: "other id", found: identity, reason };
  }
  // Whoever was moved before holds a member's log.
  const wasMember = identity.member || identity.incarnation !== identity.logIncarnation;
  const isEmpty = !wasMember && !disk.exists(HARD_STATE_FILE);
  if (isCopy && isEmpty) {
    wipeDisk(disk);
    return openIdentity(disk, wanted);
  }
  if (isCopy) syncFiles(disk);
  const renewed = isCopy ? { incarnation: wanted.freshIncarnation, member: false } : {};
  const bootCount = identity.bootCount + 1;
  const booted = { ...identity, ...renewed, bootCount, lastUsedMs: wanted.nowMs };
  writeIdentity(disk, booted);
  return { ok: true, identity: booted, fresh: false };
}

/** Whoever copied these files may have left them in the page cache. Throws DiskError. */
export function syncFiles(disk: Disk): void {
  for (const name of disk.list().filter(isOurs)) {
    const file = disk.open(name, false);
    file.fsyncSync();
    file.close();
  }
  disk.syncDirectory();
}

/** Of a directory that was never a member's. */
export function freshIdentity(wanted: IdentityWanted): Identity {
  return {
    cluster: wanted.cluster,
    id: wanted.id,
    incarnation: wanted.freshIncarnation,
    logIncarnation: wanted.freshIncarnation,
    bootCount: 1,
    bootstrapRecord: null,
    createdAtMs: null,
    member: false,
    successors: [],
    successorMembers: undefined,
    addresses: {},
    port: defaultPort(wanted.id) === DISCOVERY_PORT + wanted.id ? null : defaultPort(wanted.id),
    lastUsedMs: wanted.nowMs,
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
  const parsed = parseFile(disk);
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
  const here = disk.fileId(IDENTITY_FILE, parsed.file.includes(":"));
  return { ok: true, identity: parsed.identity, isCopy: here !== parsed.file };
}

/** Whose directory it is by its own word, also of a copy; null when it does not say. */
export function tryReadIdentity(disk: Disk): Identity | null {
  const read = readIdentity(disk);
  return read?.ok === true ? read.identity : null;
}

/** Replaces the identity, durable on return. Throws DiskError. */
export function writeIdentity(disk: Disk, identity: Identity): void {
  replaceFile(disk, IDENTITY_FILE, () => contentsOf(disk, identity, true));
  const written = readIdentity(disk);
  // Some file systems report the last change as the birth: there the inode alone must do.
  if (written?.ok !== true || written.isCopy)
    replaceFile(disk, IDENTITY_FILE, () => contentsOf(disk, identity, false));
}

/** The same, off the loop. One that is written meanwhile by `writeIdentity` is newer, and stays.
 *  Throws DiskError, as the end of the write does. */
export function writeIdentityAsync(
  disk: Disk,
  identity: Identity,
  done: (error: DiskError | null) => void,
): void {
  const before = parseFile(disk);
  const birth = typeof before === "object" && "identity" in before && before.file.includes(":");
  const file = openReplacement(disk, IDENTITY_FILE);
  const written = disk.fileId(file.path, false);
  file.writeDurablyAsync(0, contentsOf(disk, identity, birth), (error) => {
    const isNewest = disk.fileId(file.path, false) === written;
    file.close();
    if (error !== null || !isNewest) return done(error);
    disk.rename(file.path, IDENTITY_FILE);
    disk.syncDirectoryAsync(done);
  });
}

/** Of the new file, which is there already. */
function contentsOf(disk: Disk, identity: Identity, birth: boolean): Uint8Array {
  const file = disk.fileId(`${IDENTITY_FILE}.new`, birth);
  const body = JSON.stringify({
    format: FIRST_FORMAT,
    file,
    identity: toJsonValue(identityFields, identity),
  });
  return new TextEncoder().encode(`${body}\n${textChecksum(body)}\n`);
}

function parseFile(
  disk: Disk,
): { readonly file: string; readonly identity: Identity } | UnsupportedFormatError | string {
  const held = disk.open(IDENTITY_FILE, false);
  const text = new TextDecoder().decode(
    held.readSync(0, Math.min(held.size(), IDENTITY_BYTES_MAX)),
  );
  held.close();
  const [body = "", sum = ""] = text.split("\n");
  if (textChecksum(body) !== sum) return "checksum mismatch in the identity file";
  const bytes = new TextEncoder().encode(body);
  const { format } = fromJson(struct({ format: uint }), bytes) ?? { format: 0 };
  if (!isSupportedFormat(format))
    return new UnsupportedFormatError(unsupportedFormatReason(format), IDENTITY_FILE, 0);
  return fromJson(identityFile, bytes) ?? "a field of the identity file is missing or invalid";
}

export function isRaftStateFile(name: string): boolean {
  return parseSegmentName(name) !== null || name === HARD_STATE_FILE;
}

/** The files that this program makes, the lock's apart. Others' files in the directory are never
 *  touched. */
function isOurs(name: string): boolean {
  const plain = [IDENTITY_FILE, HARD_STATE_FILE, CORRUPTION_MARKER_FILE];
  return (
    plain.includes(name.replace(/\.new$/, "")) ||
    /^\d{10}\.(log|preparing|log\.healing)$/.test(name)
  );
}

/** Of the lock, what is in the root of a disk, and this program with its key. */
const MAY_BE_THERE = /^lock|^\.|^lost\+found$|^System Volume Information$|^raft(\.exe|\.key)?$/;

/** A file of somebody else's, where nothing of a node may begin. Throws DiskError. */
export function findUnrelatedFile(disk: Disk): string | undefined {
  return disk.list().find((name) => !isOurs(name) && !MAY_BE_THERE.test(name));
}

/** Makes a directory fresh: the next start gives it a new incarnation. The caller holds the lock,
 *  whose file goes too, or knows that nobody runs here. A wipe that is cut off is finished by the
 *  next start. Throws DiskError. */
export function wipeDirectory(directory: string): void {
  wipeDisk(openRealDisk(directory, false));
  removeLock(directory);
}

/** True when a directory holds nothing of a node, at most the lock's files. Throws DiskError. */
export function hasNoNodeData(directory: string): boolean {
  const names = openRealDisk(directory, false).list();
  return !names.some((name) => isOurs(name) || name === WIPING_FILE);
}

/** The same through an open disk. */
export function wipeDisk(disk: Disk): void {
  beginWipe(disk);
  for (const name of disk.list())
    if (isOurs(name) || parseHeaderCopyName(name) !== null) disk.remove(name);
  disk.syncDirectory();
  endWipe(disk);
}

/** From now on whatever is in the directory goes at the next start, until `endWipe`: also what is
 *  being made there and means nothing before it is whole. Durable on return. */
export function beginWipe(disk: Disk): void {
  const marker = disk.open(WIPING_FILE, true);
  marker.fsyncSync();
  marker.close();
  disk.syncDirectory();
}

/** One that was cut off. */
export function finishWipe(disk: Disk): void {
  if (disk.exists(WIPING_FILE)) wipeDisk(disk);
}

export function endWipe(disk: Disk): void {
  disk.remove(WIPING_FILE);
  disk.syncDirectory();
}

// ---------------------------------------------------------------------------------------------
// The founding record, and the cluster id that follows from it.

/** The canonical text of a founding record; `printf ... | sha256sum` gives the cluster id:
 *
 *      raft founding 1\n
 *      NAME\n
 *      ID INCARNATION\n            one line a founder, sorted by id
 *      parent none\n               or: parent CLUSTERID INDEX TERM CHAIN\n   (decimal numbers)
 *
 *  An INDEX of each earlier founding on that log, oldest first, stands in front of the last one. */
export function canonicalBootstrapText(record: BootstrapRecord): string {
  const founders = [...record.initialMembers].sort((a, b) => a.id - b.id);
  const lines = founders.map((founder) => `${founder.id} ${founder.incarnation}\n`).join("");
  const from = record.predecessor;
  const parent =
    from === null
      ? "none"
      : [from.clusterId, ...from.earlierIndexes, from.index, from.term, from.checksum].join(" ");
  return `raft founding 1\n${record.cluster}\n${lines}parent ${parent}\n`;
}

/** Each hello and each beacon says one. */
const clusterIds = new WeakMap<BootstrapRecord, ClusterId>();

/** The first 16 bytes of SHA-256 over name and record, as hex. */
export function clusterIdOf(record: BootstrapRecord): ClusterId {
  const hash = () =>
    createHash("sha256").update(canonicalBootstrapText(record)).digest("hex").slice(0, 32);
  if (!clusterIds.has(record)) clusterIds.set(record, hash());
  return clusterIds.get(record)!;
}

/** The cluster that began a log, which seeds its checksums: this one, unless it was founded on the
 *  log of another. */
export function logIdOf(record: BootstrapRecord): ClusterId {
  return record.predecessor?.clusterId ?? clusterIdOf(record);
}

/** What lies before the first entry. */
export function initialStateOf(record: BootstrapRecord): StateSnapshot {
  // The configuration that a founding record puts in force: every founder a voter.
  const founders = record.initialMembers.toSorted((a, b) => a.id - b.id);
  const members = founders.map(({ id, incarnation }): Member => ({
    id,
    incarnation,
    role: "voter",
  }));
  return {
    summary: {
      lastClientIndex: 0,
      evictedUpTo: 0,
      ...INITIAL_RETENTION,
      recordBytes: 0,
      newestTimeMs: 0,
      format: FIRST_FORMAT,
    },
    termRuns: [],
    configurations: [{ index: 0, members }],
    sessions: new Uint8Array(0),
    leases: NO_LEASES,
  };
}
