/**
 * Creates a new single-node cluster from the log of another cluster. `restore` copies a log into an
 * empty directory, and `recover` reuses the log of a stopped node in place. The node appends the
 * new cluster's first record when it first starts (see protocol/successor.ts).
 */

import { assert } from "../../base/assert.ts";
import type { BootstrapRecord, Incarnation, LogIndex, NodeId, WallMs } from "../../base/types.ts";
import {
  type Disk,
  type DiskError,
  CorruptionError,
  UnsupportedFormatError,
} from "../../os/disk.ts";
import { recordHeadersOf, startsSuccessorCluster } from "../../protocol/record.ts";
import {
  defaultGapEnd,
  encodeIndexGaps,
  gapEndFromClock,
  type IndexGap,
  indexGaps,
} from "../../protocol/successor.ts";
import { ReplicatedState } from "../../state/replicated-state.ts";
import { logIdOf } from "../../protocol/cluster-id.ts";
import { CORRUPTION_MARKER_FILE } from "../directory/corruption-marker.ts";
import { syncFiles } from "../directory/files.ts";
import { createHardState } from "../directory/hard-state.ts";
import type { Identity } from "../directory/identity-file.ts";
import { freshIdentity, writeIdentity } from "../directory/identity.ts";
import { beginWipe, endWipe } from "../directory/wipe.ts";
import { openStore, type StoreProblem } from "../open.ts";
import { LOG_LIMITS } from "../types.ts";
import { BackupWriter } from "./backup.ts";
import { MISSING_ENTRIES_REASON, OfflineLog, READ_CHUNK_BYTES } from "./offline-log.ts";

/** Describes the only member of the new cluster. */
interface InitialMemberOptions {
  readonly cluster: string;
  readonly id: NodeId;
  /** A new random incarnation for the data directory, as 32 hex digits. */
  readonly incarnation: Incarnation;
  /** The time that determines the first new index. The caller should check that it is plausible. */
  readonly nowMs: WallMs;
}

/**
 * Copies a log into an empty data directory and makes that directory the only member of a new
 * cluster. If the copy is interrupted, the next start of a node wipes the directory.
 *
 * @returns A generator that yields the last copied index after each step, and finally returns the
 *   new identity.
 * @throws {CorruptionError} If the source log is corrupt.
 * @throws {DiskFailure} If a file cannot be read or written.
 */
export function* restore(
  source: OfflineLog,
  disk: Disk,
  member: InitialMemberOptions,
): Generator<LogIndex, Identity, void> {
  if (source.corruption !== null) throw source.corruption;
  beginWipe(disk);
  const owner = { logId: source.logId, incarnation: member.incarnation };
  // Retain the old configuration, so that `raft status` knows how many voters the old cluster had.
  // The new cluster's first record replaces that configuration before the node runs.
  const copy = BackupWriter.create(
    disk,
    owner,
    new ReplicatedState(source.stateBeforeFirstEntry()),
  );
  const gaps: IndexGap[] = [];
  for (let next = source.firstIndex; next <= source.lastIndex; next = copy.lastIndex + 1) {
    const read = source.read(next, READ_CHUNK_BYTES);
    const problem = copy.add(read, [], source.firstIndex);
    if (problem instanceof UnsupportedFormatError) throw problem;
    if (problem !== null) throw new CorruptionError(problem, ".", 0);
    const successorStarts = recordHeadersOf(read.bytes).filter(startsSuccessorCluster);
    gaps.push(...successorStarts.map((start) => ({ from: start.firstIndex, to: start.lastIndex })));
    yield copy.lastIndex;
  }
  copy.close();
  const bootstrapRecord = successorRecordFor(source, gaps, member);
  createHardState(disk, { term: bootstrapRecord.predecessor?.term ?? 0, votedFor: null });
  const identity = successorIdentity(bootstrapRecord, member.incarnation, member);
  writeIdentity(disk, identity);
  endWipe(disk);
  return identity;
}

/**
 * Makes a stopped node the only member of a new cluster, and keeps its log, which must not be
 * empty. The directory belongs to the old cluster until the identity file is atomically replaced.
 *
 * @returns The new identity, or the reason why the node's data cannot be opened.
 * @throws {CorruptionError} If the log is corrupt or has lost entries.
 * @throws {DiskFailure} If a file cannot be read or written.
 */
export function recover(
  disk: Disk,
  oldIdentity: Identity,
  fresh: Pick<InitialMemberOptions, "incarnation" | "nowMs">,
  limits = LOG_LIMITS,
): Identity | StoreProblem {
  const { bootstrapRecord, logIncarnation, cluster, id } = oldIdentity;
  assert(bootstrapRecord !== null, "cannot recover a node that was never bootstrapped");
  const logId = logIdOf(bootstrapRecord);
  const onFatal = ({ message }: DiskError): void => {
    throw new CorruptionError(message, ".", 0);
  };
  const options = {
    disk,
    logId,
    incarnation: logIncarnation,
    bootstrapRecord,
    limits,
    nowMs: 0,
  };
  // Sync all files, because the directory may be a fresh copy and `openStore` syncs only the files
  // that it reads.
  syncFiles(disk);
  const store = openStore({ ...options, onFatal });
  if (!store.ok) return store;
  store.log.close();
  store.hardStateStore.close();
  const log = OfflineLog.open(disk, undefined, limits);
  assert(log !== null, "the log is empty after it was opened");
  // A corruption marker is reported by the next check, which adds the details from `openStore`.
  if (log.corruption !== null && log.corruption.file !== CORRUPTION_MARKER_FILE)
    throw log.corruption;
  if (store.minCommitIndexToVote > 0) {
    const reason = [MISSING_ENTRIES_REASON, ...store.notes].join("; ");
    throw new CorruptionError(reason, CORRUPTION_MARKER_FILE, 0);
  }
  const gaps = indexGaps(bootstrapRecord.predecessor).filter(({ from }) => from <= log.lastIndex);
  const member = { ...fresh, cluster, id };
  const identity = successorIdentity(successorRecordFor(log, gaps, member), logIncarnation, member);
  log.close();
  writeIdentity(disk, identity);
  return identity;
}

/**
 * Returns the bootstrap record of a new cluster that continues `log`.
 *
 * @param earlierGaps - The gaps that earlier restores and recoveries have left in the log.
 */
function successorRecordFor(
  log: OfflineLog,
  earlierGaps: readonly IndexGap[],
  { cluster, id, incarnation, nowMs }: InitialMemberOptions,
): BootstrapRecord {
  const { lastIndex, term, checksum } = log.headerAt(log.lastIndex);
  assert(lastIndex === log.lastIndex, "the log ends in the middle of a record");
  const to = gapEndFromClock(log.lastIndex, nowMs) ?? defaultGapEnd(log.lastIndex);
  const { index, earlierIndexes } = encodeIndexGaps([...earlierGaps, { from: lastIndex + 1, to }]);
  const predecessor = { clusterId: log.logId, index, term, checksum, earlierIndexes };
  return { cluster, initialMembers: [{ id, incarnation }], predecessor };
}

function successorIdentity(
  bootstrapRecord: BootstrapRecord,
  logIncarnation: Incarnation,
  { incarnation: freshIncarnation, ...node }: InitialMemberOptions,
): Identity {
  const fresh = freshIdentity({ ...node, freshIncarnation });
  return {
    ...fresh,
    logIncarnation,
    bootstrapRecord,
    createdAtMs: node.nowMs,
    member: true,
  };
}
