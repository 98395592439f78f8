/** Sends a snapshot file to the store. "Imports" in ../store/README.md describes the steps. */

import { isRaftError, type KvClient, type RaftErrorCode } from "../../../index.ts";
import type { Clock } from "../../../base/os/clock.ts";
import {
  EMPTY_IMPORT,
  encodeRecords,
  IMPORT_STEP,
  type ImportRecord,
  type ImportRequest,
  type RevisionRange,
  requiredQuotaBytes,
  revisionsAfterImport,
} from "../../../formats/kv/import.ts";
import { OVERHEAD_BYTES } from "../../../formats/kv/limits.ts";
import type { Revision } from "../../../formats/kv/messages.ts";
import { sizeOf } from "../../store/key-space.ts";
import { ImportError } from "./errors.ts";
import type { SnapshotFile, SnapshotSummary } from "./reader.ts";

/** The largest number of chunks in flight. The next ones wait until a server has applied these. */
const MAX_BATCH_CHUNKS = 16;
/**
 * The time that one batch of chunks should take. A whole batch must finish within the client's
 * timeout, so its size starts at one chunk and follows the speed of the network and the disks.
 */
const TARGET_BATCH_MS = 1_000;
/** The number of times that a step is sent before a temporary error fails the import. */
const MAX_ATTEMPTS = 3;
/** The time for which a failed import tries to free the servers' memory. */
const CANCEL_TIMEOUT_MS = 700;
/** The errors of an election or a restart, after which a step is sent again. */
const TEMPORARY_ERRORS: ReadonlySet<RaftErrorCode> = new Set([
  "OUTCOME_UNKNOWN",
  "OUT_OF_ORDER",
  "NO_LEADER",
  "NO_RESPONSE",
  "BUSY",
  "UNREACHABLE",
  "STORE_UNAVAILABLE",
]);

/** The phases of an import, in order. Only in the last can a failure leave the outcome unknown. */
export type ImportPhase = "checksum" | "check" | "send" | "commit";

/** The dependencies of an `Importer`. */
export interface ImporterOptions {
  readonly kv: Pick<KvClient, "list" | "quota" | "importStep">;
  readonly clock: Pick<Clock, "defer" | "monotonicMs">;
  /** The ID that distinguishes this import from others. It must be a random safe integer. */
  readonly id: number;
  readonly signal: AbortSignal;
  /** Receives the progress within a phase, from 0 to 1. */
  readonly onProgress: (phase: ImportPhase, fraction: number) => void;
}

/** One import. Its methods throw an `ImportError`, a `RaftError` or the reason of the signal. */
export class Importer {
  readonly #file: SnapshotFile;
  readonly #options: ImporterOptions;

  constructor(file: SnapshotFile, options: ImporterOptions) {
    this.#file = file;
    this.#options = options;
  }

  /** Checks the whole file, without contacting the cluster. */
  async check(): Promise<SnapshotSummary> {
    await this.#runSteps(this.#file.verifyChecksum(), "checksum");
    return this.#runSteps(this.#file.checkRecords(), "check");
  }

  /** Imports the file that `check` has summarized, and returns the revisions of the store. */
  async run(summary: SnapshotSummary): Promise<RevisionRange> {
    const { kv, id, onProgress } = this.#options;
    const { revision, compactRevision } = summary;
    try {
      await this.#checkStore(summary);
      const storeRevision = await this.#apply([
        { step: IMPORT_STEP.begin, revision, compactRevision },
      ]);
      const sequence = await this.#sendChunks(summary);
      // Another program may have written to the file since the check.
      await this.#runSteps(this.#file.verifyChecksum(), null);
      onProgress("commit", 0);
      await this.#apply([{ step: IMPORT_STEP.commit, sequence }]);
      return revisionsAfterImport(summary, storeRevision);
    } catch (error) {
      // If this fails too, the next write or import discards the chunks. A lack of permission takes
      // precedence, so that the user does not delete keys for an import that cannot succeed.
      const cancel = { ...EMPTY_IMPORT, id, step: IMPORT_STEP.cancel };
      await kv.importStep(cancel, { timeoutMs: CANCEL_TIMEOUT_MS }).catch((cause: unknown) => {
        if (isRaftError(cause, "PERMISSION_DENIED")) throw cause;
      });
      throw error;
    }
  }

  async #checkStore(summary: SnapshotSummary): Promise<void> {
    const { kv, signal } = this.#options;
    const { count } = await kv.list({ prefix: "" }, { limit: 0, signal });
    if (count > 0)
      throw new ImportError(
        "STORE_NOT_EMPTY",
        `the store must be empty, but it has ${count} ${count === 1 ? "key" : "keys"}`,
      );
    const { quotaBytes, dataBytes } = await kv.quota({ signal });
    if (dataBytes + requiredQuotaBytes(summary) > quotaBytes)
      throw new ImportError("STORE_FULL", "it is too large for the store's quota", dataBytes);
  }

  /** Sends all records of the file, and returns the number of chunks that they took. */
  async #sendChunks({ dataBytes, historyBytes }: SnapshotSummary): Promise<number> {
    let readBytes = 0;
    function* counted(records: Iterable<ImportRecord>): Generator<ImportRecord> {
      for (const record of records) {
        readBytes += "key" in record ? sizeOf(record) : OVERHEAD_BYTES;
        yield record;
      }
    }
    const batch: Partial<ImportRequest>[] = [];
    const { clock } = this.#options;
    let batchChunks = 1;
    let sequence = 0;
    this.#options.onProgress("send", 0);
    for (const block of encodeRecords(counted(this.#file.records()))) {
      batch.push({ step: IMPORT_STEP.chunk, sequence: sequence++, data: block });
      if (batch.length < batchChunks) continue;
      const startMs = clock.monotonicMs();
      await this.#apply(batch.splice(0));
      const factor = clock.monotonicMs() - startMs < TARGET_BATCH_MS ? 2 : 0.5;
      batchChunks = Math.min(MAX_BATCH_CHUNKS, Math.ceil(batchChunks * factor));
      this.#options.onProgress("send", readBytes / (dataBytes + historyBytes));
    }
    if (batch.length > 0) await this.#apply(batch);
    return sequence;
  }

  /**
   * Applies steps in order, and returns the store's revision. It repeats them after an outage,
   * because a server that has restarted from a snapshot no longer knows their results.
   */
  async #apply(steps: readonly Partial<ImportRequest>[]): Promise<Revision> {
    const { kv, id, signal } = this.#options;
    for (let attempt = 1; ; attempt++) {
      try {
        const results = await Promise.all(
          steps.map((step) => kv.importStep({ ...EMPTY_IMPORT, ...step, id }, { signal })),
        );
        if (results.every(({ succeeded }) => succeeded)) return results[0]!.revision;
        throw new ImportError(
          "IMPORT_CANCELED",
          "another client has meanwhile written a key, begun an import or lowered the quota",
        );
      } catch (error) {
        const isTemporary = isRaftError(error) && TEMPORARY_ERRORS.has(error.code);
        if (!isTemporary || signal.aborted || attempt === MAX_ATTEMPTS) throw error;
      }
    }
  }

  /** Runs a check of the file, and lets the process handle signals between its steps. */
  async #runSteps<Result>(
    steps: Generator<number, Result>,
    phase: ImportPhase | null,
  ): Promise<Result> {
    const { clock, signal, onProgress } = this.#options;
    for (;;) {
      signal.throwIfAborted();
      const { done, value } = steps.next();
      if (done === true) return value;
      if (phase !== null) onProgress(phase, value);
      await new Promise<void>((resolve) => clock.defer(resolve));
    }
  }
}
