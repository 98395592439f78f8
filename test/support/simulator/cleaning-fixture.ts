/** Provides a simulated cluster with small disks, whose log a state machine soon fills. */

import type { RaftClient } from "../../../src/client/client.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import { SNAPSHOT_LIMITS } from "../../../src/protocol/snapshots.ts";
import type { Invariant } from "./invariants/invariant.ts";
import { SMALL_LOG_LIMITS } from "./plan.ts";
import { ScenarioFixture } from "./scenario-fixture.ts";

/** The size of each disk. The default size limit is a quarter of it. */
export const DISK_BYTES = 1_500_000;

/** A state machine that counts its commands. */
export const COUNTER = {
  initial: () => ({ count: 0 }),
  apply: (state: { count: number }, _padding: string) => (state.count += 1),
};

const LIMITS = { ...SNAPSHOT_LIMITS, quietMs: 500, maxJitterMs: 200, chunkBytes: 8_000 };
/** Each snapshot uses a session, and must not evict those of the user entries. */
const LOG_LIMITS = { ...SMALL_LOG_LIMITS, maxSessions: 1_000 };
const PADDING = ".".repeat(8_000);

/** A cluster with a client that may administer it, and one replica of {@link COUNTER}. */
export class CleaningFixture {
  readonly scenario: ScenarioFixture;
  readonly client: RaftClient;
  /** The number of commands that have been applied. */
  commands = 0;
  readonly #replica: Awaited<ReturnType<typeof replicate>>;

  private constructor(
    scenario: ScenarioFixture,
    client: RaftClient,
    replica: Awaited<ReturnType<typeof replicate>>,
  ) {
    this.scenario = scenario;
    this.client = client;
    this.#replica = replica;
  }

  /** @param invariants - As for `ScenarioFixture`. */
  static async start(invariants?: readonly Invariant[]): Promise<CleaningFixture> {
    const scenario = await ScenarioFixture.bootstrapped({ limits: LOG_LIMITS }, invariants);
    for (const { disk } of scenario.cluster.machines.values()) disk.capacityBytes = DISK_BYTES;
    const client = await scenario.connectClient(scenario.machine(1).host, {
      snapshotLimits: LIMITS,
    });
    const replica = await scenario.waitFor("a replica", replicate(client));
    const fixture = new CleaningFixture(scenario, client, replica);
    // Let the nodes notice the size of their disks.
    await fixture.runSeconds(3);
    return fixture;
  }

  /** The log of the current leader. */
  get log() {
    return this.scenario.replica(this.scenario.leader()!.id).log;
  }

  /** Runs the cluster until `promise` settles, and returns its result. */
  wait<T>(promise: Promise<T>): Promise<T> {
    return this.scenario.waitFor("a call", promise);
  }

  /** Runs the cluster for a simulated time. */
  runSeconds(seconds: number): Promise<void> {
    return this.scenario.runFor((1_000 * seconds) / this.scenario.cluster.electionTimeoutMs);
  }

  /** Appends commands of 8 kB each, followed by a snapshot that makes them obsolete. */
  async write(commands: number): Promise<void> {
    for (let i = 0; i < commands; i++)
      this.commands = await this.wait(this.#replica.propose(PADDING));
    await this.wait(this.#replica.snapshot());
  }

  /** Writes commands until the leader has deleted everything that its log has now. */
  async churn(): Promise<void> {
    const { lastIndex } = this.log;
    for (let round = 0; this.log.baseIndex < lastIndex; round++) {
      if (round === 30) throw new Error(`the log still begins at index ${this.log.baseIndex + 1}`);
      await this.write(10);
      await this.runSeconds(1.2);
    }
  }

  /** Reads the log through the client. */
  read(options: LogOptions = {}): Promise<LogEntry[]> {
    return this.wait(Array.fromAsync(this.client.log(options)));
  }
}

function replicate(client: RaftClient) {
  return client.replicate("counter", COUNTER);
}
