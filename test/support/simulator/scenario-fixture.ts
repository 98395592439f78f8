/** A cluster for a scripted scenario: calm but for what the script does, watched by every
 *  invariant. */

import type { LogIndex, NodeId } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import type { ProcessEnd } from "../../../src/sim/machine.ts";
import { CALM } from "../../../src/sim/network.ts";
import { recordsIn, textsIn } from "../storage/log-fixture.ts";
import { Cluster, leads } from "./cluster.ts";
import { INVARIANTS } from "./invariants/index.ts";
import { FAST_DISK, type Machine } from "./host.ts";
import { LIMITS, timingsOf, type Plan } from "./plan.ts";
import { type Invariant, Watch } from "./invariant-monitor.ts";

/** "entry 3", "entry 4". */
export function numbered(from: number, to: number): readonly string[] {
  return Array.from({ length: to - from + 1 }, (_, at) => `entry ${from + at}`);
}

const PLAN: Plan = {
  // Whatever is scripted must hold in any world.
  seed: Number(process.env["RAFT_SEED"] ?? 1),
  nodes: 3,
  faultsMs: Infinity,
  timings: timingsOf(50),
  quality: CALM,
  disk: FAST_DISK,
  limits: LIMITS,
  datagramBytes: 1_200,
  buggified: [],
  receiveBufferBytes: 1_048_576,
  nemeses: [],
  strikes: 1,
  worstDay: false,
  healingLoss: 0,
  clients: 0,
  locks: false,
  outstanding: 1,
  thinkMs: 0,
  verbose: false,
};

/** How long anything may take before a scenario fails, in election timeouts. */
const PATIENCE_ELECTIONS = 60;

export class Stage {
  readonly cluster: Cluster;
  readonly violations: string[] = [];
  /** How processes ended by themselves, strangers' too: "2 id in use ...". */
  readonly ends: string[] = [];
  /** Machines that an end by itself does not bring back. */
  readonly heldDown = new Set<Machine>();
  /** Called when something of any machine became durable. */
  onSync: (path: string) => void = () => {};

  /** Called with what a node of the cluster tells people. */
  onEvent: (event: NodeEvent, machine: Machine) => void = () => {};

  /** `invariants`: none where a stranger may become what a machine of the cluster was to be. */
  constructor(wish: Partial<Plan> = {}, invariants: readonly Invariant[] = INVARIANTS) {
    this.cluster = new Cluster(
      { ...PLAN, ...wish },
      {
        onEvent: (machine, event) => this.onEvent(event, machine),
        onEnd: (machine, end) => this.#ended(machine, end),
        onTurn: (machine) => watch.turned(machine),
        onSync: (machine, path) => {
          this.onSync(path);
          watch.synced(machine, path);
        },
      },
    );
    const watch = new Watch(this.cluster, invariants, (name, sentence) => {
      this.violations.push(`${name}: ${sentence}`);
    });
  }

  /** All founders started at once, founded, and one leads. */
  static async founded(wish: Partial<Plan> = {}): Promise<Stage> {
    const stage = new Stage(wish);
    for (const machine of stage.cluster.machines.values()) machine.start();
    await stage.until("a leader", () => stage.leader() !== null);
    await stage.until("members", () => stage.members().length === stage.cluster.plan.nodes);
    return stage;
  }

  machine(id: NodeId): Machine {
    const machine = this.cluster.machines.get(id);
    if (machine === undefined) throw new Error(`no machine ${id}`);
    return machine;
  }

  member(id: NodeId): Replica {
    const member = this.machine(id).process?.replica ?? null;
    if (member === null) throw new Error(`node ${id} is no member`);
    return member;
  }

  members(): readonly Replica[] {
    return [...this.cluster.machines.values()].flatMap(({ process }) => process?.replica ?? []);
  }

  /** The leader of the highest term that has committed in it. */
  leader(): Machine | null {
    return this.cluster.leaders().findLast(leads) ?? null;
  }

  follower(): Machine {
    const leader = this.leader();
    const other = [...this.cluster.machines.values()].find((at) => at !== leader && at.running);
    if (other === undefined) throw new Error("nobody follows");
    return other;
  }

  /** Another one leads then, and the one before is back. */
  async replaceLeader(): Promise<void> {
    const before = this.leader();
    before?.kill();
    await this.until("another leads", () => this.leader() !== null);
    before?.start();
  }

  /** Runs until it holds; fails when that takes too long. */
  async until(what: string, done: () => boolean, elections = PATIENCE_ELECTIONS): Promise<void> {
    const untilMs = this.cluster.nowMs + elections * this.cluster.electionMs;
    await this.cluster.run(untilMs, () => this.violations.length > 0 || done());
    if (this.violations.length > 0) throw new Error(this.violations.join("\n"));
    if (!done()) {
      throw new Error(
        `not within ${elections} election timeouts: ${what}. ${this.cluster.describe()}`,
      );
    }
  }

  async pass(elections: number): Promise<void> {
    const untilMs = this.cluster.nowMs + elections * this.cluster.electionMs;
    await this.cluster.run(untilMs, () => this.violations.length > 0);
    if (this.violations.length > 0) throw new Error(this.violations.join("\n"));
  }

  /** What a promise becomes, in the world's time. */
  async settled<T>(what: string, promise: Promise<T>): Promise<T> {
    const state = { over: false };
    const over = (): void => {
      state.over = true;
    };
    promise.then(over, over);
    await this.until(what, () => state.over);
    return promise;
  }

  /** A client, on a machine of its own or on that of a node. */
  client(host?: string): Promise<RaftClient> {
    const timeoutMs = this.cluster.electionMs * 20;
    return this.settled("a client", this.cluster.addClient({ timeoutMs }, host).connect());
  }

  async send(client: RaftClient, entry: string): Promise<LogIndex> {
    return (await this.settled(`"${entry}" is sent`, client.send(entry))).index;
  }

  /** The same of each, by a program that has just been started. */
  async sendAll(entries: readonly string[]): Promise<void> {
    const client = await this.client();
    for (const entry of entries) await this.send(client, entry);
    await client.close();
  }

  /** The users' entries of a node's log, as text, in order; throws where one cannot be read. */
  entries(id: NodeId): readonly string[] {
    const { log } = this.member(id);
    const found: string[] = [];
    for (let index = log.baseIndex + 1; index <= log.lastIndex;) {
      const read = log.read(index, 1);
      if (read === null) throw new Error(`entry ${index} of node ${id} cannot be read`);
      const [record] = recordsIn(read.bytes);
      if (record?.head.kind === RECORD_KIND.user) found.push(...textsIn(read.bytes));
      index = read.lastIndex + 1;
    }
    return found;
  }

  #ended(machine: Machine, end: ProcessEnd): void {
    const text = "text" in end ? end.text : "";
    this.ends.push(`${machine.id} ${end.type} ${text}`);
    if (end.type === "bug") this.violations.push(`node ${machine.id} ended by a bug: ${text}`);
    if (this.heldDown.has(machine)) return;
    this.cluster.schedule.at(this.cluster.nowMs + this.cluster.electionMs, () => machine.start());
  }
}
