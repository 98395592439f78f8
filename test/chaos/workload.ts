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
  readonly restMsMax: number;
}

const ENTRIES_MAX = 8;
const ENTRY_BYTES_MAX = 300;
const LARGE_ENTRY_BYTES = 20_000;
const SEND_TIMEOUT_MS = 5_000;
const READ_TIMEOUT_MS = 1_500;
/** The upper bound of the short timeouts, which often leave the outcome of an append unknown. */
const IMPATIENT_MS_MAX = 60;
const FINISH_ATTEMPTS_MAX = 4;
const SUFFIX_MAX = 64;
/** The log length, in entries, up to which readers sometimes read the whole log. */
const WHOLE_LOG_MAX = 4_000;

/** A set of concurrent senders and readers that run until `stop` is called. */
export class Workload {
  readonly #nodes: ProcessFixture;
  readonly #recorder: Recorder;
  readonly #restMsMax: number;
  readonly #workers: Promise<void>[] = [];
  #isOver = false;

  private constructor(nodes: ProcessFixture, recorder: Recorder, { restMsMax }: Load) {
    this.#nodes = nodes;
    this.#recorder = recorder;
    this.#restMsMax = restMsMax;
  }

  /** Connects the clients and starts their senders and readers. */
  static async start(
    nodes: ProcessFixture,
    recorder: Recorder,
    load: Load,
    seed: number,
  ): Promise<Workload> {
    const workload = new Workload(nodes, recorder, load);
    for (let at = 0; at < load.clients; at++) {
      const client = await nodes.client();
      for (let worker = 0; worker < load.sendersPerClient + load.readersPerClient; worker++) {
        const name = `c${at + 1}`;
        const random = seededRandom(seed * 1_000 + at * 100 + worker);
        workload.#workers.push(
          worker < load.sendersPerClient
            ? workload.#sends(client, name, `${name}.${worker}`, random)
            : workload.#reads(client, name, random),
        );
      }
    }
    return workload;
  }

  /** Stops starting new operations, and waits for the operations in flight. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#workers);
  }

  async #sends(client: RaftClient, name: string, unique: string, random: Random): Promise<void> {
    const recorder = this.#recorder;
    for (let number = 0; !this.#isOver; number++) {
      const entries = entriesOf(`${unique}.${number}`, random);
      const kind = random();
      if (kind < 0.06) {
        const timeoutMs = 1 + Math.floor(random() * IMPATIENT_MS_MAX);
        const sent = await recorder.send(client, name, entries, { timeoutMs });
        if (sent.outcome === "unknown" && random() < 0.6)
          await this.#finish(client, name, entries, sent);
      } else {
        const chosen =
          kind < 0.1
            ? { ifLast: recorder.highestIndex }
            : kind < 0.13
              ? { requestId: `named ${unique}.${number}` }
              : {};
        await recorder.send(client, name, entries, { timeoutMs: SEND_TIMEOUT_MS, ...chosen });
      }
      await this.#rest(random);
    }
  }

  /**
   * Retries an append that has an unknown outcome with the same request ID, until the append
   * succeeds or the attempts are used up.
   */
  async #finish(
    client: RaftClient,
    name: string,
    entries: readonly string[],
    { requestId }: SendOperation,
  ): Promise<void> {
    if (requestId === null) {
      this.#recorder.surprises.push(`${name}: an error with an unknown outcome had no request ID`);
      return;
    }
    for (let attempt = 0; attempt < FINISH_ATTEMPTS_MAX && !this.#isOver; attempt++) {
      const timeoutMs = SEND_TIMEOUT_MS / 2;
      const sent = await this.#recorder.send(client, name, entries, { requestId, timeoutMs });
      if (sent.outcome === "ok") return;
    }
  }

  async #reads(client: RaftClient, name: string, random: Random): Promise<void> {
    const { ids } = this.#nodes;
    while (!this.#isOver) {
      const { highestIndex } = this.#recorder;
      const whole = highestIndex < WHOLE_LOG_MAX && random() < 0.03;
      const back = Math.floor(random() * (SUFFIX_MAX + 4)) - 4;
      const from = whole ? 1 : Math.max(1, highestIndex - back);
      const node = random() < 0.2 ? null : (ids[Math.floor(random() * ids.length)] ?? null);
      const timeoutMs = 200 + Math.floor(random() * READ_TIMEOUT_MS);
      await this.#recorder.read(client, name, { from, node, timeoutMs });
      await this.#rest(random);
    }
  }

  #rest(random: Random): Promise<void> {
    // Always use a timer, so that a stream of immediate rejections cannot starve the other timers.
    return sleep(random() * this.#restMsMax);
  }
}

/**
 * Generates the entries of one append: usually a single entry, of random size. The prefix `unique`
 * makes them differ from all other entries.
 */
function entriesOf(unique: string, random: Random): readonly string[] {
  const several = random() < 0.2 ? 2 + Math.floor(random() * (ENTRIES_MAX - 1)) : 1;
  return Array.from({ length: several }, (_, at) => {
    const large = random() < 0.004;
    const bytes = large ? LARGE_ENTRY_BYTES : Math.floor(random() ** 3 * ENTRY_BYTES_MAX);
    return `${unique}.${at}`.padEnd(bytes, "x");
  });
}
