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
import { MISSING, OfflineLog, STEP_BYTES } from "./offline-log.ts";

interface Founder {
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
  founder: Founder,
): Generator<LogIndex, Identity, void> {
  if (source.corruption !== null) throw source.corruption;
  beginWipe(disk);
  const owner = { clusterId: source.clusterId, incarnation: founder.incarnation };
  // The old configuration is kept, as in `recover`, so that status knows how many voters the old
  // cluster had. The new cluster's first record replaces it before the node starts.
  const copy = BackupWriter.begin(disk, owner, new ReplicatedState(source.stateBeforeFirstEntry()));
  const earlier: LogIndex[] = [];
  for (let next = source.firstIndex; next <= source.lastIndex; next = copy.lastIndex + 1) {
    const read = source.read(next, STEP_BYTES);
    const problem = copy.add(read, [], source.firstIndex);
    if (problem instanceof UnsupportedFormatError) throw problem;
    if (problem !== null) throw new CorruptionError(problem, ".", 0);
    const foundings = recordHeadersOf(read.bytes).filter(startsSuccessorCluster);
    earlier.push(...foundings.map(({ firstIndex }) => firstIndex - 1));
    yield copy.lastIndex;
  }
  copy.close();
  const founding = foundingOn(source, earlier, founder);
  createHardState(disk, { term: founding.predecessor?.term ?? 0, votedFor: null });
  const identity = identityOf(founding, founder.incarnation, founder);
  writeIdentity(disk, identity);
  endWipe(disk);
  return identity;
}

/** Of a stopped node, whose log it leaves as it is, and which has an entry. One rename decides:
 *  until then the directory is the old cluster's, as whose member it has `before`. Throws
 *  StorageDamage, or DiskError. */
export function recover(
  disk: Disk,
  before: Identity,
  born: Pick<Founder, "incarnation" | "nowMs">,
  limits = LOG_LIMITS,
): Identity | StoreProblem {
  const { bootstrapRecord: founding, logIncarnation, cluster, id } = before;
  assert(founding !== null, "cannot recover a node that was never bootstrapped");
  const clusterId = logIdOf(founding);
  const onFatal = ({ message }: DiskError): void => {
    throw new CorruptionError(message, ".", 0);
  };
  const options = {
    disk,
    clusterId,
    incarnation: logIncarnation,
    bootstrapRecord: founding,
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
    const reason = [MISSING, ...store.notes].join("; ");
    throw new CorruptionError(reason, CORRUPTION_MARKER_FILE, 0);
  }
  const { earlierIndexes: earlier, index } = founding.predecessor ?? {
    earlierIndexes: [],
    index: 0,
  };
  const ends = [...earlier, index].filter((end) => end > 0 && end < log.lastIndex);
  const founder = { ...born, cluster, id };
  const identity = identityOf(foundingOn(log, ends, founder), logIncarnation, founder);
  log.close();
  writeIdentity(disk, identity);
  return identity;
}

/** `earlier`: where that log ended when other clusters were founded on it. */
function foundingOn(
  log: OfflineLog,
  earlier: readonly LogIndex[],
  { cluster, id, incarnation }: Founder,
): BootstrapRecord {
  const { clusterId, lastIndex: index } = log;
  const last = recordHeadersOf(log.read(index, 0).bytes).at(-1);
  assert(last?.lastIndex === index, "the log ends in the middle of a record");
  const { term, checksum: chain } = last;
  const parent = {
    clusterId,
    index,
    term,
    checksum: chain,
    earlierIndexes: earlier.slice(-MAX_EARLIER_INDEXES),
  };
  return { cluster, initialMembers: [{ id, incarnation }], predecessor: parent };
}

function identityOf(
  founding: BootstrapRecord,
  logIncarnation: Incarnation,
  { incarnation: freshIncarnation, ...node }: Founder,
): Identity {
  const fresh = freshIdentity({ ...node, freshIncarnation });
  return {
    ...fresh,
    logIncarnation,
    bootstrapRecord: founding,
    createdAtMs: node.nowMs,
    member: true,
  };
}
