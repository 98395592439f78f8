/**
 * Sets up logs for storage tests, with small segments and a fixed sample cluster. Also provides
 * helpers to append, flush, read and repair entries.
 */

import type { Disk, DiskFile } from "../../../src/base/os/disk.ts";
import { readU64 } from "../../../src/formats/bytes.ts";
import {
  encodePayloads,
  encodeRecord,
  NO_CLIENT,
  payloadsOf,
  readRecordHeader,
  RECORD_KIND,
  type RecordHeader,
  type RecordKind,
} from "../../../src/formats/record.ts";
import { clusterIdOf } from "../../../src/formats/cluster-id.ts";
import { HARD_STATE_FILE } from "../../../src/storage/directory/hard-state.ts";
import { writeIdentity } from "../../../src/storage/directory/identity.ts";
import { parseSegmentName } from "../../../src/storage/log/file-names.ts";
import type { DiskLog } from "../../../src/storage/log/disk-log.ts";
import {
  createStorage,
  type OpenedStorage,
  openStorage,
  type StorageOptions,
  type StorageProblem,
} from "../../../src/storage/open.ts";
import type { LogLimits, LogRead } from "../../../src/storage/types.ts";
import { FakeDisk } from "./fake-disk.ts";

/** The incarnation of node 1 of the sample cluster. */
export const INCARNATION = "11111111111111111111111111111111";
/** The ID of the client that appends entries by default. */
export const CLIENT_ID = "c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1";

/** The bootstrap record of the sample cluster, whose initial members are nodes 1, 2 and 3. */
export const BOOTSTRAP_RECORD = {
  cluster: "raft",
  initialMembers: [1, 2, 3].map((id) => ({ id, incarnation: String(id).repeat(32) })),
  predecessor: null,
};

/** The ID of the sample cluster. */
export const CLUSTER_ID = clusterIdOf(BOOTSTRAP_RECORD);

/** The identity of a node after its first start, without the cluster name and node ID. */
export const FRESH_IDENTITY = {
  incarnation: INCARNATION,
  logIncarnation: INCARNATION,
  bootCount: 1,
  bootstrapRecord: null,
  createdAtMs: null,
  member: false,
  successors: [],
  successorMembers: [],
  addresses: {},
  port: null,
  requiresKey: false,
  acceptedKeys: undefined,
  isLocal: undefined,
  contacts: undefined,
  lastUsedMs: 0,
};

/** The fields that a node's identity gains when the sample cluster is bootstrapped. */
export const BOOTSTRAPPED_FIELDS = {
  bootstrapRecord: BOOTSTRAP_RECORD,
  createdAtMs: 1,
  member: true,
};

/** The identity of node 1 as a member of the sample cluster. */
export const MEMBER_IDENTITY = {
  ...FRESH_IDENTITY,
  ...BOOTSTRAPPED_FIELDS,
  cluster: "raft",
  id: 1,
};

/** Limits that are small enough for a few entries to fill a segment or the cache. */
export const SMALL_LIMITS: LogLimits = {
  minSegmentBytes: 16_384,
  maxSegmentBytes: 65_536,
  maxCacheBytes: 4_096,
  cachePageBytes: 2_048,
  maxSessions: 8,
};

type StorageOverrides = Partial<StorageOptions>;

/** Returns the storage options of node 1 of the sample cluster. By default, a disk error throws. */
export function storageOptions(
  disk: Disk,
  limits = SMALL_LIMITS,
  overrides: StorageOverrides = {},
): StorageOptions {
  return {
    disk,
    logId: CLUSTER_ID,
    incarnation: INCARNATION,
    bootstrapRecord: BOOTSTRAP_RECORD,
    nowMs: 0,
    onFatal: ({ message }) => {
      throw new Error(`unexpected: ${message}`);
    },
    limits,
    ...overrides,
  };
}

/** Creates an empty log and hard state on `disk`, and throws if that fails. */
export function createTestStorage(disk: Disk, limits = SMALL_LIMITS): void {
  const result = createStorage(storageOptions(disk, limits));
  if (!result.ok) throw new Error(result.reason);
}

/** Opens the log and hard state on `disk`, and throws if that fails. */
export function openTestStorage(
  disk: Disk,
  limits = SMALL_LIMITS,
  overrides?: StorageOverrides,
): OpenedStorage {
  const storage = tryOpenTestStorage(disk, limits, overrides);
  if (!storage.ok)
    throw new Error(`${storage.problem}: ${storage.reason} (${storage.file} ${storage.offset})`);
  return storage;
}

/** Opens the log and hard state on `disk`, or returns the problem that prevents it. */
export function tryOpenTestStorage(
  disk: Disk,
  limits = SMALL_LIMITS,
  overrides?: StorageOverrides,
): OpenedStorage | StorageProblem {
  return openStorage(storageOptions(disk, limits, overrides));
}

/** The optional header fields of a new record. The default is the next append of `CLIENT_ID`. */
export interface RecordOptions {
  readonly kind?: RecordKind;
  readonly clientId?: string;
  readonly sequence?: number;
  readonly timeMs?: number;
}

/** Encodes a record that continues `log`, without appending it. */
export function nextRecord(
  log: DiskLog,
  term: number,
  payloads: readonly Uint8Array[],
  options: RecordOptions = {},
): Uint8Array {
  const kind = options.kind ?? RECORD_KIND.client;
  const clientId = options.clientId ?? (kind === RECORD_KIND.client ? CLIENT_ID : NO_CLIENT);
  const firstSequence =
    options.sequence ?? (log.state.sessions.get(clientId)?.lastSequence ?? 0) + 1;
  const header = {
    firstIndex: log.lastIndex + 1,
    term,
    kind,
    timeMs: options.timeMs ?? 1_000,
    clientId,
    firstSequence,
  };
  return encodeRecord(header, encodePayloads(payloads), log.lastChecksum);
}

/** Appends one record that contains the given texts as entries, and returns the record. */
export function appendText(
  log: DiskLog,
  term: number,
  entries: readonly string[],
  options: RecordOptions = {},
): Uint8Array {
  const record = nextRecord(
    log,
    term,
    entries.map((text) => new TextEncoder().encode(text)),
    options,
  );
  log.append(record);
  return record;
}

/** An open log and hard state, with the fake disk that stores them. */
export interface LogFixture extends OpenedStorage {
  readonly disk: FakeDisk;
}

/** Creates an empty log on a new fake disk, and opens it. */
export function createLogFixture(limits = SMALL_LIMITS, overrides?: StorageOverrides): LogFixture {
  const disk = new FakeDisk();
  createTestStorage(disk, limits);
  return { ...openTestStorage(disk, limits, overrides), disk };
}

/** Creates an empty, open log on a new fake disk that also has the identity file of node 1. */
export function createMemberLogFixture(): LogFixture {
  const storage = createLogFixture();
  writeIdentity(storage.disk, MEMBER_IDENTITY);
  return storage;
}

/** Appends text entries as one record, waits until the record is durable, and returns it. */
export async function appendAndFlush(...args: Parameters<typeof appendText>): Promise<Uint8Array> {
  const record = appendText(...args);
  await flushAll(args[0]);
  return record;
}

/**
 * Starts to flush the log, and calls `done` with `id` when the flush completes.
 *
 * @returns False if no flush was started.
 */
export function startFlush(log: DiskLog, done: (id: number) => void = () => {}, id = 1): boolean {
  return log.flush(() => id, done);
}

/** Flushes the log until all of its entries are durable. */
export async function flushAll(log: DiskLog): Promise<void> {
  while (log.isFlushing || log.unflushedBytes > 0)
    await new Promise<void>((resolve) => {
      if (!startFlush(log, () => resolve())) setTimeout(resolve, 1);
    });
}

/** A limit that exceeds the number of steps needed to seek through the largest segment. */
const MAX_SEEK_STEPS = 10_000;

/**
 * Reads from the log, and ticks it until any background seek for the entry has finished.
 *
 * @returns Null if the entry does not exist or is corrupt.
 */
export function readWithSeek(log: DiskLog, index: number, maxBytes = 1): LogRead | null {
  let read = log.read(index, maxBytes);
  for (let step = 1; read === null && log.isReadPending(index); step += 1) {
    if (step > MAX_SEEK_STEPS)
      throw new Error(`entry ${index} is still not found after ${MAX_SEEK_STEPS} steps`);
    log.tick(step);
    log.releaseReadBuffers();
    read = log.read(index, maxBytes);
  }
  return read;
}

/**
 * Passes records to the log's repair as if another member had sent them.
 *
 * @returns True if the records repaired a corrupt range.
 */
export async function offerRepair(log: DiskLog, records: Uint8Array): Promise<boolean> {
  const repaired: boolean[] = [];
  log.repair.handleData(records, () => repaired.push(true));
  // The repair rewrites the segment, one step per tick.
  for (let step = 0; step < 50 && repaired.length === 0; step += 1) {
    log.tick(0);
    await drainMicrotasks();
  }
  return repaired.length > 0;
}

/** Yields the header and bytes of each record in `page`. */
export function* recordsIn(
  page: Uint8Array,
): Generator<{ header: RecordHeader; bytes: Uint8Array }> {
  for (let offset = 0; offset < page.length;) {
    const header = readRecordHeader(page, offset);
    if (typeof header === "string") throw new Error(header);
    const end = offset + header.bytes;
    yield { header, bytes: page.subarray(offset, end) };
    offset = end;
  }
}

/** Returns the payloads of all entries in `page` as text. */
export function textsIn(page: Uint8Array): readonly string[] {
  const payloads = [...recordsIn(page)].flatMap(({ bytes }) => payloadsOf(bytes, 0) ?? []);
  return payloads.map((payload) => new TextDecoder().decode(payload));
}

/** Returns the text of every entry, oldest first. Stops at the first unreadable entry. */
export function readTexts(log: DiskLog): string[] {
  const entries: string[] = [];
  for (let index = log.baseIndex + 1; index <= log.lastIndex;) {
    const read = readWithSeek(log, index, 3_000);
    if (read === null) break;
    entries.push(...textsIn(read.bytes));
    index = read.lastIndex + 1;
  }
  return entries;
}

/** Returns a disk with a cleanly closed log that has one batch for each entry. */
export async function createClosedLog(
  entries: readonly string[],
  limits = SMALL_LIMITS,
): Promise<FakeDisk> {
  const { disk, log, hardStateFile } = createLogFixture(limits);
  for (const text of entries) await appendAndFlush(log, 1, [text]);
  log.close();
  hardStateFile.close();
  return disk;
}

/** Returns the entire contents of a file. */
export function contentsOf(disk: Disk, name: string): Buffer {
  const file = disk.open(name, false);
  const bytes = Buffer.from(file.readSync(0, file.size()));
  file.close();
  return bytes;
}

/**
 * Finds `records` in the segment files and flips one bit in the first record.
 *
 * @throws If no segment contains the records.
 */
export function corruptRecord(disk: FakeDisk, records: Uint8Array): void {
  for (const name of disk.list().filter((file) => file.endsWith(".log"))) {
    const offset = contentsOf(disk, name).indexOf(records);
    if (offset >= 0) return disk.flipBit(name, (offset + 90) * 8);
  }
  throw new Error("the records are not on the disk");
}

/**
 * Returns the names of the segments that exceed their preallocated size. No segment may do so,
 * because the additional space would not be available on a full disk.
 */
export function oversizedSegments(disk: FakeDisk): readonly string[] {
  return disk.list().filter((name) => {
    if (parseSegmentName(name) === null) return false;
    const file = disk.open(name, false);
    const [bytes, segmentBytes] = [file.size(), readU64(file.readSync(0, 24), 16)];
    file.close();
    return segmentBytes > 0 && bytes > segmentBytes;
  });
}

/** Returns the names of the files that are still open, except for the hard state file. */
export function unclosedFiles(disk: FakeDisk): readonly string[] {
  return [...disk.openFiles].map(({ path }) => path).filter((path) => path !== HARD_STATE_FILE);
}

/** Returns a view of `disk` in which `overridesFor` replaces methods of each opened file. */
export function withFileOverrides(
  disk: Disk,
  overridesFor: (file: DiskFile) => Partial<DiskFile>,
): Disk {
  const open = (path: string, create: boolean): DiskFile => {
    const file = disk.open(path, create);
    return Object.assign(Object.create(file) as DiskFile, overridesFor(file));
  };
  return Object.assign(Object.create(disk) as Disk, { open });
}

/** Wraps a disk to count the bytes that are read and the files that are open. */
export class CountingDisk {
  /** The view of the disk whose use is counted. */
  readonly disk: Disk;
  readBytes = 0;
  openFiles = 0;
  maxOpenFiles = 0;

  constructor(disk: FakeDisk) {
    this.disk = withFileOverrides(disk, (file) => {
      this.openFiles += 1;
      this.maxOpenFiles = Math.max(this.maxOpenFiles, this.openFiles);
      const readSync: DiskFile["readSync"] = (position, length, into) => {
        const bytes = file.readSync(position, length, into);
        this.readBytes += bytes.length;
        return bytes;
      };
      let isOpen = true;
      const close = (): void => {
        if (isOpen) this.openFiles -= 1;
        isOpen = false;
      };
      return { readSync, close };
    });
  }
}

/** Waits until all queued microtasks, such as the operations of a `FakeDisk`, have run. */
export async function drainMicrotasks(): Promise<void> {
  await new Promise<void>((resolve) => setTimeout(resolve, 0));
}

/**
 * Returns a disk with a log of two entries, of which the second became corrupt after it was synced.
 * `intactRecord` is the original record of the second entry.
 */
export async function createCorruptLog(): Promise<{
  readonly disk: FakeDisk;
  readonly intactRecord: Uint8Array;
}> {
  const { disk, log } = createLogFixture();
  await appendAndFlush(log, 1, ["one"]);
  const intactRecord = await appendAndFlush(log, 1, ["x".repeat(200)]);
  log.close();
  corruptRecord(disk, intactRecord);
  return { disk, intactRecord };
}
