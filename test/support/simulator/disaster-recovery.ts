/**
 * Simulates `raft recover` after a majority of the nodes is lost, or is wrongly believed lost.
 *
 * One member's data becomes a new cluster. New machines join that cluster under the IDs of the lost
 * nodes, and then the lost nodes return. The two clusters must never mix, and the new cluster must
 * stay available. The old cluster must keep running if it has a leader when the two clusters meet,
 * even across later restarts. Otherwise it must never elect a leader again, unless it had removed
 * the survivor, and elects one before it discovers the new cluster.
 */

import type { Random } from "../../../src/base/random.ts";
import type { NodeId } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { HEALTHY_LINK } from "../../../src/teaching/simulator/network.ts";
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";
import { SafetyChecker } from "../../../src/teaching/simulator/safety-checker.ts";
import { tryReadIdentity } from "../../../src/storage/directory/identity.ts";
import type { LogCorruption } from "../../../src/backup/rules/types.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import { appendTrim, trimLimitOf } from "./nemesis/admin.ts";
import { runAdminCommandOn } from "./nemesis/operator.ts";
import { recoverOn } from "./recovery-commands.ts";

/**
 * The ways in which all nodes but one can be lost. They lose power ("off"), are all isolated from
 * each other ("apart"), or stay connected to each other but not to the survivor ("together").
 */
export const MAJORITY_LOSS_MODES = ["off", "apart", "together"] as const;

/**
 * A further check of the recovered cluster. It receives the address of a machine that can reach
 * only that cluster, and the machines of that cluster.
 */
export type RecoveryCheck = (host: string, machines: readonly FaultyMachine[]) => Promise<void>;

interface DisasterOptions {
  readonly loss: (typeof MAJORITY_LOSS_MODES)[number];
  /** The ID of the surviving member, whose data becomes the new cluster. */
  readonly from: NodeId;
  /** Called just before the survivor's data becomes the new cluster. */
  readonly prepareCheck: (survivor: FaultyMachine) => RecoveryCheck;
}

/** How long a starting member listens before it votes (src/node/bootstrap/bootstrapper.ts). */
const STARTUP_LISTEN_MS = 1_000;
/** The minimum time to wait until every cluster that is able to elect a leader has done so. */
const MIN_SETTLE_MS = 2.5 * STARTUP_LISTEN_MS;
const SETTLE_ELECTIONS = 4;
const TIMEOUT_ELECTIONS = 500;
const RESTART_ROUNDS = 2;

/**
 * Runs the disaster recovery scenario on a running cluster. Stops at the first violation and adds
 * it to `violations`. The survivor and the kind of loss are random by default.
 */
export async function runDisasterRecovery(
  cluster: FaultyCluster,
  violations: string[],
  options: Partial<DisasterOptions> = {},
): Promise<void> {
  let isDone = false;
  const scenario = new DisasterRecovery(cluster, violations)
    .run(options)
    .catch((error: unknown) => {
      violations.push(`disaster recovery threw an error: ${String(error)}`);
    });
  void scenario.then(() => (isDone = true));
  const untilMs = cluster.nowMs + TIMEOUT_ELECTIONS * cluster.electionTimeoutMs;
  await cluster.run(untilMs, () => isDone || violations.length > 0);
  if (!isDone && violations.length === 0)
    violations.push("disaster recovery did not finish in time");
}

class DisasterRecovery {
  readonly #cluster: FaultyCluster;
  readonly #violations: string[];
  readonly #random: Random;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  /** The machines of the old cluster, without the survivor. */
  #oldMachines: readonly FaultyMachine[] = [];
  /** The machines of the recovered cluster. */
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
    prepareCheck,
  }: Partial<DisasterOptions>): Promise<void> {
    const machines = [...this.#cluster.machines.values()];
    const members = machines.filter((machine) => replicaOf(machine) !== null);
    const source = machines.find(({ id }) => id === from) ?? pick(this.#random, members);
    this.#oldMachines = machines.filter((machine) => machine !== source);
    const isSourceRemoved = !this.#oldMachines.some((machine) =>
      replicaOf(machine)?.core.configuration.members.some(({ id }) => id === source.id),
    );
    this.#cluster.recordFault(
      `majority lost: ${loss}`,
      `all nodes except node ${source.id} are lost (${loss})`,
    );
    this.#cluster.partition([source], this.#oldMachines);
    if (loss === "apart") this.#cluster.partition(this.#oldMachines, this.#oldMachines);
    if (loss === "off") for (const machine of this.#oldMachines) this.#cutPower(machine);
    // Append on both sides of the partition, so that each side may have entries that the other
    // lacks.
    await Promise.all(
      [source, pick(this.#random, this.#oldMachines)].map((machine) => this.#send(machine)),
    );
    const check = prepareCheck?.(source);
    const { newMachine, corruption } = await this.#recover(source);
    await this.#waitUntil(() => hasLeader(this.#newMachines));
    await this.#send(newMachine);
    const replica = replicaOf(newMachine);
    if (replica !== null && this.#random() < 0.5) appendTrim(replica, trimLimitOf(replica));
    const isIntact = corruption === null || (await this.#trimCorruption(newMachine, corruption));
    // Add no nodes if the plan has only one initial member, because such a node bootstraps its own
    // cluster without contacting any other node.
    const canGrow = isIntact && this.#cluster.plan.nodes > 1;
    const ids = canGrow ? this.#oldMachines.slice(0, 2).map(({ id }) => id) : [];
    for (const id of ids) await this.#addVoter(id);
    await this.#send(newMachine);
    // Make the links reliable, so that leaders stay in office and connected nodes reach each other.
    this.#cluster.network.quality = HEALTHY_LINK;
    await check?.(newMachine.host, this.#newMachines);
    await this.#settle();
    let oldClusterSurvives = hasLeader(this.#oldMachines);
    this.#cluster.network.healAll();
    if (loss === "off") {
      // Restart the new cluster last, while the old nodes are still listening before they vote.
      for (const machine of this.#newMachines) this.#cutPower(machine);
      for (const machine of this.#oldMachines) machine.start();
      await this.#startStaggered(
        this.#newMachines,
        STARTUP_LISTEN_MS / 2 / this.#newMachines.length,
      );
    }
    await this.#waitUntil(() =>
      members.every((machine) => machine === source || knowsSuccessor(machine)),
    );
    // Nodes listen for a successor only while they miss a member. Otherwise they may elect a leader
    // first ("If the old nodes come back" in src/docs/operations.md).
    if (isSourceRemoved) oldClusterSurvives ||= hasLeader(this.#oldMachines);
    await this.#checkBothClusters(oldClusterSurvives);
    for (let round = 0; round < RESTART_ROUNDS; round++) {
      const all = [...this.#oldMachines, ...this.#newMachines];
      const targets = pick(this.#random, [[pick(this.#random, all)], this.#oldMachines, all]);
      for (const machine of targets) this.#cutPower(machine);
      await this.#startStaggered(targets, (this.#cluster.electionTimeoutMs * 4) / targets.length);
      await this.#checkBothClusters(oldClusterSurvives);
    }
  }

  /** Creates the new cluster on a new machine from a copy of the disk of `source`. */
  async #recover(
    source: FaultyMachine,
  ): Promise<{ readonly newMachine: FaultyMachine; readonly corruption: LogCorruption | null }> {
    source.kill();
    const newMachine = this.#addNewMachine(source.id);
    newMachine.copyDisk(source);
    // A record that was trimmed before its repair may still be in a file.
    let corruption: LogCorruption | null = null;
    const options: Parameters<typeof recoverOn>[2] = {
      discardsCorrupt: true,
      confirm: async (_node, findings) => {
        ({ corruption } = findings);
        return true;
      },
    };
    let outcome = await recoverOn(this.#cluster, newMachine, options);
    // An earlier fault may have left entries from the future. The command then advises this option.
    if (outcome.type === "wrong clock")
      outcome = await recoverOn(this.#cluster, newMachine, { ...options, ignoresClock: true });
    if (outcome.type !== "recovered")
      throw new Error(`node ${source.id} cannot be recovered: ${outcome.type}`);
    const report = (message: string): void => void this.#violations.push(`new cluster: ${message}`);
    this.#safetyChecker = new SafetyChecker(report, outcome.identity.bootstrapRecord?.predecessor);
    this.#cutPower(newMachine);
    newMachine.start();
    return { newMachine, corruption };
  }

  /**
   * Trims the corrupt part of the recovered log, as `raft recover` advises, because no node can
   * join before that. Returns false if the store or a state machine still needs those entries.
   */
  async #trimCorruption(machine: FaultyMachine, { unreadable }: LogCorruption): Promise<boolean> {
    if (unreadable === null) return true;
    const { nextFileFrom } = unreadable;
    const replica = replicaOf(machine);
    if (replica === null || trimLimitOf(replica) < nextFileFrom) return false;
    appendTrim(replica, nextFileFrom);
    await this.#waitUntil(() => replica.log.baseIndex + 1 >= nextFileFrom);
    return true;
  }

  /** Adds a machine for the new cluster, partitioned from all machines of the old cluster. */
  #addNewMachine(id: NodeId): FaultyMachine {
    const { key } = this.#cluster;
    const newMachine = this.#cluster.addOutsider(id, `10.3.0.${id}`, key, (machine) => {
      const replica = replicaOf(machine);
      if (replica !== null) this.#safetyChecker?.check(id, replica);
    });
    this.#cluster.partition([newMachine], [...this.#cluster.machines.values()]);
    this.#newMachines.push(newMachine);
    return newMachine;
  }

  /**
   * Adds node `id` to the new cluster, and cuts the power of random nodes until `id` is a voter.
   */
  async #addVoter(id: NodeId): Promise<void> {
    const newMachine = this.#addNewMachine(id);
    newMachine.start();
    // The ID is not enough, because a node that is catching up passes through the configurations of
    // the old cluster, in which the lost node with this ID is a voter.
    const isVoter = (): boolean => {
      const incarnation = tryReadIdentity(newMachine.disk)?.incarnation;
      return this.#newMachines
        .flatMap((machine) => replicaOf(machine)?.core.configuration.members ?? [])
        .some((member) => member.incarnation === incarnation && member.role === "voter");
    };
    while (!isVoter()) {
      const { host } = pick(this.#random, this.#newMachines);
      const request = runAdminCommandOn(this.#cluster, host, (client, timeoutMs) =>
        client.addMember(id, { timeoutMs }),
      );
      await this.#timer.sleep(this.#cluster.electionTimeoutMs * this.#random() * 4);
      const target = pick(this.#random, this.#newMachines);
      this.#cutPower(target);
      target.start();
      await request;
    }
  }

  /** Appends up to 20 entries from a client on the given machine. Returns whether all succeeded. */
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

  /** Starts the machines one after another, with a random delay of up to `maxGapMs` before each. */
  async #startStaggered(machines: readonly FaultyMachine[], maxGapMs: number): Promise<void> {
    for (const machine of machines) {
      await this.#timer.sleep(this.#random() * maxGapMs);
      machine.start();
    }
  }

  /**
   * Checks that the new cluster has a leader, and that the old cluster has a leader exactly if
   * `oldClusterSurvives` is true.
   */
  async #checkBothClusters(oldClusterSurvives: boolean): Promise<void> {
    const isAsExpected = (): boolean =>
      hasLeader(this.#newMachines) && hasLeader(this.#oldMachines) === oldClusterSurvives;
    await this.#settle();
    // Wait once more, because a split vote may have delayed an election.
    if (!isAsExpected()) await this.#settle();
    const down = this.#newMachines.find(({ running }) => !running);
    if (down !== undefined)
      this.#violations.push(
        `node ${down.id} of the new cluster exited: ${JSON.stringify(down.lastExit)}`,
      );
    if (!hasLeader(this.#newMachines)) this.#violations.push("the new cluster has no leader");
    if (hasLeader(this.#oldMachines) !== oldClusterSurvives)
      this.#violations.push(
        `the old cluster ${oldClusterSurvives ? "had a leader but lost it" : "elected a leader after it was superseded"}`,
      );
    // Append only if the old cluster has stopped, because a client cannot choose between two live
    // clusters.
    if (!oldClusterSurvives && !(await this.#send(pick(this.#random, this.#newMachines))))
      this.#violations.push("the new cluster does not accept appends");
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
