/** Finds the segments. */

import type { LogIndex } from "../../base/types.ts";
import { CorruptionError } from "../../os/disk.ts";
import { endOfNonZeroBytes } from "../../protocol/bytes.ts";
import { isUnsupportedFormatReason } from "../../protocol/format.ts";
import type { LogOptions } from "../types.ts";
import { BACKUP_INCARNATION, batchSeed, findBatchHead } from "./batch-header.ts";
import { creationOf, segmentName } from "./file-names.ts";
import { readSegmentHead, SegmentFile } from "./segment-file.ts";
import type { Scan } from "./segment-scan.ts";

/** Why a segment that should be there is damaged. */
export const ZEROS = "the file contains only zeros";
/** Why a file of a backup is damaged that would be unfinished in a node's directory. */
export const NOT_WHOLE = "the file is incomplete";

export type ScanOptions = Pick<LogOptions, "disk" | "clusterId" | "incarnation" | "limits">;

/** What a file with the name of a segment is: *blank* is full of zeros, *torn* was used, but the
 *  write that begins it never finished. A head that was good once is damage, if the log needs
 *  it. */
type Found = SegmentFile | CorruptionError | "blank" | "torn";

/** By creation, sorted. */
type Files = Map<number, Found>;

/** Reads every head. Throws DiskError. */
export function scanDirectory(options: ScanOptions): Files {
  const creations = options.disk.list().flatMap((name) => creationOf(name) ?? []);
  const newest = creations.at(-1);
  return new Map(creations.map((each) => [each, lookAt(options, each, each === newest)]));
}

/** A segment by its head. Without a valid one it is a prepared file, or one whose first write was
 *  cut off. Anything valid behind that first write says that it was not: then the head itself is
 *  damaged. Throws DiskError. */
export function lookAt(
  { disk, clusterId, incarnation, limits }: ScanOptions,
  creation: number,
  isNewest: boolean,
): Found {
  const name = segmentName(creation);
  const seed = batchSeed(clusterId, incarnation, creation);
  const damage = (reason: string, offset: number): CorruptionError =>
    new CorruptionError(reason, name, offset);
  const file = disk.open(name, false);
  try {
    const head = readSegmentHead(file, isNewest);
    const size = file.size();
    if (typeof head !== "string") {
      if (head.clusterId !== clusterId) return damage("the file belongs to another cluster", 32);
      if (head.creation !== creation)
        return damage(`the file was renamed from ${segmentName(head.creation)}`, 24);
      const segment = new SegmentFile(disk, head, seed, null);
      segment.endOffset = size;
      return segment;
    }
    if (isUnsupportedFormatReason(head)) return damage(head, 8);
    const bytes = file.readSync(0, size);
    const isBlank = endOfNonZeroBytes(bytes, 0) === 0;
    // The segments of a backup are as large as what is in them.
    const isCut = incarnation !== BACKUP_INCARNATION && size < limits.segmentBytesMin;
    if (isCut) return damage(isBlank ? ZEROS : "the file is truncated", size);
    const at = findBatchHead(bytes, 0, seed);
    if (at >= 0) return damage(`${head}, although valid data follows at byte ${at}`, 0);
    return isBlank ? "blank" : "torn";
  } finally {
    file.close();
  }
}

/** Hears of what no crash leaves behind. A start ends with it; whoever only reads takes what is
 *  left. */
type Refuse = (damage: CorruptionError) => void;

const endStart: Refuse = (damage) => {
  throw damage;
};

/** The last segment whose first batch is good. The one behind it, without a batch or a head, was
 *  being begun when the node died; what it was to replace still counts. */
export function settleLast(
  files: Files,
  notes: string[],
  refuse = endStart,
): { readonly last: SegmentFile; readonly scan: Scan } {
  let begun: SegmentFile | null = null;
  for (const [creation, last] of [...files].toReversed()) {
    if (typeof last === "string") continue;
    if (last instanceof CorruptionError) {
      refuse(last);
      files.delete(creation);
      continue;
    }
    const size = last.opened().size();
    const scan = last.scan();
    const isBegun = scan.nextBatch > last.head.firstBatch;
    if (isBegun) checkBehind(files, creation, refuse);
    if (size < last.head.segmentBytes)
      refuse(new CorruptionError("the file is truncated", last.name, size));
    if (isBegun) {
      // All but an installed snapshot was begun after everything before it was durable.
      if (begun !== null && begun.head.previous !== 0 && scan.lastIndex < begun.firstIndex - 1) {
        const durable = begun.firstIndex - 1;
        const reason = `the log ends at index ${scan.lastIndex}, but entries up to ${durable} had been synced to disk`;
        refuse(new CorruptionError(reason, last.name, scan.endOffset));
      }
      for (const [each, found] of files) {
        const what = `discarded an incomplete write at the start of log segment ${segmentName(each)}`;
        if (found === "torn") notes.push(`${what}; this node never acknowledged it`);
      }
      return { last, scan };
    }
    if (notBegun(files, creation).length > 0)
      refuse(
        new CorruptionError(
          "there is no valid data after the segment header",
          last.name,
          last.head.headBytes,
        ),
      );
    begun = last;
    files.set(creation, "torn");
    last.close();
  }
  throw new CorruptionError("no log segment has a valid header", ".", 0);
}

/** Prepared or torn, and newer than `last`. */
function notBegun(files: Files, last: number): readonly number[] {
  const behind = [...files].filter(([at, found]) => at > last && typeof found === "string");
  return behind.map(([creation]) => creation);
}

/** A segment gets its name only after the first write to the one before it was synced. So behind
 *  the last one that was begun there is one file at most, the next by its number, prepared or cut
 *  off; where there are more, the first of them was lost. */
function checkBehind(files: Files, last: number, refuse = endStart): void {
  const [first, second] = notBegun(files, last);
  if (first === undefined || (first === last + 1 && second === undefined)) return;
  const what = whatIsLost(files, last + 1);
  refuse(
    new CorruptionError(`${what}, although a later log segment exists`, segmentName(last + 1), 0),
  );
}

function whatIsLost(files: Files, creation: number): string {
  if (!files.has(creation)) return "the file is missing";
  return files.get(creation) === "blank" ? ZEROS : "the segment header is missing";
}

/** The log is what the last segment reaches through the numbers of the ones before. From its first
 *  index on a segment replaces what the one before holds. Whatever is not reached was replaced or
 *  given up. */
export function reachedSegments(
  files: Files,
  last: SegmentFile,
  from: LogIndex = 1,
): SegmentFile[] {
  const reached = [last];
  const start = Math.max(from, last.head.logStart);
  // One that was written anew, because others had let go what was damaged in it, has none before.
  for (let next = last; next.firstIndex > start && next.head.previous !== 0;) {
    const { previous } = next.head;
    const segment = files.get(previous);
    if (segment instanceof CorruptionError) throw segment;
    if (segment === undefined || typeof segment === "string") {
      const reason = `${whatIsLost(files, previous)}, but log segment ${next.name} depends on it`;
      throw new CorruptionError(reason, segmentName(previous), 0);
    }
    segment.endBefore(next.firstIndex, next.head.chainBefore);
    reached.unshift(segment);
    next = segment;
  }
  return reached;
}

/** The log as a start finds it, short of what is derived: its segments, oldest first, and what the
 *  last one holds. Changes nothing. Segments in front of the one with `from` are not looked for,
 *  and with `refuse` the log may end before what is damaged. Throws StorageDamage, or DiskError. */
export function findLog(
  options: ScanOptions,
  from: LogIndex = 1,
  refuse = endStart,
): { readonly segments: readonly SegmentFile[]; readonly scan: Scan } {
  const files = scanDirectory(options);
  const { last, scan } = settleLast(files, [], refuse);
  const isBackup = options.incarnation === BACKUP_INCARNATION;
  const [begun] = notBegun(files, last.head.creation);
  if (isBackup && scan.endOffset < last.head.segmentBytes)
    refuse(new CorruptionError(NOT_WHOLE, last.name, scan.endOffset));
  if (isBackup && begun !== undefined)
    refuse(new CorruptionError(NOT_WHOLE, segmentName(begun), 0));
  // Whoever keeps a backup may delete its oldest files.
  const [oldest] = isBackup ? files.values() : [];
  const begin = oldest instanceof SegmentFile ? oldest.firstIndex : 1;
  return { segments: reachedSegments(files, last, Math.max(from, begin)), scan };
}
