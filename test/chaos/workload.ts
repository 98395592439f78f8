/**
 * Generates client load for a round of a campaign, and records it in a history.
 *
 * Several clients run in this process, each with several operations in flight. Most appends have
 * one entry. Some have a very short timeout, and are then either retried with the same request ID
 * or left with an unknown outcome. Some are conditional. Readers read random suffixes of the log
 * from random nodes.
 */
import { seededRandom, type Random } from "../../src/base/random.ts";
import type { RaftClient } from "../../src/index.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { sleep } from "../support/e2e/wait.ts";
import type { SendOperation } from "../support/simulator/history.ts";
import type { Recorder } from "./recorder.ts";

/** The size of a workload. */
export interface Load {
  readonly clients: number;
  readonly sendersPerClient: number;
  readonly readersPerClient: number;
  /** The maximum time for which a sender or reader waits after each operation. */
  readonly maxDelayMs: number;
}

const MAX_ENTRIES_PER_APPEND = 8;
const MAX_SMALL_ENTRY_BYTES = 300;
const LARGE_ENTRY_BYTES = 20_000;
const SEND_TIMEOUT_MS = 5_000;
const READ_TIMEOUT_MS = 1_500;
/** The upper bound of the short timeouts, which often leave the outcome of an append unknown. */
const MAX_SHORT_TIMEOUT_MS = 60;
const MAX_RETRIES = 4;
const MAX_SUFFIX_ENTRIES = 64;
/** The log length, in entries, up to which readers sometimes read the whole log. */
const MAX_FULL_READ_ENTRIES = 4_000;

/** A set of concurrent senders and readers that run until `stop` is called. */
export class Workload {
  readonly #nodes: ProcessFixture;
  readonly #recorder: Recorder;
  readonly #maxDelayMs: number;
  readonly #workers: Promise<void>[] = [];
  #isStopped = false;

  private constructor(nodes: ProcessFixture, recorder: Recorder, { maxDelayMs }: Load) {
    this.#nodes = nodes;
    this.#recorder = recorder;
    this.#maxDelayMs = maxDelayMs;
  }

  /** Connects the clients and starts their senders and readers. */
  static async start(
    nodes: ProcessFixture,
    recorder: Recorder,
    load: Load,
    seed: number,
  ): Promise<Workload> {
    const workload = new Workload(nodes, recorder, load);
    for (let position = 0; position < load.clients; position++) {
      const client = await nodes.client();
      for (let worker = 0; worker < load.sendersPerClient + load.readersPerClient; worker++) {
        const name = `c${position + 1}`;
        const random = seededRandom(seed * 1_000 + position * 100 + worker);
        workload.#workers.push(
          worker < load.sendersPerClient
            ? workload.#runSender(client, name, `${name}.${worker}`, random)
            : workload.#runReader(client, name, random),
        );
      }
    }
    return workload;
  }

  /** Stops starting new operations, and waits for the operations in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#workers);
  }

  async #runSender(
    client: RaftClient,
    name: string,
    unique: string,
    random: Random,
  ): Promise<void> {
    const recorder = this.#recorder;
    for (let sequence = 0; !this.#isStopped; sequence++) {
      const entries = generateEntries(`${unique}.${sequence}`, random);
      const roll = random();
      if (roll < 0.06) {
        const timeoutMs = 1 + Math.floor(random() * MAX_SHORT_TIMEOUT_MS);
        const sent = await recorder.send(client, name, entries, { timeoutMs });
        if (sent.outcome === "unknown" && random() < 0.6)
          await this.#retry(client, name, entries, sent);
      } else {
        const options =
          roll < 0.1
            ? { ifLast: recorder.highestIndex }
            : roll < 0.13
              ? { requestId: `named ${unique}.${sequence}` }
              : {};
        await recorder.send(client, name, entries, { timeoutMs: SEND_TIMEOUT_MS, ...options });
      }
      await this.#delay(random);
    }
  }

  /**
   * Retries an append that has an unknown outcome with the same request ID, until the append
   * succeeds or the attempts are used up.
   */
  async #retry(
    client: RaftClient,
    name: string,
    entries: readonly string[],
    { requestId }: SendOperation,
  ): Promise<void> {
    if (requestId === null) {
      this.#recorder.anomalies.push(`${name}: an error with an unknown outcome had no request ID`);
      return;
    }
    for (let attempt = 0; attempt < MAX_RETRIES && !this.#isStopped; attempt++) {
      const timeoutMs = SEND_TIMEOUT_MS / 2;
      const sent = await this.#recorder.send(client, name, entries, { requestId, timeoutMs });
      if (sent.outcome === "ok") return;
    }
  }

  async #runReader(client: RaftClient, name: string, random: Random): Promise<void> {
    const { ids } = this.#nodes;
    while (!this.#isStopped) {
      const { highestIndex } = this.#recorder;
      const readsEntireLog = highestIndex < MAX_FULL_READ_ENTRIES && random() < 0.03;
      const suffixLength = Math.floor(random() * (MAX_SUFFIX_ENTRIES + 4)) - 4;
      const from = readsEntireLog ? 1 : Math.max(1, highestIndex - suffixLength);
      const node = random() < 0.2 ? null : (ids[Math.floor(random() * ids.length)] ?? null);
      const timeoutMs = 200 + Math.floor(random() * READ_TIMEOUT_MS);
      await this.#recorder.read(client, name, { from, node, timeoutMs });
      await this.#delay(random);
    }
  }

  #delay(random: Random): Promise<void> {
    // Always use a timer, so that a stream of immediate rejections cannot starve the other timers.
    return sleep(random() * this.#maxDelayMs);
  }
}

/**
 * Generates the entries of one append: usually a single entry, of random size. The prefix `unique`
 * makes them differ from all other entries.
 */
function generateEntries(unique: string, random: Random): readonly string[] {
  const count = random() < 0.2 ? 2 + Math.floor(random() * (MAX_ENTRIES_PER_APPEND - 1)) : 1;
  return Array.from({ length: count }, (_, position) => {
    const isLarge = random() < 0.004;
    const bytes = isLarge ? LARGE_ENTRY_BYTES : Math.floor(random() ** 3 * MAX_SMALL_ENTRY_BYTES);
    return `${unique}.${position}`.padEnd(bytes, "x");
  });
}
