/** Writes a node's output on a worker thread, so that a blocked terminal cannot stall the node. */

import type { Worker } from "node:worker_threads";
import { systemClock } from "../../base/os/clock.ts";
import { formatCount, labeled } from "../../diagnostics/format.ts";

/**
 * The maximum amount of text that waits to be written. Further messages are dropped and counted.
 */
const MAX_PENDING_CHARACTERS = 256 * 1024;
/** The total time for which an exiting process waits for its pending output to be written. */
const FLUSH_TIMEOUT_MS = 1_000;

/** The positions of the two counters in the array that both threads share. */
const PENDING_CHARACTERS_SLOT = 0;
const DROPPED_MESSAGES_SLOT = 1;

/** A request from the main thread to the worker thread to write some text. */
interface WriteRequest {
  readonly descriptor: 1 | 2;
  readonly text: string | Uint8Array;
  /** The number of messages that were dropped immediately before this message. */
  readonly droppedCount: number;
  /** The line for standard error that reports the dropped messages, or "" if none were dropped. */
  readonly notice: string;
}

/** Returns the message that reports dropped output. */
export function formatDroppedNotice(count: number): string {
  return `dropped ${formatCount(count, "message")} here because the output was blocked or could not be written`;
}

/**
 * Writes to standard output and standard error on a worker thread, so that output never blocks a
 * node.
 *
 * A write can block if the terminal was paused with Ctrl-S, the reader of a pipe is suspended, a
 * serial line is slow, or a disk hangs. On the main thread, that would block signal handlers too.
 * If necessary, the process exits without waiting for the worker thread.
 */
export class OutputThread {
  /** A promise that resolves when the worker thread is ready to write. */
  readonly started: Promise<void>;
  readonly #counts = new Int32Array(new SharedArrayBuffer(8));
  readonly #thread: Worker;
  #deadlineMs: number | null = null;
  readonly #formatDropped: (count: number) => string;

  constructor(formatDropped = (count: number) => labeled("warning", formatDroppedNotice(count))) {
    this.#formatDropped = formatDropped;
    const threads = process.getBuiltinModule("node:worker_threads");
    this.#thread = new threads.Worker(`(${runOutputWorker})()`, {
      eval: true,
      workerData: this.#counts,
    });
    this.started = new Promise((resolve) => this.#thread.once("message", () => resolve()));
    this.#thread.unref();
    process.once("exit", () => this.flush());
  }

  /**
   * Queues complete lines for standard output (1) or standard error (2). Drops the text if the
   * queue is full.
   */
  write(descriptor: 1 | 2, text: string | Uint8Array): void {
    if (Atomics.load(this.#counts, PENDING_CHARACTERS_SLOT) + text.length <= MAX_PENDING_CHARACTERS)
      this.#post(descriptor, text);
    else Atomics.add(this.#counts, DROPPED_MESSAGES_SLOT, 1);
  }

  /**
   * Blocks until all queued output is written, for at most one second across all calls. Used when
   * the process exits.
   */
  flush(): void {
    if (Atomics.load(this.#counts, DROPPED_MESSAGES_SLOT) > 0) this.#post(2, "");
    this.#deadlineMs ??= systemClock.monotonicMs() + FLUSH_TIMEOUT_MS;
    for (;;) {
      const pending = Atomics.load(this.#counts, PENDING_CHARACTERS_SLOT);
      const remainingMs = this.#deadlineMs - systemClock.monotonicMs();
      if (pending === 0 || remainingMs <= 0) return;
      Atomics.wait(this.#counts, PENDING_CHARACTERS_SLOT, pending, remainingMs);
    }
  }

  /**
   * Sends text to the worker thread, together with a notice about any messages dropped before it.
   */
  #post(descriptor: 1 | 2, text: string | Uint8Array): void {
    const droppedCount = Atomics.exchange(this.#counts, DROPPED_MESSAGES_SLOT, 0);
    // Add one to the length, so that `flush` also waits for a message whose text is empty.
    Atomics.add(this.#counts, PENDING_CHARACTERS_SLOT, text.length + 1);
    const notice = droppedCount === 0 ? "" : `${this.#formatDropped(droppedCount)}\n`;
    const message: WriteRequest = { descriptor, text, droppedCount, notice };
    this.#thread.postMessage(message, []);
  }
}

/**
 * Runs in the worker thread and writes each message that it receives. The worker gets only the
 * source text of this function, so the function cannot use anything else in this file.
 */
function runOutputWorker(): void {
  const { writeSync } = process.getBuiltinModule("node:fs");
  const { parentPort, workerData } = process.getBuiltinModule("node:worker_threads");
  const counts = workerData as Int32Array;
  const write = (descriptor: number, text: string | Uint8Array): void => {
    for (let rest = Buffer.from(text as string); rest.length > 0;) {
      try {
        rest = rest.subarray(writeSync(descriptor, rest));
      } catch (error) {
        // EAGAIN means that the pipe is full and another process has made it non-blocking. Wait
        // briefly and retry.
        const isFull = error instanceof Error && "code" in error && error.code === "EAGAIN";
        if (!isFull) throw error;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
      }
    }
  };
  const writeOrCount = (
    descriptor: number,
    text: string | Uint8Array,
    messageCount: number,
  ): void => {
    try {
      write(descriptor, text);
    } catch {
      // The reader has closed the pipe, or the disk is full. Count the message as dropped and
      // continue, because the failure may be temporary.
      Atomics.add(counts, 1, messageCount);
    }
  };
  parentPort?.on("message", ({ descriptor, text, droppedCount, notice }: WriteRequest) => {
    writeOrCount(2, notice, droppedCount);
    writeOrCount(descriptor, text, 1);
    Atomics.sub(counts, 0, text.length + 1);
    Atomics.notify(counts, 0);
  });
  parentPort?.postMessage("started", []);
}
