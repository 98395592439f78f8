/**
 * The `fuzz` campaign: sends hostile datagrams to a node, a client and the discovery port.
 *
 * It spends a fifth of its time on corrupt data directories and on malformed responses to the
 * client library. Only datagrams count toward the target, but a failure in any part fails the
 * campaign.
 *
 * To confirm that the campaign can fail, these bugs were inserted by hand. Each was found within
 * seconds:
 *
 * - A failed decryption throws an exception.
 * - An authentication tag is not checked.
 * - A dropped datagram is not counted.
 * - A byte string of any type or length is accepted.
 * - A corrupt batch is treated as a torn write although valid batches follow it.
 * - A response is used before it has been decoded successfully.
 */

import { fuzzClient } from "../../support/fuzz/malformed-responses.ts";
import { fuzzRecovery } from "../../support/fuzz/recovery.ts";
import { DatagramFuzzer } from "../../support/fuzz/datagram-fuzzer.ts";
import { noteIfSlow } from "../../support/speed.ts";
import { type Budget, type Figure, grouped, type Measure, replay } from "../campaign.ts";

/** The number of fuzzer rounds between two checks of the time limit. */
const ROUNDS_AT_ONCE = 64;
/**
 * The maximum growth of the process's memory. It allows for the partially received frames of nodes
 * and clients, and for garbage that has not been collected yet.
 */
const GROWTH_BYTES_MAX = 512 * 1_048_576;
/** The speed target for the slowest round of 64 datagrams, including garbage collection. */
const ROUND_AIM_MS = 5_000;

const RUNS_AT_ONCE = 20;
/** The share of the time budget for the fuzzers that send no datagrams. */
const BESIDE_SHARE = 0.2;
/** The fuzzers that send no datagrams make one run for this many datagrams of the target. */
const DATAGRAMS_PER_RUN = 2_000;

/** The campaign that runs the fuzzers. */
export const measure: Measure = {
  name: "fuzz",
  title: "Fuzzing",
  description:
    "Sends malformed and malicious datagrams to a node, to a client and to the discovery port. It also opens corrupt data directories, and gives the client library malicious responses.",
  unit: "datagrams",
  targets: { ci: 1_000_000, hour: 100_000_000 },
  demand: "No input causes a crash.",
  minutes: 2.5,
  async run(budget): Promise<Figure> {
    const wire = throwDatagrams(budget, budget.seconds * (1 - BESIDE_SHARE));
    const beside = await fuzzBeside(budget, budget.seconds * BESIDE_SHARE);
    const failures = [...wire.failures, ...beside.failures].map(
      (failure) => `${failure.split("\n")[0]}${replay("fuzz", budget.seed)}`,
    );
    return {
      done: wire.done,
      bad: failures.length > 0 ? 1 : 0,
      text: `${failures.length} failures in ${grouped(wire.done)} datagrams. ${wire.text} The campaign also tested ${beside.text}.`,
      failures,
    };
  },
};

interface Part {
  readonly text: string;
  readonly failures: readonly string[];
}

function throwDatagrams(budget: Budget, seconds: number): Part & { readonly done: number } {
  const startedMs = performance.now();
  const endMs = startedMs + seconds * 1_000;
  const startBytes = process.memoryUsage().rss;
  const wire = new DatagramFuzzer(budget.seed);
  while (wire.total < budget.target && performance.now() < endMs && wire.failures.length === 0) {
    for (let i = 0; i < ROUNDS_AT_ONCE && wire.next(); i++);
    budget.progress(() => `${grouped(wire.total)} datagrams`);
  }
  const done = wire.total;
  const failures = [...wire.failures];
  const grownBytes = process.memoryUsage().rss - startBytes;
  if (grownBytes > GROWTH_BYTES_MAX) failures.push(`the process grew by ${grownBytes} bytes`);
  noteIfSlow("the slowest round of 64 hostile datagrams (ms)", wire.slowestMs, ROUND_AIM_MS);
  const perSecond = Math.round((done * 1_000) / (performance.now() - startedMs));
  const { delivered, decoded } = wire.fixture;
  const through = `${grouped(delivered)} frames passed the checks of the transport, and ${grouped(decoded)} of them were valid requests or responses.`;
  const slowest = `the slowest batch took ${Math.round(wire.slowestMs)} ms`;
  return {
    done,
    failures,
    text: `${through} The rate was ${grouped(perSecond)} datagrams per second, and ${slowest}.`,
  };
}

/** Fuzzes data directories and responses to the client library, each for half of `seconds`. */
async function fuzzBeside(budget: Budget, seconds: number): Promise<Part> {
  const searches = {
    "corrupt data directories": fuzzRecovery,
    "clients with malicious responses": fuzzClient,
  };
  const runs = budget.target / DATAGRAMS_PER_RUN;
  const texts: string[] = [];
  const failures: string[] = [];
  for (const [name, search] of Object.entries(searches)) {
    const endMs = performance.now() + (seconds * 1_000) / 2;
    let done = 0;
    while (done < runs && performance.now() < endMs && failures.length === 0) {
      await search(RUNS_AT_ONCE, budget.seed + done).catch((error: unknown) =>
        failures.push(`${name}: ${String(error)}`),
      );
      done += RUNS_AT_ONCE;
      budget.progress(() => `${grouped(done)} ${name}`);
    }
    texts.push(`${grouped(done)} ${name}`);
  }
  return { text: texts.join(" and "), failures };
}
