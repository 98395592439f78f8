/** Runs a command line in a terminal of 80 x 24, and returns the rows that a user sees there. */

import { stripVTControlCharacters } from "node:util";
import type { ProcessFixture, RunOptions } from "./process-fixture.ts";

const COLUMNS = 80;
const ROWS = 24;

/** One command line of the shell. The caller must end it. */
export class Screen {
  readonly line: string;
  readonly child: Bun.Subprocess;
  /** Resolves when the command has exited and all of its output has been read. */
  readonly closed: Promise<void>;
  /** The value of `performance.now()` at the start, or at the latest `clear`. */
  startedMs = performance.now();
  #output = "";

  constructor(
    machine: ProcessFixture,
    line: string,
    { wrapper = [], env }: Pick<RunOptions, "wrapper" | "env"> = {},
  ) {
    const decoder = new TextDecoder();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.line = line;
    this.child = Bun.spawn([...machine.wrapper, ...wrapper, "sh", "-c", line], {
      cwd: machine.directory,
      env: { ...machine.env, ...env },
      terminal: {
        cols: COLUMNS,
        rows: ROWS,
        data: (_, chunk) => void (this.#output += decoder.decode(chunk, { stream: true })),
        exit: () => resolve(),
      },
    });
    this.closed = Promise.all([promise, this.child.exited]).then(() => undefined);
  }

  get isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** The rows, including those that have scrolled away. */
  get rows(): string[] {
    const text = stripVTControlCharacters(this.#output);
    // A carriage return within a line ends a progress message, which the rest overwrites.
    const lines = text.split("\r\n").map((line) => line.split("\r").at(-1)!);
    if (lines.at(-1) === "") lines.pop();
    return lines.flatMap((line) => line.match(new RegExp(`.{1,${COLUMNS}}`, "gu")) ?? [""]);
  }

  /** The output on one line, so that a pattern need not know where it wraps. */
  get text(): string {
    return stripVTControlCharacters(this.#output).replaceAll(/\s+/g, " ");
  }

  /** Forgets the output so far. */
  clear(): void {
    this.#output = "";
    this.startedMs = performance.now();
  }

  /** Kills the command, and waits for its exit. */
  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.closed;
  }
}
