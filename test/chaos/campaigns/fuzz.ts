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
import {
  type Budget,
  type CampaignResult,
  formatNumber,
  type Campaign,
  formatRepeatCommand,
} from "../campaign.ts";

/** The number of fuzzer rounds between two checks of the time limit. */
const ROUNDS_PER_BATCH = 64;
/**
 * The maximum growth of the process's memory. It allows for the partially received frames of nodes
 * and clients, and for garbage that has not been collected yet.
 */
const MAX_MEMORY_GROWTH_BYTES = 512 * 1_048_576;
/** The speed target for the slowest round of 64 datagrams, including garbage collection. */
const TARGET_ROUND_MS = 5_000;

const RUNS_PER_BATCH = 20;
/** The share of the time budget for the fuzzers that send no datagrams. */
const OTHER_FUZZERS_SHARE = 0.2;
/** The fuzzers that send no datagrams make one run for this many datagrams of the target. */
const DATAGRAMS_PER_RUN = 2_000;

/** The campaign that runs the fuzzers. */
export const fuzzCampaign: Campaign = {
  name: "fuzz",
  title: "Fuzzing",
  description:
    "Sends malformed and malicious datagrams to a node, to a client and to the discovery port. It also opens corrupt data directories, and gives the client library malicious responses.",
  unit: "datagrams",
  targets: { ci: 500_000, hour: 100_000_000 },
  requirement: "No input causes a crash.",
  minutes: 1.5,
  async run(budget): Promise<CampaignResult> {
    const wire = fuzzDatagrams(budget, budget.seconds * (1 - OTHER_FUZZERS_SHARE));
    const others = await fuzzOtherInputs(budget, budget.seconds * OTHER_FUZZERS_SHARE);
    const failures = [...wire.failures, ...others.failures].map(
      (failure) => `${failure.split("\n")[0]}${formatRepeatCommand("fuzz", budget.seed)}`,
    );
    return {
      completed: wire.completed,
      failed: failures.length > 0 ? 1 : 0,
      summary: `${failures.length} failures in ${formatNumber(wire.completed)} datagrams. ${wire.text} The campaign also tested ${others.text}.`,
      failures,
    };
  },
};

interface FuzzReport {
  readonly text: string;
  readonly failures: readonly string[];
}

function fuzzDatagrams(
  budget: Budget,
  seconds: number,
): FuzzReport & { readonly completed: number } {
  const startedMs = performance.now();
  const endMs = startedMs + seconds * 1_000;
  const startBytes = process.memoryUsage().rss;
  const wire = new DatagramFuzzer(budget.seed);
  while (wire.total < budget.target && performance.now() < endMs && wire.failures.length === 0) {
    for (let i = 0; i < ROUNDS_PER_BATCH && wire.next(); i++);
    budget.progress(() => `${formatNumber(wire.total)} datagrams`);
  }
  const completed = wire.total;
  const failures = [...wire.failures];
  const grownBytes = process.memoryUsage().rss - startBytes;
  if (grownBytes > MAX_MEMORY_GROWTH_BYTES)
    failures.push(`the process grew by ${grownBytes} bytes`);
  noteIfSlow("the slowest round of 64 hostile datagrams (ms)", wire.slowestMs, TARGET_ROUND_MS);
  const perSecond = Math.round((completed * 1_000) / (performance.now() - startedMs));
  const { delivered, decoded } = wire.fixture;
  const deliveryText = `${formatNumber(delivered)} frames passed the checks of the transport, and ${formatNumber(decoded)} of them were valid requests or responses.`;
  const slowest = `the slowest batch took ${Math.round(wire.slowestMs)} ms`;
  return {
    completed,
    failures,
    text: `${deliveryText} The rate was ${formatNumber(perSecond)} datagrams per second, and ${slowest}.`,
  };
}

/** Fuzzes data directories and responses to the client library, each for half of `seconds`. */
async function fuzzOtherInputs(budget: Budget, seconds: number): Promise<FuzzReport> {
  const fuzzers = {
    "corrupt data directories": fuzzRecovery,
    "clients with malicious responses": fuzzClient,
  };
  const runs = budget.target / DATAGRAMS_PER_RUN;
  const texts: string[] = [];
  const failures: string[] = [];
  for (const [name, fuzz] of Object.entries(fuzzers)) {
    const endMs = performance.now() + (seconds * 1_000) / 2;
    let completed = 0;
    while (completed < runs && performance.now() < endMs && failures.length === 0) {
      await fuzz(RUNS_PER_BATCH, budget.seed + completed).catch((error: unknown) =>
        failures.push(`${name}: ${String(error)}`),
      );
      completed += RUNS_PER_BATCH;
      budget.progress(() => `${formatNumber(completed)} ${name}`);
    }
    texts.push(`${formatNumber(completed)} ${name}`);
  }
  return { text: texts.join(" and "), failures };
}
