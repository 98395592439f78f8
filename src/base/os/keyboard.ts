/**
 * Reads answers from the terminal for a process that has other work. Unlike a read of standard
 * input, no call here blocks, and none makes the system suspend a background job.
 */

import { closeSync, constants as fileConstants, openSync, readSync } from "node:fs";
import { constants } from "node:os";
import { createInterface, type Interface } from "node:readline";
import type { Readable } from "node:stream";
import type { Clock } from "./clock.ts";
import { IS_LINUX, libc } from "./posix/libc.ts";
import { ignoreSignals } from "./posix/signals.ts";

/** The source of the lines that the user types. */
export interface Keyboard {
  /**
   * Returns the next line, or null if the user has completed none. Returns false if this process
   * cannot read the terminal now, for example because it is a background job.
   */
  readLine(): string | null | false;
  /** Discards everything that the user has typed so far. Call it only after `readLine` worked. */
  discard(): void;
  /** Leaves the input to other programs until the next call of `readLine`. */
  release(): void;
}

/** The argument with which tcflush(3) discards the input. */
const TCIFLUSH = IS_LINUX ? 0 : 1;
/** The maximum length of a line in a terminal. */
const MAX_LINE_BYTES = 4_096;
/** The time within which a stream delivers the lines that were typed before it was opened. */
const TYPE_AHEAD_MS = 250;

/** Returns the keyboard of this process's terminal. It touches nothing before its first use. */
export function openKeyboard(clock: Pick<Clock, "monotonicMs">): Keyboard {
  return process.platform === "win32" ? streamKeyboard(() => process.stdin, clock) : TTY_KEYBOARD;
}

const TTY_KEYBOARD: Keyboard = {
  readLine: () =>
    withTerminal((descriptor) => {
      const buffer = Buffer.alloc(MAX_LINE_BYTES);
      const length = readSync(descriptor, buffer);
      return length === 0 ? null : buffer.toString("utf8", 0, length);
    }),
  discard: () => void withTerminal((descriptor) => libc().tcflush(descriptor, TCIFLUSH)),
  release: () => {},
};

/** Returns the result of `use`, null if it would block, or false if the terminal is unavailable. */
function withTerminal<T>(use: (descriptor: number) => T): T | null | false {
  let descriptor: number | undefined;
  try {
    // If a background job ignores these signals, its read fails with EIO instead of suspending it.
    ignoreSignals([constants.signals.SIGTTIN, constants.signals.SIGTTOU]);
    // Standard input must stay blocking, because the shell shares it.
    descriptor = openSync("/dev/tty", fileConstants.O_RDONLY | fileConstants.O_NONBLOCK);
    return use(descriptor);
  } catch (error) {
    return error instanceof Error && "code" in error && error.code === "EAGAIN" ? null : false;
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/** Returns a keyboard that reads a stream. It suits Windows, which suspends no background job. */
export function streamKeyboard(open: () => Readable, clock: Pick<Clock, "monotonicMs">): Keyboard {
  let reader: Interface | null = null;
  let line: string | null = null;
  let ignoreUntilMs = -Infinity;
  return {
    readLine() {
      reader ??= createInterface({ input: open() }).on("line", (text) => {
        if (clock.monotonicMs() >= ignoreUntilMs) line = text;
      });
      const result = line;
      line = null;
      return result;
    },
    discard() {
      line = null;
      ignoreUntilMs = clock.monotonicMs() + TYPE_AHEAD_MS;
    },
    release() {
      reader?.close();
      reader = null;
    },
  };
}
