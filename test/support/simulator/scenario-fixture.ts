/** A cluster for a scripted scenario: calm but for what the script does, watched by every
 *  invariant. */

import type { LogIndex, NodeId } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import type { ProcessExit } from "../../../src/sim/machine.ts";
import { HEALTHY_LINK } from "../../../src/sim/network.ts";
import { recordsIn, textsIn } from "../storage/log-fixture.ts";
import { FaultyCluster, isEstablishedLeader } from "./faulty-cluster.ts";
import { FAST_DISK, type FaultyMachine } from "./faulty-machine.ts";
import { InvariantMonitor } from "./invariant-monitor.ts";
import { INVARIANTS } from "./invariants/index.ts";
import type { Invariant } from "./invariants/invariant.ts";
import { SMALL_LOG_LIMITS, timingsOf, type RunPlan } from "./plan.ts";

/** "entry 3", "entry 4". */
export function numberedEntries(from: number, to: number): readonly string[] {
  return Array.from({ length: to - from + 1 }, (_, at) => `entry ${from + at}`);
}

const DEFAULT_PLAN: RunPlan = {
  // Whatever is scripted must hold in any world.
  seed: Number(process.env["RAFT_SEED"] ?? 1),
  nodes: 3,
  faultPhaseMs: Infinity,
  timings: timingsOf(50),
  linkQuality: HEALTHY_LINK,
  disk: FAST_DISK,
  limits: SMALL_LOG_LIMITS,
  maxDatagramBytes: 1_200,
  buggifySites: [],
  receiveBufferBytes: 1_048_576,
  nemeses: [],
  intensity: 1,
  disasterRecovery: false,
  healingLoss: 0,
  clients: 0,
  locks: false,
  concurrency: 1,
  thinkTimeMs: 0,
  verbose: false,
};

/** How long anything may take before a scenario fails, in election timeouts. */
const DEFAULT_TIMEOUT_ELECTIONS = 60;

export class ScenarioFixture {
  readonly cluster: FaultyCluster;
  readonly violations: string[] = [];
  /** How processes ended by themselves, strangers' too: "2 id in use ...". */
  readonly exits: string[] = [];
  /** Machines that an end by itself does not bring back. */
  readonly keptDown = new Set<FaultyMachine>();
  /** Called when something of any machine became durable. */
  onSync: (path: string) => void = () => {};

  /** Called with what a node of the cluster tells people. */
  onEvent: (event: NodeEvent, machine: FaultyMachine) => void = () => {};

  /** `invariants`: none where a stranger may become what a machine of the cluster was to be. */
  constructor(overrides: Partial<RunPlan> = {}, invariants: readonly Invariant[] = INVARIANTS) {
    this.cluster = new FaultyCluster(
      { ...DEFAULT_PLAN, ...overrides },
      {
        onEvent: (machine, event) => this.onEvent(event, machine),
        onExit: (machine, exit) => this.#handleExit(machine, exit),
        onStep: (machine) => monitor.handleStep(machine),
        onSync: (machine, path) => {
          this.onSync(path);
          monitor.handleSync(machine, path);
        },
      },
    );
    const monitor = new InvariantMonitor(this.cluster, invariants, (name, message) => {
      this.violations.push(`${name}: ${message}`);
    });
  }

  /** All founders started at once, founded, and one leads. */
  static async bootstrapped(overrides: Partial<RunPlan> = {}): Promise<ScenarioFixture> {
    const fixture = new ScenarioFixture(overrides);
    for (const machine of fixture.cluster.machines.values()) machine.start();
    await fixture.runUntil("a leader", () => fixture.leader() !== null);
    await fixture.runUntil(
      "members",
      () => fixture.replicas().length === fixture.cluster.plan.nodes,
    );
    return fixture;
  }

  machine(id: NodeId): FaultyMachine {
    const machine = this.cluster.machines.get(id);
    if (machine === undefined) throw new Error(`no machine ${id}`);
    return machine;
  }

  replica(id: NodeId): Replica {
    const replica = this.machine(id).node?.replica ?? null;
    if (replica === null) throw new Error(`node ${id} is no member`);
    return replica;
  }

  replicas(): readonly Replica[] {
    return [...this.cluster.machines.values()].flatMap(({ node }) => node?.replica ?? []);
  }

  /** The leader of the highest term that has committed in it. */
  leader(): FaultyMachine | null {
    return this.cluster.leaders().findLast(isEstablishedLeader) ?? null;
  }

  follower(): FaultyMachine {
    const leader = this.leader();
    const other = [...this.cluster.machines.values()].find((at) => at !== leader && at.running);
    if (other === undefined) throw new Error("nobody follows");
    return other;
  }

  /** Another one leads then, and the one before is back. */
  async replaceLeader(): Promise<void> {
    const oldLeader = this.leader();
    oldLeader?.kill();
    await this.runUntil("another leads", () => this.leader() !== null);
    oldLeader?.start();
  }

  /** Runs until it holds; fails when that takes too long. */
  async runUntil(
    description: string,
    isDone: () => boolean,
    elections = DEFAULT_TIMEOUT_ELECTIONS,
  ): Promise<void> {
    const untilMs = this.cluster.nowMs + elections * this.cluster.electionTimeoutMs;
    await this.cluster.run(untilMs, () => this.violations.length > 0 || isDone());
    if (this.violations.length > 0) throw new Error(this.violations.join("\n"));
    if (!isDone()) {
      throw new Error(
        `not within ${elections} election timeouts: ${description}. ${this.cluster.describe()}`,
      );
    }
  }

  async runFor(elections: number): Promise<void> {
    const untilMs = this.cluster.nowMs + elections * this.cluster.electionTimeoutMs;
    await this.cluster.run(untilMs, () => this.violations.length > 0);
    if (this.violations.length > 0) throw new Error(this.violations.join("\n"));
  }

  /** What a promise becomes, in the world's time. */
  async waitFor<T>(description: string, promise: Promise<T>): Promise<T> {
    const state = { over: false };
    const markSettled = (): void => {
      state.over = true;
    };
    promise.then(markSettled, markSettled);
    await this.runUntil(description, () => state.over);
    return promise;
  }

  /** A client, on a machine of its own or on that of a node. */
  connectClient(host?: string): Promise<RaftClient> {
    const timeoutMs = this.cluster.electionTimeoutMs * 20;
    return this.waitFor("a client", this.cluster.addClient({ timeoutMs }, host).connect());
  }

  async send(client: RaftClient, entry: string): Promise<LogIndex> {
    return (await this.waitFor(`"${entry}" is sent`, client.send(entry))).index;
  }

  /** The same of each, by a program that has just been started. */
  async sendAll(entries: readonly string[]): Promise<void> {
    const client = await this.connectClient();
    for (const entry of entries) await this.send(client, entry);
    await client.close();
  }

  /** The users' entries of a node's log, as text, in order; throws where one cannot be read. */
  entries(id: NodeId): readonly string[] {
    const { log } = this.replica(id);
    const found: string[] = [];
    for (let index = log.baseIndex + 1; index <= log.lastIndex;) {
      const read = log.read(index, 1);
      if (read === null) throw new Error(`entry ${index} of node ${id} cannot be read`);
      const [record] = recordsIn(read.bytes);
      if (record?.header.kind === RECORD_KIND.user) found.push(...textsIn(read.bytes));
      index = read.lastIndex + 1;
    }
    return found;
  }

  #handleExit(machine: FaultyMachine, exit: ProcessExit): void {
    const text = "text" in exit ? exit.text : "";
    this.exits.push(`${machine.id} ${exit.type} ${text}`);
    if (exit.type === "bug") this.violations.push(`node ${machine.id} ended by a bug: ${text}`);
    if (this.keptDown.has(machine)) return;
    this.cluster.scheduler.at(this.cluster.nowMs + this.cluster.electionTimeoutMs, () =>
      machine.start(),
    );
  }
}
