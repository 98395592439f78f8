/** Provides a simulated cluster with small disks, whose log the store soon fills. */

import type { RaftClient } from "../../../src/client/client.ts";
import { isRaftError } from "../../../src/client/errors.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import { SNAPSHOT_LIMITS } from "../../../src/formats/snapshots.ts";
import type { Invariant } from "./invariants/invariant.ts";
import { SMALL_LOG_LIMITS } from "./plan.ts";
import { ScenarioFixture } from "./scenario-fixture.ts";
import { runStoreServices } from "./store-services.ts";

/** The size of each disk. The default size limit is a quarter of it. */
export const DISK_BYTES = 1_500_000;

const LIMITS = { ...SNAPSHOT_LIMITS, quietMs: 500, chunkBytes: 8_000 };
/** Each snapshot uses a session, and must not evict those of the user entries. */
const LOG_LIMITS = { ...SMALL_LOG_LIMITS, maxSessions: 1_000 };
const PADDING = ".".repeat(8_000);

/** A cluster with a store, and a client that may administer it. */
export class CleaningFixture {
  readonly scenario: ScenarioFixture;
  readonly client: RaftClient;
  /** The number of calls of `put` that have succeeded. The key "count" has the same value. */
  count = 0;
  /** The latest store service of each machine. */
  readonly services: ReturnType<typeof runStoreServices>;

  private constructor(scenario: ScenarioFixture, client: RaftClient) {
    this.scenario = scenario;
    this.client = client;
    this.services = runStoreServices(scenario.cluster, { snapshotLimits: LIMITS });
  }

  /** @param invariants - As for `ScenarioFixture`. */
  static async start(
    invariants?: readonly Invariant[],
    diskBytes = DISK_BYTES,
    nodes = 3,
  ): Promise<CleaningFixture> {
    const plan = { limits: LOG_LIMITS, store: true, nodes };
    const scenario = await ScenarioFixture.bootstrapped(plan, invariants);
    for (const { disk } of scenario.cluster.machines.values()) disk.capacityBytes = diskBytes;
    const client = await scenario.connectClient(scenario.machine(1).host);
    const fixture = new CleaningFixture(scenario, client);
    await fixture.put(0);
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

  /**
   * Appends puts of 8 kB each, and then raises the key "count". The condition of the large puts
   * never holds, so they fill the log without enlarging the store's history and snapshots.
   */
  async put(commands: number, { kv } = this.client): Promise<void> {
    for (let i = 0; i < commands; i++)
      await this.wait(kv.put("padding", PADDING, { ifValue: "never" })).catch((error: unknown) => {
        if (!isRaftError(error, "CONDITION_FAILED")) throw error;
      });
    await this.wait(kv.put("count", String(this.count + 1)));
    this.count += 1;
  }

  /** Works like `put`, and then writes a snapshot that makes the commands obsolete. */
  async write(commands: number, client = this.client): Promise<void> {
    await this.put(commands, client);
    await this.wait(client.kv.defragment());
  }

  /** Reads the key "count". */
  async readCount({ kv } = this.client): Promise<number> {
    return Number((await this.wait(kv.get("count")))?.value);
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
