/** Opens a store. */

import type { BootstrapRecord, LogIndex, Term } from "../base/types.ts";
import { DiskFailure, CorruptionError, UnsupportedFormatError } from "../os/disk.ts";
import type { HardState } from "../raft/types.ts";
import {
  createHardState,
  CorruptionMarker,
  HARD_STATE_FILE,
  type HardStateStore,
  NO_VALID_SLOT_REASON,
  ONE_INVALID_SLOT_REASON,
  openHardState,
  loadSlots,
} from "./directory/hard-state.ts";
import { initialStateOf } from "./directory/identity.ts";
import { maybeAppendSuccessorRecord } from "./directory/successor.ts";
import { listSegmentNames } from "./log/file-names.ts";
import { findLog } from "./log/find-segments.ts";
import { createLog, recoverLog } from "./log/recovery.ts";
import { LogStore } from "./log/store.ts";
import type { LogOptions } from "./types.ts";

export interface StoreOptions extends LogOptions {
  readonly bootstrapRecord: BootstrapRecord;
  /** This directory is one of its founders. */
  readonly isInitialMember?: boolean;
}

/** A directory that is open. */
export interface OpenedStore {
  readonly ok: true;
  readonly log: LogStore;
  readonly hardStates: HardStateStore;
  readonly hardState: HardState;
  /** The last index ever held, when damage was found, by this start or an earlier one; else 0:
   *  neither vote nor campaign before commitIndex passes it. */
  readonly voteFromCommitIndex: LogIndex;
  /** Log messages about anything that was repaired, discarded or found corrupt. */
  readonly notes: readonly string[];
}

/** Why a directory was not opened.
 *  - damaged: exit code 7, with file and offset
 *  - wiped: no hard state, so votes may be forgotten: the node can never vote under this identity
 *  - refused: the operating system said no (full, no permission, dead disk), or another release
 *    wrote it */
export interface StoreProblem {
  readonly ok: false;
  readonly problem: "damaged" | "wiped" | "refused";
  readonly reason: string;
  readonly file: string;
  readonly offset: number;
}

/** Makes an empty log and the hard state of term 0. May be repeated after a crash in the middle;
 *  refuses (problem "damaged") a directory that has a log with entries but no hard state. */
export function createStore(options: StoreOptions): StoreProblem | { readonly ok: true } {
  return catchProblems(() => {
    const { disk } = options;
    // Written last.
    if (disk.exists(HARD_STATE_FILE)) return { ok: true };
    const leftover = listSegmentNames(disk);
    // It was being made, or the hard state is gone; only then it holds nothing.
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
    createLog(options, initialStateOf(options.bootstrapRecord));
    createHardState(disk, { term: 0, votedFor: null });
    return { ok: true };
  });
}

/** Opens the directory, recovering from whatever stop there was. Blocks while it reads and
 *  syncs. */
export function openStore(options: StoreOptions): OpenedStore | StoreProblem {
  return catchProblems(() => {
    const [newest, ...otherSlots] = loadSlots(options.disk);
    if (newest === undefined) return missingHardState();
    const { log, voteFromCommitIndex, notes } = openLog(options, newest.hardState.term);
    const lastTerm = log.lastTerm;
    const hardStates = openHardState(options.disk, lastTerm, options.onFatal);
    if (hardStates === null) return missingHardState();
    return {
      ok: true,
      log,
      hardStates,
      hardState: hardStates.current,
      voteFromCommitIndex,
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
  options: StoreOptions,
  term: Term,
): Pick<OpenedStore, "log" | "voteFromCommitIndex" | "notes"> {
  const { start, isCorrupt, repairedHeaders, notes } = recoverLog(options);
  const lostEntries = CorruptionMarker.begin(options.disk, isCorrupt, start.lastIndex);
  // Read before the log may forget it.
  const voteFromCommitIndex = lostEntries.index;
  const predecessorIndex = options.bootstrapRecord.predecessor?.index ?? 0;
  const log = new LogStore({
    ...start,
    predecessorIndex,
    lostEntries,
  });
  log.headerScrubber.repaired = repairedHeaders;
  const { newestTimeMs } = start.state.summary;
  if (options.isInitialMember === true)
    maybeAppendSuccessorRecord(log, options.bootstrapRecord, term, newestTimeMs);
  return { log, voteFromCommitIndex, notes };
}

function missingHardState(): StoreProblem {
  return {
    ok: false,
    problem: "wiped",
    reason: NO_VALID_SLOT_REASON,
    file: HARD_STATE_FILE,
    offset: 0,
  };
}

function catchProblems<T>(open: () => T): T | StoreProblem {
  try {
    return open();
  } catch (thrown) {
    if (thrown instanceof CorruptionError) {
      const { message, file, offset } = thrown;
      const problem = thrown instanceof UnsupportedFormatError ? "refused" : "damaged";
      return { ok: false, problem, reason: message, file, offset };
    }
    if (thrown instanceof DiskFailure) {
      return { ok: false, problem: "refused", reason: thrown.message, file: ".", offset: 0 };
    }
    throw thrown;
  }
}
