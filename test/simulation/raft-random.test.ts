/**
 * Tests clusters of Raft cores under seeded random network faults, slow disks and crashes. Half of
 * the runs also trim logs.
 *
 * The cluster's `SafetyChecker` throws if a property of Figure 3 is violated. After the faults
 * stop, the cluster must commit again, and the clients' history must be linearizable.
 */

import { describe, expect, it } from "vitest";
import { type Random, seededRandom } from "../../src/base/random.ts";
import type { NodeId } from "../../src/base/types.ts";
import { withCaseLabel } from "../support/case-label.ts";
import { ClusterFixture } from "../support/raft/cluster-fixture.ts";
import { FakeClients } from "../support/raft/fake-clients.ts";
import { type Envelope, roleIn, type NodeFixture } from "../support/raft/node-fixture.ts";

/**
 * The seed of a single run to replay, from RAFT_SEED. Otherwise, RAFT_RUNS sets the number of runs.
 */
const REPLAY_SEED = process.env["RAFT_SEED"];
const RUNS = Number(process.env["RAFT_RUNS"] ?? 300);
const STEPS = 1200;
/** The number of AppendEntries messages, and of snapshots, that a run saves for late delivery. */
const REPLAY_SLOTS = 20;

describe("Raft cluster under random faults", () => {
  it(`keeps Raft's five safety properties, and commits again after the faults stop (${REPLAY_SEED === undefined ? RUNS : 1} seeded runs)`, () => {
    const seeds =
      REPLAY_SEED === undefined
        ? Array.from({ length: RUNS }, (_, position) => position + 1)
        : [Number(REPLAY_SEED)];
    let committed = 0;
    for (const seed of seeds)
      committed += withCaseLabel(`seed ${seed} (replay with RAFT_SEED=${seed})`, () =>
        new RandomRun(seed).run(),
      );
    expect(committed).toBeGreaterThan(seeds.length);
  }, 600_000);
});

class RandomRun {
  readonly #random: Random;
  readonly #cluster: ClusterFixture;
  readonly #clients: FakeClients;
  /** The probability that a message is lost. Each run chooses its own fault rates. */
  readonly #lossRate: number;
  readonly #duplicationRate: number;
  readonly #reorderRate: number;
  readonly #diskDelayRate: number;
  readonly #crashRate: number;
  readonly #changesMembers: boolean;
  /** True if this run trims the oldest records from the logs of running and crashed nodes. */
  readonly #trimsLogs: boolean;
  /** Copies of AppendEntries and InstallSnapshot messages, to be delivered again much later. */
  readonly #savedMessages = new Map<number, Envelope>();
  #isolated: ReadonlySet<NodeId> = new Set();
  /**
   * The ID of the paused node, which does nothing and receives no messages. Null if none is paused.
   */
  #pausedId: NodeId | null = null;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
    const size = this.#pick([2, 3, 3, 3, 4, 5, 5]);
    const voters = Array.from({ length: size }, (_, position) => position + 1);
    this.#lossRate = this.#pick([0, 0.05, 0.3]);
    this.#duplicationRate = this.#pick([0, 0.1, 0.2]);
    this.#reorderRate = this.#pick([0, 0.2, 1]);
    this.#diskDelayRate = this.#pick([0, 0.5, 0.95]);
    this.#crashRate = this.#pick([0, 0.002, 0.01]);
    this.#changesMembers = this.#random() < 0.4;
    this.#trimsLogs = this.#random() < 0.5;
    if (this.#trimsLogs) this.#crashRate = this.#pick([0.01, 0.03]);
    const nonMembers = this.#changesMembers ? [size + 1, size + 2] : [];
    // Most runs use fixed timeouts, because adapted timeouts prevent most elections.
    const isTimeoutFixed = seed % 4 !== 0;
    this.#cluster = new ClusterFixture({ voters, nonMembers, seed, isTimeoutFixed });
    this.#clients = new FakeClients(this.#cluster);
    for (const node of this.#cluster.nodes.values()) node.autoSync = this.#diskDelayRate === 0;
    const batchRate = this.#pick([0, 0.5]);
    this.#cluster.shouldDeferOutput = () => this.#random() < batchRate;
  }

  run(): number {
    for (let i = 0; i < STEPS; i++) this.#step();
    this.#recoverAndVerify();
    return this.#cluster.checker.committed.size;
  }

  #step(): void {
    const cluster = this.#cluster;
    if (this.#random() < this.#crashRate) this.#crashOrRestart();
    if (this.#random() < 0.002)
      this.#isolated = this.#random() < 0.5 ? new Set() : new Set([this.#leaderOrAny().id]);
    if (this.#random() < 0.002) this.#togglePause();
    for (const node of cluster.nodes.values()) {
      if (!node.isRunning || node.id === this.#pausedId) continue;
      if (node.core.nextDeadlineMs() <= cluster.nowMs) cluster.tick(node.id);
      if (this.#random() >= this.#diskDelayRate) {
        cluster.finishHardStateWrite(node.id);
        cluster.finishLogWrite(node.id);
      }
    }
    const deliveries = Math.ceil(cluster.network.length * this.#random());
    for (let i = 0; i < deliveries; i++) this.#deliverOne();
    for (const node of cluster.nodes.values()) if (node.isRunning) cluster.processReady(node);
    cluster.advance(this.#pick([1, 5, 10, 30]));
    if (this.#random() < 0.3) this.#sendRandomRequest();
    this.#clients.collectResults();
  }

  #deliverOne(): void {
    const { network } = this.#cluster;
    if (network.length === 0) return;
    if (network.length > 300) network.splice(0, 100);
    const position =
      this.#random() < this.#reorderRate ? Math.floor(this.#random() * network.length) : 0;
    const envelope = network[position];
    if (envelope === undefined) return;
    if (this.#random() >= this.#duplicationRate) network.splice(position, 1);
    const isBlocked =
      this.#isolated.has(envelope.to) !== this.#isolated.has(envelope.from.id) ||
      envelope.to === this.#pausedId;
    if (!isBlocked && this.#random() >= this.#lossRate) this.#cluster.deliver(envelope);
    const isSnapshot = envelope.message.type === "installSnapshot";
    if (!isSnapshot && envelope.message.type !== "append") return;
    // Snapshots are rare, so they get separate slots in which AppendEntries cannot displace them.
    const slot = Math.floor(this.#random() * REPLAY_SLOTS) + (isSnapshot ? REPLAY_SLOTS : 0);
    const saved = this.#savedMessages.get(slot);
    this.#savedMessages.set(slot, envelope);
    if (saved !== undefined && saved.to !== this.#pausedId && this.#random() < 0.1)
      this.#cluster.deliver(saved);
  }

  /**
   * Pauses a node, or resumes the paused node. A resumed node may receive a read request before it
   * notices how much time has passed.
   */
  #togglePause(): void {
    const pausedId = this.#pausedId;
    this.#pausedId = pausedId === null ? this.#leaderOrAny().id : null;
    if (pausedId !== null && this.#random() < 0.5 && this.#cluster.node(pausedId).isRunning)
      this.#clients.read(pausedId);
  }

  #crashOrRestart(): void {
    const node = this.#anyNode();
    if (node.id === this.#pausedId) return;
    if (!node.isRunning) return this.#restart(node);
    this.#cluster.crash(node.id, { log: this.#random() < 0.5, hardState: this.#random() < 0.5 });
    if (this.#trimsLogs) this.#trim(node);
    if (this.#random() < 0.5) this.#restart(node);
  }

  #trim(node: NodeFixture): void {
    this.#cluster.trimOldest(node.id, this.#pick([0, 1, 5, Infinity]));
  }

  /** Restarts a node, and delivers some of the messages that were sent to its previous process. */
  #restart(node: NodeFixture): void {
    this.#cluster.restart(node.id);
    for (const saved of this.#savedMessages.values()) {
      if (saved.to === node.id && this.#random() < 0.5) this.#cluster.deliver(saved);
    }
  }

  #sendRandomRequest(): void {
    this.#readFromStaleLeader();
    const node = this.#anyNode();
    if (!node.isRunning || node.id === this.#pausedId) return;
    if (this.#trimsLogs && this.#random() < 0.05) this.#trim(node);
    const draw = this.#random();
    if (node.core.role !== "leader" && draw < 0.99) return;
    if (draw < 0.7) {
      this.#clients.write(node.id, this.#pick([1, 1, 2, 5]));
    } else if (draw < 0.9) {
      this.#clients.read(node.id);
    } else if (draw < 0.93) {
      this.#cluster.transfer(node.id, null);
    } else if (this.#changesMembers) {
      this.#changeMembers(node);
    }
  }

  /** If two nodes consider themselves the leader, starts a read on the node with the older term. */
  #readFromStaleLeader(): void {
    const [first, second] = this.#cluster.leaders();
    if (first !== undefined && second !== undefined && first.id !== this.#pausedId)
      this.#clients.read(first.id);
  }

  #changeMembers(leader: NodeFixture): void {
    const node = this.#anyNode();
    const { id } = node;
    const role = roleIn(leader.core, id);
    if (role === null) {
      const { incarnation } = node.identity;
      this.#cluster.changeMembers(leader.id, {
        type: this.#pick(["add", "addLearner"]),
        id,
        incarnation,
      });
    } else if (role === "learner") {
      this.#cluster.changeMembers(leader.id, {
        type: this.#random() < 0.8 ? "promote" : "remove",
        id,
      });
    } else {
      this.#cluster.changeMembers(leader.id, {
        type: this.#random() < 0.5 ? "demote" : "remove",
        id,
      });
    }
  }

  #recoverAndVerify(): void {
    const cluster = this.#cluster;
    cluster.shouldDeferOutput = () => false;
    for (const node of cluster.nodes.values()) {
      node.autoSync = true;
      if (!node.isRunning) cluster.restart(node.id);
      cluster.finishHardStateWrite(node.id);
      cluster.finishLogWrite(node.id);
    }
    const timeouts = [...cluster.nodes.values()].map(({ core }) => core.timings.electionMaxMs);
    this.#clients.run(Math.max(8_000, 4 * Math.max(...timeouts)));
    this.#clients.verify();
    // The disks in these runs never lose synced data, so no node may report a loss.
    const events = [...cluster.nodes.values()].flatMap((node) => node.events);
    expect(events.filter(({ type }) => type === "lostData")).toEqual([]);
    const roles = cluster
      .leaders()
      .at(-1)
      ?.core.configuration.members.map(({ role }) => role);
    expect(roles).not.toContain("joining");
  }

  /** Returns a leader with a probability of 50% if there is one, and otherwise a random node. */
  #leaderOrAny(): NodeFixture {
    const leaders = this.#cluster.leaders();
    return leaders.length > 0 && this.#random() < 0.5 ? this.#pick(leaders) : this.#anyNode();
  }

  #anyNode(): NodeFixture {
    return this.#pick([...this.#cluster.nodes.values()]);
  }

  #pick<T>(options: readonly T[]): T {
    const option = options[Math.floor(this.#random() * options.length)];
    if (option === undefined) throw new Error("nothing to pick from");
    return option;
  }
}
