/** Holds the state that all sessions of one client share, including their memory limit. */

import { assert } from "../base/assert.ts";
import { formatEntryCount } from "../diagnostics/format.ts";
import type { Entropy } from "../base/os/entropy.ts";
import { RaftError } from "./errors.ts";
import { notAppendedError } from "./failures.ts";
import { GapFiller } from "./gap-filler.ts";
import type { RpcClient } from "./rpc.ts";
import type { Submission } from "./send-queue.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "./timeouts.ts";

/**
 * The largest number of unacknowledged entries in one client. Further appends are rejected and are
 * safe to retry.
 */
const MAX_PENDING_ENTRIES = 100_000;
/**
 * The largest total size of a client's unacknowledged entries: 64 MiB, plus up to 10 bytes of
 * encoding for each entry.
 */
const MAX_PENDING_BYTES = 65 << 20;

/** The part of a submission that the memory limit counts, and that its error describes. */
export type QueuedWrite = Pick<Submission, "kind" | "payloads" | "bytes" | "requestId">;

/** The resources that the sessions of one client share. */
export class SessionGroup {
  readonly rpc: RpcClient;
  readonly entropy: Entropy;
  /** The default timeout of a `send` call. */
  readonly timeoutMs: number;
  readonly gapFiller: GapFiller;
  /** The sessions that have not been closed. */
  readonly openSessions = new Set<{ close(): void }>();
  /** Whether the client has been closed, and all sessions with it. */
  isClosed = false;
  #deferred: (() => void)[] = [];
  /** The number of entries that are queued or in flight in all sessions. */
  #pendingEntries = 0;
  #pendingBytes = 0;

  constructor(rpc: RpcClient, entropy: Entropy, timeoutMs = DEFAULT_SEND_TIMEOUT_MS) {
    this.rpc = rpc;
    this.entropy = entropy;
    this.gapFiller = new GapFiller(rpc);
    this.timeoutMs = timeoutMs;
  }

  /** Closes all sessions, because the client is closing. */
  close(): void {
    this.isClosed = true;
    for (const session of this.openSessions) session.close();
  }

  /**
   * Runs `callback` after the input that has already arrived has been handled.
   *
   * All deferred callbacks run in order in a single task, so that the requests of all sessions can
   * share datagrams.
   */
  defer(callback: () => void): void {
    if (this.#deferred.push(callback) > 1) return;
    this.rpc.clock.defer(() => {
      const pending = this.#deferred;
      this.#deferred = [];
      for (const deferred of pending) deferred();
    });
  }

  /**
   * Counts a submission against the client's memory limit until `release` is called.
   *
   * @throws {RaftError} With the code `QUEUE_FULL` if the submission would exceed the limit.
   */
  reserve(submission: QueuedWrite): void {
    const { payloads, bytes } = submission;
    const entries = this.#pendingEntries + payloads.length;
    if (entries > MAX_PENDING_ENTRIES || this.#pendingBytes + bytes > MAX_PENDING_BYTES)
      throw notAppendedError(
        new RaftError(
          "QUEUE_FULL",
          `this client's send queue is full (${formatEntryCount(this.#pendingEntries)} not acknowledged yet)`,
        ),
        submission,
      );
    this.#pendingEntries = entries;
    this.#pendingBytes += bytes;
  }

  /** Stops counting a settled submission against the client's memory limit. */
  release({ payloads, bytes }: QueuedWrite): void {
    this.#pendingEntries -= payloads.length;
    this.#pendingBytes -= bytes;
    assert(
      this.#pendingEntries > 0 ? this.#pendingBytes > 0 : this.#pendingBytes === 0,
      "the send queue has released another size than it reserved",
    );
  }
}
