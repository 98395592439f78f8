/**
 * Creates the scenarios of a comparison. One scenario measures the machine's baselines. Each of the
 * others starts one system, runs every workload and stops the system again.
 */
import { seededRandom } from "../../../src/base/random.ts";
import { shuffled } from "../../../src/sim/random-streams.ts";
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { type Floors, measureFloors } from "../floor.ts";
import { figure, type Scenario } from "../scenario.ts";
import type { DriverWork } from "./driver.ts";
import { runLevel } from "./drivers.ts";
import type { Side } from "./side.ts";

/** One combination of entries in flight, clients and client processes. */
export interface Level {
  readonly name: string;
  readonly outstanding: number;
  /** The number of clients among which the entries in flight are divided. */
  readonly clients: number;
  /** The number of processes in which the clients run. */
  readonly processes: number;
}

/** The duration and entry size, which are the same for all workloads of a comparison. */
export type Measure = Pick<DriverWork, "seconds" | "size">;

/**
 * The duration of each workload's warm-up, as a multiple of its measurement. All systems get the
 * same warm-up. A raft node needs about 20 seconds for the runtime to compile its code, and reaches
 * only two thirds of its full speed until then.
 */
const WARM_UP_TIMES = 2;

/** The report's label for the lower bound on the latency of one append. */
export const FLOOR_OF_ONE = "minimum append latency (one fdatasync + two round trips)";
/** The baseline measurements of the machine, in the order in which the report shows them. */
export const FLOORS: readonly (readonly [key: keyof Floors, about: string, unit: string])[] = [
  ["fdatasyncOfThreeMs", "fdatasync of a preallocated file, with three concurrent writers", "ms"],
  ["sealedRoundTripMs", "encrypted round trip", "ms"],
  ["entryMs", FLOOR_OF_ONE, "ms"],
  ["sealedDatagramUs", "CPU time to encrypt and decrypt one datagram", "us"],
];

/** The scenario that measures the cost of fdatasync, round trips and encryption on this machine. */
export const floorsTurn: Scenario = {
  name: "baselines",
  about: "the minimum cost of an append on this machine",
  main: true,
  settings: {},
  async run({ directory }) {
    const floors = await measureFloors(directory);
    return {
      figures: FLOORS.map(([key, about, unit]) => figure(about, floors[key], unit)),
      verified: 0,
    };
  },
};

/**
 * Creates the scenario that runs all workloads against one system. The scenario fails if an
 * acknowledged entry is missing.
 */
export function turnOf(side: Side, levels: readonly Level[], measure: Measure): Scenario {
  return {
    name: side.name,
    about: side.about,
    main: true,
    settings: { levels, measure },
    async run({ directory, defer }, round) {
      const starting = side.start(directory);
      defer(() => starting.then((servers) => servers.stop()).catch(() => undefined));
      const servers = await starting;
      const drivers: RunningProcess[] = [];
      defer(() => Promise.all(drivers.map((driver) => driver.kill())));
      const first = { ...measure, seconds: WARM_UP_TIMES * measure.seconds };
      let verified = 0;
      for (const level of levels)
        verified += (await runLevel(drivers, servers, level, first)).verified;
      const figures = [];
      for (const level of shuffled(seededRandom(round), levels)) {
        const run = await runLevel(drivers, servers, level, measure);
        figures.push(...run.figures);
        verified += run.verified;
      }
      return { figures, verified };
    },
  };
}
