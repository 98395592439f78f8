/** Generates a steady write load while a test injects faults. */
import type { RaftClient } from "../../../src/index.ts";

/** Appends entries one at a time in the background until `stop` is called. */
export class BackgroundWriter {
  /** The index of each acknowledged entry, keyed by the text of the entry. */
  readonly acknowledged = new Map<string, number>();
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(client: RaftClient, entryOf = (number: number) => `entry ${number}`) {
    const run = async (): Promise<void> => {
      for (let number = 0; !this.#isStopped; number++) {
        const entry = entryOf(number);
        const { index } = await client.send(entry, { timeoutMs: 30_000 });
        this.acknowledged.set(entry, index);
      }
    };
    this.#running = run();
  }

  /** Stops appending, and waits until the pending append has been acknowledged. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }
}
