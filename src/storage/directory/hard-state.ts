/** What is durable beside the log before this node votes: term and vote, in two slots of their own
 *  4-KiB blocks, and how far a damaged log reached.
 *
 *      0 magic 4             4 crc 4     8 counter 8         16 term 8
 *     24 voted 2 (0 or 1)   26 id 2     28 incarnation 16   44 boot id 16
 *
 *  The crc covers everything behind it. A change is synced to one slot before anything depends on
 *  it, and to the other before the next change: at rest both are equal, so either alone may rot. */

import { assert } from "../../base/assert.ts";
import { readId, writeId } from "../../base/ids.ts";
import { type Disk, type DiskError, type DiskFile, toDiskError } from "../../os/disk.ts";
import {
  crc32,
  readU16,
  readU32,
  readU64,
  writeU16,
  writeU32,
  writeU64,
} from "../../protocol/bytes.ts";
import type { HardState } from "../../raft/types.ts";
import { replaceFile } from "./replace-file.ts";

export const HARD_STATE_FILE = "hardstate";

/** What is said when one slot rotted, or a write of it was cut off. */
export const ONE_INVALID_SLOT_REASON =
  "one of the two copies of the term and vote is invalid, but the other is intact";
/** The reason to report if the file is missing or neither slot is valid. */
export const NO_VALID_SLOT_REASON = "the stored term and vote are missing or unreadable";

const BLOCK_BYTES = 4_096;
const SLOT_BYTES = 60;
const MAGIC = 0x52464853; // RFHS

export interface Slot {
  /** Where it lies in the file. */
  readonly offset: number;
  /** Rises with every change. */
  readonly counter: number;
  readonly hardState: HardState;
}

/** The hard state of an open directory. */
export class HardStateStore {
  /** The last one given to `write`, durable or not. */
  current: HardState;
  private readonly file: DiskFile;
  private readonly onFatal: (error: DiskError) => void;
  private counter: number;
  private busy = false;
  private waiting: { readonly hardState: HardState; readonly done: () => void } | null = null;
  private stopped = false;

  constructor(
    file: DiskFile,
    current: HardState,
    counter: number,
    onFatal: (error: DiskError) => void,
  ) {
    this.file = file;
    this.current = current;
    this.counter = counter;
    this.onFatal = onFatal;
  }

  /** Makes a change durable, then calls `done`. At most one at a time: not before `done` of the one
   *  before. */
  write(hardState: HardState, done: () => void): void {
    assert(this.waiting === null, "another write of the term and vote is in progress");
    assert(
      hardState.term >= this.current.term,
      `the term cannot decrease from ${this.current.term} to ${hardState.term}`,
    );
    this.current = hardState;
    if (this.busy) this.waiting = { hardState, done };
    else this.startWrite(hardState, done);
  }

  /** Rewrites any slot that no longer holds the current state. An intact slot is not touched, so a
   *  crash during the repair loses nothing. Does nothing while a change is being written. */
  scrub(): void {
    if (this.busy || this.stopped) return;
    const bytes = encodeSlot(this.counter, this.current);
    try {
      for (const offset of [0, BLOCK_BYTES]) {
        if (Buffer.compare(this.file.readSync(offset, SLOT_BYTES), bytes) === 0) continue;
        this.file.writeSync(offset, bytes);
        this.file.fsyncSync();
      }
    } catch (thrown) {
      this.fail(toDiskError(thrown, HARD_STATE_FILE));
    }
  }

  close(): void {
    this.stopped = true;
    this.file.close();
  }

  private startWrite(hardState: HardState, done: () => void): void {
    this.busy = true;
    this.counter += 1;
    const bytes = encodeSlot(this.counter, hardState);
    this.writeSlot(0, bytes, () => {
      this.writeSlot(1, bytes, () => {
        this.busy = false;
        const next = this.waiting;
        this.waiting = null;
        if (next !== null) this.startWrite(next.hardState, next.done);
      });
      done();
    });
  }

  private writeSlot(slot: number, bytes: Uint8Array, done: () => void): void {
    try {
      this.file.writeSync(slot * BLOCK_BYTES, bytes);
    } catch (thrown) {
      this.fail(toDiskError(thrown, HARD_STATE_FILE));
      return;
    }
    this.file.fsyncAsync((error) => {
      if (error === null) done();
      else this.fail(error);
    });
  }

  private fail(error: DiskError): void {
    if (this.stopped) return;
    this.stopped = true;
    this.onFatal(error);
  }
}

/** Makes both slots of a new directory, synced. Throws DiskError. */
export function createHardState(disk: Disk, hardState: HardState): void {
  const bytes = new Uint8Array(2 * BLOCK_BYTES);
  for (const offset of [0, BLOCK_BYTES]) bytes.set(encodeSlot(1, hardState), offset);
  replaceFile(disk, HARD_STATE_FILE, () => bytes);
}

/** Opens the slots for writing, with the term raised to `minTerm`; both are rewritten and synced,
 *  because what was read may have been in the page cache only. Null when neither can be read: a
 *  wiped node. Throws DiskError. */
export function openHardState(
  disk: Disk,
  minTerm: number,
  onFatal: (error: DiskError) => void,
): HardStateStore | null {
  const [newest] = loadSlots(disk);
  if (newest === undefined) return null;
  const { hardState } = newest;
  const current = hardState.term >= minTerm ? hardState : { term: minTerm, votedFor: null };
  const counter = newest.counter + 1;
  const bytes = encodeSlot(counter, current);
  // The slot that is not the newest first: at every moment one of the two is whole.
  const file = disk.open(HARD_STATE_FILE, false);
  for (const offset of [BLOCK_BYTES - newest.offset, newest.offset]) {
    file.writeSync(offset, bytes);
    file.fsyncSync();
  }
  return new HardStateStore(file, current, counter, onFatal);
}

/** The slots that can be read, the newer first. One is enough; that it is only one is worth
 *  saying. */
export function loadSlots(disk: Disk): readonly Slot[] {
  if (!disk.exists(HARD_STATE_FILE)) return [];
  const file = disk.open(HARD_STATE_FILE, false);
  const bytes = file.readSync(0, 2 * BLOCK_BYTES);
  file.close();
  return decodeSlots(bytes);
}

/** The same of the bytes of a whole file. */
export function decodeSlots(bytes: Uint8Array): readonly Slot[] {
  return [0, BLOCK_BYTES]
    .flatMap((offset) => decodeSlot(bytes, offset) ?? [])
    .sort((a, b) => b.counter - a.counter);
}

function encodeSlot(counter: number, { term, votedFor: vote }: HardState): Uint8Array {
  const bytes = new Uint8Array(SLOT_BYTES);
  writeU32(bytes, 0, MAGIC);
  writeU64(bytes, 8, counter);
  writeU64(bytes, 16, term);
  writeU16(bytes, 24, vote === null ? 0 : 1);
  if (vote !== null) {
    writeU16(bytes, 26, vote.id);
    writeId(bytes, 28, vote.incarnation);
    writeId(bytes, 44, vote.bootId);
  }
  writeU32(bytes, 4, crc32(bytes.subarray(8), 0));
  return bytes;
}

function decodeSlot(file: Uint8Array, offset: number): Slot | null {
  const bytes = file.subarray(offset, offset + SLOT_BYTES);
  if (bytes.length < SLOT_BYTES || readU32(bytes, 0) !== MAGIC) return null;
  if (readU32(bytes, 4) !== crc32(bytes.subarray(8), 0)) return null;
  const counter = readU64(bytes, 8);
  const term = readU64(bytes, 16);
  if (!Number.isSafeInteger(counter) || !Number.isSafeInteger(term)) return null;
  const vote = {
    id: readU16(bytes, 26),
    incarnation: readId(bytes, 28),
    bootId: readId(bytes, 44),
  };
  const votedFor = readU16(bytes, 24) === 0 ? null : vote;
  return { offset, counter, hardState: { term, votedFor } };
}
