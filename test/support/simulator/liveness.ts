/** After the faults: does what is left go on? First a random quorum is healed and the rest stays
 *  dead or cut one way for ever; then everything is healed, and nobody may be missing whom no fault
 *  has cost its disk. */

import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, MonotonicMs } from "../../../src/base/types.ts";
import { majorityOf, votersOf } from "../../../src/raft/membership.ts";
import type { Configuration, Member } from "../../../src/raft/types.ts";
import { HEALTHY_LINK } from "../../../src/sim/network.ts";
import { pick, shuffled } from "../../../src/sim/random-streams.ts";
import { type FaultyCluster, isEstablishedLeader } from "./faulty-cluster.ts";
import { FAST_DISK, type FaultyMachine } from "./faulty-machine.ts";
import type { Observations } from "./invariants/invariant.ts";
import { BIT_ROT_REASON } from "./nemesis/corruption.ts";
import { faultBudgetOf } from "./nemesis/fault-budget.ts";
import type { DurableRecord } from "./record-tree.ts";
import type { Workload } from "./workload.ts";

/** In election timeouts, from the healing on. */
const ELECTION_DEADLINE_ELECTIONS = 10;
const CONVERGENCE_DEADLINE_ELECTIONS = 40;
const PROBE_COUNT = 3;
/** A leader's disk that owes a write for four is stalled (src/raft); then others elect. */
const FAILOVER_DEADLINE_ELECTIONS = 4 + ELECTION_DEADLINE_ELECTIONS;

export interface QuorumLiveness {
  readonly ok: boolean;
  /** From the healing to a leader that has committed in its term, ms; null: never. */
  readonly electedAfterMs: MonotonicMs | null;
}

export interface LivenessReport {
  /** Null: what the faults and an operator's last order have left is no quorum, or the cluster was
   *  not founded yet. */
  readonly liveness: QuorumLiveness | null;
  readonly violations: readonly string[];
}

export class LivenessChecker {
  /** Not to be started again. */
  readonly keptDown = new Set<FaultyMachine>();
  readonly #observations: Observations;
  readonly #cluster: FaultyCluster;
  readonly #random: Random;
  readonly #workload: Workload;
  readonly #shouldStop: () => boolean;

  /** `shouldStop`: something broke that ends the run. */
  constructor(observations: Observations, workload: Workload, shouldStop: () => boolean) {
    this.#observations = observations;
    this.#cluster = observations.cluster;
    this.#random = observations.cluster.randomStream("healing");
    this.#workload = workload;
    this.#shouldStop = shouldStop;
  }

  async healAndCheck(): Promise<LivenessReport> {
    const violations: string[] = [];
    const quorum = this.#chooseQuorum();
    const liveness = quorum === null ? null : await this.#healQuorum(quorum, violations);
    if (violations.length === 0 && !this.#shouldStop()) await this.#healAll(violations);
    return { liveness, violations };
  }

  /** Voters whose disks are whole, and that are a majority of every configuration that may be in
   *  force; as few as that takes, by chance. */
  #chooseQuorum(): readonly FaultyMachine[] | null {
    const { committed } = this.#observations;
    const active = committed.tip?.configuration;
    if (active === null || active === undefined) return null;
    const eligible = shuffled(this.#random, this.#intactVoters(active));
    const candidates = this.#possibleConfigurations(active, eligible);
    for (let size = 1; size <= eligible.length; size++) {
      const chosen = eligible.slice(0, size);
      if (candidates.every((configuration) => this.#isMajority(chosen, configuration)))
        return chosen;
    }
    return null;
  }

  /** False once a change that was on its way when they were chosen has left them no majority. */
  #isStillQuorum(machines: readonly FaultyMachine[]): boolean {
    const active = this.#observations.committed.tip?.configuration ?? null;
    if (active === null) return true;
    const candidates = this.#possibleConfigurations(active, machines);
    return candidates.every((configuration) => this.#isMajority(machines, configuration));
  }

  #intactVoters(configuration: Configuration): readonly FaultyMachine[] {
    const { impaired } = faultBudgetOf(this.#cluster);
    return votersOf(configuration).flatMap(({ id, incarnation }) => {
      const machine = this.#cluster.machines.get(id);
      if (machine === undefined || impaired.has(id)) return [];
      return this.#observations.disks.of(machine).incarnation === incarnation ? [machine] : [];
    });
  }

  /** What is committed, and what one of `machines` holds beyond it. */
  #possibleConfigurations(
    committed: Configuration,
    machines: readonly FaultyMachine[],
  ): readonly Configuration[] {
    const later = machines.flatMap((machine) => {
      const configuration = this.#observations.disks.of(machine).log.tip?.configuration;
      const inCore = machine.node?.replica?.core.configuration;
      return [configuration ?? [], inCore ?? []].flat();
    });
    return [committed, ...later];
  }

  #isMajority(machines: readonly FaultyMachine[], configuration: Configuration): boolean {
    const voters = votersOf(configuration);
    const counted = voters.filter(({ id, incarnation }) =>
      machines.some(
        (machine) =>
          machine.id === id && this.#observations.disks.of(machine).incarnation === incarnation,
      ),
    );
    return counted.length >= majorityOf(voters.length);
  }

  /** Null: nothing was owed in the end. */
  async #healQuorum(
    quorum: readonly FaultyMachine[],
    violations: string[],
  ): Promise<QuorumLiveness | null> {
    const cluster = this.#cluster;
    this.#healNetwork();
    for (const machine of [...cluster.machines.values(), ...cluster.outsiders])
      if (!quorum.includes(machine)) this.#isolate(machine, quorum);
    for (const machine of quorum) this.#healMachine(machine);
    const startedMs = cluster.nowMs;
    const context = `nodes ${quorum.map(({ id }) => id).join(", ")} are healed`;
    const isElected = (): boolean => quorum.some(isEstablishedLeader);
    const electedAfterMs = (await this.#runUntil(isElected, startedMs, ELECTION_DEADLINE_ELECTIONS))
      ? cluster.nowMs - startedMs
      : null;
    const sent = electedAfterMs !== null && (await this.#sendsSucceed());
    const equal =
      sent &&
      (await this.#runUntil(
        () => this.#haveConverged(this.#stillMembers(quorum)),
        startedMs,
        CONVERGENCE_DEADLINE_ELECTIONS,
      ));
    const ok = equal || this.#shouldStop();
    if (!ok && !this.#isStillQuorum(quorum)) return null;
    if (!ok) {
      const failure =
        electedAfterMs === null
          ? `no leader after ${ELECTION_DEADLINE_ELECTIONS} election timeouts`
          : sent
            ? "their logs do not become equal"
            : "a send does not succeed";
      violations.push(`liveness: ${context}, ${failure}: ${cluster.describe()}`);
    }
    return { ok, electedAfterMs };
  }

  /** An operator's last command may let one of them go after the faults. */
  #stillMembers(machines: readonly FaultyMachine[]): readonly FaultyMachine[] {
    const members = this.#observations.committed.tip?.configuration?.members ?? [];
    return machines.filter((machine) => members.some(({ id }) => id === machine.id));
  }

  /** Dead for ever, or on a link that works one way. */
  #isolate(machine: FaultyMachine, quorum: readonly FaultyMachine[]): void {
    const { network } = this.#cluster;
    const mode = pick(this.#random, ["dead", "deaf", "mute"]);
    this.keptDown.add(machine);
    if (mode === "dead") machine.kill();
    for (const { host } of quorum) {
      if (mode !== "mute") network.cut(host, machine.host);
      if (mode !== "deaf") network.cut(machine.host, host);
    }
  }

  /** Every machine that must be there is a member, one leads, entries are taken, logs are equal. */
  async #healAll(violations: string[]): Promise<void> {
    const cluster = this.#cluster;
    this.#healNetwork();
    this.keptDown.clear();
    for (const machine of cluster.machines.values()) this.#healMachine(machine);
    const areAllPresent = (): boolean => this.#missingMembers().length === 0;
    const hasLeader = (): boolean => this.#runningMembers().some(isEstablishedLeader);
    const haveConverged = (): boolean =>
      areAllPresent() && hasLeader() && this.#haveConverged(this.#runningMembers());
    const requirements: readonly (readonly [demand: string, meets: () => Promise<boolean>])[] = [
      ["all are members", () => this.#eventually(areAllPresent)],
      ["one leads", () => this.#eventually(hasLeader)],
      ["a send succeeds", () => this.#sendsSucceed()],
      ["whoever is joining has a vote", () => this.#eventually(() => this.#haveJoined())],
      ["what rotted is healed", () => this.#repairsCorruption()],
      ["their logs are equal", () => this.#eventually(haveConverged)],
      ["a leader whose disk hangs is followed by another", () => this.#replacesHungLeader()],
      ["their logs are equal again", () => this.#eventually(haveConverged)],
    ];
    for (const [requirement, check] of requirements) {
      const isMet = await check();
      if (this.#shouldStop()) return;
      if (isMet) continue;
      const missing = this.#missingMembers().map(({ id }) => id);
      const context = missing.length === 0 ? "" : ` (missing: ${missing.join(", ")})`;
      const all = `all are healed; it does not come about that ${requirement}${context}`;
      violations.push(`liveness: ${all}: ${cluster.describe()}`);
      return;
    }
  }

  /** Hangs the disk of the leader for good, where the others can do without it: entries are taken
   *  all the same, by another leader before long. Then its machine is healed. */
  async #replacesHungLeader(): Promise<boolean> {
    const cluster = this.#cluster;
    const leader = this.#runningMembers().find(isEstablishedLeader);
    const configuration = this.#observations.committed.tip?.configuration;
    if (leader === undefined || configuration === null || configuration === undefined) return false;
    const others = this.#intactVoters(configuration).filter((machine) => machine !== leader);
    if (!this.#isMajority(others, configuration)) return true;
    const hungMs = cluster.electionTimeoutMs * 1_000;
    leader.diskQuality = { ...FAST_DISK, minSyncMs: hungMs, maxSyncMs: hungMs };
    const sentBefore = await this.#sendsSucceed();
    const isDeposed = (): boolean =>
      this.#runningMembers().some((machine) => machine !== leader && isEstablishedLeader(machine));
    const wasReplaced = await this.#runUntil(isDeposed, cluster.nowMs, FAILOVER_DEADLINE_ELECTIONS);
    const isAvailable = sentBefore && wasReplaced && (await this.#sendsSucceed());
    // An operator's last order may have let one of the others go.
    if (!isAvailable && this.#isStillQuorum(others)) return false;
    leader.kill();
    this.#healMachine(leader);
    return true;
  }

  /** Members whose log rotted find that out: what their memory still holds is read from the disk
   *  after a restart. Where rotten entries were never committed, and have gone, their node waits
   *  until the log is as long again: it cannot tell them from some that it has acknowledged. */
  async #repairsCorruption(): Promise<boolean> {
    const { impaired } = faultBudgetOf(this.#cluster);
    const corrupted = this.#runningMembers().filter(
      ({ id }) => impaired.get(id) === BIT_ROT_REASON,
    );
    for (const machine of corrupted) {
      machine.kill();
      machine.start();
    }
    const areRepaired = () =>
      this.#stillMembers(corrupted).every(({ id }) => impaired.get(id) !== BIT_ROT_REASON);
    if (await this.#eventually(areRepaired)) return true;
    const lostUpTo = Math.max(...corrupted.map(({ node }) => node?.replica?.log.lostUpTo ?? 0));
    const isShort = () =>
      this.#runningMembers().every((machine) => machine.node!.replica!.log.lastIndex < lostUpTo);
    while (isShort()) if (!(await this.#sendsSucceed())) return false;
    return this.#eventually(areRepaired);
  }

  #eventually(condition: () => boolean): Promise<boolean> {
    return this.#runUntil(condition, this.#cluster.nowMs, CONVERGENCE_DEADLINE_ELECTIONS);
  }

  /** Those that belong to the cluster by what is committed, before anything is: the founders. */
  #missingMembers(): readonly FaultyMachine[] {
    const { committed, disks } = this.#observations;
    const { machines, plan } = this.#cluster;
    const { impaired } = faultBudgetOf(this.#cluster);
    const members = committed.tip?.configuration?.members ?? null;
    const active = new Map(members?.map(({ id, incarnation }) => [id, incarnation]));
    return [...machines.values()].filter((machine) => {
      const { id, node } = machine;
      if (impaired.has(id) || !(members === null ? id <= plan.nodes : active.has(id))) return false;
      if ((node?.replica ?? null) === null) return true;
      return members !== null && disks.of(machine).incarnation !== active.get(id);
    });
  }

  /** A voter that is missing may be waited for (thesis §4.2.1, src/raft). */
  #haveJoined(): boolean {
    const configuration = this.#observations.committed.tip?.configuration ?? null;
    if (configuration === null) return true;
    const available = this.#runningMembers().filter(
      ({ node }) => node?.replica?.core.status().votingDisabledReason === null,
    );
    const isAvailable = (member: Member): boolean => available.some(({ id }) => id === member.id);
    const joining = configuration.members.filter(({ role }) => role === "joining");
    return !joining.some(isAvailable) || !votersOf(configuration).every(isAvailable);
  }

  /** Those that run and belong to the cluster by what is committed, spoiled or not. */
  #runningMembers(): readonly FaultyMachine[] {
    const { committed, disks } = this.#observations;
    const members = committed.tip?.configuration?.members ?? [];
    return members.flatMap(({ id, incarnation }) => {
      const machine = this.#cluster.machines.get(id);
      if (machine === undefined || disks.of(machine).incarnation !== incarnation) return [];
      return machine.node?.replica === null || machine.node === null ? [] : [machine];
    });
  }

  #healNetwork(): void {
    const { network } = this.#cluster;
    network.healAll();
    network.resetQualities();
    network.quality = { ...HEALTHY_LINK, loss: this.#cluster.plan.healingLoss };
  }

  #healMachine(machine: FaultyMachine): void {
    machine.diskQuality = FAST_DISK;
    machine.disk.faults.length = 0;
    machine.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    machine.operationsUntilCrash = Infinity;
    machine.clockRate = 1;
    machine.process?.setClockRate(1);
    if (machine.process?.paused === true) machine.process.resume();
    // A sync that hangs goes on hanging, for longer than anybody waits here.
    if (this.#cluster.majorFaults.has("hung disk")) machine.kill();
    machine.start();
  }

  /** Disks and commit indexes agree, up to the end, and so does where the log begins. */
  #haveConverged(machines: readonly FaultyMachine[]): boolean {
    if (machines.length === 0) return false;
    const { disks } = this.#observations;
    const tips = new Set<DurableRecord | null>();
    const firstEntries = new Set<LogIndex>();
    for (const machine of machines) {
      const member = machine.node?.replica;
      const { tip } = disks.of(machine).log;
      if (member === null || member === undefined) return false;
      if (member.core.commitIndex !== (tip?.header.lastIndex ?? 0)) return false;
      tips.add(tip);
      firstEntries.add(member.log.firstEntry);
    }
    return tips.size <= 1 && firstEntries.size <= 1;
  }

  async #sendsSucceed(): Promise<boolean> {
    for (let probe = 0; probe < PROBE_COUNT; probe++) {
      // Where datagrams are lost, or a node hears or says nothing, and sessions are few, a client
      // that began at a node far behind has to say that its session was forgotten. Whoever hears
      // that sends anew.
      const mayNeedRetries = this.#cluster.plan.healingLoss > 0 || this.keptDown.size > 0;
      const retryElections = mayNeedRetries ? CONVERGENCE_DEADLINE_ELECTIONS : 0;
      const untilMs = this.#cluster.nowMs + retryElections * this.#cluster.electionTimeoutMs;
      while (!(await this.#sendSucceeds())) if (this.#cluster.nowMs >= untilMs) return false;
    }
    return true;
  }

  async #sendSucceeds(): Promise<boolean> {
    let succeeded: boolean | null = null;
    this.#workload.probe(this.#cluster.electionTimeoutMs * ELECTION_DEADLINE_ELECTIONS).then(
      (isAcknowledged) => (succeeded = isAcknowledged),
      () => (succeeded = false),
    );
    await this.#runUntil(
      () => succeeded !== null,
      this.#cluster.nowMs,
      CONVERGENCE_DEADLINE_ELECTIONS,
    );
    return succeeded === true;
  }

  /** Runs until `condition`; false when it does not within so many election timeouts. */
  async #runUntil(
    condition: () => boolean,
    fromMs: MonotonicMs,
    elections: number,
  ): Promise<boolean> {
    const cluster = this.#cluster;
    await cluster.run(
      fromMs + elections * cluster.electionTimeoutMs,
      () => this.#shouldStop() || condition(),
    );
    return condition();
  }
}
