/** Opening a data directory's log and hard state: what a node does before its first message.
 *
 *  The log is found again after a stop of any kind. A batch at the end that does not verify and has
 *  nothing valid behind it is torn: never acknowledged, cut, reported. Everything else that does
 *  not verify is damage. */

import { assert } from "../../base/assert.ts";
import type { Disk } from "../../os/disk.ts";
import { checksumSeed } from "../../protocol/record.ts";
import { termInRuns } from "../../state/terms.ts";
import type { LogOptions } from "../types.ts";
import { BATCH_HEAD_BYTES, batchSeed, encodeBatchHead } from "./batch-header.ts";
import { creationOf, creationOfHeaderCopy, segmentName } from "./file-names.ts";
import { reachedSegments, scanDirectory, settleLast } from "./find-segments.ts";
import { maybeRestoreHeader, restoreUnreadableHeaders } from "./header-copies.ts";
import { fillNow, nameNow, type PreparedSegment } from "./preallocation.ts";
import { SegmentFile } from "./segment-file.ts";
import { encodeSegmentHead, type SegmentHead } from "./segment-header.ts";
import { toldFrom } from "./segment-list.ts";
import { gapText, type Scan } from "./segment-scan.ts";
import { type Replay, replayDerived } from "./state-replay.ts";
import type { LogStart } from "./store.ts";

/** The segment that a directory begins with: it gets its name after all of it is durable. */
const FIRST_CREATION = 1;

/** The result of `recoverLog`. */
export interface RecoveredLog {
  /** The values from which `LogStore` continues the log. */
  readonly start: Omit<LogStart, "parentIndex" | "note">;
  /** Whether recovery found a corrupt range of entries. */
  readonly isCorrupt: boolean;
  /** The number of segment headers that recovery repaired from their copies. */
  readonly repairedHeaders: number;
  /** Log messages about anything that was repaired, discarded or found corrupt. */
  readonly notes: readonly string[];
}

/** Opens the log of a directory. Throws StorageDamage, or DiskError. */
export function recoverLog(options: LogOptions): RecoveredLog {
  const notes: string[] = [];
  const restored = [...restoreUnreadableHeaders(options)];
  const files = scanDirectory(options);
  const { last, scan } = settleLast(files, notes);
  const segments = reachedSegments(files, last);
  const replayed = segments.findLast(({ head }) => head.derived !== null) ?? last;
  if (maybeRestoreHeader(options.disk, replayed)) restored.push(replayed.name);
  for (const name of restored)
    notes.push(`repaired a corrupt header in log segment ${name} from its spare copy`);
  const replay = replayDerived(segments, last, scan, options.limits.sessionsMax);
  const gaps = segments.flatMap((segment) => segment.gaps);
  for (const note of scan.notes) notes.push(`log segment ${last.name}: ${note}`);
  if (scan.torn !== null) {
    const { bytes, offset } = scan.torn;
    notes.push(
      `discarded an incomplete write of ${bytes} bytes at byte ${offset} of log segment ${last.name}; this node never acknowledged it`,
    );
  }
  for (const gap of gaps) notes.push(`log ${gapText(gap)}`);
  const end = { lastIndex: scan.lastIndex, lastChain: scan.lastChain };
  // A seal says that what is before it was synced. One that begins a segment may be in the page
  // cache only, and the head with it: the sync of both may have failed. The first segment of all is
  // finished elsewhere.
  const unproven = scan.lastBatch?.head.first === true && last.head.creation !== FIRST_CREATION;
  const sealed = scan.lastBatch?.head.length === 0 && !unproven;
  const asIs = sealed && scan.torn === null && last.gaps.length === 0 && scan.notes.length === 0;
  const [newest, state] = [...files].at(-1)!;
  const blank = state === "blank" ? openBlank(options.disk, newest) : null;
  const creation = blank === null ? newest + 1 : newest;
  const isBegun = newest > last.head.creation && state === "torn";
  const start =
    asIs && !isBegun
      ? { segments, nextBatch: scan.nextBatch, prepared: blank, sealed: true }
      : {
          segments: beginAnew(options, creation, blank, segments, scan, replay),
          nextBatch: scan.nextBatch + 2,
          prepared: null,
          // An empty batch that begins a segment proves nothing about itself.
          sealed: false,
        };
  removeRest(options.disk, start.segments, start.prepared);
  const used = Math.max(...start.segments.map((segment) => segment.head.creation));
  const nextCreation = Math.max(used, start.prepared?.creation ?? 0) + 1;
  return {
    start: { ...options, ...start, ...replay, ...end, nextCreation },
    isCorrupt: gaps.length > 0,
    repairedHeaders: restored.length,
    notes,
  };
}

/** One that was prepared. */
function openBlank(disk: Disk, creation: number): PreparedSegment {
  disk.syncDirectory();
  const file = disk.open(segmentName(creation), false);
  return { creation, bytes: file.size(), file };
}

/** Begins a new segment with a copy of the last unsealed batch, synced before the node says a word:
 *  what was read may have been in the page cache only. Leaves torn bytes behind in a segment that
 *  nobody reads to its end. */
function beginAnew(
  options: LogOptions,
  creation: number,
  blank: PreparedSegment | null,
  segments: readonly SegmentFile[],
  scan: Scan,
  { derived, derivedKnown }: Replay,
): readonly SegmentFile[] {
  const last = segments.at(-1);
  const base = segments[0];
  assert(last !== undefined && base !== undefined, "the log has no segments");
  const nothing = { firstIndex: scan.lastIndex + 1, chainBefore: scan.lastChain, length: 0 };
  const { firstIndex, chainBefore, length } = scan.lastBatch?.head ?? nothing;
  const at = (scan.lastBatch?.offset ?? 0) + BATCH_HEAD_BYTES;
  const held = segments.filter((segment) => segment.firstIndex < firstIndex);
  const head = {
    clusterId: options.clusterId,
    firstIndex,
    termBefore: termInRuns(derived.runs, firstIndex - 1, base.head.termBefore),
    chainBefore,
    firstBatch: scan.nextBatch + 1,
    logStart: base.firstIndex,
    firstEntry: last.head.firstEntry,
    previous: held.at(-1)?.head.creation ?? 0,
    derived: derivedKnown ? derived.headAt(firstIndex, toldFrom(held)) : null,
  };
  const records = last.opened().readSync(at, length);
  const segment = beginSegment(options, head, records, creation, blank);
  segment.scan();
  held.at(-1)?.endBefore(firstIndex, chainBefore);
  held.at(-1)?.giveBackRest();
  for (const old of segments) old.close();
  return [...held, segment];
}

/** Durable on return. `blank`: taken if it is large enough, for a full disk must not keep a node
 *  from recovering; one that is too small gives its number away, as with the preallocator. Throws
 *  DiskError. */
function beginSegment(
  { disk, incarnation, limits }: LogOptions,
  fields: Omit<SegmentHead, "segmentBytes" | "creation" | "headBytes">,
  records: Uint8Array,
  creation: number,
  blank: PreparedSegment | null = null,
): SegmentFile {
  const headBytes = encodeSegmentHead({ ...fields, segmentBytes: 0, creation }).length;
  const least = headBytes + 2 * BATCH_HEAD_BYTES + records.length;
  const isReady = blank !== null && blank.bytes >= least;
  if (blank !== null && !isReady) {
    blank.file.close();
    disk.remove(segmentName(creation));
  }
  const prepared = isReady
    ? blank
    : fillNow(disk, creation, Math.max(least, limits.segmentBytesMin));
  const head = { ...fields, segmentBytes: prepared.bytes, creation, headBytes };
  const { firstIndex, chainBefore, firstBatch: number } = head;
  const seed = batchSeed(head.clusterId, incarnation, creation);
  const batch = { first: true, length: records.length, number, firstIndex, chainBefore };
  const first = [encodeSegmentHead(head), encodeBatchHead(batch, seed), records];
  prepared.file.writeSync(0, Buffer.concat(first));
  prepared.file.fsyncSync();
  return new SegmentFile(disk, head, seed, isReady ? blank.file : nameNow(disk, prepared));
}

/** Removes what is replaced, torn, or was being prepared; only once what counts is durable. */
function removeRest(
  disk: Disk,
  segments: readonly SegmentFile[],
  prepared: PreparedSegment | null,
): void {
  const kept = new Set(segments.map((segment) => segment.head.creation));
  const rest = disk.list().filter((name) => {
    if (prepared !== null && creationOf(name) === prepared.creation) return false;
    const creation = creationOf(name) ?? creationOfHeaderCopy(name);
    return creation === null ? /\.(preparing|healing)$/.test(name) : !kept.has(creation);
  });
  for (const name of rest) disk.remove(name);
}

/** The first segment of a new directory: no entry yet. Throws DiskError. */
export function createLog(options: LogOptions, founding: SegmentHead["derived"]): void {
  const { clusterId } = options;
  const { firstIndex = 1 } = options.limits;
  const head = {
    clusterId,
    firstIndex,
    termBefore: 0,
    chainBefore: checksumSeed(clusterId),
    firstBatch: 1,
    logStart: firstIndex,
    firstEntry: firstIndex,
    previous: 0,
    derived: founding,
  };
  beginSegment(options, head, new Uint8Array(0), FIRST_CREATION).close();
}
