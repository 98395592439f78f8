/** The two streams of a command: results on stdout, talk on stderr. */

import { createInterface } from "node:readline";
import type { Writable } from "node:stream";
import { isatty } from "node:tty";
import { Worker } from "node:worker_threads";
import { brokenAtWords, countText, cutText, dayOf, labeled } from "../../diagnostics/format.ts";
import { type Clock, systemClock } from "../../os/clock.ts";

export interface Terminal {
  /** A result. Resolves when it has left this process, or never will: await it where much is
   *  written. */
  out(text: string | Uint8Array): Promise<void>;
  /** Resolves when everything written has left this process. */
  flush(): Promise<void>;
  /** A line for people, on stderr. */
  say(line: string): void;
  /** Writes a line to stderr exactly as given, without wrapping it. */
  readonly writeLine: (line: string) => void;
  /** Prevents a blocked output from stalling this process. Messages that do not fit the buffer are
   *  dropped, and a line from `formatDropped` takes their place. */
  neverBlock(formatDropped?: (count: number) => string): void;
  /** Replaces the last line on stderr; only where that is a terminal. Empty text removes it. */
  progress(text: string): void;
  /** Asks on stderr and reads one line; null at the end of input. */
  ask(question: string): Promise<string | null>;
  readonly input: AsyncIterable<Uint8Array>;
  /** Ends `input` where it is. */
  endInput(): void;
  readonly inputIsTerminal: boolean;
  readonly outIsTerminal: boolean;
  readonly talkIsTerminal: boolean;
}

/** Why results did not arrive; `reason` null: nobody reads them any more (`raft log | head`). */
export interface ResultsLost {
  readonly reason: string | null;
}

/**
 * The process's own streams. `onLost` is called once, when stdout takes nothing more.
 *
 * Each stream is opened on first use, because opening `process.stdout` or `process.stderr` makes a
 * pipe non-blocking for every process that shares it, such as the command of `raft lock`.
 */
export function openTerminal(onLost: (lost: ResultsLost) => void): Terminal {
  const talkIsTerminal = isatty(2);
  let thread: OutputThread | null = null;
  let results: Results | null = null;
  let openedStderr: NodeJS.WriteStream | null = null;
  // A terminal that was closed takes no more talk: that alone is no reason to fail.
  const stderr = () => (openedStderr ??= process.stderr.on("error", () => undefined));
  const columns = () => (talkIsTerminal ? terminalColumns(stderr()) : Infinity);
  const writeLine = (line: string): void => {
    if (thread === null) stderr().write(`${line}\n`);
    else thread.write(2, `${line}\n`);
  };
  return {
    async out(text) {
      if (thread === null) await (results ??= new Results(process.stdout, onLost)).write(text);
      else thread.write(1, text);
    },
    async flush() {
      if (thread !== null) return thread.flush();
      await results?.written;
      if (openedStderr !== null) await new Promise((resolve) => void stderr().write("", resolve));
    },
    say: (line) => writeLine(brokenAtWords(line, columns())),
    writeLine,
    neverBlock: (formatDropped) => void (thread ??= new OutputThread(formatDropped)),
    progress(text) {
      if (talkIsTerminal) stderr().write(`\r\u001b[K${cutText(text, columns())}`);
    },
    async ask(question) {
      stderr().write(question);
      const lines = createInterface({ input: process.stdin });
      const { value } = await lines[Symbol.asyncIterator]().next();
      return value?.trim() ?? null;
    },
    get input() {
      return process.stdin;
    },
    endInput: () => void process.stdin.destroy(),
    inputIsTerminal: isatty(0),
    outIsTerminal: isatty(1),
    talkIsTerminal,
  };
}

/** How wide the terminal is on which a person reads results, or the talk beside them. Infinity: it
 *  is a file or a pipe, or the terminal does not say. May change while it is watched. */
export function terminalColumns(stream: NodeJS.WriteStream = process.stdout): number {
  const { isTTY, columns } = stream;
  return isTTY && columns > 0 ? columns : Infinity;
}

/** Says lines of something that runs for days: before the first line of another day, that day. A
 *  file, to which every start adds, gets the first day too. */
export function sayByDay(terminal: Terminal, clock: Clock): (line: string) => void {
  const today = (): string => `${dayOf(clock.wallMs())} ${new Date(clock.wallMs()).getFullYear()}`;
  let told = terminal.talkIsTerminal ? today() : null;
  return (line) => {
    const day = today();
    if (day !== told) terminal.say(day);
    told = day;
    terminal.say(line);
  };
}

/** What is written to stdout, up to the first refusal: results with a gap would pass for whole. */
export class Results {
  /** Settled when everything so far has been taken or refused. */
  written: Promise<void> = Promise.resolve();
  readonly #stream: Writable;
  readonly #onLost: (lost: ResultsLost) => void;
  #isLost = false;

  constructor(stream: Writable, onLost: (lost: ResultsLost) => void) {
    this.#stream = stream;
    this.#onLost = onLost;
    // Every write is told what became of it; the event does not come for each.
    stream.on("error", () => undefined);
  }

  write(text: string | Uint8Array): Promise<void> {
    if (this.#isLost) return this.written;
    this.written = new Promise((resolve) => {
      this.#stream.write(text, (error) => {
        if (error !== null && error !== undefined) this.#lose(error);
        resolve();
      });
    });
    return this.written;
  }

  #lose(error: Error): void {
    if (this.#isLost) return;
    this.#isLost = true;
    const isUnread = "code" in error && error.code === "EPIPE";
    this.#onLost({ reason: isUnread ? null : error.message.replace(/, write$/, "") });
  }
}

// ---------------------------------------------------------------------------------------------
// Output that never holds a node up. A terminal stopped by Ctrl-S, a pipe whose reader sleeps, a
// slow serial line and a hanging disk block whoever writes to them, signal handlers included: so
// a thread of its own writes, and this process ends without it when it has to.

/** So much text waits for a reader; what comes then is left out, and counted. */
const WAITING_CHARACTERS_MAX = 256 * 1024;
/** The last lines have this long, in all, to be taken when the process ends. */
const LAST_LINES_MS = 1_000;

/** What both threads count, in shared memory. */
const WAITING_CHARACTERS = 0;
const LEFT_OUT_MESSAGES = 1;

interface Message {
  readonly descriptor: 1 | 2;
  readonly text: string | Uint8Array;
  /** So many messages before it were not written. */
  readonly leftOut: number;
  /** The line for stderr that reports those messages, if there are any. */
  readonly notice: string;
}

/** Returns the message that reports dropped output. */
export function droppedText(count: number): string {
  return `dropped ${countText(count, "message")} here because the output was blocked or could not be written`;
}

export class OutputThread {
  readonly #counts = new Int32Array(new SharedArrayBuffer(8));
  readonly #thread = new Worker(`(${writeWhatComes})()`, { eval: true, workerData: this.#counts });
  #deadlineMs: number | null = null;
  readonly #formatDropped: (count: number) => string;

  constructor(formatDropped = (count: number) => labeled("warning", droppedText(count))) {
    this.#formatDropped = formatDropped;
    this.#thread.unref();
    process.once("exit", () => this.flush());
  }

  /** Writes whole lines to stdout (1) or stderr (2), some time. */
  write(descriptor: 1 | 2, text: string | Uint8Array): void {
    if (Atomics.load(this.#counts, WAITING_CHARACTERS) + text.length <= WAITING_CHARACTERS_MAX)
      this.#post(descriptor, text);
    else Atomics.add(this.#counts, LEFT_OUT_MESSAGES, 1);
  }

  /** Waits, at the end of the process, until everything is written or the time for that is over. */
  flush(): void {
    if (Atomics.load(this.#counts, LEFT_OUT_MESSAGES) > 0) this.#post(2, "");
    this.#deadlineMs ??= systemClock.monotonicMs() + LAST_LINES_MS;
    for (;;) {
      const waiting = Atomics.load(this.#counts, WAITING_CHARACTERS);
      const leftMs = this.#deadlineMs - systemClock.monotonicMs();
      if (waiting === 0 || leftMs <= 0) return;
      Atomics.wait(this.#counts, WAITING_CHARACTERS, waiting, leftMs);
    }
  }

  /** What was left out before this text is said in front of it. */
  #post(descriptor: 1 | 2, text: string | Uint8Array): void {
    const leftOut = Atomics.exchange(this.#counts, LEFT_OUT_MESSAGES, 0);
    // One more, so that an empty text is waited for too.
    Atomics.add(this.#counts, WAITING_CHARACTERS, text.length + 1);
    const notice = leftOut === 0 ? "" : `${this.#formatDropped(leftOut)}\n`;
    const message: Message = { descriptor, text, leftOut, notice };
    this.#thread.postMessage(message, []);
  }
}

/** Runs in the thread, which gets only the text of this function: it can use nothing of this
 *  file. */
function writeWhatComes(): void {
  const { writeSync } = process.getBuiltinModule("node:fs");
  const { parentPort, workerData } = process.getBuiltinModule("node:worker_threads");
  const counts = workerData as Int32Array;
  const write = (descriptor: number, text: string | Uint8Array): void => {
    for (let rest = Buffer.from(text as string); rest.length > 0;) {
      try {
        rest = rest.subarray(writeSync(descriptor, rest));
      } catch (error) {
        // A full pipe, where whoever shares it has asked not to wait for it.
        const isFull = error instanceof Error && "code" in error && error.code === "EAGAIN";
        if (!isFull) throw error;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
      }
    }
  };
  parentPort?.on("message", ({ descriptor, text, leftOut, notice }: Message) => {
    let missing = leftOut;
    try {
      write(2, notice);
      missing = 0;
      write(descriptor, text);
    } catch {
      // Nobody reads any more, or the disk is full, perhaps not for ever.
      Atomics.add(counts, 1, missing + 1);
    }
    Atomics.sub(counts, 0, text.length + 1);
    Atomics.notify(counts, 0);
  });
}
