/** Applies the steps of an import. README.md states the rules. */

import type { WallMs } from "../../base/types.ts";
import {
  IMPORT_STEP,
  type ImportRequest,
  MAX_IMPORTED_REVISION,
  revisionsAfterImport,
} from "../../formats/kv/import.ts";
import { revisionFromClock } from "../../formats/successor.ts";
import type { KeySpace } from "./key-space.ts";
import type { Layout } from "./layout.ts";
import { StagedImport, type StagedImportState } from "./staged-import.ts";

/** The state of an `ImportTracker`. Snapshots store the fields by name. */
export interface ImportTrackerState {
  /** The import in progress, or null. */
  readonly staged: StagedImportState | null;
  /** The ID of the last import that was committed, or null. */
  readonly committedId: number | null;
  /**
   * The most by which an import or a clear has put the revision ahead of `revisionFromClock`. It is
   * 0 unless an imported revision had at least 14 digits, or the clock was wrong.
   */
  readonly revisionOffset: number;
}

/** The import that is in progress in a store, and what the store remembers of earlier ones. */
export class ImportTracker {
  readonly #layout: Layout;
  #staged: StagedImport | null;
  #committedId: number | null;
  #revisionOffset: number;

  /** @param state - The state from a snapshot. The caller must then restore its blocks. */
  constructor(layout: Layout, state?: ImportTrackerState) {
    this.#layout = layout;
    this.#staged = state?.staged ? new StagedImport(layout, state.staged) : null;
    this.#committedId = state?.committedId ?? null;
    this.#revisionOffset = state?.revisionOffset ?? 0;
  }

  /** The current state. Later commands do not change this object. */
  get state(): ImportTrackerState {
    return {
      staged: this.#staged?.state ?? null,
      committedId: this.#committedId,
      revisionOffset: this.#revisionOffset,
    };
  }

  /** The size of the import in progress, including its history, in bytes. */
  get stagedBytes(): number {
    return this.#staged === null ? 0 : this.#staged.dataBytes + this.#staged.keys.historyBytes;
  }

  /** Returns the records of the import in progress, for a snapshot. */
  blocks(): Iterable<Uint8Array> {
    return this.#staged?.blocks() ?? [];
  }

  /** Adds the next of the `blocks` of a snapshot. Returns false if it is invalid. */
  restoreBlock(block: Uint8Array): boolean {
    return this.#staged?.addBlock(block) ?? false;
  }

  /** Discards the import in progress, if there is one. */
  cancel(): void {
    this.#staged = null;
  }

  /**
   * Applies a step with the timestamp `timeMs` to a store that has `keys`, and room for `freeBytes`
   * of data.
   *
   * @returns After a commit, the import that the store must adopt. Otherwise true if the step has
   *   taken effect, now or earlier.
   */
  apply(
    request: ImportRequest,
    keys: Pick<KeySpace, "size" | "revision">,
    freeBytes: number,
    timeMs: WallMs,
  ): StagedImport | boolean {
    const { step, id, sequence } = request;
    const staged = this.#staged;
    if (id === this.#committedId) return true;
    if (staged?.state.id !== id) return step === IMPORT_STEP.begin && this.#begin(request, keys);
    const { chunkCount, revision } = staged.state;
    if (step === IMPORT_STEP.begin) return true;
    if (step === IMPORT_STEP.chunk) {
      if (sequence !== chunkCount) return sequence < chunkCount;
      if (staged.addChunk(request)) return true;
    }
    this.#staged = null;
    if (step !== IMPORT_STEP.commit) return step === IMPORT_STEP.cancel;
    if (sequence !== chunkCount || staged.dataBytes > freeBytes) return false;
    this.#committedId = id;
    this.handleJump(revision, timeMs);
    return staged;
  }

  /** Notes that the store has jumped to `revision` at the time `timeMs`. */
  handleJump(revision: number, timeMs: WallMs): void {
    this.#revisionOffset = Math.max(this.#revisionOffset, revision - revisionFromClock(timeMs));
  }

  /**
   * Begins an import, or returns false if the store has keys or the revision is too high. It
   * replaces any other import, because the process that began that one may have been killed.
   */
  #begin(request: ImportRequest, keys: Pick<KeySpace, "size" | "revision">): boolean {
    const { id, revision, compactRevision } = request;
    if (keys.size > 0 || Math.max(revision, compactRevision) > MAX_IMPORTED_REVISION) return false;
    const revisions = revisionsAfterImport(request, keys.revision);
    this.#staged = new StagedImport(this.#layout, { id, chunkCount: 0, ...revisions });
    return true;
  }
}
