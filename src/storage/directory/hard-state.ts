/**
 * Stores the hard state, which is the current term and vote that a node must persist before it
 * responds to a request (Figure 2).
 *
 * The file has two slots with the same layout, each in its own 4 KiB block:
 *
 *     offset  size  content
 *          0     4  magic number "RFHS"
 *          4     4  CRC-32 of the rest of the slot
 *          8     8  write counter
 *         16     8  term
 *         24     2  1 if the node has voted in this term, otherwise 0
 *         26     2  node ID of the candidate
 *         28    16  incarnation of the candidate
 *         44    16  boot ID of the candidate
 *
 * A change is synced to the first slot before the node acts on it, and to the second slot before
 * the next change. The slots are equal between changes, so the corruption of one loses nothing.
 */

import { assert } from "../../base/assert.ts";
import { readId, writeId } from "../../base/ids.ts";
import { type Disk, type DiskError, type DiskFile, toDiskError } from "../../base/os/disk.ts";
import {
  crc32,
  readU16,
  readU32,
  readU64,
  writeU16,
  writeU32,
  writeU64,
} from "../../formats/bytes.ts";
import type { HardState } from "../../raft/types.ts";
import { replaceFile } from "./replace-file.ts";

/** The name of the file that stores the current term and vote. */
export const HARD_STATE_FILE = "hardstate";

/** The message to report if one of the two copies of the term and vote is corrupt or incomplete. */
export const ONE_INVALID_SLOT_REASON =
  "one of the two copies of the term and vote is invalid, but the other is intact";
/** The message to report if the file with the term and vote is missing or entirely corrupt. */
export const NO_VALID_SLOT_REASON = "the stored term and vote are missing or unreadable";

const BLOCK_BYTES = 4_096;
const SLOT_BYTES = 60;
const MAGIC = 0x52464853; // RFHS

/** One of the two stored copies of the term and vote. */
export interface Slot {
  /** The byte offset of this copy in the file. */
  readonly offset: number;
  /** A counter that increases with every change, so that the newer copy can be identified. */
  readonly counter: number;
  readonly hardState: HardState;
}

/** Persists the term and vote of a running node. */
export class HardStateFile {
  /** The term and vote that were last passed to `write`. They may not be durable yet. */
  current: HardState;
  /** The latest term and vote that are synced to disk. */
  durable: HardState;
  private readonly file: DiskFile;
  private readonly onFatal: (error: DiskError) => void;
  private counter: number;
  private isWriting = false;
  /** A change that is waiting until the previous change has reached the second slot. */
  private queuedWrite: { readonly hardState: HardState; readonly done: () => void } | null = null;
  private isStopped = false;

  constructor(
    file: DiskFile,
    current: HardState,
    counter: number,
    onFatal: (error: DiskError) => void,
  ) {
    this.file = file;
    this.current = current;
    this.durable = current;
    this.counter = counter;
    this.onFatal = onFatal;
  }

  /**
   * Makes a new term and vote durable, and then calls `done`. The caller must wait for `done`
   * before it writes again. If the disk fails, this method calls `onFatal` instead of `done`.
   */
  write(hardState: HardState, done: () => void): void {
    assert(this.queuedWrite === null, "another write of the term and vote is in progress");
    assert(
      hardState.term >= this.current.term,
      `the term cannot decrease from ${this.current.term} to ${hardState.term}`,
    );
    const { term, votedFor } = this.current;
    assert(
      hardState.term > term || votedFor === null || hardState.votedFor?.bootId === votedFor.bootId,
      `the vote in term ${term} cannot change (§5.2)`,
    );
    this.current = hardState;
    if (this.isWriting) this.queuedWrite = { hardState, done };
    else this.startWrite(hardState, done);
  }

  /**
   * Repairs a corrupt copy of the term and vote. The intact copy is not touched, so a crash during
   * the repair loses nothing. Does nothing while a change is being written.
   */
  scrub(): void {
    if (this.isWriting || this.isStopped) return;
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

  /** Closes the file. Callbacks of writes in flight are not called. */
  close(): void {
    this.isStopped = true;
    this.file.close();
  }

  private startWrite(hardState: HardState, done: () => void): void {
    this.isWriting = true;
    this.counter += 1;
    const bytes = encodeSlot(this.counter, hardState);
    this.writeSlot(0, bytes, () => {
      this.durable = hardState;
      this.writeSlot(1, bytes, () => {
        this.isWriting = false;
        const next = this.queuedWrite;
        this.queuedWrite = null;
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
    if (this.isStopped) return;
    this.isStopped = true;
    this.onFatal(error);
  }
}

/**
 * Durably creates the file with the term and vote in a new data directory.
 *
 * @throws {DiskFailure} If the file cannot be written.
 */
export function createHardState(disk: Disk, hardState: HardState): void {
  const bytes = new Uint8Array(2 * BLOCK_BYTES);
  for (const offset of [0, BLOCK_BYTES]) bytes.set(encodeSlot(1, hardState), offset);
  replaceFile(disk, HARD_STATE_FILE, () => bytes);
}

/**
 * Opens the stored term and vote for writing. Rewrites and syncs both copies, because the values
 * that were read may have existed only in the page cache.
 *
 * @param minTerm - If the stored term is lower, it is raised to this term, with no vote.
 * @returns Null if the file is missing or both copies are invalid.
 * @throws {DiskFailure} If the file cannot be read or written.
 */
export function openHardState(
  disk: Disk,
  minTerm: number,
  onFatal: (error: DiskError) => void,
): HardStateFile | null {
  const [newest] = loadSlots(disk);
  if (newest === undefined) return null;
  const { hardState } = newest;
  const current = hardState.term >= minTerm ? hardState : { term: minTerm, votedFor: null };
  const counter = newest.counter + 1;
  const bytes = encodeSlot(counter, current);
  // Overwrite the older slot first, so that one valid slot exists at every moment.
  const file = disk.open(HARD_STATE_FILE, false);
  for (const offset of [BLOCK_BYTES - newest.offset, newest.offset]) {
    file.writeSync(offset, bytes);
    file.fsyncSync();
  }
  return new HardStateFile(file, current, counter, onFatal);
}

/** Reads the valid copies of the term and vote from disk, newest first. There are zero to two. */
export function loadSlots(disk: Disk): readonly Slot[] {
  if (!disk.exists(HARD_STATE_FILE)) return [];
  const file = disk.open(HARD_STATE_FILE, false);
  const bytes = file.readSync(0, 2 * BLOCK_BYTES);
  file.close();
  return decodeSlots(bytes);
}

/** Decodes the valid copies of the term and vote from the file's content, newest first. */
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
