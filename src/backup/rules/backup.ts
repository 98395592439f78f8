/** Copies the log of a running cluster to a backup. `BackupWriter` owns the files. */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { isRaftError, RaftError } from "../../client/errors.ts";
import type { RecordsResponse } from "../../client/read-cursor.ts";
import type { ClusterStatus } from "../../client/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import { type Disk, DiskFailure, UnsupportedFormatError } from "../../base/os/disk.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import { RECORD_KIND, recordHeadersOf } from "../../formats/record.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import { countEntriesBetween, indexGaps } from "../../formats/successor.ts";
import {
  BackupWriter,
  OTHER_CLUSTER_REASON,
  PREDECESSOR_REASON,
} from "../../storage/recovery/backup.ts";
import {
  cleanBackup,
  firstIndexOfLastState,
  historyLimitBytes,
} from "../../storage/recovery/backup-cleaner.ts";
import { ConcurrentBackupError } from "../../storage/recovery/pending-segment.ts";
import { isRestorable, type StoreInLog } from "../../storage/offline/inspect.ts";
import { type Manifest, readManifest, writeManifest } from "../../storage/recovery/manifest.ts";

/** The surroundings of one run of {@link backUp}. */
export interface BackupOptions {
  /** The name of the cluster, which the backup records. */
  readonly cluster: string;
  /** True if the cluster has a cluster key, which the backup records too. */
  readonly hasKey: boolean;
  /** A random ID that distinguishes this run from a concurrent one. */
  readonly runId: string;
  readonly clock: Pick<Clock, "monotonicMs" | "defer">;
  readonly signal: AbortSignal;
  /** Opens or creates the backup's directory. It is called only if the cluster has a log. */
  readonly openDisk: () => Disk;
  /** Receives the fraction of the missing entries (0 to 1) and the bytes that have been copied. */
  readonly onProgress: (fraction: number, bytes: number) => void;
  /** The size of the internal entries above which the oldest are deleted. Only tests set it. */
  readonly historyBytes?: number;
}

/** The outcome of one successful run of `raft backup`. */
export interface BackupResult {
  readonly type: "copied";
  /** The indexes of the oldest and the newest entry in the backup after this run. */
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The first index that this run copied, or would have copied if there had been new entries. */
  readonly firstAdded: LogIndex;
  readonly addedEntries: number;
  readonly addedBytes: number;
  readonly source: BackupSource;
  readonly tookMs: number;
  readonly stored: StoreInLog;
  /** The size of the smallest disk among the reachable members, or Infinity if none reports one. */
  readonly smallestDiskBytes: number;
}

/** The reason why a backup cannot be started or extended. It loses nothing that it had. */
export type BackupRefusal =
  | { readonly type: "not bootstrapped" }
  /** The backup is not of the running cluster, whose ID is `clusterId`. */
  | { readonly type: "other cluster"; readonly reason: string; readonly clusterId: string }
  | { readonly type: "unusable directory"; readonly reason: string }
  /** The cluster's log has a record of a newer release. */
  | { readonly type: "unsupported record"; readonly reason: string }
  /** The new entries do not continue the backup. */
  | { readonly type: "log diverges"; readonly reason: string }
  | { readonly type: "last entry differs" }
  /** The cluster has repeatedly deleted a snapshot before the backup could copy it. */
  | { readonly type: "overtaken" };

/**
 * Starts or extends a backup, so that it has every entry that was acknowledged before the call.
 * After an exception, the next run continues where this one stopped.
 *
 * Once the backup is complete, its oldest internal entries are deleted if they exceed a limit. The
 * complete state that it had before this run always remains.
 *
 * @throws {RaftError} If the log cannot be read. `TRIMMED` means that the cluster has deleted user
 *   entries that the backup lacks.
 * @throws {DiskFailure} If a file cannot be read or written.
 * @throws {CorruptionError} If the existing backup is corrupt.
 * @throws {UnsupportedFormatError} If a newer release wrote the existing backup.
 * @throws {ConcurrentBackupError} If another run is writing to the same directory.
 */
export async function backUp(
  client: RaftClient,
  options: BackupOptions,
): Promise<BackupResult | BackupRefusal> {
  // Wait for a leader first. If none is elected, the error from this call explains the cause.
  await client.leader({ wait: true });
  const status = await client.status();
  const sources = chooseSources(status);
  const { bootstrapRecord } = client;
  if (bootstrapRecord === null) return { type: "not bootstrapped" };
  const disk = options.openDisk();
  const writer = BackupWriter.open(disk, bootstrapRecord, options.runId);
  if (writer === OTHER_CLUSTER_REASON || writer === PREDECESSOR_REASON)
    return { type: "other cluster", reason: writer, clusterId: clusterIdOf(bootstrapRecord) };
  if (typeof writer === "string") return { type: "unusable directory", reason: writer };
  // No checksum shows whose backup this is if the cluster has cleaned the entries after its end.
  const { lastIndex } = writer;
  const gaps = indexGaps(bootstrapRecord.predecessor);
  if (gaps.some(({ from, to }) => from <= lastIndex && lastIndex < to))
    return { type: "last entry differs" };
  const firstNeeded = writer.isEmpty ? 0 : firstIndexOfLastState(disk);
  const previous = readManifest(disk);
  const requiresKey = options.hasKey || previous?.requiresKey === true;
  // Record a new key before the entries that it protects, because the run may be interrupted.
  if (previous !== null) saveManifest(disk, { ...previous, requiresKey });
  const outcome = await copyLog(writer, client, sources, options);
  if (outcome.type !== "copied") return outcome;
  saveManifest(disk, { cluster: options.cluster, requiresKey, lastIndex: outcome.last, gaps });
  if (isRestorable(writer)) await limitHistory(writer, firstNeeded, options);
  const diskSizes = status.nodes
    .filter(({ role }) => role !== "non-member")
    .map((node) => node.disk?.diskBytes ?? 0)
    .filter((bytes) => bytes > 0);
  return { ...outcome, smallestDiskBytes: Math.min(...diskSizes) };
}

/** Cleans the backup before the index `firstNeeded`, as far as its limit requires. */
async function limitHistory(
  { run, store }: BackupWriter,
  firstNeeded: LogIndex,
  { historyBytes, clock, signal }: BackupOptions,
): Promise<void> {
  const snapshotBytes = store.snapshot?.bytes ?? 0;
  for (const _ of cleanBackup(run, firstNeeded, historyBytes ?? historyLimitBytes(snapshotBytes))) {
    await new Promise<void>((resolve) => clock.defer(resolve));
    signal.throwIfAborted();
  }
}

function saveManifest(disk: Disk, manifest: Manifest): void {
  try {
    writeManifest(disk, manifest);
  } catch (error) {
    // Another run has renamed or deleted the temporary file.
    const isGone = error instanceof DiskFailure && error.code === "ENOENT";
    throw isGone ? new ConcurrentBackupError() : error;
  }
}

/** Copies the entries that the backup does not have yet. */
async function copyLog(
  writer: BackupWriter,
  client: RaftClient,
  sources: BackupSource[],
  { clock, signal, onProgress }: BackupOptions,
): Promise<Omit<BackupResult, "smallestDiskBytes"> | BackupRefusal> {
  const startedMs = clock.monotonicMs();
  const { lastIndex } = writer;
  const isNew = writer.isEmpty;
  const countAddedEntries = (index: LogIndex): number =>
    countEntriesBetween(
      client.bootstrapRecord?.predecessor ?? null,
      Math.max(lastIndex, writer.firstRetainedIndex - 1),
      index,
    );
  let bytes = 0;
  try {
    for await (const page of readMissingPages(writer, client, sources, signal)) {
      if (!isNew && bytes === 0 && hasOnlyBackupEntries(page)) break;
      const problem = writer.needsStateFor(page)
        ? await addWithState(writer, client, page)
        : writer.add(page);
      if (problem !== null) {
        writer.close();
        return problem instanceof UnsupportedFormatError
          ? { type: "unsupported record", reason: problem.message }
          : { type: "log diverges", reason: problem };
      }
      bytes += page.bytes.length;
      const fraction =
        countAddedEntries(page.lastIndex) / Math.max(1, countAddedEntries(page.commitIndex));
      onProgress(fraction, bytes);
    }
    writer.close();
  } catch (error) {
    // Unless the disk failed, save the records received so far. They have already been verified,
    // and the next backup continues after them.
    if (error instanceof DiskFailure) writer.discard();
    else writer.close();
    throw error;
  }
  // Tell a backup that was too slow from one of a cluster whose own log is incomplete.
  if (!isRestorable(writer) && writer.firstIndex > writer.firstRetainedIndex) {
    const { firstIndex = 0 } = (await leaderReport(client)) ?? {};
    if (firstIndex > writer.firstIndex || writer.firstIndex > writer.lastIndex)
      return { type: "overtaken" };
  }
  if (bytes === 0) {
    const pages = readRecordPages(client, sources, lastIndex, signal);
    if (!(await hasSameLastEntry(writer, pages))) return { type: "last entry differs" };
  }
  return {
    type: "copied",
    first: writer.firstRetainedIndex,
    last: writer.lastIndex,
    firstAdded: isNew ? writer.firstRetainedIndex : lastIndex + 1,
    addedEntries: countAddedEntries(writer.lastIndex),
    addedBytes: bytes,
    source: sources[0],
    tookMs: Math.round(clock.monotonicMs() - startedMs),
    stored: { store: writer.store, firstIndex: writer.firstIndex },
  };
}

/**
 * Adds a page before which the backup lacks records, together with the state of the cluster's
 * store, sessions and revoked certificates. They are fetched after the page, so that they are not
 * older than its first entry.
 */
async function addWithState(
  writer: BackupWriter,
  client: RaftClient,
  page: RecordsResponse,
): Promise<ReturnType<BackupWriter["add"]>> {
  const firstComplete = Math.max(page.firstIndex, page.cleanedBefore);
  // Fetch everything first. If a request fails, the writer must still describe what it has.
  const store = firstComplete > 1 ? await client.storeState() : null;
  const revocations = firstComplete > 1 ? (await client.revocations()).list : null;
  const sessions = page.firstIndex > 1 ? await client.sessionTable() : null;
  // The first record may begin with entries that have been trimmed.
  const trimmedTo = writer.isEmpty ? (await leaderReport(client))?.firstRetainedIndex : 0;
  if (store !== null) writer.seedStore(store, firstComplete);
  if (revocations !== null) writer.seedRevocations(revocations);
  if (sessions !== null) writer.setTrimmedSessions(sessions, page.firstIndex);
  const firstEntry = Math.max(page.firstIndex, Math.min(trimmedTo ?? 0, page.lastIndex));
  return writer.add(page, true, firstEntry);
}

/** The number of passes after which a run gives up, because the cluster writes faster than it. */
const MAX_PASSES = 5;

/**
 * Fetches the log entries that the backup lacks, in pages. The caller must add each page to the
 * backup before it requests the next. Skips trimmed entries if none of them was a user entry.
 *
 * A run may need several passes. If the cluster trims or cleans its log during a pass, that pass
 * can miss both the old commands of the store and the new snapshot that replaces them. The
 * next pass fetches that snapshot.
 */
export async function* readMissingPages(
  writer: BackupWriter,
  client: RaftClient,
  sources: BackupSource[],
  signal: AbortSignal,
): AsyncGenerator<RecordsResponse, void> {
  let from = writer.isEmpty ? undefined : writer.lastIndex + 1;
  for (let passes = 1; ; passes += 1) {
    const { firstIndex } = writer;
    try {
      yield* readRecordPages(client, sources, from, signal);
      if (writer.firstIndex === firstIndex || isRestorable(writer) || passes >= MAX_PASSES) return;
      from = writer.lastIndex + 1;
    } catch (error) {
      if (!isRaftError(error, "TRIMMED")) throw error;
      from = error.details.firstIndex;
      // The report must be newer than the error, so that it covers the same trim.
      const report = await leaderReport(client);
      const isHarmless =
        report !== undefined &&
        report.firstRetainedIndex >= from &&
        report.lastTrimmedClientIndex <= writer.lastIndex;
      if (!isHarmless) throw error;
    }
  }
}

/**
 * Reports whether the rest of the log only reports earlier backups. Those entries are copied with
 * the next other entry, or else each run would add a file to the backup of an idle cluster.
 */
function hasOnlyBackupEntries({ bytes, lastIndex, commitIndex }: RecordsResponse): boolean {
  const isLastPage = lastIndex >= commitIndex;
  return isLastPage && recordHeadersOf(bytes).every(({ kind }) => kind === RECORD_KIND.backup);
}

/** Returns the leader's report, or undefined if it is unknown. */
async function leaderReport(client: RaftClient): Promise<NodeReport | undefined> {
  const { reports, leader } = await client.status();
  return reports.find(({ id }) => id === leader);
}

/**
 * Compares the backup's last entry with the cluster's, because two clusters that were restored from
 * the same backup have different entries at the same indexes.
 */
async function hasSameLastEntry(
  writer: BackupWriter,
  pages: AsyncIterable<RecordsResponse>,
): Promise<boolean> {
  for await (const page of pages) return writer.matches(page);
  return true;
}

/** The node from which the log is copied. Undefined means the current leader. */
type BackupSource = NodeId | undefined;

/**
 * Returns the nodes to copy the log from, in order of preference. Followers come first, so that the
 * backup does not slow down the leader.
 */
function chooseSources({ nodes }: ClusterStatus): BackupSource[] {
  const followers = nodes.filter(
    ({ role, member, votingDisabledReason }) =>
      role === "follower" && member !== "none" && votingDisabledReason === null,
  );
  return [...followers.map(({ id }) => id), undefined];
}

/**
 * Reads the log page by page, starting at index `from`, or at the oldest entry if `from` is
 * undefined. If a read fails, the next node in `sources` continues it.
 *
 * The function gives up when all sources have failed in a row, and one of them twice. The extra
 * attempt is needed because this process handles no responses while it syncs a slow backup disk, so
 * a request to a healthy node can time out.
 *
 * @param sources - The nodes to read from. The array is rotated in place, so that its first element
 *   is always the node in use.
 */
export async function* readRecordPages(
  client: RaftClient,
  sources: BackupSource[],
  from: LogIndex | undefined,
  signal: AbortSignal,
): AsyncGenerator<RecordsResponse, void> {
  let next = from;
  for (let failures = 0; ;) {
    try {
      for await (const page of client.records({
        from: next ?? "oldest",
        node: sources[0],
        signal,
      })) {
        yield page;
        next = page.lastIndex + 1;
        failures = 0;
      }
      return;
    } catch (error) {
      failures += 1;
      if (!(error instanceof RaftError) || failures > sources.length) throw error;
      sources.push(...sources.splice(0, 1));
    }
  }
}
