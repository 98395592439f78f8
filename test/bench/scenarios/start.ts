/** Measures how long short commands take, from the start of the process to its exit. */
import { median } from "../../support/quantile.ts";
import { measurement, type Scenario } from "../scenario.ts";

/** The commands, which every release has. The help of a command loads its code and runs nothing. */
const COMMANDS = ["version", "--help", "send --help", "up --help", "status"];
/** The number of times that one run starts each command. The run reports the median. */
const STARTS = 11;

/** The scenario that measures the start time of commands. */
export const startScenario: Scenario = {
  name: "start",
  description: "duration of raft version, raft --help and other short commands",
  isDefault: false,
  usesLoopback: true,
  settings: { commands: COMMANDS, starts: STARTS },
  async run(context) {
    const cluster = await context.startCluster({ nodes: 1 });
    const samples = COMMANDS.map((command) => ({ command, durationsMs: [] as number[] }));
    for (let i = 0; i < STARTS; i++)
      for (const { command, durationsMs } of samples) {
        const startedMs = performance.now();
        await cluster.mustRun(command.split(" "));
        durationsMs.push(performance.now() - startedMs);
      }
    const measurements = samples.map(({ command, durationsMs }) =>
      measurement(command, median(durationsMs), "ms"),
    );
    return { measurements, verified: 0 };
  },
};
