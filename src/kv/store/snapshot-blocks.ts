/** Divides the bytes of a snapshot into blocks with checksums. README.md describes the format. */

import { assert } from "../../base/assert.ts";
import { crc32 } from "../../formats/bytes.ts";

/** The number of the only format that this release writes and reads. */
const FORMAT = 4;
/** The limit on the content of a block, in bytes. It bounds the memory for a corrupt length. */
const MAX_CONTENT_BYTES = 64 << 20;

// The offsets of the fields that precede the content of a block. The format is at offset 0.
const KIND = 1;
const LENGTH = 2;
const CHECKSUM = 6;
const PREFIX_BYTES = 10;

/** The kinds of blocks. The position of each is its code. */
const KINDS = ["header", "leases", "records", "import", "end"] as const;

/** A part of a snapshot that can be checked and loaded without the later ones. */
export type SnapshotBlock = readonly [kind: (typeof KINDS)[number], content: Uint8Array];

/** A snapshot is truncated, corrupt or in another format. The message is the reason. */
export class InvalidSnapshotError extends Error {
  override readonly name = "InvalidSnapshotError";
}

/** Yields the bytes of some blocks. It does not copy their content. */
export function* writeBlocks(blocks: Iterable<SnapshotBlock>): Generator<Uint8Array> {
  let checksum = 0;
  for (const [kind, content] of blocks) {
    assert(content.length <= MAX_CONTENT_BYTES, "a block of a snapshot is too large to be loaded");
    const prefix = new Uint8Array(PREFIX_BYTES);
    const fields = new DataView(prefix.buffer);
    prefix[0] = FORMAT;
    prefix[KIND] = KINDS.indexOf(kind);
    fields.setUint32(LENGTH, content.length, true);
    checksum = checksumOf(prefix, content, checksum);
    fields.setUint32(CHECKSUM, checksum, true);
    yield prefix;
    if (content.length > 0) yield content;
  }
}

/** Finds the blocks in the bytes of `writeBlocks`, wherever those bytes are cut. */
export class BlockReader {
  readonly #prefix = new Uint8Array(PREFIX_BYTES);
  readonly #fields = new DataView(this.#prefix.buffer);
  /** The array that the next bytes belong to: the prefix, or the content that follows it. */
  #target = this.#prefix;
  #filledBytes = 0;
  #checksum = 0;

  /** True if the bytes so far end inside a block. */
  get isInsideBlock(): boolean {
    return this.#filledBytes > 0 || this.#target !== this.#prefix;
  }

  /**
   * Yields the blocks that `bytes` completes. Each has passed its checksum, and has its own memory.
   *
   * @throws {InvalidSnapshotError} If a block is corrupt or in another format.
   */
  *read(bytes: Uint8Array): Generator<SnapshotBlock> {
    for (let offset = 0; ;) {
      const target = this.#target;
      const count = Math.min(target.length - this.#filledBytes, bytes.length - offset);
      target.set(bytes.subarray(offset, offset + count), this.#filledBytes);
      offset += count;
      this.#filledBytes += count;
      if (this.#filledBytes < target.length) return;
      this.#filledBytes = 0;
      this.#target = target === this.#prefix ? this.#allocateContent() : this.#prefix;
      if (target !== this.#prefix) yield this.#check(target);
    }
  }

  #allocateContent(): Uint8Array<ArrayBuffer> {
    if (this.#prefix[0] !== FORMAT) throw new InvalidSnapshotError("its format is unknown");
    const length = this.#fields.getUint32(LENGTH, true);
    if (length > MAX_CONTENT_BYTES) throw new InvalidSnapshotError("a block is too long");
    return new Uint8Array(length);
  }

  #check(content: Uint8Array): SnapshotBlock {
    this.#checksum = checksumOf(this.#prefix, content, this.#checksum);
    if (this.#checksum !== this.#fields.getUint32(CHECKSUM, true))
      throw new InvalidSnapshotError("its checksum is wrong");
    const kind = KINDS[this.#prefix[KIND]!];
    if (kind === undefined) throw new InvalidSnapshotError("a block has an unknown kind");
    return [kind, content];
  }
}

/** Continues the checksum of the earlier blocks, so that a missing or misplaced block shows. */
function checksumOf(prefix: Uint8Array, content: Uint8Array, previous: number): number {
  const checksum = crc32(prefix.subarray(0, CHECKSUM), previous);
  return content.length === 0 ? checksum : crc32(content, checksum);
}
