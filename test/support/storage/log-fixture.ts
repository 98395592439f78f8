/** What the storage tests share: small segments, one cluster, and short words for appending and
 *  reading. */

import type { Disk, DiskFile } from "../../../src/os/disk.ts";
import { readU64 } from "../../../src/protocol/bytes.ts";
import {
  encodePayloads,
  encodeRecord,
  NO_CLIENT,
  payloadsOf,
  readRecordHeader,
  RECORD_KIND,
  type RecordHeader,
  type RecordKind,
} from "../../../src/protocol/record.ts";
import { clusterIdOf } from "../../../src/storage/directory/cluster-id.ts";
import { HARD_STATE_FILE } from "../../../src/storage/directory/hard-state.ts";
import { writeIdentity } from "../../../src/storage/directory/identity.ts";
import { parseSegmentName } from "../../../src/storage/log/file-names.ts";
import type { LogStore } from "../../../src/storage/log/store.ts";
import {
  createStore,
  type OpenedStore,
  openStore,
  type StoreOptions,
  type StoreProblem,
} from "../../../src/storage/open.ts";
import type { LogLimits, LogRead } from "../../../src/storage/types.ts";
import { FakeDisk } from "./fake-disk.ts";

export const INCARNATION = "11111111111111111111111111111111";
export const CLIENT_ID = "c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1";

export const BOOTSTRAP_RECORD = {
  cluster: "raft",
  initialMembers: [1, 2, 3].map((id) => ({ id, incarnation: String(id).repeat(32) })),
  predecessor: null,
};

export const CLUSTER_ID = clusterIdOf(BOOTSTRAP_RECORD);

/** Of a node that was started once, for whichever cluster and id. */
export const FRESH_IDENTITY = {
  incarnation: INCARNATION,
  logIncarnation: INCARNATION,
  bootCount: 1,
  bootstrapRecord: null,
  createdAtMs: null,
  member: false,
  successors: [],
  successorMembers: undefined,
  addresses: {},
  port: null,
  lastUsedMs: 0,
};

/** What a founding adds to an identity. */
export const BOOTSTRAPPED_FIELDS = {
  bootstrapRecord: BOOTSTRAP_RECORD,
  createdAtMs: 1,
  member: true,
};

/** The identity of node 1 of that cluster. */
export const MEMBER_IDENTITY = {
  ...FRESH_IDENTITY,
  ...BOOTSTRAPPED_FIELDS,
  cluster: "raft",
  id: 1,
};

export const SMALL_LIMITS: LogLimits = {
  minSegmentBytes: 16_384,
  maxSegmentBytes: 65_536,
  maxCacheBytes: 4_096,
  cachePageBytes: 2_048,
  maxSessions: 8,
};

type StoreOverrides = Partial<StoreOptions>;

export function storeOptions(
  disk: Disk,
  limits = SMALL_LIMITS,
  overrides: StoreOverrides = {},
): StoreOptions {
  return {
    disk,
    clusterId: CLUSTER_ID,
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

export function createTestStore(disk: Disk, limits = SMALL_LIMITS): void {
  const result = createStore(storeOptions(disk, limits));
  if (!result.ok) throw new Error(result.reason);
}

/** Opens what must open. */
export function openTestStore(
  disk: Disk,
  limits = SMALL_LIMITS,
  overrides?: StoreOverrides,
): OpenedStore {
  const store = tryOpenTestStore(disk, limits, overrides);
  if (!store.ok)
    throw new Error(`${store.problem}: ${store.reason} (${store.file} ${store.offset})`);
  return store;
}

export function tryOpenTestStore(
  disk: Disk,
  limits = SMALL_LIMITS,
  overrides?: StoreOverrides,
): OpenedStore | StoreProblem {
  return openStore(storeOptions(disk, limits, overrides));
}

export interface RecordOptions {
  readonly kind?: RecordKind;
  readonly clientId?: string;
  readonly sequence?: number;
  readonly timeMs?: number;
}

/** Makes the record that follows the log's end. */
export function nextRecord(
  log: LogStore,
  term: number,
  payloads: readonly Uint8Array[],
  options: RecordOptions = {},
): Uint8Array {
  const kind = options.kind ?? RECORD_KIND.user;
  const clientId = options.clientId ?? (kind === RECORD_KIND.user ? CLIENT_ID : NO_CLIENT);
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

export function appendText(
  log: LogStore,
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

/** A new log on a disk of its own. */
export function createLogFixture(
  limits = SMALL_LIMITS,
  overrides?: StoreOverrides,
): OpenedStore & { readonly disk: FakeDisk } {
  const disk = new FakeDisk();
  createTestStore(disk, limits);
  return { ...openTestStore(disk, limits, overrides), disk };
}

/** The same, on a disk that has the identity `MEMBER_IDENTITY`. */
export function createMemberLogFixture(): ReturnType<typeof createLogFixture> {
  const store = createLogFixture();
  writeIdentity(store.disk, MEMBER_IDENTITY);
  return store;
}

/** Appends, and waits until that is durable. */
export async function appendAndFlush(...args: Parameters<typeof appendText>): Promise<Uint8Array> {
  const record = appendText(...args);
  await flushAll(args[0]);
  return record;
}

/** Begins to write what is not durable yet; `done` is told `id`. False: nothing is begun. */
export function startFlush(log: LogStore, done: (id: number) => void = () => {}, id = 1): boolean {
  return log.flush(() => id, done);
}

/** Flushes until nothing is pending. */
export async function flushAll(log: LogStore): Promise<void> {
  while (log.isFlushing || log.unflushedBytes > 0)
    await new Promise<void>((resolve) => {
      if (!startFlush(log, () => resolve())) setTimeout(resolve, 1);
    });
}

/** More steps than the largest segment has. */
const MAX_SEEK_STEPS = 10_000;

/** What `read` gives once the log has looked for it, a step a turn. */
export function readWithSeek(log: LogStore, index: number, maxBytes = 1): LogRead | null {
  let read = log.read(index, maxBytes);
  for (let step = 1; read === null && log.isReadPending(index); step += 1) {
    if (step > MAX_SEEK_STEPS) throw new Error(`entry ${index} is sought for ever`);
    log.tick(step);
    log.releaseReadBuffers();
    read = log.read(index, maxBytes);
  }
  return read;
}

/** Offers what another member sends; true when that healed a gap. */
export async function offerRepair(log: LogStore, records: Uint8Array): Promise<boolean> {
  const repaired: boolean[] = [];
  log.repair.handleData(records, () => repaired.push(true));
  // The segment is written anew, a step a turn.
  for (let step = 0; step < 50 && repaired.length === 0; step += 1) {
    log.tick(0);
    await drainMicrotasks();
  }
  return repaired.length > 0;
}

/** The records of a page. */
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

export function textsIn(page: Uint8Array): readonly string[] {
  const payloads = [...recordsIn(page)].flatMap(({ bytes }) => payloadsOf(bytes, 0) ?? []);
  return payloads.map((payload) => new TextDecoder().decode(payload));
}

/** Every entry's text, oldest first; stops at what cannot be read. */
export function readTexts(log: LogStore): string[] {
  const entries: string[] = [];
  for (let index = log.baseIndex + 1; index <= log.lastIndex;) {
    const read = readWithSeek(log, index, 3_000);
    if (read === null) break;
    entries.push(...textsIn(read.bytes));
    index = read.lastIndex + 1;
  }
  return entries;
}

/** A stopped log with one batch for each entry. */
export async function createClosedLog(
  entries: readonly string[],
  limits = SMALL_LIMITS,
): Promise<FakeDisk> {
  const { disk, log, hardStateStore } = createLogFixture(limits);
  for (const text of entries) await appendAndFlush(log, 1, [text]);
  log.close();
  hardStateStore.close();
  return disk;
}

export function contentsOf(disk: Disk, name: string): Buffer {
  const file = disk.open(name, false);
  const bytes = Buffer.from(file.readSync(0, file.size()));
  file.close();
  return bytes;
}

/** Damages the first of these records, wherever the disk has them. */
export function corruptRecord(disk: FakeDisk, records: Uint8Array): void {
  for (const name of disk.list().filter((file) => file.endsWith(".log"))) {
    const offset = contentsOf(disk, name).indexOf(records);
    if (offset >= 0) return disk.flipBit(name, (offset + 90) * 8);
  }
  throw new Error("the records are not on the disk");
}

/** Segments that are longer than the room that was prepared for them: on a full disk there is none
 *  behind it. */
export function oversizedSegments(disk: FakeDisk): readonly string[] {
  return disk.list().filter((name) => {
    if (parseSegmentName(name) === null) return false;
    const file = disk.open(name, false);
    const [bytes, segmentBytes] = [file.size(), readU64(file.readSync(0, 24), 16)];
    file.close();
    return segmentBytes > 0 && bytes > segmentBytes;
  });
}

/** Files that nobody closed, but for that of the hard state. */
export function unclosedFiles(disk: FakeDisk): readonly string[] {
  return [...disk.openFiles].map(({ path }) => path).filter((path) => path !== HARD_STATE_FILE);
}

/** The same disk, whose files do some things otherwise. */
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

/** Counts what is read, and how many files are open. */
export class CountingDisk {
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

/** Lets every microtask of the memory disk run. */
export async function drainMicrotasks(): Promise<void> {
  await new Promise<void>((resolve) => setTimeout(resolve, 0));
}

/** A log of "one" and a record that has rotted since it was synced; `intactRecord`: that record's
 *  bytes. */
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
