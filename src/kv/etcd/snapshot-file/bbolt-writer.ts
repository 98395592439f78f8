/** Writes a bbolt file from start to end, without holding it in memory. */

import type { Steps } from "../../../base/steps.ts";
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

const PAGE_BYTES = 4_096;
/** The size at which a leaf ends. It spans several pages, so that little of the file is padding. */
const LEAF_BYTES = 32 << 10;
/** The maximum number of children of a branch. With etcd's keys, they fit into one page. */
const MAX_CHILDREN = 100;
const FREE_LIST_PAGE_ID = 2;
const FIRST_NODE_PAGE_ID = 3;

/** The buckets by name. Each function returns the same entries on every call, in key order. */
export type Buckets = Readonly<Record<string, () => Iterable<BucketEntry>>>;

/** The facts about a file that its first page must state. */
export interface BboltLayout {
  readonly rootPageId: number;
  readonly fileBytes: number;
}

/** A reference to a node, with the first key below it. */
interface Child {
  readonly key: Buffer;
  readonly pageId: number;
}

interface LeafEntry extends BucketEntry {
  readonly isBucket?: boolean;
}

interface TreeNode {
  readonly pageId: number;
  readonly pageCount: number;
  readonly type: number;
  readonly elements: readonly (Child | LeafEntry)[];
}

/** Computes the layout of a file. Yields after each node, so that the caller can do other work. */
export function* measureBbolt(buckets: Buckets): Steps<BboltLayout> {
  let layout = { rootPageId: 0, fileBytes: 0 };
  for (const { pageId, pageCount } of new TreeBuilder().build(buckets)) {
    layout = { rootPageId: pageId, fileBytes: (pageId + pageCount) * PAGE_BYTES };
    yield;
  }
  return layout;
}

/** Yields the bytes of a file, one node at a time. `layout` is the result of `measureBbolt`. */
export function* writeBbolt(buckets: Buckets, layout: BboltLayout): Generator<Buffer> {
  yield encodeMeta(0, layout);
  yield encodeMeta(1, layout);
  yield encodeNode({
    pageId: FREE_LIST_PAGE_ID,
    pageCount: 1,
    type: PAGE_TYPE.freeList,
    elements: [],
  });
  for (const node of new TreeBuilder().build(buckets)) yield encodeNode(node);
}

/** Builds trees from the leaves up, and gives their nodes consecutive pages. */
class TreeBuilder {
  #nextPageId = FIRST_NODE_PAGE_ID;

  /** Yields the nodes of a file in order. The last one is the root of the tree of buckets. */
  *build(buckets: Buckets): Generator<TreeNode> {
    const entries: LeafEntry[] = [];
    for (const name of Object.keys(buckets).sort()) {
      const value = Buffer.alloc(BUCKET_BYTES);
      value.writeBigUInt64LE(BigInt(yield* this.#tree(buckets[name]!())));
      entries.push({ key: Buffer.from(name), value, isBucket: true });
    }
    yield* this.#tree(entries);
  }

  /** Yields the nodes of one tree, and returns the page ID of its root. */
  *#tree(entries: Iterable<LeafEntry>): Generator<TreeNode, number> {
    let level = yield* this.#level(PAGE_TYPE.leaf, groupIntoLeaves(entries));
    while (level.length > 1) level = yield* this.#level(PAGE_TYPE.branch, groupIntoBranches(level));
    return level[0]!.pageId;
  }

  *#level(type: number, groups: Iterable<TreeNode["elements"]>): Generator<TreeNode, Child[]> {
    const nodes: Child[] = [];
    for (const elements of groups) {
      const bytes = elements.reduce<number>((sum, each) => sum + sizeOfElement(each), HEADER.end);
      const pageId = this.#nextPageId;
      const pageCount = Math.ceil(bytes / PAGE_BYTES);
      this.#nextPageId += pageCount;
      nodes.push({ key: elements[0]?.key ?? Buffer.alloc(0), pageId });
      yield { pageId, pageCount, type, elements };
    }
    return nodes;
  }
}

/** Yields the entries of each leaf. Even an empty bucket has one leaf. */
function* groupIntoLeaves(entries: Iterable<LeafEntry>): Generator<LeafEntry[]> {
  let group: LeafEntry[] = [];
  let bytes: number = HEADER.end;
  for (const entry of entries) {
    if (group.length > 0 && bytes + sizeOfElement(entry) > LEAF_BYTES) {
      yield group;
      group = [];
      bytes = HEADER.end;
    }
    group.push(entry);
    bytes += sizeOfElement(entry);
  }
  yield group;
}

/**
 * Divides nodes evenly among their parents. No parent may have only one child, because bbolt would
 * panic when it deletes a key below that parent.
 */
function groupIntoBranches(children: readonly Child[]): Child[][] {
  const length = Math.ceil(children.length / MAX_CHILDREN);
  const startOf = (group: number): number => Math.floor((group * children.length) / length);
  return Array.from({ length }, (_, group) => children.slice(startOf(group), startOf(group + 1)));
}

function sizeOfElement(element: Child | LeafEntry): number {
  return ELEMENT_BYTES + element.key.length + ("value" in element ? element.value.length : 0);
}

function encodeNode({ pageId, pageCount, type, elements }: TreeNode): Buffer {
  const node = Buffer.alloc(pageCount * PAGE_BYTES);
  node.writeBigUInt64LE(BigInt(pageId), HEADER.pageId);
  node.writeUInt16LE(type, HEADER.type);
  node.writeUInt16LE(elements.length, HEADER.count);
  node.writeUInt32LE(pageCount - 1, HEADER.overflow);
  let end = HEADER.end + elements.length * ELEMENT_BYTES;
  for (const [position, element] of elements.entries()) {
    const at = HEADER.end + position * ELEMENT_BYTES;
    const fields = "value" in element ? LEAF : BRANCH;
    node.writeUInt32LE(end - at, at + fields.keyOffset);
    node.writeUInt32LE(element.key.length, at + fields.keyBytes);
    end += element.key.copy(node, end);
    if ("value" in element) {
      node.writeUInt32LE(element.isBucket === true ? 1 : 0, at + LEAF.isBucket);
      node.writeUInt32LE(element.value.length, at + LEAF.valueBytes);
      end += element.value.copy(node, end);
    } else node.writeBigUInt64LE(BigInt(element.pageId), at + BRANCH.childPageId);
  }
  return node;
}

function encodeMeta(pageId: number, { rootPageId, fileBytes }: BboltLayout): Buffer {
  const page = encodeNode({ pageId, pageCount: 1, type: PAGE_TYPE.meta, elements: [] });
  page.writeUInt32LE(BBOLT_MAGIC, META.magic);
  page.writeUInt32LE(BBOLT_VERSION, META.version);
  page.writeUInt32LE(PAGE_BYTES, META.pageBytes);
  page.writeBigUInt64LE(BigInt(rootPageId), META.rootPageId);
  page.writeBigUInt64LE(BigInt(FREE_LIST_PAGE_ID), META.freeListPageId);
  page.writeBigUInt64LE(BigInt(fileBytes / PAGE_BYTES), META.pageCount);
  // bbolt writes transaction N to meta page N modulo 2.
  page.writeBigUInt64LE(BigInt(pageId), META.transactionId);
  page.writeBigUInt64LE(metaChecksum(page), META.checksum);
  return page;
}
