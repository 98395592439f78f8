/** Defines the interface of a system in a comparison. Each system has its default settings. */
import type { BenchHost } from "../network.ts";
import type { ScenarioContext } from "../scenario.ts";
import type { DriverProcess } from "./driver-process.ts";
import type { Api, Setup } from "./plan.ts";

/** A system that the benchmark can start and measure, such as raft or etcd. */
export interface ComparedSystem {
  /** The name of the system in `--against` and in the report. */
  readonly name: string;
  /** The settings and durability guarantees of the system, for the report. */
  readonly description: string;
  /**
   * Returns a message that explains what to install, or null if the system can run on this machine.
   */
  unavailableReason(): string | null;
  version(): string;
  /** Starts the servers and clients for `apis`. They are stopped when the run ends. */
  start(
    context: ScenarioContext,
    setup: Setup,
    apis: readonly Api[],
  ): Promise<readonly Deployment[]>;
}

/** A running cluster with a client process, which calls the leader's machine. */
export interface Deployment {
  /** The APIs in whose rows the deployment appears. */
  readonly apis: readonly Api[];
  readonly driver: DriverProcess;
  readonly hosts: readonly BenchHost[];
  /** The process ID of each member, with the leader first. Child processes are measured too. */
  readonly pids: readonly number[];
  /** Makes the first member the leader again, if there has been an election. */
  readonly restoreLeader?: () => Promise<void>;
}

/** Returns the process IDs with the one at the position `leader` first. */
export function leaderFirst(pids: readonly number[], leader: number): readonly number[] {
  return [pids[leader]!, ...pids.toSpliced(leader, 1)];
}
