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
import { toKeyString } from "../../protocol/kv/keys.ts";
import { OVERHEAD_BYTES } from "../../protocol/kv/limits.ts";
import type { Revision } from "../../protocol/kv/messages.ts";
import { KeySpace } from "./key-space.ts";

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
  addChunk({ data }: ImportRequest): boolean {
    this.#state = { ...this.#state, chunkCount: this.#state.chunkCount + 1 };
    return this.addBlock(data);
  }

  /** Adds the records of a block. Returns false if it is invalid. */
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
