/**
 * Gives a command access to its standard streams. Results go to standard output, and messages for
 * the user go to standard error. All text passes through `printableLines`, so that no path or other
 * input that a message repeats can control the terminal.
 *
 * Every command loads this file, so it loads the modules for prompts and threads on first use.
 */

import type { Writable } from "node:stream";
import { isatty } from "node:tty";
import { formatDay } from "../../diagnostics/format.ts";
import { wrapAtWords, truncateToWidth } from "../../diagnostics/terminal-width.ts";
import type { Clock } from "../../base/os/clock.ts";
import { printableLines } from "../../base/text.ts";
import { OutputThread } from "./output-thread.ts";

/** The options of `Terminal.writeOutput`. */
export interface OutputOptions {
  /**
   * True if the text must not be escaped, because it has raft's own colors or cursor movements, or
   * is data for a program. The caller must then escape the input that it shows to the user.
   */
  readonly isVerbatim?: boolean;
}

/** The options for text that must not be escaped. See `OutputOptions.isVerbatim`. */
export const VERBATIM: OutputOptions = { isVerbatim: true };

/** The standard input, output and error of a command. Tests replace this interface with a fake. */
export interface Terminal {
  /**
   * Writes a result to standard output. Resolves when the write has completed or failed, so a
   * caller that writes a lot should await each call. Bytes are never escaped.
   */
  writeOutput(text: string | Uint8Array, options?: OutputOptions): Promise<void>;
  /** Resolves when all pending output has been written. */
  flush(): Promise<void>;
  /** Prints a message for the user to standard error, wrapped to the width of the terminal. */
  printMessage(line: string): void;
  /** Writes a line to standard error without wrapping it. */
  readonly writeLine: (line: string) => void;
  /**
   * Prevents a blocked output from stalling this process. Messages that do not fit the buffer are
   * dropped, and a line from `formatDropped` takes their place.
   *
   * @returns A promise that resolves when the thread that writes the messages has started. Earlier
   *   messages wait for it.
   */
  neverBlock(formatDropped?: (count: number) => string): Promise<void>;
  /**
   * Replaces the progress line on standard error, or removes it if `text` is empty. Does nothing
   * unless standard error is a terminal.
   */
  showProgress(text: string): void;
  /** Prints a question to standard error and reads one line. Returns null at the end of input. */
  prompt(question: string): Promise<string | null>;
  /** The bytes of standard input. */
  readonly input: AsyncIterable<Uint8Array>;
  /** Closes standard input without reading the rest of it. */
  endInput(): void;
  readonly stdinIsTerminal: boolean;
  readonly stdoutIsTerminal: boolean;
  readonly stderrIsTerminal: boolean;
}

/** A failure to write to standard output. */
export interface OutputFailure {
  /** The error message. Null if the reader closed the pipe, as in `raft log | head`. */
  readonly reason: string | null;
}

/**
 * Returns a `Terminal` for the standard streams of this process.
 *
 * Each stream is opened on first use, because opening `process.stdout` or `process.stderr` makes a
 * pipe non-blocking for every process that shares it, such as the command of `raft lock`.
 *
 * @param onFailure - Called once, when the first write to standard output fails.
 */
export function openTerminal(onFailure: (failure: OutputFailure) => void): Terminal {
  const stderrIsTerminal = isatty(2);
  let thread: OutputThread | null = null;
  let stdoutWriter: StdoutWriter | null = null;
  let openedStderr: NodeJS.WriteStream | null = null;
  // Ignore errors on standard error, because a closed terminal is no reason for a command to fail.
  const stderr = () => (openedStderr ??= process.stderr.on("error", () => undefined));
  const columns = () => (stderrIsTerminal ? terminalColumns(stderr()) : Infinity);
  const writeLine = (line: string): void => {
    const text = `${printableLines(line)}\n`;
    if (thread === null) stderr().write(text);
    else thread.write(2, text);
  };
  return {
    async writeOutput(output, { isVerbatim = false } = {}) {
      const text = isVerbatim || typeof output !== "string" ? output : printableLines(output);
      if (thread === null)
        await (stdoutWriter ??= new StdoutWriter(process.stdout, onFailure)).write(text);
      else thread.write(1, text);
    },
    async flush() {
      if (thread !== null) return thread.flush();
      await stdoutWriter?.written;
      if (openedStderr !== null) await new Promise((resolve) => void stderr().write("", resolve));
    },
    // Escapes take columns, so they must be in place before the line is wrapped.
    printMessage: (line) => writeLine(wrapAtWords(printableLines(line), columns())),
    writeLine,
    neverBlock: (formatDropped) => (thread ??= new OutputThread(formatDropped)).started,
    showProgress(text) {
      if (stderrIsTerminal)
        stderr().write(`\r\u001b[K${truncateToWidth(printableLines(text), columns())}`);
    },
    async prompt(question) {
      const { createInterface } = process.getBuiltinModule("node:readline");
      stderr().write(printableLines(question));
      const lines = createInterface({ input: process.stdin });
      const { value } = await lines[Symbol.asyncIterator]().next();
      return value?.trim() ?? null;
    },
    get input() {
      return process.stdin;
    },
    endInput: () => void process.stdin.destroy(),
    stdinIsTerminal: isatty(0),
    stdoutIsTerminal: isatty(1),
    stderrIsTerminal,
  };
}

/**
 * Prints one path per line. The paths are escaped only on a terminal, because scripts open them.
 */
export function printPaths(terminal: Terminal, paths: readonly string[]): Promise<void> {
  return terminal.writeOutput(`${paths.join("\n")}\n`, { isVerbatim: !terminal.stdoutIsTerminal });
}

/**
 * Returns the current width of the terminal that `stream` writes to. Returns Infinity if the stream
 * is a file or a pipe, or if the terminal does not report its width.
 */
export function terminalColumns(stream: NodeJS.WriteStream = process.stdout): number {
  const { isTTY, columns } = stream;
  return isTTY && columns > 0 ? columns : Infinity;
}

/**
 * Returns a function that prints messages for a long-running command, and prints the date before
 * the first message of each new day. If standard error is not a terminal, the date also precedes
 * the very first message, because successive runs may append to the same file.
 */
export function createDatedPrinter(terminal: Terminal, clock: Clock): (line: string) => void {
  const today = (): string =>
    `${formatDay(clock.wallMs())} ${new Date(clock.wallMs()).getFullYear()}`;
  let lastPrintedDay = terminal.stderrIsTerminal ? today() : null;
  return (line) => {
    const day = today();
    if (day !== lastPrintedDay) terminal.printMessage(day);
    lastPrintedDay = day;
    terminal.printMessage(line);
  };
}

/**
 * Writes to standard output until the first failure, and discards all later writes. Otherwise,
 * output with a missing part could be mistaken for complete output.
 */
export class StdoutWriter {
  /** A promise that resolves when all writes so far have completed or failed. */
  written: Promise<void> = Promise.resolve();
  readonly #stream: Writable;
  readonly #onFailure: (failure: OutputFailure) => void;
  #hasFailed = false;

  constructor(stream: Writable, onFailure: (failure: OutputFailure) => void) {
    this.#stream = stream;
    this.#onFailure = onFailure;
    // Ignore the stream's error event, which is not emitted for every failed write. The callback of
    // each write handles the error instead.
    stream.on("error", () => undefined);
  }

  /** Writes `text`, and resolves when the write has completed or failed. Never rejects. */
  write(text: string | Uint8Array): Promise<void> {
    if (this.#hasFailed) return this.written;
    this.written = new Promise((resolve) => {
      this.#stream.write(text, (error) => {
        if (error !== null && error !== undefined) this.#handleFailure(error);
        resolve();
      });
    });
    return this.written;
  }

  #handleFailure(error: Error): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    const isPipeClosed = "code" in error && error.code === "EPIPE";
    this.#onFailure({ reason: isPipeClosed ? null : error.message.replace(/, write$/, "") });
  }
}
