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
import { MemoryDisk } from "./fake-disk.ts";

export const INCARNATION = "11111111111111111111111111111111";
export const CLIENT = "c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1";

export const FOUNDING = {
  cluster: "raft",
  initialMembers: [1, 2, 3].map((id) => ({ id, incarnation: String(id).repeat(32) })),
  predecessor: null,
};

export const CLUSTER_ID = clusterIdOf(FOUNDING);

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
export const FOUNDED = { bootstrapRecord: FOUNDING, createdAtMs: 1, member: true };

/** The identity of node 1 of that cluster. */
export const MEMBER = { ...FRESH_IDENTITY, ...FOUNDED, cluster: "raft", id: 1 };

export const SMALL: LogLimits = {
  minSegmentBytes: 16_384,
  maxSegmentBytes: 65_536,
  maxCacheBytes: 4_096,
  cachePageBytes: 2_048,
  maxSessions: 8,
};

type More = Partial<StoreOptions>;

export function options(disk: Disk, limits = SMALL, more: More = {}): StoreOptions {
  return {
    disk,
    clusterId: CLUSTER_ID,
    incarnation: INCARNATION,
    bootstrapRecord: FOUNDING,
    nowMs: 0,
    onFatal: ({ message }) => {
      throw new Error(`unexpected: ${message}`);
    },
    limits,
    ...more,
  };
}

export function create(disk: Disk, limits = SMALL): void {
  const made = createStore(options(disk, limits));
  if (!made.ok) throw new Error(made.reason);
}

/** Opens what must open. */
export function open(disk: Disk, limits = SMALL, more?: More): OpenedStore {
  const store = tryOpen(disk, limits, more);
  if (!store.ok)
    throw new Error(`${store.problem}: ${store.reason} (${store.file} ${store.offset})`);
  return store;
}

export function tryOpen(disk: Disk, limits = SMALL, more?: More): OpenedStore | StoreProblem {
  return openStore(options(disk, limits, more));
}

export interface RecordParts {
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
  parts: RecordParts = {},
): Uint8Array {
  const kind = parts.kind ?? RECORD_KIND.user;
  const clientId = parts.clientId ?? (kind === RECORD_KIND.user ? CLIENT : NO_CLIENT);
  const firstSequence = parts.sequence ?? (log.state.sessions.get(clientId)?.lastSequence ?? 0) + 1;
  const head = {
    firstIndex: log.lastIndex + 1,
    term,
    kind,
    timeMs: parts.timeMs ?? 1_000,
    clientId,
    firstSequence,
  };
  return encodeRecord(head, encodePayloads(payloads), log.lastChecksum);
}

export function appendText(
  log: LogStore,
  term: number,
  entries: readonly string[],
  parts: RecordParts = {},
): Uint8Array {
  const record = nextRecord(
    log,
    term,
    entries.map((text) => new TextEncoder().encode(text)),
    parts,
  );
  log.append(record);
  return record;
}

/** A new log on a disk of its own. */
export function begun(limits = SMALL, more?: More): OpenedStore & { readonly disk: MemoryDisk } {
  const disk = new MemoryDisk();
  create(disk, limits);
  return { ...open(disk, limits, more), disk };
}

/** The same, on a disk that has the identity `MEMBER`. */
export function begunAsMember(): ReturnType<typeof begun> {
  const store = begun();
  writeIdentity(store.disk, MEMBER);
  return store;
}

/** Appends, and waits until that is durable. */
export async function written(...what: Parameters<typeof appendText>): Promise<Uint8Array> {
  const record = appendText(...what);
  await flushed(what[0]);
  return record;
}

/** Begins to write what is not durable yet; `done` is told `id`. False: nothing is begun. */
export function flush(log: LogStore, done: (id: number) => void = () => {}, id = 1): boolean {
  return log.flush(() => id, done);
}

/** Flushes until nothing is pending. */
export async function flushed(log: LogStore): Promise<void> {
  while (log.isFlushing || log.unflushedBytes > 0)
    await new Promise<void>((resolve) => {
      if (!flush(log, () => resolve())) setTimeout(resolve, 1);
    });
}

/** More steps than the largest segment has. */
const TURNS_MAX = 10_000;

/** What `read` gives once the log has looked for it, a step a turn. */
export function found(log: LogStore, index: number, bytesMax = 1): LogRead | null {
  let read = log.read(index, bytesMax);
  for (let turn = 1; read === null && log.isReadPending(index); turn += 1) {
    if (turn > TURNS_MAX) throw new Error(`entry ${index} is sought for ever`);
    log.tick(turn);
    log.releaseReadBuffers();
    read = log.read(index, bytesMax);
  }
  return read;
}

/** Offers what another member sends; true when that healed a gap. */
export async function heal(log: LogStore, records: Uint8Array): Promise<boolean> {
  const healed: boolean[] = [];
  log.repair.handleData(records, () => healed.push(true));
  // The segment is written anew, a step a turn.
  for (let turn = 0; turn < 50 && healed.length === 0; turn += 1) {
    log.tick(0);
    await settled();
  }
  return healed.length > 0;
}

/** The records of a page. */
export function* recordsIn(page: Uint8Array): Generator<{ head: RecordHeader; bytes: Uint8Array }> {
  for (let offset = 0; offset < page.length;) {
    const head = readRecordHeader(page, offset);
    if (typeof head === "string") throw new Error(head);
    const end = offset + head.bytes;
    yield { head, bytes: page.subarray(offset, end) };
    offset = end;
  }
}

export function textsIn(page: Uint8Array): readonly string[] {
  const payloads = [...recordsIn(page)].flatMap(({ bytes }) => payloadsOf(bytes, 0) ?? []);
  return payloads.map((payload) => new TextDecoder().decode(payload));
}

/** Every entry's text, oldest first; stops at what cannot be read. */
export function texts(log: LogStore): string[] {
  const entries: string[] = [];
  for (let index = log.baseIndex + 1; index <= log.lastIndex;) {
    const read = found(log, index, 3_000);
    if (read === null) break;
    entries.push(...textsIn(read.bytes));
    index = read.lastIndex + 1;
  }
  return entries;
}

/** A stopped log with one batch for each entry. */
export async function sealedLog(entries: readonly string[], limits = SMALL): Promise<MemoryDisk> {
  const { disk, log, hardStateStore: hardStates } = begun(limits);
  for (const text of entries) await written(log, 1, [text]);
  log.close();
  hardStates.close();
  return disk;
}

export function contentsOf(disk: Disk, name: string): Buffer {
  const file = disk.open(name, false);
  const bytes = Buffer.from(file.readSync(0, file.size()));
  file.close();
  return bytes;
}

/** Damages the first of these records, wherever the disk has them. */
export function flipInside(disk: MemoryDisk, records: Uint8Array): void {
  for (const name of disk.list().filter((file) => file.endsWith(".log"))) {
    const at = contentsOf(disk, name).indexOf(records);
    if (at >= 0) return disk.flipBit(name, (at + 90) * 8);
  }
  throw new Error("the records are not on the disk");
}

/** Segments that are longer than the room that was prepared for them: on a full disk there is none
 *  behind it. */
export function overfull(disk: MemoryDisk): readonly string[] {
  return disk.list().filter((name) => {
    if (parseSegmentName(name) === null) return false;
    const file = disk.open(name, false);
    const [bytes, segmentBytes] = [file.size(), readU64(file.readSync(0, 24), 16)];
    file.close();
    return segmentBytes > 0 && bytes > segmentBytes;
  });
}

/** Files that nobody closed, but for that of the hard state. */
export function leftOpen(disk: MemoryDisk): readonly string[] {
  return [...disk.openFiles].map(({ path }) => path).filter((path) => path !== HARD_STATE_FILE);
}

/** The same disk, whose files do some things otherwise. */
export function altered(disk: Disk, change: (file: DiskFile) => Partial<DiskFile>): Disk {
  const open = (path: string, create: boolean): DiskFile => {
    const file = disk.open(path, create);
    return Object.assign(Object.create(file) as DiskFile, change(file));
  };
  return Object.assign(Object.create(disk) as Disk, { open });
}

/** Counts what is read, and how many files are open. */
export class CountedDisk {
  readonly disk: Disk;
  readBytes = 0;
  openFiles = 0;
  openFilesMax = 0;

  constructor(disk: MemoryDisk) {
    this.disk = altered(disk, (file) => {
      this.openFiles += 1;
      this.openFilesMax = Math.max(this.openFilesMax, this.openFiles);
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
export async function settled(): Promise<void> {
  await new Promise<void>((resolve) => setTimeout(resolve, 0));
}

/** A log of "one" and a record that has rotted since it was synced; `right`: that record's
 *  bytes. */
export async function rottenLog(): Promise<{
  readonly disk: MemoryDisk;
  readonly right: Uint8Array;
}> {
  const { disk, log } = begun();
  await written(log, 1, ["one"]);
  const right = await written(log, 1, ["x".repeat(200)]);
  log.close();
  flipInside(disk, right);
  return { disk, right };
}
