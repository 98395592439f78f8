/** Checks every file of a data directory or a backup for corruption, for `raft verify`. */

import { runToCompletion } from "../../base/steps.ts";
import { type Disk, CorruptionError, toDiskError } from "../../base/os/disk.ts";
import { IDENTITY_FILE } from "../directory/files.ts";
import {
  HARD_STATE_FILE,
  NO_VALID_SLOT_REASON,
  ONE_INVALID_SLOT_REASON,
  loadSlots,
} from "../directory/hard-state.ts";
import type { Identity } from "../directory/identity-file.ts";
import { readIdentity, type IdentityProblem } from "../directory/identity.ts";
import { listSegmentNames, parseSegmentName, segmentName } from "../log/file-names.ts";
import {
  INCOMPLETE_FILE_REASON,
  scanDirectory,
  type ScanOptions,
  ONLY_ZEROS_REASON,
} from "../log/find-segments.ts";
import { isHeaderRepairable } from "../log/header-copies.ts";
import { SegmentFile } from "../log/segment-file.ts";
import { formatCorruption } from "../log/segment-scan.ts";
import { LOG_LIMITS, type LogLimits } from "../types.ts";
import { withSegmentNumbers, isFileMissing } from "./inspect.ts";
import { isBackupDirectory, ownerlessReason, logOwnerOf } from "./offline-log.ts";
import { findCheckedLog, ShortLogError } from "./short-log.ts";

/** The result of verifying one file, which `raft verify` prints as one line. */
export interface FileReport {
  readonly file: string;
  /**
   * The condition of the file:
   *
   * - "intact": all checksums match.
   * - "torn": the file ends with an incomplete write, which the node discards at startup.
   * - "prepared": the file is preallocated for a future segment and is still empty.
   * - "replaced": the file is no longer part of the log.
   * - "in use": the file was not read, because a running node is writing to it.
   * - "corrupt": the file has failed verification.
   */
  readonly state: "intact" | "torn" | "prepared" | "replaced" | "in use" | "corrupt";
  readonly entries: number;
  readonly firstIndex: number | null;
  readonly lastIndex: number | null;
  /** A description of the problem with the file, or null if there is none. */
  readonly reason: string | null;
  /** The byte offset of the problem in the file, or null if there is none. */
  readonly offset: number | null;
  /** True if the segment's header is corrupt and the node can repair it from its spare copy. */
  readonly isHeaderRepairable?: boolean;
  /** True if the segment is intact as far as it goes, but the log has lost entries after it. */
  readonly isShort?: boolean;
  /** The range from the first to the last corrupt entry, if nothing but entries is corrupt. */
  readonly corruptRange?: { readonly from: number; readonly to: number };
}

/** The result of verifying a data directory or a backup. */
export interface DirectoryReport {
  readonly identity: Identity | null;
  /** True if the directory is a backup and not the data directory of a node. */
  readonly isBackup: boolean;
  /** The reason why the identity file cannot be used. Null if it is valid or does not exist. */
  readonly problem: IdentityProblem["problem"] | null;
  readonly files: readonly FileReport[];
  /** True if no file is corrupt. */
  readonly ok: boolean;
}

/**
 * Reads and verifies all files in a data directory or a backup.
 *
 * @param isRunning - Whether a node is running in the directory. If so, only the identity file, the
 *   length of the log and the segments that the node no longer writes to are verified.
 * @throws {DiskFailure} If the directory cannot be read.
 */
export function verifyDisk(disk: Disk, limits = LOG_LIMITS, isRunning = false): DirectoryReport {
  return runToCompletion(verifyInSteps(disk, limits, isRunning));
}

/** Works like {@link verifyDisk}, but yields its progress (0 to 1) before each segment. */
export function* verifyInSteps(
  disk: Disk,
  limits: LogLimits,
  isRunning: boolean,
): Generator<number, DirectoryReport, void> {
  const read = readIdentity(disk);
  const identity = read?.ok === true ? read.identity : null;
  const owner = logOwnerOf(disk, identity);
  const isBackup = isBackupDirectory(disk);
  const files: FileReport[] = [];
  if (read?.ok === false) files.push(fileReport(IDENTITY_FILE, "corrupt", read.reason, 0));
  else if (read !== null && !isRunning)
    files.push(fileReport(IDENTITY_FILE, "intact", read.isCopy ? COPIED_REASON : null));
  const logs = listSegmentNames(disk);
  const needsHardState = logs.length > 0 || disk.exists(HARD_STATE_FILE);
  if (needsHardState && !isBackup && !isRunning) files.push(verifyHardState(disk));
  if (owner !== null) {
    const options = { disk, ...owner, limits };
    const segments = yield* verifySegments(options, isRunning);
    files.push(...(isBackup ? segments.map(asBackupFile) : segments));
    // A copied directory is no longer marked as a member, but it still has a member's log.
    const hasLog =
      identity === null || identity.member || identity.incarnation !== owner.incarnation;
    if (hasLog) addStartupCorruption(files, options, isRunning);
    for (const [i, file] of files.entries()) files[i] = withHeaderRepair(file, options);
  } else if (!isRunning) {
    const reason = ownerlessReason(disk);
    files.push(...logs.map((name) => fileReport(name, "corrupt", reason, 0)));
  }
  const problem = read?.ok === false ? read.problem : null;
  const ok = files.every((file) => file.state !== "corrupt");
  return { identity, isBackup, problem, files, ok };
}

const INCOMPLETE_WRITE_REASON = "the last write is incomplete; the node discards it when it starts";
const COPIED_REASON =
  "this directory was copied or moved; a node that starts from it keeps its log, but is a non-member until you add it to the cluster again";

/** Reports an incomplete file as corrupt, because a backup's files are complete once named. */
function asBackupFile(file: FileReport): FileReport {
  if (file.state !== "torn" && file.state !== "prepared") return file;
  return { ...file, state: "corrupt", reason: INCOMPLETE_FILE_REASON, offset: file.offset ?? 0 };
}

function withHeaderRepair(file: FileReport, options: ScanOptions): FileReport {
  const segmentNumber = parseSegmentName(file.file);
  if (file.state !== "corrupt" || segmentNumber === null) return file;
  if (!isHeaderRepairable(options, segmentNumber)) return file;
  const reason = `${file.reason}; the node repairs this header from a spare copy when it runs`;
  return { ...file, reason, isHeaderRepairable: true };
}

function verifyHardState(disk: Disk): FileReport {
  const slots = loadSlots(disk).length;
  if (slots === 0) return fileReport(HARD_STATE_FILE, "corrupt", NO_VALID_SLOT_REASON, 0);
  return fileReport(HARD_STATE_FILE, "intact", slots === 2 ? null : ONE_INVALID_SLOT_REASON);
}

/**
 * Adds the corruption that a starting node would find but that no single file reveals, such as a
 * missing segment file, the loss of a header that was once valid, or the loss of the log's end.
 */
function addStartupCorruption(files: FileReport[], options: ScanOptions, isRunning: boolean): void {
  const corruption = withSegmentNumbers(options.disk, () => findStartupCorruption(options));
  const isShort = corruption instanceof ShortLogError;
  // The writes of a running node can look like any other corruption.
  if (corruption === null || (isRunning && !isShort)) return;
  const { file, message: reason, offset } = corruption;
  const i = files.findIndex((each) => each.file === file);
  if (files[i]?.state === "corrupt") return;
  const corruptFile = fileReport(file, "corrupt", reason, offset);
  if (i < 0) files.push({ ...corruptFile, isShort });
  else
    files[i] = isShort ? { ...files[i]!, state: "corrupt", reason, offset, isShort } : corruptFile;
}

/** Locates the log as a starting node would, and returns the corruption that it finds, if any. */
function findStartupCorruption(options: ScanOptions): CorruptionError | null {
  try {
    const { segments, shortLog } = findCheckedLog(options);
    for (const segment of segments) segment.close();
    return shortLog;
  } catch (thrown) {
    if (thrown instanceof CorruptionError) return thrown;
    throw thrown;
  }
}

function fileReport(
  file: string,
  state: FileReport["state"],
  reason: string | null = null,
  offset: number | null = null,
): FileReport {
  return { file, state, entries: 0, firstIndex: null, lastIndex: null, reason, offset };
}

/**
 * Verifies all segment files from newest to oldest, because each segment's header defines where the
 * previous segment ends. A running node writes only to the newest segment that has a header.
 */
function* verifySegments(
  options: ScanOptions,
  isRunning: boolean,
): Generator<number, readonly FileReport[], void> {
  const reports: FileReport[] = [];
  let next: SegmentFile | null = null;
  let firstStoredIndex = 0;
  const all = withSegmentNumbers(options.disk, () => [...scanDirectory(options)]);
  for (const [segmentNumber, found] of all.toReversed()) {
    yield reports.length / all.length;
    const name = segmentName(segmentNumber);
    if (!(found instanceof SegmentFile)) {
      // A running node creates the next segment file only after all earlier ones have headers.
      const isLost = isRunning || (found === "torn" && next !== null);
      const isInUse = isRunning && reports.length === 0;
      reports.unshift(
        isInUse ? fileReport(name, "in use") : reportHeaderlessSegment(name, found, isLost),
      );
    } else if (next === null && isRunning) {
      reports.unshift(fileReport(name, "in use"));
      next = found;
    } else if (
      next !== null &&
      (found.firstIndex >= next.firstIndex || found.firstIndex < firstStoredIndex)
    ) {
      reports.unshift(fileReport(name, "replaced"));
    } else {
      // If a segment between the two is missing, `next` does not show where this segment ends.
      if (next !== null && next.header.previousSegment <= segmentNumber)
        found.endBefore(next.firstIndex, next.header.checksumBefore);
      const verified = verifySegment(found);
      reports.unshift(verified);
      if (verified.state !== "torn" || verified.entries > 0 || next !== null) next = found;
    }
    firstStoredIndex = Math.max(firstStoredIndex, next?.header.firstStoredIndex ?? 0);
    if (found instanceof SegmentFile) found.close();
  }
  return reports;
}

/**
 * Returns the report for a segment file that has no valid header.
 *
 * @param isLost - True if a newer file proves that this file once had a header.
 */
function reportHeaderlessSegment(
  name: string,
  found: "blank" | "torn" | CorruptionError,
  isLost: boolean,
): FileReport {
  if (found instanceof CorruptionError)
    return fileReport(name, "corrupt", found.message, found.offset);
  if (isLost)
    return fileReport(
      name,
      "corrupt",
      found === "blank" ? ONLY_ZEROS_REASON : "the segment header is missing",
      0,
    );
  if (found === "blank") return fileReport(name, "prepared");
  return fileReport(name, "torn", INCOMPLETE_WRITE_REASON, 0);
}

function verifySegment(segment: SegmentFile): FileReport {
  const range = { file: segment.name, firstIndex: segment.firstIndex, lastIndex: null, entries: 0 };
  try {
    segment.readFullHeader();
    const scan = segment.scan();
    const lastIndex = Math.min(scan.lastIndex, segment.untilIndex - 1);
    const found = { ...range, lastIndex, entries: lastIndex - segment.firstIndex + 1 };
    const firstRange = scan.corruptRanges[0];
    if (firstRange !== undefined) {
      const corruptRange = { from: firstRange.from, to: scan.corruptRanges.at(-1)!.to };
      const { offset } = firstRange;
      return {
        ...found,
        state: "corrupt",
        reason: formatCorruption(firstRange),
        offset,
        corruptRange,
      };
    }
    if (scan.torn === null) return { ...found, state: "intact", reason: null, offset: null };
    return {
      ...found,
      state: "torn",
      reason: INCOMPLETE_WRITE_REASON,
      offset: scan.torn.offset,
    };
  } catch (thrown) {
    // A running node has deleted the segment since the directory was listed.
    if (isFileMissing(thrown)) return { ...range, state: "replaced", reason: null, offset: null };
    const isCorruption = thrown instanceof CorruptionError;
    const reason = isCorruption ? thrown.message : toDiskError(thrown, segment.name).message;
    return { ...range, state: "corrupt", reason, offset: isCorruption ? thrown.offset : 0 };
  }
}
