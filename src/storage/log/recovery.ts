/** Opening a data directory's log and hard state: what a node does before its first message.
 *
 *  The log is found again after a stop of any kind. A batch at the end that does not verify and has
 *  nothing valid behind it is torn: never acknowledged, cut, reported. Everything else that does
 *  not verify is damage. */

import { assert } from "../../base/assert.ts";
import type { Disk } from "../../os/disk.ts";
import { checksumSeed } from "../../protocol/record.ts";
import { termAtIndex } from "../../state/terms.ts";
import type { LogOptions } from "../types.ts";
import { BATCH_HEADER_BYTES, batchSeed, encodeBatchHeader } from "./batch-header.ts";
import { parseSegmentName, parseHeaderCopyName, segmentName } from "./file-names.ts";
import { followSegmentLinks, scanDirectory, findLastSegment } from "./find-segments.ts";
import { maybeRestoreHeader, restoreUnreadableHeaders } from "./header-copies.ts";
import { preallocateSync, publishSync, type PreparedSegment } from "./preallocation.ts";
import { SegmentFile } from "./segment-file.ts";
import { encodeSegmentHeader, type SegmentHeader } from "./segment-header.ts";
import { historyStart } from "./segment-list.ts";
import { formatCorruption, type SegmentScan } from "./segment-scan.ts";
import { type ReplayedState, replayState } from "./state-replay.ts";
import type { LogStart } from "./store.ts";

/** The segment that a directory begins with: it gets its name after all of it is durable. */
const FIRST_SEGMENT_NUMBER = 1;

/** The result of `recoverLog`. */
export interface RecoveredLog {
  /** The values from which `LogStore` continues the log. */
  readonly start: Omit<LogStart, "predecessorIndex" | "lostEntries">;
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
  const { last, scan } = findLastSegment(files, notes);
  const segments = followSegmentLinks(files, last);
  const replayed = segments.findLast(({ header: head }) => head.snapshot !== null) ?? last;
  if (maybeRestoreHeader(options.disk, replayed)) restored.push(replayed.name);
  for (const name of restored)
    notes.push(`repaired a corrupt header in log segment ${name} from its spare copy`);
  const replay = replayState(segments, last, scan, options.limits.maxSessions);
  const corruptRanges = segments.flatMap((segment) => segment.corruptRanges);
  for (const note of scan.notes) notes.push(`log segment ${last.name}: ${note}`);
  if (scan.torn !== null) {
    const { bytes, offset } = scan.torn;
    notes.push(
      `discarded an incomplete write of ${bytes} bytes at byte ${offset} of log segment ${last.name}; this node never acknowledged it`,
    );
  }
  for (const range of corruptRanges) notes.push(`log ${formatCorruption(range)}`);
  const end = { lastIndex: scan.lastIndex, lastChecksum: scan.lastChecksum };
  // A seal says that what is before it was synced. One that begins a segment may be in the page
  // cache only, and the head with it: the sync of both may have failed. The first segment of all is
  // finished elsewhere.
  const isUnproven =
    scan.lastBatch?.header.isFirst === true && last.header.segmentNumber !== FIRST_SEGMENT_NUMBER;
  const endsWithSyncMarker = scan.lastBatch?.header.length === 0 && !isUnproven;
  const isClean =
    endsWithSyncMarker &&
    scan.torn === null &&
    last.corruptRanges.length === 0 &&
    scan.notes.length === 0;
  const [newest, state] = [...files].at(-1)!;
  const blank = state === "blank" ? openBlank(options.disk, newest) : null;
  const segmentNumber = blank === null ? newest + 1 : newest;
  const hasTornSegment = newest > last.header.segmentNumber && state === "torn";
  const start =
    isClean && !hasTornSegment
      ? { segments, nextBatch: scan.nextBatch, prepared: blank, endsWithSyncMarker: true }
      : {
          segments: rewriteLastBatch(options, segmentNumber, blank, segments, scan, replay),
          nextBatch: scan.nextBatch + 2,
          prepared: null,
          // An empty batch that begins a segment proves nothing about itself.
          endsWithSyncMarker: false,
        };
  removeUnusedFiles(options.disk, start.segments, start.prepared);
  const maxSegmentNumber = Math.max(
    ...start.segments.map((segment) => segment.header.segmentNumber),
  );
  const nextSegmentNumber = Math.max(maxSegmentNumber, start.prepared?.segmentNumber ?? 0) + 1;
  return {
    start: { ...options, ...start, ...replay, ...end, nextSegmentNumber },
    isCorrupt: corruptRanges.length > 0,
    repairedHeaders: restored.length,
    notes,
  };
}

/** One that was prepared. */
function openBlank(disk: Disk, segmentNumber: number): PreparedSegment {
  disk.syncDirectory();
  const file = disk.open(segmentName(segmentNumber), false);
  return { segmentNumber: segmentNumber, bytes: file.size(), file };
}

/** Begins a new segment with a copy of the last unsealed batch, synced before the node says a word:
 *  what was read may have been in the page cache only. Leaves torn bytes behind in a segment that
 *  nobody reads to its end. */
function rewriteLastBatch(
  options: LogOptions,
  segmentNumber: number,
  blank: PreparedSegment | null,
  segments: readonly SegmentFile[],
  scan: SegmentScan,
  { state: derived, isStateKnown: isStateKnown }: ReplayedState,
): readonly SegmentFile[] {
  const last = segments.at(-1);
  const base = segments[0];
  assert(last !== undefined && base !== undefined, "the log has no segments");
  const emptyBatch = {
    firstIndex: scan.lastIndex + 1,
    checksumBefore: scan.lastChecksum,
    length: 0,
  };
  const {
    firstIndex,
    checksumBefore: checksumBefore,
    length,
  } = scan.lastBatch?.header ?? emptyBatch;
  const recordsOffset = (scan.lastBatch?.offset ?? 0) + BATCH_HEADER_BYTES;
  const earlier = segments.filter((segment) => segment.firstIndex < firstIndex);
  const header = {
    clusterId: options.clusterId,
    firstIndex,
    termBefore: termAtIndex(derived.termRuns, firstIndex - 1, base.header.termBefore),
    checksumBefore,
    firstBatch: scan.nextBatch + 1,
    logStart: base.firstIndex,
    firstEntry: last.header.firstEntry,
    previousSegment: earlier.at(-1)?.header.segmentNumber ?? 0,
    snapshot: isStateKnown ? derived.snapshotBefore(firstIndex, historyStart(earlier)) : null,
  };
  const records = last.open().readSync(recordsOffset, length);
  const segment = createSegmentSync(options, header, records, segmentNumber, blank);
  segment.scan();
  earlier.at(-1)?.endBefore(firstIndex, checksumBefore);
  earlier.at(-1)?.releaseUnusedSpace();
  for (const old of segments) old.close();
  return [...earlier, segment];
}

/** Durable on return. `blank`: taken if it is large enough, for a full disk must not keep a node
 *  from recovering; one that is too small gives its number away, as with the preallocator. Throws
 *  DiskError. */
function createSegmentSync(
  { disk, incarnation, limits }: LogOptions,
  fields: Omit<SegmentHeader, "segmentBytes" | "segmentNumber" | "headerBytes">,
  records: Uint8Array,
  segmentNumber: number,
  blank: PreparedSegment | null = null,
): SegmentFile {
  const headerBytes = encodeSegmentHeader({
    ...fields,
    segmentBytes: 0,
    segmentNumber: segmentNumber,
  }).length;
  const minBytes = headerBytes + 2 * BATCH_HEADER_BYTES + records.length;
  const isReady = blank !== null && blank.bytes >= minBytes;
  if (blank !== null && !isReady) {
    blank.file.close();
    disk.remove(segmentName(segmentNumber));
  }
  const prepared = isReady
    ? blank
    : preallocateSync(disk, segmentNumber, Math.max(minBytes, limits.minSegmentBytes));
  const header = {
    ...fields,
    segmentBytes: prepared.bytes,
    segmentNumber: segmentNumber,
    headerBytes: headerBytes,
  };
  const { firstIndex, checksumBefore: checksumBefore, firstBatch: number } = header;
  const seed = batchSeed(header.clusterId, incarnation, segmentNumber);
  const batch = { isFirst: true, length: records.length, number, firstIndex, checksumBefore };
  const first = [encodeSegmentHeader(header), encodeBatchHeader(batch, seed), records];
  prepared.file.writeSync(0, Buffer.concat(first));
  prepared.file.fsyncSync();
  return new SegmentFile(disk, header, seed, isReady ? blank.file : publishSync(disk, prepared));
}

/** Removes what is replaced, torn, or was being prepared; only once what counts is durable. */
function removeUnusedFiles(
  disk: Disk,
  segments: readonly SegmentFile[],
  prepared: PreparedSegment | null,
): void {
  const inUse = new Set(segments.map((segment) => segment.header.segmentNumber));
  const unused = disk.list().filter((name) => {
    if (prepared !== null && parseSegmentName(name) === prepared.segmentNumber) return false;
    const segmentNumber = parseSegmentName(name) ?? parseHeaderCopyName(name);
    return segmentNumber === null ? /\.(preparing|healing)$/.test(name) : !inUse.has(segmentNumber);
  });
  for (const name of unused) disk.remove(name);
}

/** The first segment of a new directory: no entry yet. Throws DiskError. */
export function createLog(options: LogOptions, initialState: SegmentHeader["snapshot"]): void {
  const { clusterId } = options;
  const { firstIndex = 1 } = options.limits;
  const header = {
    clusterId,
    firstIndex,
    termBefore: 0,
    checksumBefore: checksumSeed(clusterId),
    firstBatch: 1,
    logStart: firstIndex,
    firstEntry: firstIndex,
    previousSegment: 0,
    snapshot: initialState,
  };
  createSegmentSync(options, header, new Uint8Array(0), FIRST_SEGMENT_NUMBER).close();
}
