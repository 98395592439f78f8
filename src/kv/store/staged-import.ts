/** Holds the keys and leases of an import until its commit. No client can see them before. */

import {
  decodeRecords,
  encodeRecords,
  type ImportedLease,
  type ImportRequest,
  isValidLease,
  MAX_IMPORTED_REVISION,
  type RevisionRange,
} from "../../formats/kv/import.ts";
import { OVERHEAD_BYTES } from "../../formats/kv/limits.ts";
import type { KeyValue } from "../../formats/kv/messages.ts";
import { KeySpace } from "./key-space.ts";
import type { Layout } from "./layout.ts";

/** The state of an import, apart from its records. Snapshots store the fields by name. */
export interface StagedImportState extends RevisionRange {
  readonly id: number;
  /** The number of chunks that have been added. */
  readonly chunkCount: number;
}

/** An import that has begun. It checks every record, because a bad one must not stop a server. */
export class StagedImport {
  /** The key space that replaces the store's at the commit. */
  readonly keys: KeySpace;
  readonly leases: ImportedLease[] = [];
  #state: StagedImportState;

  constructor(layout: Layout, state: StagedImportState) {
    this.#state = state;
    this.keys = new KeySpace(layout, state);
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
  addChunk({ data }: ImportRequest): boolean {
    this.#state = { ...this.#state, chunkCount: this.#state.chunkCount + 1 };
    return this.addBlock(data);
  }

  /** Adds the records of a block. Returns false if it is invalid. */
  addBlock(block: Uint8Array): boolean {
    const records = decodeRecords(block);
    if (records === null) return false;
    const versions: KeyValue[] = [];
    for (const record of records) {
      const isVersion = "key" in record;
      if (isVersion ? record.version > MAX_IMPORTED_REVISION : !isValidLease(record)) return false;
      if (isVersion) versions.push(record);
      else this.leases.push(record);
    }
    return this.keys.load(versions);
  }

  /** Returns the blocks that rebuild the records as they are now. They can be iterated once. */
  blocks(): Iterable<Uint8Array> {
    const parts = [this.leases.slice(), this.keys.contents().versions];
    function* encodeParts(): Generator<Uint8Array> {
      for (const records of parts) yield* encodeRecords(records);
    }
    return encodeParts();
  }
}
