/** Holds the state that all sessions of one client share, including their memory limit. */

import { entriesText } from "../diagnostics/format.ts";
import type { Entropy } from "../os/entropy.ts";
import { RaftError } from "./errors.ts";
import { notAppendedError } from "./failures.ts";
import { DEFAULT_SEND_TIMEOUT_MS } from "./options.ts";
import type { RpcClient } from "./rpc.ts";
import type { Submission } from "./send-queue.ts";
import { UnknownCalls } from "./unknown-calls.ts";

/** Further calls are refused, and safe to repeat. */
const MAX_PENDING_ENTRIES = 100_000;
/** 64 MiB of entries, and at most 10 bytes around each. */
const MAX_PENDING_BYTES = 65 << 20;

export class SessionGroup {
  readonly rpc: RpcClient;
  readonly entropy: Entropy;
  /** Of one call, ms. */
  readonly timeoutMs: number;
  readonly unknownCalls: UnknownCalls;
  /** Those that are not closed. */
  readonly openSessions = new Set<{ close(): void }>();
  #deferred: (() => void)[] = [];
  /** Held for the callers: what waits and what is under way, until its call is answered. */
  #pendingEntries = 0;
  #pendingBytes = 0;

  constructor(calls: RpcClient, entropy: Entropy, timeoutMs = DEFAULT_SEND_TIMEOUT_MS) {
    this.rpc = calls;
    this.entropy = entropy;
    this.unknownCalls = new UnknownCalls(calls);
    this.timeoutMs = timeoutMs;
  }

  /** Calls `run` once after everything that has already arrived was taken in, in the order of the
   *  asking. What all sessions gathered leaves together, and one order to the clock serves them
   *  all. */
  defer(run: () => void): void {
    if (this.#deferred.push(run) > 1) return;
    this.rpc.clock.defer(() => {
      const pending = this.#deferred;
      this.#deferred = [];
      for (const callback of pending) callback();
    });
  }

  /** Throws when there is no room; otherwise it is counted until its release. */
  reserve(submission: Submission): void {
    const { payloads, bytes } = submission;
    const entries = this.#pendingEntries + payloads.length;
    if (entries > MAX_PENDING_ENTRIES || this.#pendingBytes + bytes > MAX_PENDING_BYTES)
      throw notAppendedError(
        new RaftError(
          "QUEUE_FULL",
          `this client's send queue is full (${entriesText(this.#pendingEntries)} not acknowledged yet)`,
        ),
        submission,
      );
    this.#pendingEntries = entries;
    this.#pendingBytes += bytes;
  }

  release({ payloads, bytes }: Submission): void {
    this.#pendingEntries -= payloads.length;
    this.#pendingBytes -= bytes;
  }
}
