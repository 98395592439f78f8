/** A load from this process on whatever takes entries and shows them again: our library, or the
 *  clients of others in `against/`. */
import { EntryForm, runName } from "../../src/bench/entries.ts";
import { Load, type LoadFigures, type LoadPhase, type LoadTarget } from "../../src/bench/load.ts";
import type { LogIndex } from "../../src/index.ts";
import { systemClock } from "../../src/os/clock.ts";
import { systemEntropy } from "../../src/os/entropy.ts";

const READ_TIMEOUT_MS = 30_000;
/** What `start` begins is ended by whoever began it, or after a day. */
const SECONDS_MAX = 86_400;

/** Takes entries, and shows what is there from an index on. */
export interface Readable extends LoadTarget {
  log(options: {
    readonly from: LogIndex;
    readonly timeoutMs: number;
  }): AsyncIterable<{ readonly index: LogIndex; readonly bytes: Uint8Array }>;
}

export class LibraryLoad {
  readonly #reader: Readable;
  readonly #load: Load;

  /** Entries have `size` bytes, 16 at least, and go to all targets in turn; there are `entriesMax`
   *  at most. */
  constructor(targets: readonly [Readable, ...LoadTarget[]], size: number, entriesMax?: number) {
    [this.#reader] = targets;
    const form = new EntryForm(runName(systemEntropy(5)), size);
    this.#load = new Load({ targets, form, clock: systemClock, entriesMax });
  }

  /** Entries that were acknowledged. */
  get count(): number {
    return this.#load.written.acknowledged;
  }

  /** Where the last of them lies. */
  get lastIndex(): LogIndex {
    return this.#load.written.span?.lastIndex ?? 0;
  }

  set onPhase(told: (phase: LoadPhase) => void) {
    this.#load.onPhase = told;
  }

  /** Keeps `outstanding` entries under way for `seconds`, after a warm-up. Throws when one of them
   *  fails. */
  async run(outstanding: number, seconds: number, warmUpSeconds = 1): Promise<LoadFigures> {
    return whole(await this.#load.closed({ outstanding, seconds, warmUpSeconds }));
  }

  /** Keeps `outstanding` entries under way and measures, until the function that comes back is
   *  called. That one throws when an entry failed; until then a failure only ends the load. */
  start(outstanding: number): () => Promise<LoadFigures> {
    const running = this.#load.closed({ outstanding, seconds: SECONDS_MAX, warmUpSeconds: 0 });
    return async () => {
      this.#load.stop();
      return whole(await running);
    };
  }

  /** Reads back what is there from the first acknowledged entry on: each of them is there once,
   *  whole, at its index. Throws if one is not. */
  async verify(): Promise<number> {
    const { written } = this.#load;
    const from = written.span?.firstIndex ?? 1;
    const log = this.#reader.log({ from, timeoutMs: READ_TIMEOUT_MS });
    const { verified, problems, problemCount } = await written.verify(log);
    if (problemCount > 0) throw new Error(`${problemCount} of them: ${problems.join("; ")}`);
    if (verified !== this.count)
      throw new Error(`${this.count} were acknowledged, ${verified} are there`);
    return verified;
  }
}

function whole(figures: LoadFigures): LoadFigures {
  if (figures.failure !== null) throw figures.failure;
  return figures;
}
