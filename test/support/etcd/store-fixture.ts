/** Builds requests from strings, and applies commands to a store as a replica would. */

import type {
  Compare,
  DeleteRangeRequest,
  KeyValue,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from "../../../src/formats/kv/messages.ts";
import {
  decodeCommand,
  encodeCommand,
  type StoreCommand,
  type StoreResponses,
  type StoreResult,
} from "../../../src/formats/kv/commands.ts";
import { DeferredResult } from "../../../src/kv/store/deferred-result.ts";
import { DEFAULT_LAYOUT, type Layout } from "../../../src/kv/store/layout.ts";
import { SIZE_LIMITS, type SizeLimits } from "../../../src/formats/kv/limits.ts";
import { encodeSnapshot, StoreLoader } from "../../../src/kv/store/snapshot.ts";
import {
  BlockReader,
  type SnapshotBlock,
  writeBlocks,
} from "../../../src/kv/store/snapshot-blocks.ts";
import {
  type AppliedResult,
  Store,
  type StoreChange,
  type StoreInput,
} from "../../../src/kv/store/store.ts";

/** The result of an input. Like a compaction, a restore has only a header. */
type ResultOf<Input> = StoreResult<Input extends StoreCommand ? Input["type"] : "compact">;

/** A layout in which a few keys fill several buffers and leaves. */
export const TINY_LAYOUT: Layout = { bufferBytes: 512, leafEntries: 4, maxSortedLeaseKeys: 2 };

/** Converts a string with one character per byte to bytes. */
export function bytes(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "latin1"));
}

/** Formats versions as "key=value". */
export function formatKvs(kvs: readonly KeyValue[]): string[] {
  const text = (part: Uint8Array) => Buffer.from(part).toString("latin1");
  return kvs.map(({ key, value }) => `${text(key)}=${text(value)}`);
}

/** Returns a Put request. */
export function putRequest(key: string, value = "", fields: Partial<PutRequest> = {}): PutRequest {
  const flags = { prevKv: false, ignoreValue: false, ignoreLease: false };
  return { key: bytes(key), value: bytes(value), lease: 0n, ...flags, ...fields };
}

/** Returns the keys of a lease in byte order, because a store's own order is unspecified. */
export function sortedLeaseKeys(store: Pick<Store, "leaseKeys">, id: bigint): Uint8Array[] {
  return store.leaseKeys(id).toSorted((a, b) => Buffer.compare(a, b));
}

/** Returns a DeleteRange request. */
export function deleteRequest(key: string, rangeEnd = "", prevKv = false): DeleteRangeRequest {
  return { key: bytes(key), rangeEnd: bytes(rangeEnd), prevKv };
}

/** Returns a Range request. */
export function rangeRequest(
  key: string,
  rangeEnd = "",
  fields: Partial<RangeRequest> = {},
): RangeRequest {
  return {
    ...{ key: bytes(key), rangeEnd: bytes(rangeEnd), limit: 0, revision: 0 },
    ...{ sortOrder: 0, sortTarget: 0, serializable: false, keysOnly: false, countOnly: false },
    ...{ minModRevision: 0, maxModRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 },
    ...fields,
  };
}

/** Returns a condition. By default, it holds if the key does not exist. */
export function condition(key: string, fields: Partial<Compare> = {}): Compare {
  return {
    ...{ key: bytes(key), rangeEnd: bytes(""), result: 0, target: 0, version: 0 },
    ...{ createRevision: 0, modRevision: 0, value: bytes(""), lease: 0n },
    ...fields,
  };
}

/** Returns a Txn request. */
export function txnRequest(
  success: RequestOp[],
  failure: RequestOp[] = [],
  compare: Compare[] = [],
): TxnRequest {
  return { compare, success, failure };
}

/** Builders for the operations of a transaction. */
export const op = {
  put: (...args: Parameters<typeof putRequest>) => ({ requestPut: putRequest(...args) }),
  range: (...args: Parameters<typeof rangeRequest>) => ({ requestRange: rangeRequest(...args) }),
  txn: (...args: Parameters<typeof txnRequest>) => ({ requestTxn: txnRequest(...args) }),
  delete: (...args: Parameters<typeof deleteRequest>) => ({
    requestDeleteRange: deleteRequest(...args),
  }),
};

/** Returns a response, and fails if it is the name of an error. */
export function succeeded<Response extends object>(result: Response | string): Response {
  if (typeof result === "string") throw new Error(`expected a response, but got ${result}`);
  return result;
}

/** A store whose commands and snapshots pass through their encodings. */
export class StoreFixture {
  readonly #limits: SizeLimits;
  readonly #layout: Layout;
  store: Store;
  /** The log index of the latest command. */
  index = 10;
  /** The log's timestamp of the next command. */
  timeMs = 1_700_000_000_000;
  /** The effects of the latest command. */
  change!: StoreChange;

  constructor(limits: Partial<SizeLimits> = {}, layout = DEFAULT_LAYOUT) {
    this.#limits = { ...SIZE_LIMITS, ...limits };
    this.#layout = layout;
    this.store = new Store(this.#limits, layout);
  }

  /** Applies a command at the next index, and evaluates its result at once. */
  apply<Command extends StoreInput>(command: Command): ResultOf<Command> {
    const result = this.applyOnly(command);
    const complete = result instanceof DeferredResult ? result.finish() : result;
    return complete as ResultOf<Command>;
  }

  /** Applies a command at the next index, as a replica does for which no client waits. */
  applyOnly(command: StoreInput): AppliedResult {
    const context = { index: ++this.index, timeMs: this.timeMs };
    const isRestore = command.type === "restore";
    const bytes = new Uint8Array(isRestore ? [] : encodeCommand(command));
    const { result, change } = this.store.apply(
      isRestore ? command : decodeCommand(bytes),
      context,
    );
    // The store only borrows the bytes of a command.
    bytes.fill(0xee);
    this.change = change;
    return result;
  }

  /** Applies a put. */
  put(...args: Parameters<typeof putRequest>): StoreResult<"put"> {
    return this.apply({ type: "put", request: putRequest(...args) });
  }

  /** Applies a deletion. */
  delete(...args: Parameters<typeof deleteRequest>): StoreResponses["deleteRange"] {
    return succeeded(this.apply({ type: "deleteRange", request: deleteRequest(...args) }));
  }

  /** Applies a transaction. */
  txn(...args: Parameters<typeof txnRequest>): StoreResult<"txn"> {
    return this.apply({ type: "txn", request: txnRequest(...args) });
  }

  /** Reads all keys, and returns them as "key=value". */
  list(fields: Partial<RangeRequest> = {}): string[] {
    return formatKvs(succeeded(this.store.range(rangeRequest("\0", "\0", fields))).kvs);
  }

  /** Replaces the store with one that is restored from its snapshot. */
  reload(): void {
    this.load(encodeSnapshot(this.store.contents()));
  }

  /** Returns the blocks of the store's snapshot. */
  snapshot(): SnapshotBlock[] {
    return blocksOf(encodeSnapshot(this.store.contents()));
  }

  /** Replaces the store with the one in some blocks, to which it adds correct checksums. */
  restore(blocks: Iterable<SnapshotBlock>): void {
    this.load(writeBlocks(blocks));
  }

  /** Replaces the store with the one in the bytes of a snapshot. */
  load(parts: Iterable<Uint8Array>): void {
    const loader = new StoreLoader(this.#limits, this.#layout);
    for (const part of parts) loader.add(part);
    this.store = loader.finish();
  }
}

/** Returns the blocks in the bytes of a snapshot. */
export function blocksOf(parts: Iterable<Uint8Array>): SnapshotBlock[] {
  const reader = new BlockReader();
  return [...parts].flatMap((part) => [...reader.read(part)]);
}
