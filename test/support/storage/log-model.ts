/**
 * Model-based testing of `DiskLog`. Random appends, flushes, truncations, trims, snapshots and
 * crashes are applied both to a real log on a fake disk and to a plain array of records. The array
 * defines what the log must contain.
 */

import { expect } from "vitest";
import type { LogIndex } from "../../../src/base/types.ts";
import type { Disk } from "../../../src/base/os/disk.ts";
import { encodeCopy, encodeCopyList, RangeCleaner } from "../../../src/formats/cleaning.ts";
import {
  type ControlCommand,
  readControlCommand,
  encodeRetention,
  encodeBackup,
  encodeCleaning,
  encodeMembers,
  encodeTrim,
} from "../../../src/formats/control-command.ts";
import {
  checksumSeed,
  readRecordHeader,
  RECORD_KIND,
  type RecordHeader,
  type RecordKind,
} from "../../../src/formats/record.ts";
import { UNUSED_STORE } from "../../../src/formats/store-log.ts";
import type { Configuration, TermRun } from "../../../src/raft/types.ts";
import { ReplicatedState } from "../../../src/storage/state/replicated-state.ts";
import type { ClientSession } from "../../../src/storage/state/session-table.ts";
import type { LogSummary } from "../../../src/storage/state/summary.ts";
import { initialStateOf } from "../../../src/storage/directory/initial-state.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
} from "../../../src/storage/log/segment-header.ts";
import type { DiskLog } from "../../../src/storage/log/disk-log.ts";
import type { OpenedStorage } from "../../../src/storage/open.ts";
import type { LogLimits } from "../../../src/storage/types.ts";
import { FakeDisk, withCrashPoints } from "./fake-disk.ts";
import {
  CLUSTER_ID,
  createTestStorage,
  BOOTSTRAP_RECORD,
  INCARNATION,
  nextRecord,
  openTestStorage,
  oversizedSegments,
  recordsIn,
  SMALL_LIMITS,
} from "./log-fixture.ts";

/** A record in the model. `hex` is the encoded record in hexadecimal. */
export interface ModelRecord {
  readonly header: RecordHeader;
  readonly hex: string;
}

/** The conditions that a log must satisfy when it is opened after a crash. */
export interface RecoveryExpectation {
  /** The acceptable histories. The recovered log must be a prefix of one of them. */
  readonly logs: readonly (readonly ModelRecord[])[];
  /** The highest acknowledged index. The recovered log must reach at least this index. */
  readonly ackedIndex: LogIndex;
  /** The inclusive bounds for the index of the first entry that has not been trimmed. */
  readonly firstEntryRange: readonly [min: LogIndex, max: LogIndex];
}

/** Applies random operations to a real log, and checks the log against an array of records. */
export class LogModel {
  readonly disk: FakeDisk;
  /** The disk operations in progress, which the model completes in random order. */
  readonly tasks: (() => void)[] = [];
  readonly random: () => number;
  storage: OpenedStorage;
  /** The records that the log should have, including those that have been trimmed. */
  records: ModelRecord[] = [];
  /**
   * Earlier versions of the log. A crash may restore one of them, because no write has been
   * acknowledged since it was truncated.
   */
  earlierLogs: ModelRecord[][] = [];
  /** The highest index that the log has reported as durable. */
  ackedIndex = 0;
  commitIndex = 0;
  /** The highest `firstReadableIndex` that the log has reported. A crash must not lower it. */
  firstEntry: LogIndex = 1;
  nowMs = 0;
  protected term = 1;
  /** The index before which committed trim entries and snapshots allow entries to be deleted. */
  private trimmedTo: LogIndex = 1;
  private writeId = 0;
  private truncations = 0;
  /**
   * The value of `truncations` when the last snapshot was installed. Null once that snapshot is
   * durable.
   */
  private truncationsAtSnapshot: number | null = null;

  private readonly limits: LogLimits;
  /** The view of the disk that the log uses. It reports crash points if the test asks for them. */
  private readonly observedDisk: Disk;

  /**
   * Creates an empty log and its model.
   *
   * @param onCrashPoint - Called before each disk operation, with the disk that a crash at that
   *   moment would leave and the conditions that the recovered log must satisfy.
   */
  constructor(
    random: () => number,
    limits = SMALL_LIMITS,
    onCrashPoint?: (crashedDisk: FakeDisk, expectation: RecoveryExpectation) => void,
  ) {
    this.random = random;
    this.limits = limits;
    this.disk = new FakeDisk({ schedule: (run) => this.tasks.push(run) });
    createTestStorage(this.disk, limits);
    this.observedDisk =
      onCrashPoint === undefined
        ? this.disk
        : withCrashPoints(this.disk, (crashedDisk) =>
            onCrashPoint(crashedDisk, this.expectation()),
          );
    this.storage = openTestStorage(this.observedDisk, limits);
  }

  /** The log under test. */
  get log(): DiskLog {
    return this.storage.log;
  }

  /** Returns the conditions that the log must satisfy if the node crashes now. */
  expectation(): RecoveryExpectation {
    const logs = [[...this.records], ...this.earlierLogs];
    return {
      logs,
      ackedIndex: this.ackedIndex,
      firstEntryRange: [this.firstEntry, this.trimmedTo],
    };
  }

  /** Returns a random integer from 0 to `limit - 1`. */
  pick(limit: number): number {
    return Math.floor(this.random() * limit);
  }

  /** Performs one random operation. */
  step(): void {
    const choice = this.random();
    if (choice < 0.03) this.clean();
    else if (choice < 0.35) this.append();
    else if (choice < 0.55) this.flush();
    else if (choice < 0.8) this.runTask();
    else if (choice < 0.87) this.commit();
    else if (choice < 0.91) this.truncate();
    else if (choice < 0.92) this.installSnapshot();
    else if (choice < 0.96) this.read();
    else this.tick();
    // A node does this once a second, so it can happen in any state.
    this.log.storeCommitIndex();
  }

  /** Appends a random client record or internal record, sometimes in a new term. */
  append(): void {
    if (this.random() < 0.1) this.term += 1;
    const internal = this.random() < 0.4 ? this.internalRecord() : null;
    const isLarge = this.random() < 0.1;
    const payloads = Array.from({ length: 1 + this.pick(4) }, () => {
      return new Uint8Array(this.pick(isLarge ? 4_000 : 60)).map(() => this.pick(256));
    });
    const clientId = String(10 + this.pick(20)).repeat(16);
    // Only a leader looks up sessions, so a lookup must not change the replicated state.
    this.log.state.sessions.get(String(10 + this.pick(20)).repeat(16));
    const record = nextRecord(
      this.log,
      this.term,
      internal === null ? payloads : [internal.payload],
      internal ?? { clientId },
    );
    this.log.append(record);
    this.addToModel(record);
  }

  /**
   * Appends the copies and the cleaning record for a random committed part of the log, as a leader
   * would. A later truncation can remove some of them, as a change of leader does.
   */
  clean(): void {
    const { trim, cleaning } = summaryOf(this.records);
    const firstEntry = Math.max(trim.firstEntry, this.log.firstRetainedIndex);
    const old = this.records.filter(({ header }) => header.lastIndex <= this.commitIndex);
    const before = (old[this.pick(old.length)]?.header.lastIndex ?? 0) + 1;
    if (before <= Math.max(firstEntry, cleaning.before, this.log.firstReadableIndex)) return;
    const start = old.findIndex(({ header }) => header.lastIndex >= firstEntry);
    const prevChecksum = old[start - 1]?.header.checksum ?? checksumSeed(CLUSTER_ID);
    const cleaner = new RangeCleaner(old[start]!.header.firstIndex, prevChecksum, 1_000);
    for (const { hex } of old.slice(start)) cleaner.add(Buffer.from(hex, "hex"), before);
    cleaner.finish();
    const append = (kind: RecordKind, payload: Uint8Array): LogIndex => {
      const record = nextRecord(this.log, this.term, [payload], { kind });
      this.log.append(record);
      this.addToModel(record);
      return this.log.lastIndex;
    };
    const list = cleaner.takePieces().map((piece) => {
      return {
        firstIndex: piece.firstIndex,
        copyIndex: append(RECORD_KIND.copy, encodeCopy(piece)),
      };
    });
    const copies = encodeCopyList(list);
    append(RECORD_KIND.cleaning, encodeCleaning({ firstEntry, before, bytes: 0, copies }));
  }

  /** Returns the kind and payload of a random internal entry, such as a no-op or a trim. */
  private internalRecord(): { readonly kind: RecordKind; readonly payload: Uint8Array } {
    const choice = this.pick(7);
    if (choice === 0) return { kind: RECORD_KIND.noop, payload: new Uint8Array(0) };
    if (choice === 1 || choice === 6) {
      const members = [{ id: 1 + this.pick(9), incarnation: INCARNATION, role: "voter" }] as const;
      return { kind: RECORD_KIND.configuration, payload: encodeMembers(members) };
    }
    const index = 1 + this.pick(this.commitIndex);
    if (choice === 2) return { kind: RECORD_KIND.trim, payload: encodeTrim(index) };
    if (index % 3 === 0) return { kind: RECORD_KIND.backup, payload: encodeBackup(index) };
    const policy = { bytes: this.pick(2) === 0 ? null : index, ageMs: null };
    return { kind: RECORD_KIND.retention, payload: encodeRetention(policy) };
  }

  private addToModel(record: Uint8Array): void {
    const header = readRecordHeader(record, 0);
    if (typeof header === "string") throw new Error(header);
    this.records.push({ header, hex: Buffer.from(record).toString("hex") });
  }

  /** Starts a flush, and updates `ackedIndex` when the flush completes. */
  flush(): void {
    const lastIndex = this.log.lastIndex;
    const records = [...this.records];
    const truncations = this.truncations;
    this.log.flush(
      () => (this.writeId += 1),
      () => {
        if (this.truncationsAtSnapshot !== null && this.truncationsAtSnapshot > truncations) return;
        this.truncationsAtSnapshot = null;
        // A completed flush acknowledges only the records that it wrote and that have not been
        // truncated since.
        const unchanged = this.records.filter(
          (record, position) => record.hex === records[position]?.hex,
        );
        const acked = Math.min(lastIndex, unchanged.at(-1)?.header.lastIndex ?? 0);
        this.ackedIndex = Math.max(this.ackedIndex, acked);
        // A truncation becomes durable with the first write that starts after the truncation.
        if (truncations === this.truncations) this.earlierLogs = [];
      },
    );
  }

  /** Completes one of the disk operations in progress, chosen at random. */
  runTask(): void {
    this.tasks.splice(this.pick(this.tasks.length), 1)[0]?.();
  }

  /** Completes all disk operations, and checks that no flush is still in progress. */
  runAllTasks(): void {
    while (this.tasks.length > 0) this.runTask();
    expect(this.log.isFlushing).toBe(false);
  }

  /** Sometimes advances the commit index to the end of a random record. */
  commit(): void {
    const candidates = this.records.filter((record) => record.header.lastIndex >= this.commitIndex);
    const upTo = candidates[this.pick(candidates.length)];
    if (upTo === undefined || this.random() < 0.5) return;
    // Other nodes can commit an entry that is not durable on this node. A crash can then remove the
    // committed entry from this node's log.
    this.commitIndex = upTo.header.lastIndex;
    for (const record of this.records)
      if (record.header.lastIndex <= this.commitIndex)
        this.trimmedTo = Math.max(this.trimmedTo, firstKeptBy(commandOf(record)));
    this.log.markCommitted(this.commitIndex);
  }

  /** Truncates the log at a random uncommitted record, and starts a new term. */
  truncate(): void {
    const uncommitted = this.records.filter(
      (record) => record.header.firstIndex > this.commitIndex,
    );
    const from = uncommitted[this.pick(uncommitted.length)];
    if (from === undefined) return;
    this.earlierLogs.push([...this.records]);
    this.truncations += 1;
    const { firstIndex } = from.header;
    this.records = this.records.filter((record) => record.header.firstIndex < firstIndex);
    this.log.truncate(firstIndex, this.records.at(-1)?.header.checksum);
    this.ackedIndex = Math.min(this.ackedIndex, firstIndex - 1);
    this.term += 1;
  }

  /**
   * Installs a snapshot from a simulated member that has trimmed its log up to a random uncommitted
   * record of this log.
   */
  installSnapshot(): void {
    const uncommitted = this.records.filter(
      (record) => record.header.firstIndex > this.commitIndex,
    );
    const before = uncommitted[this.pick(uncommitted.length)]?.header;
    if (before === undefined) return;
    this.earlierLogs.push([...this.records]);
    this.truncations += 1;
    this.truncationsAtSnapshot = this.truncations;
    this.records = this.records.filter(({ header }) => header.lastIndex <= before.lastIndex);
    this.log.installSnapshot(this.snapshotAfter(before));
    this.trimmedTo = Math.max(this.trimmedTo, before.lastIndex + 1);
    this.commitIndex = before.lastIndex;
    this.ackedIndex = Math.min(this.ackedIndex, before.lastIndex);
  }

  /**
   * Returns the snapshot (a segment header) of a member whose log starts after the given record.
   */
  protected snapshotAfter(before: RecordHeader): Uint8Array {
    const firstIndex = before.lastIndex + 1;
    const state = new ReplicatedState(initialStateOf(BOOTSTRAP_RECORD), SMALL_LIMITS.maxSessions);
    for (const record of this.records)
      if (record.header.lastIndex < firstIndex) state.apply(record.header, commandOf(record));
    return encodeSegmentHeader({
      segmentBytes: this.limits.minSegmentBytes,
      segmentNumber: 1 + this.pick(1_000),
      logId: CLUSTER_ID,
      firstIndex,
      termBefore: before.term,
      checksumBefore: before.checksum,
      firstBatch: 1 + this.pick(1_000),
      firstStoredIndex: 1 + this.pick(firstIndex),
      firstReadableIndex: 1 + this.pick(firstIndex),
      previousSegment: this.pick(1_000),
      snapshot: state.snapshotBefore(firstIndex, 1 + this.pick(firstIndex)),
    });
  }

  /** Reads a random entry, from the cache or from the disk. */
  read(): void {
    this.log.read(1 + this.pick(this.log.lastIndex), 1);
    this.log.releaseReadBuffers();
  }

  /** Advances the clock by less than 150 ms and ticks the log. */
  tick(): void {
    this.nowMs += this.pick(150);
    this.log.tick(this.nowMs);
  }

  /** Simulates a power cut or a process crash, and then reopens and checks the log. */
  crash(isPowerCut: boolean): void {
    this.firstEntry = Math.max(this.firstEntry, this.log.firstReadableIndex);
    if (isPowerCut) this.disk.powerCut(this.random, this.random());
    else this.disk.crash();
    this.tasks.length = 0;
    this.recover();
  }

  /** Reopens the log, checks it, and adopts the recovered records as the new model. */
  recover(): void {
    const expectation = this.expectation();
    expect(oversizedSegments(this.disk)).toEqual([]);
    this.storage = openTestStorage(this.observedDisk, this.limits);
    const { log } = this.storage;
    expect(() => log.truncate(log.baseIndex, 0)).toThrow("above the commit index");
    this.records = expectRecovered(this.storage, expectation);
    expect(log.commitIndex, "the commit index after a restart").toBe(log.baseIndex);
    this.truncationsAtSnapshot = null;
    this.earlierLogs = [];
    this.ackedIndex = log.lastIndex;
    this.commitIndex = Math.min(this.commitIndex, log.lastIndex);
    log.markCommitted(this.commitIndex);
    this.term = Math.max(this.term, this.storage.hardState.term);
    this.check();
  }

  /** Checks the log's records, replicated state and snapshot against the model. */
  check(): void {
    const { log, records } = this;
    const { baseIndex } = log;
    const isBeforeLog = ({ header }: ModelRecord): boolean => header.lastIndex <= baseIndex;
    expect(recordsOf(log).map((record) => record.hex)).toEqual(
      records.filter((record) => !isBeforeLog(record)).map((record) => record.hex),
    );
    expect(log.read(baseIndex, 1)).toBeNull();
    expectSessions(log.state, records);
    expect([log.state.termRuns, log.state.configurations]).toEqual([
      termRunsOf(records.filter((record) => !isBeforeLog(record))),
      configurationsOf(records, baseIndex),
    ]);
    expect(log.state.summary.retention).toEqual(summaryOf(records).retention);
    expect(log.firstReadableIndex).toBeGreaterThanOrEqual(this.firstEntry);
    this.firstEntry = log.firstReadableIndex;
    if (this.truncationsAtSnapshot !== null) return;
    expect(log.firstReadableIndex).toBeGreaterThan(baseIndex);
    const snapshot = decodeSegmentHeader(log.readSnapshot()!);
    if (typeof snapshot === "string" || snapshot.snapshot === null) throw new Error("no snapshot");
    expect(snapshot.firstIndex).toBe(baseIndex + 1);
    const { summary } = snapshot.snapshot;
    const state = new ReplicatedState(snapshot.snapshot, SMALL_LIMITS.maxSessions);
    expectSessions({ sessions: state.sessions, summary }, records.filter(isBeforeLog));
    expect(summary).toMatchObject(summaryOf(records.filter(isBeforeLog)));
  }
}

/**
 * Checks that a reopened log has every acknowledged entry, has only entries that were once
 * appended, and reports no corruption.
 *
 * @returns All records of the log, including those that have been trimmed.
 */
export function expectRecovered(
  { log, minCommitIndexToVote }: OpenedStorage,
  { logs, ackedIndex, firstEntryRange: gone }: RecoveryExpectation,
): ModelRecord[] {
  expect([log.repair.corruptRanges, minCommitIndexToVote]).toEqual([[], 0]);
  expect(log.lastIndex).toBeGreaterThanOrEqual(ackedIndex);
  expect(log.firstReadableIndex).toBeGreaterThanOrEqual(gone[0]);
  expect(log.firstReadableIndex).toBeLessThanOrEqual(gone[1]);
  const found = recordsOf(log);
  for (const records of logs) {
    const trimmed = records.filter(({ header }) => header.lastIndex <= log.baseIndex);
    if (!found.every(({ hex }, position) => hex === records[trimmed.length + position]?.hex))
      continue;
    expectCopies(log, [...trimmed, ...found]);
    return [...trimmed, ...found];
  }
  throw new Error("the recovered log matches none of the expected histories");
}

function firstKeptBy({ firstEntry = 1, cleaning }: ControlCommand): LogIndex {
  return cleaning?.before ?? firstEntry;
}

/** Checks that a reopened log returns the user records that its latest cleaning has preserved. */
function expectCopies(log: DiskLog, records: readonly ModelRecord[]): void {
  const { firstEntry, before } = summaryOf(records).cleaning;
  const { firstReadableIndex } = log;
  // An installed snapshot can leave a hole between the cleaned range and the rest of the log.
  const first =
    before < firstReadableIndex ? firstReadableIndex : Math.min(firstEntry, firstReadableIndex);
  expect(log.firstRetainedIndex).toBe(first);
  for (const { header, hex } of records) {
    const index = header.lastIndex;
    if (header.kind !== RECORD_KIND.client || index < first || index >= firstReadableIndex)
      continue;
    let read = log.readRetained(index, 0);
    while (read === null && log.isRetainedReadPending(index)) read = log.readRetained(index, 0);
    expect(Buffer.from(read!.bytes).toString("hex")).toBe(hex);
  }
}

function commandOf({ header, hex }: ModelRecord): ControlCommand {
  const command = readControlCommand(header.kind, new Uint8Array(Buffer.from(hex, "hex")), 0);
  if (typeof command === "string") throw new Error(`entry ${header.firstIndex}: ${command}`);
  return command;
}

/** Returns the first index of each term that occurs in `records`. */
function termRunsOf(records: readonly ModelRecord[]): readonly TermRun[] {
  const starts = records.map(({ header: { firstIndex, term } }) => ({ firstIndex, term }));
  return starts.filter(({ term }, position) => term !== starts[position - 1]?.term);
}

/** Returns the configuration that is active at `baseIndex`, and all later configurations. */
function configurationsOf(
  records: readonly ModelRecord[],
  baseIndex: LogIndex,
): readonly Configuration[] {
  const changes = records.flatMap((record) => {
    const { members } = commandOf(record);
    return members === undefined ? [] : [{ index: record.header.firstIndex, members }];
  });
  const all = [...initialStateOf(BOOTSTRAP_RECORD).configurations, ...changes];
  return all.slice(all.findLastIndex(({ index }) => index <= baseIndex));
}

/** Computes the fields of the log summary that do not depend on client sessions. */
function summaryOf(
  records: readonly ModelRecord[],
): Omit<LogSummary, "lastClientIndex" | "evictedUpTo"> {
  let { trim, cleaning, retention, format } = initialStateOf(BOOTSTRAP_RECORD).summary;
  for (const record of records) {
    const { firstIndex: index } = record.header;
    const { firstEntry, retention: policy, format: newFormat = format } = commandOf(record);
    format = newFormat;
    if (policy !== undefined) retention = { index, policy };
    if (firstEntry !== undefined) {
      const first = Math.max(firstEntry, trim.firstEntry);
      trim = { index, firstEntry: first, lastClientIndex: first - 1 };
    }
    const { copies: _, ...cleaned } = commandOf(record).cleaning ?? { ...cleaning, copies: null };
    const isCleaning = record.header.kind === RECORD_KIND.cleaning;
    const first = Math.max(cleaned.firstEntry, trim.firstEntry);
    cleaning = { ...cleaned, index: isCleaning ? index : cleaning.index, firstEntry: first };
  }
  const recordBytes = records.reduce((sum, { header }) => sum + header.bytes, 0);
  const newestTimeMs = Math.max(0, ...records.map(({ header }) => header.timeMs));
  const backup = records.findLast(({ header }) => header.kind === RECORD_KIND.backup)?.header;
  const lastBackup = backup ? { index: backup.firstIndex, timeMs: backup.timeMs } : null;
  const clientBytes = records
    .filter(({ header }) => header.kind === RECORD_KIND.client)
    .reduce((sum, { header }) => sum + header.bytes, 0);
  return {
    trim,
    cleaning,
    retention,
    recordBytes,
    clientBytes,
    newestTimeMs,
    format,
    store: UNUSED_STORE,
    lastBackup,
    revocations: initialStateOf(BOOTSTRAP_RECORD).summary.revocations,
  };
}

/** Checks that the client sessions in `state` are those that result from `records`. */
function expectSessions(
  state: Pick<ReplicatedState, "sessions" | "summary">,
  records: readonly ModelRecord[],
): void {
  const clientHeaders = records.flatMap(({ header }) =>
    header.kind === RECORD_KIND.client ? [header] : [],
  );
  const sessions = new Map<string, ClientSession>();
  let evictedUpTo = 0;
  for (const { clientId, firstSequence, count, lastIndex } of clientHeaders) {
    sessions.delete(clientId);
    sessions.set(clientId, { lastSequence: firstSequence + count - 1, lastIndex });
    if (sessions.size <= SMALL_LIMITS.maxSessions) continue;
    const [oldest = "", row] = [...sessions.entries()][0] ?? [];
    evictedUpTo = Math.max(evictedUpTo, row?.lastIndex ?? 0);
    sessions.delete(oldest);
  }
  expect(state.summary.lastClientIndex).toBe(clientHeaders.at(-1)?.lastIndex ?? 0);
  expect(state.summary.evictedUpTo).toBe(evictedUpTo);
  for (const { clientId } of clientHeaders)
    expect(state.sessions.get(clientId)).toEqual(sessions.get(clientId));
}

/** Reads all records of the log, and throws if one is unreadable. */
export function recordsOf(log: DiskLog): ModelRecord[] {
  const found: ModelRecord[] = [];
  for (let index = log.baseIndex + 1; index <= log.lastIndex;) {
    const read = log.read(index, 5_000);
    if (read === null) throw new Error(`entry ${index} of ${log.lastIndex} cannot be read`);
    for (const { header, bytes } of recordsIn(read.bytes))
      found.push({ header, hex: Buffer.from(bytes).toString("hex") });
    index = read.lastIndex + 1;
  }
  return found;
}
