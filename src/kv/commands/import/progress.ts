/** Shows the progress of `raft kv import`. */

import type { CommandContext } from "../../../cli/command.ts";

/** The interval between lines of progress if standard error is not a terminal. */
const LINE_INTERVAL_MS = 2_000;

/** Shows the progress in one line on a terminal, and elsewhere in a new line every few seconds. */
export class ImportProgress {
  readonly #context: Pick<CommandContext, "terminal" | "clock">;
  #lastLineMs: number;

  constructor(context: Pick<CommandContext, "terminal" | "clock">) {
    this.#context = context;
    this.#lastLineMs = context.clock.monotonicMs();
  }

  /** Shows the name of a step, and the fraction of it that is done, if that is known. */
  show(label: string, fraction: number | null): void {
    const { terminal, clock } = this.#context;
    const text = fraction === null ? label : `${label}: ${Math.floor(fraction * 100)}%`;
    terminal.showProgress(text);
    if (terminal.stderrIsTerminal || clock.monotonicMs() < this.#lastLineMs + LINE_INTERVAL_MS)
      return;
    this.#lastLineMs = clock.monotonicMs();
    terminal.printMessage(text);
  }

  /** Removes the line from a terminal. */
  clear(): void {
    this.#context.terminal.showProgress("");
  }
}
