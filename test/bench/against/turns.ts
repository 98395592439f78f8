/** What is done once in each round: the floors of the machine are measured, and each side is
 *  started, loaded with every level and ended. Only the side whose turn it is runs. */
import { seededRandom } from "../../../src/base/random.ts";
import { shuffled } from "../../../src/sim/random-streams.ts";
import type { RunningProcess } from "../../support/e2e/running-process.ts";
import { type Floors, measureFloors } from "../floor.ts";
import { figure, type Scenario } from "../scenario.ts";
import type { DriverWork } from "./driver.ts";
import { runLevel } from "./drivers.ts";
import type { Side } from "./side.ts";

/** One kind of load. */
export interface Level {
  readonly name: string;
  readonly outstanding: number;
  /** Clients among which that is shared. */
  readonly clients: number;
  /** Processes in which they are. */
  readonly processes: number;
}

export type Measure = Pick<DriverWork, "seconds" | "size">;

/** Before they are measured, the servers of a turn are loaded with every level, so many times as
 *  long as it is measured: nodes of ours reach their speed after some twenty seconds, when what
 *  each load runs is compiled, and do two thirds of that before. It is the same for all sides. */
const WARM_UP_TIMES = 2;

export const FLOOR_OF_ONE = "floor of one entry: three writers + two sealed round trips";
/** The machine's floors, in the order of the report. */
export const FLOORS: readonly (readonly [key: keyof Floors, about: string, unit: string])[] = [
  ["fdatasyncOfThreeMs", "one fdatasync into a preallocated file, of three writers at once", "ms"],
  ["sealedRoundTripMs", "one sealed round trip", "ms"],
  ["entryMs", FLOOR_OF_ONE, "ms"],
  ["sealedDatagramUs", "one datagram sealed and opened, CPU", "us"],
];

export const floorsTurn: Scenario = {
  name: "floors",
  about: "what the machine needs for one entry",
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

/** Fails when the side does not hold what it acknowledged. */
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
