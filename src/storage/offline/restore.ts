/** Purpose. */

import { assert } from "../../base/assert.ts";
import type { BootstrapRecord, Incarnation, LogIndex, NodeId, WallMs } from "../../base/types.ts";
import {
  type Disk,
  type DiskError,
  CorruptionError,
  UnsupportedFormatError,
} from "../../os/disk.ts";
import { recordHeadersOf, startsSuccessorCluster } from "../../protocol/record.ts";
import { MAX_EARLIER_INDEXES } from "../../protocol/schemas.ts";
import { ReplicatedState } from "../../state/replicated-state.ts";
import { logIdOf } from "../directory/cluster-id.ts";
import { CORRUPTION_MARKER_FILE } from "../directory/corruption-marker.ts";
import { syncFiles } from "../directory/files.ts";
import { createHardState } from "../directory/hard-state.ts";
import { freshIdentity, writeIdentity, type Identity } from "../directory/identity.ts";
import { beginWipe, endWipe } from "../directory/wipe.ts";
import { openStore, type StoreProblem } from "../open.ts";
import { LOG_LIMITS } from "../types.ts";
import { BackupWriter } from "./backup.ts";
import { MISSING_ENTRIES_REASON, OfflineLog, READ_CHUNK_BYTES } from "./offline-log.ts";

interface InitialMemberOptions {
  readonly cluster: string;
  readonly id: NodeId;
  /** 16 random bytes as hex. */
  readonly incarnation: Incarnation;
  readonly nowMs: WallMs;
}

/** Rests behind each step, with the last index that is copied. Where it is cut off, the next start
 *  of a node makes the directory empty. Throws StorageDamage where the log is damaged, or
 *  DiskError. */
export function* restore(
  source: OfflineLog,
  disk: Disk,
  member: InitialMemberOptions,
): Generator<LogIndex, Identity, void> {
  if (source.corruption !== null) throw source.corruption;
  beginWipe(disk);
  const owner = { clusterId: source.clusterId, incarnation: member.incarnation };
  // The old configuration is kept, as in `recover`, so that status knows how many voters the old
  // cluster had. The new cluster's first record replaces it before the node starts.
  const copy = BackupWriter.create(
    disk,
    owner,
    new ReplicatedState(source.stateBeforeFirstEntry()),
  );
  const earlierIndexes: LogIndex[] = [];
  for (let next = source.firstIndex; next <= source.lastIndex; next = copy.lastIndex + 1) {
    const read = source.read(next, READ_CHUNK_BYTES);
    const problem = copy.add(read, [], source.firstIndex);
    if (problem instanceof UnsupportedFormatError) throw problem;
    if (problem !== null) throw new CorruptionError(problem, ".", 0);
    const successorStarts = recordHeadersOf(read.bytes).filter(startsSuccessorCluster);
    earlierIndexes.push(...successorStarts.map(({ firstIndex }) => firstIndex - 1));
    yield copy.lastIndex;
  }
  copy.close();
  const bootstrapRecord = successorRecordFor(source, earlierIndexes, member);
  createHardState(disk, { term: bootstrapRecord.predecessor?.term ?? 0, votedFor: null });
  const identity = successorIdentity(bootstrapRecord, member.incarnation, member);
  writeIdentity(disk, identity);
  endWipe(disk);
  return identity;
}

/** Of a stopped node, whose log it leaves as it is, and which has an entry. One rename decides:
 *  until then the directory is the old cluster's, as whose member it has `oldIdentity`. Throws
 *  StorageDamage, or DiskError. */
export function recover(
  disk: Disk,
  oldIdentity: Identity,
  fresh: Pick<InitialMemberOptions, "incarnation" | "nowMs">,
  limits = LOG_LIMITS,
): Identity | StoreProblem {
  const { bootstrapRecord, logIncarnation, cluster, id } = oldIdentity;
  assert(bootstrapRecord !== null, "cannot recover a node that was never bootstrapped");
  const clusterId = logIdOf(bootstrapRecord);
  const onFatal = ({ message }: DiskError): void => {
    throw new CorruptionError(message, ".", 0);
  };
  const options = {
    disk,
    clusterId,
    incarnation: logIncarnation,
    bootstrapRecord,
    limits,
    nowMs: 0,
  };
  // It may be a copy. A start makes durable only what else it reads.
  syncFiles(disk);
  const store = openStore({ ...options, onFatal });
  if (!store.ok) return store;
  store.log.close();
  store.hardStateStore.close();
  const log = OfflineLog.open(disk, undefined, limits);
  assert(log !== null, "the log is empty after it was opened");
  // What the note says is told below, with all that the start has found.
  if (log.corruption !== null && log.corruption.file !== CORRUPTION_MARKER_FILE)
    throw log.corruption;
  if (store.minCommitIndexToVote > 0) {
    const reason = [MISSING_ENTRIES_REASON, ...store.notes].join("; ");
    throw new CorruptionError(reason, CORRUPTION_MARKER_FILE, 0);
  }
  const { earlierIndexes, index } = bootstrapRecord.predecessor ?? {
    earlierIndexes: [],
    index: 0,
  };
  const ends = [...earlierIndexes, index].filter((end) => end > 0 && end < log.lastIndex);
  const member = { ...fresh, cluster, id };
  const identity = successorIdentity(successorRecordFor(log, ends, member), logIncarnation, member);
  log.close();
  writeIdentity(disk, identity);
  return identity;
}

/** `earlierIndexes`: where that log ended when other clusters were founded on it. */
function successorRecordFor(
  log: OfflineLog,
  earlierIndexes: readonly LogIndex[],
  { cluster, id, incarnation }: InitialMemberOptions,
): BootstrapRecord {
  const { clusterId, lastIndex: index } = log;
  const last = recordHeadersOf(log.read(index, 0).bytes).at(-1);
  assert(last?.lastIndex === index, "the log ends in the middle of a record");
  const { term, checksum } = last;
  const predecessor = {
    clusterId,
    index,
    term,
    checksum,
    earlierIndexes: earlierIndexes.slice(-MAX_EARLIER_INDEXES),
  };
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
