/** The worst day of a cluster: the majority is lost, or only taken for lost, and what one member
 *  holds becomes a new cluster, as `raft recover` makes it. Others join that under the ids of the
 *  lost ones, which come back in the end. The two never mix. The new one goes on; the old one does
 *  if it has a leader when they meet, whatever is started again from then on, and else never. */

import type { Random } from "../../../src/base/random.ts";
import type { NodeId } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { randomId } from "../../../src/os/entropy.ts";
import type { SimClient } from "../../../src/sim/client.ts";
import { HEALTHY_LINK } from "../../../src/sim/network.ts";
import { between, entropyOf, pick } from "../../../src/sim/random-streams.ts";
import { SafetyChecker } from "../../../src/sim/safety-checker.ts";
import { tryReadIdentity } from "../../../src/storage/directory/identity.ts";
import { recover } from "../../../src/storage/offline/restore.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import { appendTrim } from "./nemesis/admin.ts";
import { runAdminCommandOn } from "./nemesis/operator.ts";

/** What becomes of all but one: they have no power, nobody hears anybody, or they go on without
 *  that one. */
export const MAJORITY_LOSS_MODES = ["off", "apart", "together"] as const;

interface DisasterOptions {
  readonly loss: (typeof MAJORITY_LOSS_MODES)[number];
  /** What that member holds becomes the new cluster. */
  readonly from: NodeId;
}

/** A member that starts listens before it votes (src/node/bootstrap/bootstrapper.ts). */
const STARTUP_LISTEN_MS = 1_000;
/** Whoever may elect somebody has done so by then. */
const MIN_SETTLE_MS = 2.5 * STARTUP_LISTEN_MS;
const SETTLE_ELECTIONS = 4;
const TIMEOUT_ELECTIONS = 500;
const RESTART_ROUNDS = 2;

/** What must never be is added to `violations`, and ends it. */
export async function runDisasterRecovery(
  cluster: FaultyCluster,
  violations: string[],
  options: Partial<DisasterOptions> = {},
): Promise<void> {
  let isDone = false;
  const scenario = new DisasterRecovery(cluster, violations)
    .run(options)
    .catch((error: unknown) => {
      violations.push(`the worst day: ${String(error)}`);
    });
  void scenario.then(() => (isDone = true));
  const untilMs = cluster.nowMs + TIMEOUT_ELECTIONS * cluster.electionTimeoutMs;
  await cluster.run(untilMs, () => isDone || violations.length > 0);
  if (!isDone && violations.length === 0) violations.push("the worst day does not end");
}

class DisasterRecovery {
  readonly #cluster: FaultyCluster;
  readonly #violations: string[];
  readonly #random: Random;
  readonly #timer: SimClient;
  /** Of the old cluster. */
  #oldMachines: readonly FaultyMachine[] = [];
  /** Of the new one. */
  readonly #newMachines: FaultyMachine[] = [];
  #safetyChecker: SafetyChecker | null = null;

  constructor(cluster: FaultyCluster, violations: string[]) {
    this.#cluster = cluster;
    this.#violations = violations;
    this.#random = cluster.randomStream("worst day");
    this.#timer = cluster.addClient();
  }

  async run({
    loss = pick(this.#random, MAJORITY_LOSS_MODES),
    from,
  }: Partial<DisasterOptions>): Promise<void> {
    const machines = [...this.#cluster.machines.values()];
    const members = machines.filter((machine) => replicaOf(machine) !== null);
    const source = machines.find(({ id }) => id === from) ?? pick(this.#random, members);
    this.#oldMachines = machines.filter((machine) => machine !== source);
    this.#cluster.recordFault(`majority lost: ${loss}`, `all but node ${source.id} are ${loss}`);
    this.#cluster.partition([source], this.#oldMachines);
    if (loss === "apart") this.#cluster.partition(this.#oldMachines, this.#oldMachines);
    if (loss === "off") for (const machine of this.#oldMachines) this.#cutPower(machine);
    // Each side may have what the other one lacks.
    await Promise.all([source, pick(this.#random, this.#oldMachines)].map((at) => this.#send(at)));
    const newMachine = this.#recover(source);
    await this.#waitUntil(() => hasLeader(this.#newMachines));
    await this.#send(newMachine);
    const member = replicaOf(newMachine);
    if (member !== null && this.#random() < 0.5) appendTrim(member, member.core.commitIndex);
    // Who founds alone asks nobody.
    const ids =
      this.#cluster.plan.nodes === 1 ? [] : this.#oldMachines.slice(0, 2).map(({ id }) => id);
    for (const id of ids) await this.#addVoter(id);
    await this.#send(newMachine);
    // Whoever leads keeps that from now on, and all who can hear each other do.
    this.#cluster.network.quality = HEALTHY_LINK;
    await this.#settle();
    const oldClusterSurvives = hasLeader(this.#oldMachines);
    this.#cluster.network.healAll();
    if (loss === "off") {
      // The new cluster may start last, while the others still listen.
      for (const machine of this.#newMachines) this.#cutPower(machine);
      for (const machine of this.#oldMachines) machine.start();
      await this.#startStaggered(
        this.#newMachines,
        STARTUP_LISTEN_MS / 2 / this.#newMachines.length,
      );
    }
    await this.#waitUntil(() => members.every((at) => at === source || knowsSuccessor(at)));
    await this.#checkBothClusters(oldClusterSurvives);
    for (let round = 0; round < RESTART_ROUNDS; round++) {
      const all = [...this.#oldMachines, ...this.#newMachines];
      const targets = pick(this.#random, [[pick(this.#random, all)], this.#oldMachines, all]);
      for (const machine of targets) this.#cutPower(machine);
      await this.#startStaggered(targets, (this.#cluster.electionTimeoutMs * 4) / targets.length);
      await this.#checkBothClusters(oldClusterSurvives);
    }
  }

  /** Founds the new cluster, on a machine of its own. */
  #recover(source: FaultyMachine): FaultyMachine {
    source.kill();
    const newMachine = this.#addNewMachine(source.id);
    newMachine.copyDisk(source);
    const identity = tryReadIdentity(newMachine.disk)!;
    const nowMs = newMachine.wallClockOffsetMs;
    const newIdentity = { incarnation: randomId(entropyOf(this.#random)), nowMs };
    const recovered = recover(newMachine.disk, identity, newIdentity, this.#cluster.plan.limits);
    if ("ok" in recovered)
      throw new Error(`node ${source.id} cannot be recovered: ${recovered.reason}`);
    const report = (message: string): void => void this.#violations.push(`new cluster: ${message}`);
    this.#safetyChecker = new SafetyChecker(report, recovered.bootstrapRecord?.predecessor);
    this.#cutPower(newMachine);
    newMachine.start();
    return newMachine;
  }

  /** A machine for the new cluster; nobody of the old one hears it yet. */
  #addNewMachine(id: NodeId): FaultyMachine {
    const { key } = this.#cluster;
    const newMachine = this.#cluster.addOutsider(id, `10.3.0.${id}`, key, (machine) => {
      const member = replicaOf(machine);
      if (member !== null) this.#safetyChecker?.check(id, member);
    });
    this.#cluster.partition([newMachine], [...this.#cluster.machines.values()]);
    this.#newMachines.push(newMachine);
    return newMachine;
  }

  /** Until it has a vote, while others lose their power. */
  async #addVoter(id: NodeId): Promise<void> {
    this.#addNewMachine(id).start();
    const isVoter = (): boolean =>
      this.#newMachines.some((machine) => {
        const members = replicaOf(machine)?.core.configuration.members ?? [];
        return members.some((member) => member.id === id && member.role === "voter");
      });
    while (!isVoter()) {
      const { host } = pick(this.#random, this.#newMachines);
      const request = runAdminCommandOn(this.#cluster, host, (client, timeoutMs) =>
        client.addMember(id, { timeoutMs }),
      );
      await this.#timer.sleep(this.#cluster.electionTimeoutMs * this.#random() * 4);
      const targets = pick(this.#random, this.#newMachines);
      this.#cutPower(targets);
      targets.start();
      await request;
    }
  }

  /** What is refused, or never answered, is nobody's. */
  #send({ host }: FaultyMachine): Promise<boolean> {
    const count = between(this.#random, 1, 20);
    const timeoutMs = this.#cluster.electionTimeoutMs * 3;
    return runAdminCommandOn(this.#cluster, host, async (client) => {
      for (let sent = 0; sent < count; sent++) await client.send(".".repeat(2_000), { timeoutMs });
    });
  }

  #cutPower(machine: FaultyMachine): void {
    machine.cutPower(this.#random, pick(this.#random, [0, 0.5, 1]));
  }

  /** One after the other, at most so many ms apart. */
  async #startStaggered(machines: readonly FaultyMachine[], maxGapMs: number): Promise<void> {
    for (const machine of machines) {
      await this.#timer.sleep(this.#random() * maxGapMs);
      machine.start();
    }
  }

  /** `oldClusterSurvives`: so does the old cluster. */
  async #checkBothClusters(oldClusterSurvives: boolean): Promise<void> {
    const isAsExpected = (): boolean =>
      hasLeader(this.#newMachines) && hasLeader(this.#oldMachines) === oldClusterSurvives;
    await this.#settle();
    // Two may have campaigned at once.
    if (!isAsExpected()) await this.#settle();
    const down = this.#newMachines.find(({ running }) => !running);
    if (down !== undefined)
      this.#violations.push(
        `node ${down.id} of the new cluster ended: ${JSON.stringify(down.lastExit)}`,
      );
    if (!hasLeader(this.#newMachines)) this.#violations.push("the new cluster has no leader");
    if (hasLeader(this.#oldMachines) !== oldClusterSurvives)
      this.#violations.push(
        `the old cluster ${oldClusterSurvives ? "lived, and was ended" : "has come back"}`,
      );
    // While both go on nobody knows which one is meant.
    if (!oldClusterSurvives && !(await this.#send(pick(this.#random, this.#newMachines))))
      this.#violations.push("nothing can be sent to the new cluster");
  }

  #settle(): Promise<void> {
    return this.#timer.sleep(
      Math.max(MIN_SETTLE_MS, SETTLE_ELECTIONS * this.#cluster.electionTimeoutMs),
    );
  }

  async #waitUntil(condition: () => boolean): Promise<void> {
    while (!condition()) await this.#timer.sleep(this.#cluster.plan.timings.heartbeatMs);
  }
}

const replicaOf = ({ node }: Pick<FaultyMachine, "node">): Replica | null => node?.replica ?? null;

function knowsSuccessor({ disk }: FaultyMachine): boolean {
  return (tryReadIdentity(disk)?.successors.length ?? 0) > 0;
}

function hasLeader(machines: readonly FaultyMachine[]): boolean {
  return machines.some((machine) => replicaOf(machine)?.core.role === "leader");
}
