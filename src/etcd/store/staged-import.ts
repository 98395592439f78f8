/** Holds the keys and leases of an import until its commit. No client can see them before. */

import {
  decodeRecords,
  encodeRecords,
  type ImportedLease,
  type ImportRecord,
  type ImportRequest,
  isValidLease,
  isValidVersion,
  type RevisionRange,
} from "../../protocol/kv/import.ts";
import { NO_BYTES, toKeyString } from "../../protocol/kv/keys.ts";
import { OVERHEAD_BYTES } from "../../protocol/kv/limits.ts";
import type { Revision } from "../../protocol/kv/messages.ts";
import { KeySpace } from "./key-space.ts";

/** The limit on a block that arrives in several chunks. It has room for the largest value. */
const MAX_BLOCK_BYTES = 4 << 20;

/** The state of an import, apart from its records. Snapshots store the fields by name. */
export interface StagedImportState extends RevisionRange {
  readonly id: number;
  /** The number of chunks that have been added. */
  readonly chunkCount: number;
  /** The start of a block that the next chunk continues. */
  readonly partialBlock: Uint8Array;
}

/** An import that has begun. It checks every record, because a bad one must not stop a server. */
export class StagedImport {
  /** The key space that replaces the store's at the commit. */
  readonly keys: KeySpace;
  readonly leases: ImportedLease[] = [];
  #state: StagedImportState;
  /** The revision of the last record that is not older than the compaction revision, or 0. */
  #eventRevision: Revision = 0;

  constructor(state: StagedImportState) {
    this.#state = state;
    this.keys = new KeySpace({
      revision: state.revision,
      compactRevision: state.compactRevision,
      versions: [],
    });
  }

  /** The current state. Later commands do not change this object. */
  get state(): StagedImportState {
    return this.#state;
  }

  /** The size of the current versions and the leases, in bytes. */
  get dataBytes(): number {
    return this.keys.currentBytes + this.leases.length * OVERHEAD_BYTES;
  }

  /** Adds the next chunk. Returns false if it is invalid; the import must then be discarded. */
  addChunk({ data, isPartial }: ImportRequest): boolean {
    const { chunkCount, partialBlock } = this.#state;
    const block = new Uint8Array(partialBlock.length + data.length);
    block.set(partialBlock);
    block.set(data, partialBlock.length);
    this.#state = {
      ...this.#state,
      chunkCount: chunkCount + 1,
      partialBlock: isPartial ? block : NO_BYTES,
    };
    return isPartial ? block.length <= MAX_BLOCK_BYTES : this.addBlock(block);
  }

  /** Adds the records of a whole block. Returns false if it is invalid. */
  addBlock(block: Uint8Array): boolean {
    return decodeRecords(block)?.every((record) => this.#add(record)) ?? false;
  }

  /** Returns the blocks that rebuild the records as they are now. They can be iterated once. */
  blocks(): Iterable<Uint8Array> {
    const parts = [this.leases.slice(), this.keys.contents().versions];
    function* encodeParts(): Generator<Uint8Array> {
      for (const records of parts) yield* encodeRecords(records);
    }
    return encodeParts();
  }

  #add(record: ImportRecord): boolean {
    if (!("key" in record)) {
      this.leases.push(record);
      return isValidLease(record);
    }
    const { revision, compactRevision } = this.keys;
    const { modRevision } = record;
    const previous = this.keys.get(toKeyString(record.key));
    const isInOrder =
      modRevision >= Math.max(this.#eventRevision, previous?.modRevision ?? 0) &&
      modRevision <= revision;
    if (!isInOrder || !isValidVersion(record, previous?.version ?? 0, compactRevision))
      return false;
    if (modRevision >= compactRevision) this.#eventRevision = modRevision;
    this.keys.load(record);
    return true;
  }
}
