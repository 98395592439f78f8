/**
 * Creates the scenarios of a comparison. One scenario measures the machine's baselines. Each of the
 * others starts one system, runs every workload and stops the system again.
 */
import { seededRandom } from "../../../src/base/random.ts";
import { shuffled } from "../../../src/sim/random-streams.ts";
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { type Baselines, measureBaselines } from "../baselines.ts";
import { measurement, type Scenario } from "../scenario.ts";
import type { DriverRequest } from "./driver.ts";
import { runWorkload } from "./run-workload.ts";
import type { ComparedSystem } from "./system.ts";

/** One combination of entries in flight, clients and client processes. */
export interface Workload {
  readonly name: string;
  readonly outstanding: number;
  /** The number of clients among which the entries in flight are divided. */
  readonly clients: number;
  /** The number of processes in which the clients run. */
  readonly processes: number;
}

/** The duration and entry size, which are the same for all workloads of a comparison. */
export type MeasurementOptions = Pick<DriverRequest, "seconds" | "size">;

/**
 * The duration of each workload's warm-up, as a multiple of its measurement. All systems get the
 * same warm-up. A raft node needs about 20 seconds for the runtime to compile its code, and reaches
 * only two thirds of its full speed until then.
 */
const WARM_UP_FACTOR = 2;

/** The report's label for the lower bound on the latency of one append. */
export const MIN_APPEND_LABEL = "minimum append latency (one fdatasync + two round trips)";
/** The baseline measurements of the machine, in the order in which the report shows them. */
export const BASELINES: readonly (readonly [
  key: keyof Baselines,
  description: string,
  unit: string,
])[] = [
  ["fdatasyncMs", "fdatasync of a preallocated file, with three concurrent writers", "ms"],
  ["roundTripMs", "encrypted round trip", "ms"],
  ["minAppendMs", MIN_APPEND_LABEL, "ms"],
  ["encryptionUs", "CPU time to encrypt and decrypt one datagram", "us"],
];

/** The scenario that measures the cost of fdatasync, round trips and encryption on this machine. */
export const baselineScenario: Scenario = {
  name: "baselines",
  description: "the minimum cost of an append on this machine",
  isDefault: true,
  settings: {},
  async run({ directory }) {
    const baselines = await measureBaselines(directory);
    return {
      measurements: BASELINES.map(([key, label, unit]) => measurement(label, baselines[key], unit)),
      verified: 0,
    };
  },
};

/**
 * Creates the scenario that runs all workloads against one system. The scenario fails if an
 * acknowledged entry is missing.
 */
export function systemScenario(
  system: ComparedSystem,
  workloads: readonly Workload[],
  options: MeasurementOptions,
): Scenario {
  return {
    name: system.name,
    description: system.description,
    isDefault: true,
    settings: { workloads, options },
    async run({ directory, defer }, round) {
      const starting = system.start(directory);
      defer(() => starting.then((servers) => servers.stop()).catch(() => undefined));
      const servers = await starting;
      const drivers: RunningProcess[] = [];
      defer(() => Promise.all(drivers.map((driver) => driver.kill())));
      const warmUp = { ...options, seconds: WARM_UP_FACTOR * options.seconds };
      let verified = 0;
      for (const workload of workloads)
        verified += (await runWorkload(drivers, servers, workload, warmUp)).verified;
      const measurements = [];
      for (const workload of shuffled(seededRandom(round), workloads)) {
        const run = await runWorkload(drivers, servers, workload, options);
        measurements.push(...run.measurements);
        verified += run.verified;
      }
      return { measurements, verified };
    },
  };
}
