/** Reads the buckets of an untrusted bbolt file, one node at a time. */

import type { DiskFile } from "../../../base/os/disk.ts";
import {
  BBOLT_MAGIC,
  BBOLT_VERSION,
  BRANCH,
  BUCKET_BYTES,
  type BucketEntry,
  ELEMENT_BYTES,
  HEADER,
  LEAF,
  META,
  metaChecksum,
  PAGE_TYPE,
} from "./bbolt.ts";
import { corruptFileError, ImportError } from "./errors.ts";

const MIN_PAGE_BYTES = 512;
/** The limit on the size of a node. bbolt splits a node that has more than four large values. */
const MAX_NODE_BYTES = 128 << 20;
/** The limit on the height of a tree. Each branch has at least two children. */
const MAX_TREE_HEIGHT = 32;

/** A file that can be read at any position. */
export type ReadableFile = Pick<DiskFile, "size" | "readSync">;

/** Reports whether a file starts like a bbolt file. */
export function isBboltFile(file: ReadableFile): boolean {
  return (
    file.size() >= META.version && readExactly(file, META.magic, 4).readUInt32LE() === BBOLT_MAGIC
  );
}

/**
 * Reads `length` bytes into a new buffer.
 *
 * @throws {ImportError} If the file ends earlier.
 */
export function readExactly(file: ReadableFile, position: number, length: number): Buffer {
  const bytes = file.readSync(position, length);
  if (bytes.length < length) throw new ImportError("SNAPSHOT_CORRUPT", "the file is truncated");
  return Buffer.from(bytes.buffer, bytes.byteOffset, length);
}

/** A bbolt file. The constructor and all methods throw an `ImportError` if it is invalid. */
export class BboltReader {
  readonly #file: ReadableFile;
  readonly #pageBytes: number;
  readonly #pageCount: number;
  readonly #rootPageId: number;

  constructor(file: ReadableFile) {
    if (!isBboltFile(file))
      throw new ImportError(
        "NOT_A_SNAPSHOT",
        file.size() === 0
          ? "the file is empty"
          : "the file is not a list of keys, and not an etcd snapshot",
      );
    this.#file = file;
    const first = readMeta(file, 0);
    this.#pageBytes = first.readUInt32LE(META.pageBytes);
    const second = readMeta(file, this.#pageBytes);
    const isSecondNewer = readU64(second, META.transactionId) > readU64(first, META.transactionId);
    const meta = isSecondNewer ? second : first;
    this.#pageCount = readU64(meta, META.pageCount);
    this.#rootPageId = readU64(meta, META.rootPageId);
    const usedBytes = this.#pageCount * this.#pageBytes;
    if (file.size() < usedBytes)
      throw new ImportError(
        "SNAPSHOT_CORRUPT",
        `the file is truncated (it has ${file.size()} of at least ${usedBytes} bytes)`,
      );
  }

  /** Reports whether the file has a bucket with this name. */
  hasBucket(name: string): boolean {
    return this.#findBucket(name) !== null;
  }

  /** Returns the value of a key in a small bucket, or null if either of them does not exist. */
  get(bucketName: string, key: string): Buffer | null {
    return findValue(this.entries(bucketName), key);
  }

  /** Iterates over a bucket in key order. A bucket that does not exist has no entries. */
  *entries(bucketName: string): Generator<BucketEntry> {
    const bucket = this.#findBucket(bucketName);
    if (bucket === null) return;
    if (bucket.length < BUCKET_BYTES) throw corruptFileError("a bucket has no root");
    const rootPageId = readU64(bucket, 0);
    yield* entriesOf(rootPageId === 0 ? [bucket.subarray(BUCKET_BYTES)] : this.#leaves(rootPageId));
  }

  #findBucket(name: string): Buffer | null {
    return findValue(entriesOf(this.#leaves(this.#rootPageId)), name);
  }

  /**
   * Iterates over the leaves of a tree from left to right.
   *
   * @param visited - A flag for each page. No page is read twice, so a cycle cannot cause a loop.
   */
  *#leaves(
    pageId: number,
    visited = new Uint8Array(this.#pageCount),
    height = 1,
  ): Generator<Buffer> {
    if (height > MAX_TREE_HEIGHT) throw corruptFileError("a tree of pages is too deep");
    const node = this.#readNode(pageId, visited);
    if (node.readUInt16LE(HEADER.type) !== PAGE_TYPE.branch) return yield node;
    const children = elementOffsets(node).map((at) => readU64(node, at + BRANCH.childPageId));
    if (children.length === 0) throw corruptFileError(`page ${pageId} has no children`);
    for (const child of children) yield* this.#leaves(child, visited, height + 1);
  }

  #readNode(pageId: number, visited: Uint8Array): Buffer {
    if (pageId >= this.#pageCount) throw corruptFileError(`page ${pageId} does not exist`);
    const position = pageId * this.#pageBytes;
    const page = readExactly(this.#file, position, this.#pageBytes);
    const end = pageId + 1 + page.readUInt32LE(HEADER.overflow);
    const nodeBytes = (end - pageId) * this.#pageBytes;
    if (
      readU64(page, HEADER.pageId) !== pageId ||
      end > this.#pageCount ||
      nodeBytes > MAX_NODE_BYTES
    )
      throw corruptFileError(`page ${pageId} has an invalid header`);
    if (visited.subarray(pageId, end).includes(1))
      throw corruptFileError(`page ${pageId} is part of a cycle, or is used twice`);
    visited.fill(1, pageId, end);
    return nodeBytes === page.length ? page : readExactly(this.#file, position, nodeBytes);
  }
}

function readMeta(file: ReadableFile, position: number): Buffer {
  const meta = readExactly(file, position, META.end);
  const pageBytes = meta.readUInt32LE(META.pageBytes);
  if (
    meta.readBigUInt64LE(META.checksum) !== metaChecksum(meta) ||
    meta.readUInt32LE(META.version) !== BBOLT_VERSION ||
    pageBytes < MIN_PAGE_BYTES ||
    pageBytes > MAX_NODE_BYTES
  )
    throw corruptFileError("a meta page is invalid");
  return meta;
}

function* entriesOf(leaves: Iterable<Buffer>): Generator<BucketEntry> {
  let previousKey: Buffer | null = null;
  for (const leaf of leaves) {
    if (leaf.length < HEADER.end || leaf.readUInt16LE(HEADER.type) !== PAGE_TYPE.leaf)
      throw corruptFileError("a page has the wrong type");
    let previousEnd = 0;
    for (const at of elementOffsets(leaf)) {
      const keyStart = at + leaf.readUInt32LE(at + LEAF.keyOffset);
      const valueStart = keyStart + leaf.readUInt32LE(at + LEAF.keyBytes);
      const end = valueStart + leaf.readUInt32LE(at + LEAF.valueBytes);
      if (keyStart < previousEnd || end > leaf.length)
        throw corruptFileError("an entry overlaps another, or lies outside its page");
      const key = leaf.subarray(keyStart, valueStart);
      if (previousKey !== null && previousKey.compare(key) >= 0)
        throw corruptFileError("the entries of a bucket are out of order");
      previousKey = key;
      previousEnd = end;
      yield { key, value: leaf.subarray(valueStart, end) };
    }
  }
}

function elementOffsets(node: Buffer): number[] {
  const length = node.readUInt16LE(HEADER.count);
  if (HEADER.end + length * ELEMENT_BYTES > node.length)
    throw corruptFileError("a page has more elements than it can hold");
  return Array.from({ length }, (_, position) => HEADER.end + position * ELEMENT_BYTES);
}

function findValue(entries: Iterable<BucketEntry>, name: string): Buffer | null {
  const wanted = Buffer.from(name);
  for (const { key, value } of entries) if (key.equals(wanted)) return value;
  return null;
}

function readU64(bytes: Buffer, offset: number): number {
  return Number(bytes.readBigUInt64LE(offset));
}
