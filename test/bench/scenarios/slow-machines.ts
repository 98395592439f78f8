/** The scenario that counts the elections of raft and etcd on slow disks, networks and machines. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { measurement, type Scenario } from "../scenario.ts";
import { CONDITIONS, SLOW_TRIAL_SETTINGS, type TrialResult } from "./slow-trial.ts";

/** Gives a trial its own network for the packet filter, and ends all its processes with it. */
const UNSHARE_FLAGS = ["--net", "--pid", "--mount-proc", "--kill-child"];

/** Runs each condition on both systems at the same time, each with its default options. */
export const slowMachinesScenario: Scenario = {
  name: "slow-machines",
  description: "elections on slow machines, beside a real etcd (needs root, strace and nft)",
  isDefault: false,
  usesLoopback: true,
  settings: SLOW_TRIAL_SETTINGS,
  async run({ directory, signal, reportProgress }) {
    const script = join(import.meta.dirname, "slow-trial.ts");
    const measurements = [];
    let verified = 0;
    for (const condition of Object.keys(CONDITIONS)) {
      const trials = ["raft", "etcd"].map(async (system) => {
        const name = `${condition}, ${system}`;
        const command = [process.execPath, script, system, condition, join(directory, name)];
        const options = { signal, killSignal: "SIGKILL" } as const;
        const { stdout } = await promisify(execFile)(
          "unshare",
          [...UNSHARE_FLAGS, ...command],
          options,
        );
        reportProgress(`${name}: ${stdout.trim()}`);
        return { name, ...(JSON.parse(stdout) as TrialResult) };
      });
      for (const { name, elections, laterElections, failoverMs, puts } of await Promise.all(
        trials,
      )) {
        measurements.push(
          measurement(`${name}: elections`, elections, ""),
          measurement(`${name}: elections after adapting`, laterElections, ""),
          measurement(`${name}: failover (at most 60 s)`, failoverMs, "ms"),
        );
        verified += puts;
      }
    }
    return { measurements, verified };
  },
};
