/**
 * Measures proposals and linearizable reads beside `send`. The three take turns in short rounds on
 * one cluster, so that a change in the speed of the machine affects all of them.
 */
import { EntryFormat, MIN_BENCH_ENTRY_BYTES } from "../../../src/tools/bench/entry-format.ts";
import { LoadGenerator } from "../../../src/tools/bench/load-generator.ts";
import type { LoadStats, LoadTarget } from "../../../src/tools/bench/types.ts";
import type { SavedState } from "../../../src/index.ts";
import { systemClock } from "../../../src/base/os/clock.ts";
import { median } from "../../support/quantile.ts";
import { LibraryLoad } from "../library-load.ts";
import {
  type Measurement,
  measurement,
  type RunResult,
  type ScenarioContext,
} from "../scenario.ts";
import { checkAgreement, createPuts, STORE, type Store, summarize } from "./store.ts";

/** The parameters of the measurement. */
export const RATE_SETTINGS = {
  inFlight: [1, 64, 1_000],
  /** The number of rounds among which `--seconds` is divided. One more round warms up. */
  rounds: 5,
  keys: 10_000,
  /** The length of a value. A command then has 100 bytes of JSON. */
  valueBytes: 71,
} as const;

const WARM_UP_SECONDS = 0.1;

/** The results of one round with one number of calls in flight. */
type Round = Readonly<Record<"send" | "propose" | "read", LoadStats>>;

/** Starts a cluster, and measures the rate and latency of each kind of call. */
export async function measureRates(context: ScenarioContext): Promise<RunResult> {
  const { inFlight, rounds, keys, valueBytes } = RATE_SETTINGS;
  const cluster = await context.startCluster();
  const client = await cluster.client();
  // Create the commands in advance, because the load for `send` also reuses its entries.
  const puts = Array.from({ length: keys }, createPuts(keys, valueBytes));
  const sends = new LibraryLoad([client], JSON.stringify(puts[0]).length);
  const seconds = context.seconds / rounds;
  let proposed = 0;
  let saved: SavedState<Store> | undefined;
  const runRound = async (outstanding: number): Promise<Round> => {
    context.signal.throwIfAborted();
    // No replica runs during `send`, because it would read those entries and so slow `send` down.
    const send = await sends.run(outstanding, seconds, WARM_UP_SECONDS);
    const replica = await client.replicate("rates", STORE, { saved });
    const propose = await runCalls(outstanding, seconds, (_entry, options) =>
      replica.propose(puts[proposed++ % keys]!, { timeoutMs: options?.timeoutMs }),
    );
    const read = await runCalls(outstanding, seconds, (_entry, options) =>
      replica.read((state) => ({ index: state.commands }), { timeoutMs: options?.timeoutMs }),
    );
    checkAgreement([await replica.read(summarize)], proposed);
    saved = await replica.read((state, position) => structuredClone({ state, position }));
    replica.close();
    return { send, propose, read };
  };
  const measurements: Measurement[] = [];
  // Begin with the highest load, which warms up the nodes and this process soonest.
  for (const outstanding of inFlight.toReversed()) {
    await runRound(outstanding);
    const results: Round[] = [];
    for (let i = 0; i < rounds; i++) results.push(await runRound(outstanding));
    measurements.unshift(...summarizeRounds(outstanding, results));
  }
  const startedMs = performance.now();
  const replica = await client.replicate("rates", STORE);
  const replayRate =
    (1_000 * (await client.retention()).lastIndex) / (performance.now() - startedMs);
  checkAgreement([await replica.read(summarize), summarize(saved!.state)], proposed);
  measurements.push({ ...measurement("start: entries", replayRate, "/s"), workload: "start" });
  const verified = proposed + (await sends.verify());
  await cluster.end();
  return { measurements, verified };
}

/** Runs `call` in the closed loop that also measures `send`. The loop's entries are not used. */
export async function runCalls(
  outstanding: number,
  seconds: number,
  call: LoadTarget["send"],
): Promise<LoadStats> {
  const format = new EntryFormat("calls", MIN_BENCH_ENTRY_BYTES);
  const load = new LoadGenerator({ targets: [{ send: call }], format, clock: systemClock });
  const stats = await load.runClosedLoop({ outstanding, seconds, warmUpSeconds: WARM_UP_SECONDS });
  if (stats.failure !== null) throw stats.failure;
  return stats;
}

function summarizeRounds(outstanding: number, rounds: readonly Round[]): readonly Measurement[] {
  const workload = `${outstanding.toLocaleString("en")} in flight`;
  const medianOf = (call: keyof Round, key: "entriesPerSecond" | "p50Us" | "p99Us") =>
    median(rounds.map((round) => round[call][key]));
  const calls = (["propose", "send", "read"] as const).flatMap((call) => [
    measurement(`${workload}: ${call}`, medianOf(call, "entriesPerSecond"), "/s"),
    measurement(`${workload}: ${call} p50`, medianOf(call, "p50Us") / 1_000, "ms"),
    measurement(`${workload}: ${call} p99`, medianOf(call, "p99Us") / 1_000, "ms"),
  ]);
  const ratio = medianOf("propose", "entriesPerSecond") / medianOf("send", "entriesPerSecond");
  return [...calls, measurement(`${workload}: propose / send`, 100 * ratio, "%")].map((item) => ({
    ...item,
    workload,
  }));
}
