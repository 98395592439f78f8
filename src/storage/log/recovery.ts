/** Opening a data directory's log and hard state: what a node does before its first message.
 *
 *  The log is found again after a stop of any kind. A batch at the end that does not verify and has
 *  nothing valid behind it is torn: never acknowledged, cut, reported. Everything else that does
 *  not verify is damage. */

import { assert } from "../../base/assert.ts";
import type { FoundingRecord, LogIndex, Term } from "../../base/types.ts";
import { type Disk, DiskFailure, StorageDamage } from "../../os/disk.ts";
import { endOfBytes } from "../../protocol/bytes.ts";
import { isNeed } from "../../protocol/format.ts";
import { chainSeed, decisionAt, NO_DECISION, RECORD_KIND } from "../../protocol/record.ts";
import type { HardState } from "../../raft/types.ts";
import {
  createHardState,
  DamageNote,
  HARD_STATE_FILE,
  type HardStateStore,
  NO_SLOT,
  ONE_SLOT,
  openHardState,
  slotsOf,
} from "../directory/hard-state.ts";
import { foundingHead } from "../directory/identity.ts";
import { beginChild } from "../directory/successor.ts";
import { maybeRestoreHeader, restoreUnreadableHeaders } from "./header-copies.ts";
import { fillNow, nameNow, type PreparedSegment } from "./preallocation.ts";
import { Derived, termInRuns } from "./replicated-state.ts";
import { readSegmentHead, SegmentFile, segmentNames, toldFrom } from "./segment-file.ts";
import {
  BACKUP_INCARNATION,
  BATCH_HEAD_BYTES,
  batchSeed,
  creationOf,
  creationOfHeaderCopy,
  encodeBatchHead,
  encodeSegmentHead,
  findBatchHead,
  type SegmentHead,
  segmentName,
} from "./segment-header.ts";
import { gapText, type Scan } from "./segment-scan.ts";
import { LogStore } from "./store.ts";
import type { LogOptions } from "./writer.ts";

export interface StoreOptions extends LogOptions {
  readonly founding: FoundingRecord;
  /** This directory is one of its founders. */
  readonly isFounder?: boolean;
}

/** A directory that is open. */
export interface OpenStore {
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
  return attempt(() => {
    const { disk } = options;
    // Written last.
    if (disk.exists(HARD_STATE_FILE)) return { ok: true };
    const leftover = segmentNames(disk);
    // It was being made, or the hard state is gone; only then it holds nothing.
    if (leftover.length > 0) {
      const { segments, scan } = findLog(options);
      for (const segment of segments) segment.close();
      if (scan.lastIndex >= segments[0]!.firstIndex || scan.gaps.length > 0)
        throw new StorageDamage(
          "the log has entries, but the file that stores the term and vote is missing",
          leftover[0]!,
          0,
        );
    }
    for (const name of leftover) disk.remove(name);
    disk.syncDirectory();
    createLog(options, foundingHead(options.founding));
    createHardState(disk, { term: 0, votedFor: null });
    return { ok: true };
  });
}

/** Opens the directory, recovering from whatever stop there was. Blocks while it reads and
 *  syncs. */
export function openStore(options: StoreOptions): OpenStore | StoreProblem {
  return attempt(() => {
    const [newest, ...others] = slotsOf(options.disk);
    if (newest === undefined) return wiped();
    const { log, voteFromCommitIndex, notes } = recoverLog(options, newest.hardState.term);
    const lastTerm = log.lastTerm;
    const hardStates = openHardState(options.disk, lastTerm, options.onFatal);
    if (hardStates === null) return wiped();
    return {
      ok: true,
      log,
      hardStates,
      hardState: hardStates.current,
      voteFromCommitIndex,
      notes:
        others.length > 0
          ? notes
          : [`in the ${HARD_STATE_FILE} file, ${ONE_SLOT}; rewriting the invalid copy`, ...notes],
    };
  });
}

function wiped(): StoreProblem {
  return { ok: false, problem: "wiped", reason: NO_SLOT, file: HARD_STATE_FILE, offset: 0 };
}

function attempt<T>(open: () => T): T | StoreProblem {
  try {
    return open();
  } catch (thrown) {
    if (thrown instanceof StorageDamage) {
      const { message, file, offset } = thrown;
      const problem = isNeed(message) ? "refused" : "damaged";
      return { ok: false, problem, reason: message, file, offset };
    }
    if (thrown instanceof DiskFailure) {
      return { ok: false, problem: "refused", reason: thrown.message, file: ".", offset: 0 };
    }
    throw thrown;
  }
}

// ---------------------------------------------------------------------------------------------
// The log.

/** The segment that a directory begins with: it gets its name after all of it is durable. */
const FIRST_CREATION = 1;

/** Opens the log of a directory. Throws StorageDamage, or DiskError. */
function recoverLog(
  options: StoreOptions,
  term: Term,
): Pick<OpenStore, "log" | "voteFromCommitIndex" | "notes"> {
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
  const note = DamageNote.begin(options.disk, gaps.length > 0, scan.lastIndex);
  // Read before the log may forget it.
  const voteFromCommitIndex = note.index;
  const parentIndex = options.founding.parent?.index ?? 0;
  const found = { ...start, ...replay, ...end, parentIndex, note, nextCreation };
  const log = new LogStore({ ...options, ...found });
  log.headers.repaired = restored.length;
  const { newestTimeMs } = replay.derived.summary;
  if (options.isFounder === true) beginChild(log, options.founding, term, newestTimeMs);
  return { log, voteFromCommitIndex, notes };
}

// ---------------------------------------------------------------------------------------------
// Which files make up the log: all heads are read, the last segment that was really begun is found,
// and from it the numbers are followed back.

/** Why a segment that should be there is damaged. */
export const ZEROS = "the file contains only zeros";
/** Why a file of a backup is damaged that would be unfinished in a node's directory. */
export const NOT_WHOLE = "the file is incomplete";

export type ScanOptions = Pick<LogOptions, "disk" | "clusterId" | "incarnation" | "limits">;

/** What a file with the name of a segment is: *blank* is full of zeros, *torn* was used, but the
 *  write that begins it never finished. A head that was good once is damage, if the log needs
 *  it. */
type Found = SegmentFile | StorageDamage | "blank" | "torn";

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
  const damage = (reason: string, offset: number): StorageDamage =>
    new StorageDamage(reason, name, offset);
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
    if (isNeed(head)) return damage(head, 8);
    const bytes = file.readSync(0, size);
    const isBlank = endOfBytes(bytes, 0) === 0;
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

/** One that was prepared. */
function openBlank(disk: Disk, creation: number): PreparedSegment {
  disk.syncDirectory();
  const file = disk.open(segmentName(creation), false);
  return { creation, bytes: file.size(), file };
}

/** Hears of what no crash leaves behind. A start ends with it; whoever only reads takes what is
 *  left. */
type Refuse = (damage: StorageDamage) => void;

const endStart: Refuse = (damage) => {
  throw damage;
};

/** The last segment whose first batch is good. The one behind it, without a batch or a head, was
 *  being begun when the node died; what it was to replace still counts. */
function settleLast(
  files: Files,
  notes: string[],
  refuse = endStart,
): { readonly last: SegmentFile; readonly scan: Scan } {
  let begun: SegmentFile | null = null;
  for (const [creation, last] of [...files].toReversed()) {
    if (typeof last === "string") continue;
    if (last instanceof StorageDamage) {
      refuse(last);
      files.delete(creation);
      continue;
    }
    const size = last.opened().size();
    const scan = last.scan();
    const isBegun = scan.nextBatch > last.head.firstBatch;
    if (isBegun) checkBehind(files, creation, refuse);
    if (size < last.head.segmentBytes)
      refuse(new StorageDamage("the file is truncated", last.name, size));
    if (isBegun) {
      // All but an installed snapshot was begun after everything before it was durable.
      if (begun !== null && begun.head.previous !== 0 && scan.lastIndex < begun.firstIndex - 1) {
        const durable = begun.firstIndex - 1;
        const reason = `the log ends at index ${scan.lastIndex}, but entries up to ${durable} had been synced to disk`;
        refuse(new StorageDamage(reason, last.name, scan.endOffset));
      }
      for (const [each, found] of files) {
        const what = `discarded an incomplete write at the start of log segment ${segmentName(each)}`;
        if (found === "torn") notes.push(`${what}; this node never acknowledged it`);
      }
      return { last, scan };
    }
    if (notBegun(files, creation).length > 0)
      refuse(
        new StorageDamage(
          "there is no valid data after the segment header",
          last.name,
          last.head.headBytes,
        ),
      );
    begun = last;
    files.set(creation, "torn");
    last.close();
  }
  throw new StorageDamage("no log segment has a valid header", ".", 0);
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
    new StorageDamage(`${what}, although a later log segment exists`, segmentName(last + 1), 0),
  );
}

function whatIsLost(files: Files, creation: number): string {
  if (!files.has(creation)) return "the file is missing";
  return files.get(creation) === "blank" ? ZEROS : "the segment header is missing";
}

/** The log is what the last segment reaches through the numbers of the ones before. From its first
 *  index on a segment replaces what the one before holds. Whatever is not reached was replaced or
 *  given up. */
function reachedSegments(files: Files, last: SegmentFile, from: LogIndex = 1): SegmentFile[] {
  const reached = [last];
  const start = Math.max(from, last.head.logStart);
  // One that was written anew, because others had let go what was damaged in it, has none before.
  for (let next = last; next.firstIndex > start && next.head.previous !== 0;) {
    const { previous } = next.head;
    const segment = files.get(previous);
    if (segment instanceof StorageDamage) throw segment;
    if (segment === undefined || typeof segment === "string") {
      const reason = `${whatIsLost(files, previous)}, but log segment ${next.name} depends on it`;
      throw new StorageDamage(reason, segmentName(previous), 0);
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
    refuse(new StorageDamage(NOT_WHOLE, last.name, scan.endOffset));
  if (isBackup && begun !== undefined) refuse(new StorageDamage(NOT_WHOLE, segmentName(begun), 0));
  // Whoever keeps a backup may delete its oldest files.
  const [oldest] = isBackup ? files.values() : [];
  const begin = oldest instanceof SegmentFile ? oldest.firstIndex : 1;
  return { segments: reachedSegments(files, last, Math.max(from, begin)), scan };
}

// ---------------------------------------------------------------------------------------------
// What is derived.

interface Replay {
  readonly derived: Derived;
  readonly derivedKnown: boolean;
}

/** From the last head that carries derived values: that is the last segment's, unless damage was
 *  being waited out. */
export function replayDerived(
  segments: readonly SegmentFile[],
  last: SegmentFile,
  lastScan: Scan,
  sessionsMax: number,
): Replay {
  const from = segments.findLastIndex((segment) => segment.head.derived !== null);
  const head = segments[from]?.wholeHead().derived;
  if (head === undefined || head === null)
    throw new StorageDamage(
      "no segment header contains a snapshot of the earlier state",
      last.name,
      68,
    );
  const earlier = segments.slice(0, from).flatMap((segment) => segment.head.derived ?? []);
  const base = segments[0]?.firstIndex ?? 1;
  const baseTerm = segments[0]?.head.termBefore ?? 0;
  const all = [...earlier, head];
  const runs = all.flatMap((entry) => entry.runs).filter((run) => run.firstIndex >= base);
  // A term that began before the log does is told by heads that are gone.
  const goesOn = baseTerm > 0 && from > 0 && runs[0]?.firstIndex !== base;
  if (goesOn) runs.unshift({ firstIndex: base, term: baseTerm });
  // The first head may be another member's: then the next one tells of older members again.
  const told = all.flatMap((entry) => entry.configurations).toSorted((a, b) => a.index - b.index);
  const each = told.filter(({ index }, at) => told.findIndex((one) => one.index === index) === at);
  const inForce = each.findLastIndex((entry) => entry.index < base);
  const configurations = each.slice(Math.max(0, inForce));
  const derived = new Derived({ ...head, runs, configurations }, sessionsMax);
  let derivedKnown = true;
  for (const segment of segments.slice(from)) {
    const scan = segment === last ? lastScan : segment.scan();
    if (scan.gaps.length > 0) derivedKnown = false;
    for (const { head: record, offset } of scan.records) {
      const decides = record.kind !== RECORD_KIND.user && record.kind !== RECORD_KIND.noop;
      const decision = decides
        ? decisionAt(record.kind, segment.opened().readSync(offset, record.bytes), 0)
        : NO_DECISION;
      if (typeof decision === "string") throw new StorageDamage(decision, segment.name, offset);
      derived.advance(record, decision);
    }
    if (segment !== last) segment.close();
  }
  checkHeads(segments, derived.runs);
  const first = derived.runs[0]?.firstIndex ?? lastScan.lastIndex + 1;
  if (derivedKnown && first > base)
    throw new StorageDamage(
      `${CONTRADICTION}: none records the term of entry ${base}`,
      last.name,
      0,
    );
  return { derived, derivedKnown };
}

/** What only a bug can have written, of this version or an earlier one. The simulator looks for
 *  this text. */
export const CONTRADICTION = "segment headers contradict each other";

/** Each head names the term of the entry in front of it, and all of them tell where terms begin:
 *  that must agree, or a node would vote by a wrong last term. A head that was written while damage
 *  hid entries names a guess. */
function checkHeads(segments: readonly SegmentFile[], runs: Derived["runs"]): void {
  const baseTerm = segments[0]?.head.termBefore ?? 0;
  for (const { head, name } of segments) {
    const told = termInRuns(runs, head.firstIndex - 1, baseTerm);
    if (head.derived === null || told === head.termBefore) continue;
    const entry = `entry ${head.firstIndex - 1} has term ${head.termBefore}`;
    const reason = `${CONTRADICTION}: ${entry} in this header, but term ${told} in earlier ones`;
    throw new StorageDamage(reason, name, 0);
  }
}

// ---------------------------------------------------------------------------------------------
// Going on.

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
  prepared.file.syncNow();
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
function createLog(options: LogOptions, founding: SegmentHead["derived"]): void {
  const { clusterId } = options;
  const { firstIndex = 1 } = options.limits;
  const head = {
    clusterId,
    firstIndex,
    termBefore: 0,
    chainBefore: chainSeed(clusterId),
    firstBatch: 1,
    logStart: firstIndex,
    firstEntry: firstIndex,
    previous: 0,
    derived: founding,
  };
  beginSegment(options, head, new Uint8Array(0), FIRST_CREATION).close();
}
