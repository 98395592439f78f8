/**
 * Creates or opens the log and the hard state (term and vote) of a data directory. A node does this
 * before it sends its first message. This file is the entry point of the storage layer.
 */

import type { BootstrapRecord, LogIndex, Term } from "../base/types.ts";
import { DiskFailure, CorruptionError, UnsupportedFormatError } from "../base/os/disk.ts";
import type { HardState } from "../raft/types.ts";
import { initialStateOf } from "./directory/initial-state.ts";
import { CorruptionMarker } from "./directory/corruption-marker.ts";
import {
  createHardState,
  HARD_STATE_FILE,
  type HardStateFile,
  NO_VALID_SLOT_REASON,
  ONE_INVALID_SLOT_REASON,
  openHardState,
  loadSlots,
} from "./directory/hard-state.ts";
import { StoredCommit } from "./directory/stored-commit.ts";
import { maybeAppendSuccessorRecord } from "./recovery/successor-record.ts";
import { listSegmentNames } from "./log/file-names.ts";
import { findLog } from "./log/find-segments.ts";
import { createLog, recoverLog } from "./log/crash-recovery.ts";
import { DiskLog } from "./log/disk-log.ts";
import { formatShortLog } from "./log/log-end.ts";
import type { DiskLogOptions } from "./types.ts";

/** The options of `createStorage` and `openStorage`. */
export interface StorageOptions extends DiskLogOptions {
  readonly bootstrapRecord: BootstrapRecord;
  /**
   * Whether this node is an initial member. Only an initial member appends the first entry of a
   * restored or recovered cluster.
   */
  readonly isInitialMember?: boolean;
}

/** The log and the hard state of an open data directory. */
export interface OpenedStorage {
  readonly ok: true;
  readonly log: DiskLog;
  /** The file in which the node persists its term and vote. */
  readonly hardStateFile: HardStateFile;
  /** The term and vote that were found on disk. */
  readonly hardState: HardState;
  /**
   * The index that must be committed before this node may vote or campaign, or 0 if there is none.
   * It is the last index that the log is known to have had before corruption was found, at this
   * start or an earlier one.
   */
  readonly minCommitIndexToVote: LogIndex;
  /** Log messages about anything that was repaired, discarded or found corrupt. */
  readonly notes: readonly string[];
}

/**
 * The reason why a data directory could not be opened.
 *
 * - `corrupt`: The data is corrupt beyond repair at `offset` in `file`.
 * - `hard state lost`: The hard state is lost. The node may have forgotten a vote, so it must never
 *   vote again under its current identity.
 * - `refused`: The operating system reported an error, such as a full disk or a missing permission,
 *   or the data requires another release.
 */
export interface StorageProblem {
  readonly ok: false;
  readonly problem: "corrupt" | "hard state lost" | "refused";
  readonly reason: string;
  readonly file: string;
  readonly offset: number;
}

/**
 * Creates an empty log and a hard state with term 0, unless the directory already has a hard state.
 * It is safe to call this function again after a crash.
 *
 * @returns A `corrupt` problem if the directory has log entries but no hard state.
 */
export function createStorage(options: StorageOptions): StorageProblem | { readonly ok: true } {
  return catchProblems(() => {
    const { disk } = options;
    // The hard state is written last, so its presence shows that the storage is complete.
    if (disk.exists(HARD_STATE_FILE)) return { ok: true };
    const leftover = listSegmentNames(disk);
    // Segments without a hard state come from an interrupted creation only if the log is empty.
    // Otherwise the hard state has been lost.
    if (leftover.length > 0) {
      const { segments, scan } = findLog(options);
      for (const segment of segments) segment.close();
      if (scan.lastIndex >= segments[0]!.firstIndex || scan.corruptRanges.length > 0)
        throw new CorruptionError(
          "the log has entries, but the file that stores the term and vote is missing",
          leftover[0]!,
          0,
        );
    }
    for (const name of leftover) disk.remove(name);
    disk.syncDirectory();
    createLog(options, initialStateOf(options.bootstrapRecord, options.limits.firstIndex));
    createHardState(disk, { term: 0, votedFor: null });
    return { ok: true };
  });
}

/**
 * Opens the log and the hard state, and recovers from a crash if necessary. Blocks while it reads
 * and syncs files.
 */
export function openStorage(options: StorageOptions): OpenedStorage | StorageProblem {
  return catchProblems(() => {
    const [newest, ...otherSlots] = loadSlots(options.disk);
    if (newest === undefined) return missingHardState();
    const { log, minCommitIndexToVote, notes } = openLog(options, newest.hardState.term);
    const lastTerm = log.lastTerm;
    const hardStateFile = openHardState(options.disk, lastTerm, options.onFatal);
    if (hardStateFile === null) return missingHardState();
    return {
      ok: true,
      log,
      hardStateFile,
      hardState: hardStateFile.current,
      minCommitIndexToVote,
      notes:
        otherSlots.length > 0
          ? notes
          : [
              `in the ${HARD_STATE_FILE} file, ${ONE_INVALID_SLOT_REASON}; rewriting the invalid copy`,
              ...notes,
            ],
    };
  });
}

/** Recovers the log and opens it for writing. `term` is the term in the hard state. */
function openLog(
  options: StorageOptions,
  term: Term,
): Pick<OpenedStorage, "log" | "minCommitIndexToVote" | "notes"> {
  const { start, end, isCorrupt, repairedHeaders, notes } = recoverLog(options);
  const corruptionMarker = CorruptionMarker.open(options.disk, isCorrupt, start.lastIndex);
  const storedCommit = new StoredCommit(options.disk);
  // If the log has reached further before, then what looked like a torn write was corruption.
  const lostUpTo = storedCommit.lostUpTo(end);
  corruptionMarker.raise(lostUpTo);
  // Read the marker now, because the log may clear it as soon as the log is in use.
  const minCommitIndexToVote = corruptionMarker.index;
  const log = new DiskLog({
    ...start,
    predecessor: options.bootstrapRecord.predecessor,
    corruptionMarker,
    storedCommit,
  });
  log.headerScrubber.repaired = repairedHeaders;
  const { newestTimeMs } = start.state.summary;
  if (options.isInitialMember === true)
    maybeAppendSuccessorRecord(log, options.bootstrapRecord, term, newestTimeMs);
  const shortNotes = lostUpTo === 0 ? [] : [formatShortLog(end.lastIndex, lostUpTo)];
  return { log, minCommitIndexToVote, notes: [...notes, ...shortNotes] };
}

function missingHardState(): StorageProblem {
  return {
    ok: false,
    problem: "hard state lost",
    reason: NO_VALID_SLOT_REASON,
    file: HARD_STATE_FILE,
    offset: 0,
  };
}

/** Runs `open` and converts corruption and disk failures to a `StorageProblem`. */
function catchProblems<T>(open: () => T): T | StorageProblem {
  try {
    return open();
  } catch (thrown) {
    if (thrown instanceof CorruptionError) {
      const { message, file, offset } = thrown;
      const problem = thrown instanceof UnsupportedFormatError ? "refused" : "corrupt";
      return { ok: false, problem, reason: message, file, offset };
    }
    if (thrown instanceof DiskFailure) {
      return { ok: false, problem: "refused", reason: thrown.message, file: ".", offset: 0 };
    }
    throw thrown;
  }
}
