/** Random networks, disks and crashes under a seed; in half of the runs logs begin above 1. The
 *  oracle of the cluster throws when a property of Figure 3 breaks; a run that was healed must
 *  elect and commit, and clients must have been told the truth. */

import { describe, expect, it } from "vitest";
import { type Random, seededRandom } from "../../src/base/random.ts";
import type { NodeId } from "../../src/base/types.ts";
import { naming } from "../support/case-label.ts";
import { Clients } from "../support/raft/fake-clients.ts";
import { Cluster } from "../support/raft/cluster-fixture.ts";
import { type Envelope, roleIn, type TestNode } from "../support/raft/node-fixture.ts";

/** RAFT_SEED replays one run, RAFT_RUNS asks for more of them. */
const ONLY = process.env["RAFT_SEED"];
const RUNS = Number(process.env["RAFT_RUNS"] ?? 300);
const STEPS = 1200;
/** So many appends are kept for later. */
const OLD_APPENDS = 20;

describe("random faults", () => {
  it(`keep the five properties of Figure 3 in ${ONLY ?? RUNS} runs, and a healed cluster goes on`, () => {
    const seeds =
      ONLY === undefined ? Array.from({ length: RUNS }, (_, at) => at + 1) : [Number(ONLY)];
    let committed = 0;
    for (const seed of seeds)
      committed += naming(`seed ${seed} (replay with RAFT_SEED=${seed})`, () =>
        new Run(seed).play(),
      );
    expect(committed).toBeGreaterThan(seeds.length);
  }, 600_000);
});

class Run {
  readonly #random: Random;
  readonly #cluster: Cluster;
  readonly #clients: Clients;
  /** How likely each kind of trouble is in this run. */
  readonly #loss: number;
  readonly #doubling: number;
  readonly #disorder: number;
  readonly #slowDisk: number;
  readonly #crashes: number;
  readonly #changes: boolean;
  /** Logs lose their oldest records, of running nodes too, and then begin above 1. */
  readonly #forgets: boolean;
  /** Some appends and snapshots that were sent, to be delivered much later, perhaps once more. */
  readonly #old = new Map<number, Envelope>();
  #cut: ReadonlySet<NodeId> = new Set();
  /** Whose process stands still: it does nothing, and what is sent to it is lost. */
  #still: NodeId | null = null;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    const size = this.#pick([2, 3, 3, 3, 4, 5, 5]);
    const voters = Array.from({ length: size }, (_, at) => at + 1);
    this.#loss = this.#pick([0, 0.05, 0.3]);
    this.#doubling = this.#pick([0, 0.1, 0.2]);
    this.#disorder = this.#pick([0, 0.2, 1]);
    this.#slowDisk = this.#pick([0, 0.5, 0.95]);
    this.#crashes = this.#pick([0, 0.002, 0.01]);
    this.#changes = this.#random() < 0.4;
    this.#forgets = this.#random() < 0.5;
    if (this.#forgets) this.#crashes = this.#pick([0.01, 0.03]);
    const outsiders = this.#changes ? [size + 1, size + 2] : [];
    this.#cluster = new Cluster({ voters, outsiders, seed });
    this.#clients = new Clients(this.#cluster);
    for (const node of this.#cluster.nodes.values()) node.autoDisk = this.#slowDisk === 0;
    const together = this.#pick([0, 0.5]);
    this.#cluster.takesMore = () => this.#random() < together;
  }

  play(): number {
    for (let i = 0; i < STEPS; i++) this.#step();
    this.#heal();
    return this.#cluster.oracle.committed.size;
  }

  #step(): void {
    const cluster = this.#cluster;
    if (this.#random() < this.#crashes) this.#crashOrRestart();
    if (this.#random() < 0.002)
      this.#cut = this.#random() < 0.5 ? new Set() : new Set([this.#leaderOrAny().id]);
    if (this.#random() < 0.002) this.#standStill();
    for (const node of cluster.nodes.values()) {
      if (!node.up || node.id === this.#still) continue;
      if (node.core.nextDeadlineMs() <= cluster.nowMs) cluster.tick(node.id);
      if (this.#random() >= this.#slowDisk) {
        cluster.finishHardWrite(node.id);
        cluster.finishLogWrite(node.id);
      }
    }
    const deliveries = Math.ceil(cluster.network.length * this.#random());
    for (let i = 0; i < deliveries; i++) this.#deliverSome();
    for (const node of cluster.nodes.values()) if (node.up) cluster.pump(node);
    cluster.pass(this.#pick([1, 5, 10, 30]));
    if (this.#random() < 0.3) this.#act();
    this.#clients.hear();
  }

  #deliverSome(): void {
    const { network } = this.#cluster;
    if (network.length === 0) return;
    if (network.length > 300) network.splice(0, 100);
    const at = this.#random() < this.#disorder ? Math.floor(this.#random() * network.length) : 0;
    const envelope = network[at];
    if (envelope === undefined) return;
    if (this.#random() >= this.#doubling) network.splice(at, 1);
    const isCut =
      this.#cut.has(envelope.to) !== this.#cut.has(envelope.from.id) || envelope.to === this.#still;
    if (!isCut && this.#random() >= this.#loss) this.#cluster.deliver(envelope);
    const isSnapshot = envelope.message.type === "installSnapshot";
    if (!isSnapshot && envelope.message.type !== "append") return;
    // Snapshots are few: they have places of their own.
    const place = Math.floor(this.#random() * OLD_APPENDS) + (isSnapshot ? OLD_APPENDS : 0);
    const old = this.#old.get(place);
    this.#old.set(place, envelope);
    if (old !== undefined && old.to !== this.#still && this.#random() < 0.1)
      this.#cluster.deliver(old);
  }

  /** One process stops where it is, or the one that did goes on. It may be asked something before
   *  it looks at the time. */
  #standStill(): void {
    const still = this.#still;
    this.#still = still === null ? this.#leaderOrAny().id : null;
    if (still !== null && this.#random() < 0.5 && this.#cluster.node(still).up)
      this.#clients.read(still);
  }

  #crashOrRestart(): void {
    const node = this.#anyNode();
    if (node.id === this.#still) return;
    if (!node.up) return this.#restart(node);
    this.#cluster.crash(node.id, { log: this.#random() < 0.5, hard: this.#random() < 0.5 });
    if (this.#forgets) this.#forget(node);
    if (this.#random() < 0.5) this.#restart(node);
  }

  #forget(node: TestNode): void {
    this.#cluster.forgetOldest(node.id, this.#pick([0, 1, 5, Infinity]));
  }

  /** What was sent to the process before may still arrive. */
  #restart(node: TestNode): void {
    this.#cluster.restart(node.id);
    for (const old of this.#old.values()) {
      if (old.to === node.id && this.#random() < 0.5) this.#cluster.deliver(old);
    }
  }

  #act(): void {
    this.#doubt();
    const node = this.#anyNode();
    if (!node.up || node.id === this.#still) return;
    if (this.#forgets && this.#random() < 0.05) this.#forget(node);
    const what = this.#random();
    if (node.core.role !== "leader" && what < 0.99) return;
    if (what < 0.7) {
      this.#clients.write(node.id, this.#pick([1, 1, 2, 5]));
    } else if (what < 0.9) {
      this.#clients.read(node.id);
    } else if (what < 0.93) {
      this.#cluster.transfer(node.id, null);
    } else if (this.#changes) {
      this.#changeMembers(node);
    }
  }

  /** Where two nodes hold themselves for the leader, the earlier one is asked. */
  #doubt(): void {
    const [first, second] = this.#cluster.leaders();
    if (first !== undefined && second !== undefined && first.id !== this.#still)
      this.#clients.read(first.id);
  }

  #changeMembers(leader: TestNode): void {
    const node = this.#anyNode();
    const { id } = node;
    const role = roleIn(leader.core, id);
    if (role === null) {
      const { incarnation } = node.identity;
      this.#cluster.change(leader.id, { type: this.#pick(["add", "addLearner"]), id, incarnation });
    } else if (role === "learner") {
      this.#cluster.change(leader.id, { type: this.#random() < 0.8 ? "promote" : "remove", id });
    } else {
      this.#cluster.change(leader.id, { type: this.#random() < 0.5 ? "demote" : "remove", id });
    }
  }

  #heal(): void {
    const cluster = this.#cluster;
    cluster.takesMore = () => false;
    for (const node of cluster.nodes.values()) {
      node.autoDisk = true;
      if (!node.up) cluster.restart(node.id);
      cluster.finishHardWrite(node.id);
      cluster.finishLogWrite(node.id);
    }
    this.#clients.run(8_000);
    this.#clients.judge();
    // No disk of these runs forgets what it synced.
    const events = [...cluster.nodes.values()].flatMap((node) => node.events);
    expect(events.filter(({ type }) => type === "lostData")).toEqual([]);
    const roles = cluster
      .leaders()
      .at(-1)
      ?.core.configuration.members.map(({ role }) => role);
    expect(roles).not.toContain("joining");
  }

  /** Half the time one that believes to lead. */
  #leaderOrAny(): TestNode {
    const leaders = this.#cluster.leaders();
    return leaders.length > 0 && this.#random() < 0.5 ? this.#pick(leaders) : this.#anyNode();
  }

  #anyNode(): TestNode {
    return this.#pick([...this.#cluster.nodes.values()]);
  }

  #pick<T>(options: readonly T[]): T {
    const option = options[Math.floor(this.#random() * options.length)];
    if (option === undefined) throw new Error("nothing to pick from");
    return option;
  }
}
