/**
 * Checks that the cluster makes progress again after the faults have stopped.
 *
 * First, only a random quorum is healed, while the other nodes stay dead or keep a one-way
 * partition. That quorum must elect a leader and accept appends. Then everything is healed, and
 * every member must return unless a fault has destroyed its data.
 */

import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, MonotonicMs } from "../../../src/base/types.ts";
import { MAX_ADAPTED_TIMEOUT_MS } from "../../../src/raft/adaptive-timeout.ts";
import { majorityOf, votersOf } from "../../../src/raft/membership.ts";
import type { Configuration, Member } from "../../../src/raft/types.ts";
import { HEALTHY_LINK } from "../../../src/teaching/simulator/network.ts";
import { pick, shuffled } from "../../../src/teaching/simulator/random-streams.ts";
import { type FaultyCluster, isEstablishedLeader } from "./faulty-cluster.ts";
import { FAST_DISK, type FaultyMachine } from "./faulty-machine.ts";
import type { Observations } from "./invariants/invariant.ts";
import { BIT_ROT_REASON } from "./nemesis/corruption.ts";
import { faultBudgetOf } from "./nemesis/fault-budget.ts";
import { SLOW_CONDITIONS, slowCluster } from "./nemesis/slowness.ts";
import type { DurableRecord } from "./record-tree.ts";
import type { Workload } from "./workload.ts";

/**
 * The time within which a healed quorum must elect a leader, in election timeouts as the nodes have
 * lengthened them.
 */
const ELECTION_DEADLINE_ELECTIONS = 10;
/** The time within which the logs of healed nodes must become equal, in election timeouts. */
const CONVERGENCE_DEADLINE_ELECTIONS = 40;
/** The number of consecutive appends that must succeed to show that the cluster is available. */
const PROBE_COUNT = 3;
/**
 * The time within which a leader with a hung disk must be replaced, in election timeouts. The Raft
 * core treats a disk as stalled after four election timeouts, and an election follows.
 */
const FAILOVER_DEADLINE_ELECTIONS = 4 + ELECTION_DEADLINE_ELECTIONS;
/** The time for which a slow cluster must keep one leader, in configured election timeouts. */
const STABLE_ELECTIONS = 16;
/** The duration of the slow condition, in configured election timeouts. */
const SLOW_PHASE_ELECTIONS = 60;
/**
 * The further duration in a run with the store, which allows one more slow election. A node that
 * wins before its service has loaded the store hands over to a voter whose service is ready.
 */
const HANDOVER_ELECTIONS = 20;

/** The result of healing only a quorum of the nodes. */
export interface QuorumLiveness {
  /** Whether the quorum elected a leader, accepted appends and converged in time. */
  readonly ok: boolean;
  /**
   * The time from the healing until a leader had committed in its term, or null if none did in
   * time.
   */
  readonly electedAfterMs: MonotonicMs | null;
}

/** The result of the liveness checks of one run. */
export interface LivenessReport {
  /**
   * The result of healing a quorum. Null if the cluster was not bootstrapped yet, or if the faults
   * and membership changes left no intact quorum.
   */
  readonly liveness: QuorumLiveness | null;
  readonly violations: readonly string[];
}

/** Heals a cluster after the fault phase and checks that it recovers in time. */
export class LivenessChecker {
  /**
   * The machines that must not be restarted automatically, because they are outside the healed
   * quorum.
   */
  readonly keptDown = new Set<FaultyMachine>();
  readonly #observations: Observations;
  readonly #cluster: FaultyCluster;
  readonly #random: Random;
  readonly #workload: Workload;
  readonly #shouldStop: () => boolean;

  /** Creates a checker that gives up as soon as `shouldStop` returns true. */
  constructor(observations: Observations, workload: Workload, shouldStop: () => boolean) {
    this.#observations = observations;
    this.#cluster = observations.cluster;
    this.#random = observations.cluster.randomStream("healing");
    this.#workload = workload;
    this.#shouldStop = shouldStop;
  }

  /** Heals a random quorum and then the whole cluster, and checks for progress after each step. */
  async healAndCheck(): Promise<LivenessReport> {
    const violations: string[] = [];
    const quorum = this.#chooseQuorum();
    const liveness = quorum === null ? null : await this.#healQuorum(quorum, violations);
    if (violations.length === 0 && !this.#shouldStop()) await this.#healAll(violations);
    return { liveness, violations };
  }

  /**
   * Picks random voters with intact disks until they form a majority of every configuration that
   * may be active. Returns null if that is impossible.
   */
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

  /**
   * Returns whether `machines` still form a quorum. A membership change that was in flight when
   * they were chosen can take their majority away.
   */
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

  /** Returns the committed configuration and the latest configuration of each of the `machines`. */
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

  /**
   * Heals `quorum`, isolates all other machines, and checks for progress. Returns null if the
   * machines have stopped being a quorum, because no progress is required then.
   */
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
    const electedAfterMs = (await this.#electsLeader(quorum)) ? cluster.nowMs - startedMs : null;
    const sent = electedAfterMs !== null && (await this.#sendsSucceed());
    // The deadline starts now, because the logs cannot stay equal until the last append has ended.
    const equal =
      sent && (await this.#eventually(() => this.#haveConverged(this.#stillMembers(quorum))));
    const ok = equal || this.#shouldStop();
    if (!ok && !this.#isStillQuorum(quorum)) return null;
    if (!ok) {
      const failure =
        electedAfterMs === null
          ? "no leader is elected and commits in time"
          : sent
            ? "their logs do not become equal"
            : "a send does not succeed";
      violations.push(`liveness: ${context}, ${failure}: ${cluster.describe()}`);
    }
    return { ok, electedAfterMs };
  }

  /**
   * Returns whether `quorum` elects a leader in time, and that leader commits in its term.
   *
   * A leader that the whole quorum follows at the deadline of the election gets more time for that
   * commit, because it may have to wait for a voter that catches up over a lossy link.
   */
  async #electsLeader(quorum: readonly FaultyMachine[]): Promise<boolean> {
    const startedMs = this.#cluster.nowMs;
    const hasCommitted = (): boolean => quorum.some(isEstablishedLeader);
    if (await this.#runUntil(hasCommitted, startedMs, ELECTION_DEADLINE_ELECTIONS)) return true;
    const isFollowed = (leader: FaultyMachine): boolean =>
      quorum.every(({ node }) => node?.replica?.core.leader === leader.id);
    if (!quorum.some(isFollowed)) return false;
    return this.#runUntil(hasCommitted, startedMs, CONVERGENCE_DEADLINE_ELECTIONS);
  }

  /**
   * Returns the `machines` that are still members. A pending admin command can remove a member even
   * after the fault phase.
   */
  #stillMembers(machines: readonly FaultyMachine[]): readonly FaultyMachine[] {
    const members = this.#observations.committed.tip?.configuration?.members ?? [];
    return machines.filter((machine) => members.some(({ id }) => id === machine.id));
  }

  /**
   * Kills `machine`, or cuts its links with `quorum` in one direction, until everything is healed.
   */
  #isolate(machine: FaultyMachine, quorum: readonly FaultyMachine[]): void {
    const { network } = this.#cluster;
    const mode = pick(this.#random, ["dead", "cannot receive", "cannot send"]);
    this.keptDown.add(machine);
    if (mode === "dead") machine.kill();
    for (const { host } of quorum) {
      if (mode !== "cannot send") network.cut(host, machine.host);
      if (mode !== "cannot receive") network.cut(machine.host, host);
    }
  }

  /**
   * Heals all machines and links. Then checks that all members return, a leader is elected, appends
   * succeed, corruption is repaired and the logs converge.
   */
  async #healAll(violations: string[]): Promise<void> {
    const cluster = this.#cluster;
    this.#healNetwork();
    this.keptDown.clear();
    for (const machine of cluster.machines.values()) this.#healMachine(machine);
    const areAllPresent = (): boolean => this.#missingMembers().length === 0;
    const hasLeader = (): boolean => this.#runningMembers().some(isEstablishedLeader);
    const haveConverged = (): boolean =>
      areAllPresent() && hasLeader() && this.#haveConverged(this.#runningMembers());
    const requirements: readonly (readonly [requirement: string, check: () => Promise<boolean>])[] =
      [
        ["every member is running", () => this.#eventually(areAllPresent)],
        ["a leader is elected", () => this.#eventually(hasLeader)],
        ["a send succeeds", () => this.#sendsSucceed()],
        ["every joining member becomes a voter", () => this.#eventually(() => this.#haveJoined())],
        ["all corruption is repaired", () => this.#repairsCorruption()],
        ["the logs are equal", () => this.#eventually(haveConverged)],
        ["a leader whose disk hangs is replaced", () => this.#replacesHungLeader()],
        ["a slow cluster keeps a leader", () => this.#keepsLeaderWhileSlow()],
        ["the logs are equal again", () => this.#eventually(haveConverged)],
      ];
    for (const [requirement, check] of requirements) {
      const isMet = await check();
      if (this.#shouldStop()) return;
      if (isMet) continue;
      const missing = this.#missingMembers().map(({ id }) => id);
      const context = missing.length === 0 ? "" : ` (missing: ${missing.join(", ")})`;
      const failure = `all nodes are healed, but timed out waiting until ${requirement}${context}`;
      violations.push(`liveness: ${failure}: ${cluster.describe()}`);
      return;
    }
  }

  /**
   * Makes the leader's disk hang, and returns whether appends still succeed and another leader
   * takes over. Heals the old leader afterward. Skips the check if the other voters are not a
   * majority.
   */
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
    // The failure is excused if a pending admin command has removed one of the other voters.
    if (!isAvailable && this.#isStillQuorum(others)) return false;
    leader.kill();
    this.#healMachine(leader);
    return true;
  }

  /**
   * Makes the whole cluster slow, and returns whether it reaches a term in which appends succeed
   * for `STABLE_ELECTIONS`. Skips the check if the timeouts of this run cannot grow far enough.
   */
  async #keepsLeaderWhileSlow(): Promise<boolean> {
    const cluster = this.#cluster;
    const { plan, electionTimeoutMs } = cluster;
    const canAdapt = 16 * plan.timings.electionMinMs <= MAX_ADAPTED_TIMEOUT_MS;
    if (!canAdapt || !plan.nemeses.includes(slowCluster.name)) return true;
    const elections = SLOW_PHASE_ELECTIONS + (plan.store ? HANDOVER_ELECTIONS : 0);
    const untilMs = cluster.nowMs + elections * electionTimeoutMs;
    cluster.network.quality = HEALTHY_LINK;
    pick(this.#random, Object.values(SLOW_CONDITIONS))(cluster, this.#random, untilMs);
    const term = () => cluster.leaders().at(-1)?.node?.replica?.core.term;
    let isStable = false;
    while (!isStable && cluster.nowMs < untilMs - STABLE_ELECTIONS * electionTimeoutMs) {
      const [firstTerm, endMs] = [term(), cluster.nowMs + STABLE_ELECTIONS * electionTimeoutMs];
      const hasSent = await this.#sendSucceeds();
      await cluster.run(endMs, () => term() !== firstTerm);
      isStable = this.#shouldStop() || (hasSent && firstTerm !== undefined && term() === firstTerm);
    }
    await cluster.run(untilMs + electionTimeoutMs, this.#shouldStop);
    this.#healNetwork();
    for (const machine of cluster.machines.values()) machine.diskQuality = FAST_DISK;
    return isStable;
  }

  /**
   * Returns whether all members with corrupt records get repaired. Restarts those members first, so
   * that they read the records from disk instead of from their cache.
   *
   * If the corrupt entries were never committed and no longer exist, the node waits until the log
   * has grown to its old length, because it cannot tell them from entries that it acknowledged.
   * This method appends entries to get the log to that length.
   */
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

  /**
   * Returns the machines that should be running as members but are not. Uses the committed
   * configuration, or the initial members if nothing is committed. Ignores impaired machines.
   */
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

  /**
   * Returns whether every available joining member has become a voter. Also returns true if a voter
   * is unavailable, because the leader may then postpone the promotion (thesis §4.2.1).
   */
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

  /**
   * Returns the machines that run a member of the committed configuration, including impaired ones.
   */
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
    // Restart the node if any disk has hung, because a hung sync would outlast the liveness
    // deadlines.
    if (this.#cluster.majorFaults.has("hung disk")) machine.kill();
    machine.start();
  }

  /**
   * Returns whether all `machines` have the same durable log, with the same first index, and have
   * committed all of it.
   */
  #haveConverged(machines: readonly FaultyMachine[]): boolean {
    if (machines.length === 0) return false;
    const { disks } = this.#observations;
    const tips = new Set<DurableRecord | null>();
    const firstEntries = new Set<LogIndex>();
    for (const machine of machines) {
      const replica = machine.node?.replica;
      const { tip } = disks.of(machine).log;
      if (replica === null || replica === undefined) return false;
      if (replica.core.commitIndex !== (tip?.header.lastIndex ?? 0)) return false;
      tips.add(tip);
      firstEntries.add(replica.log.firstReadableIndex);
    }
    return tips.size <= 1 && firstEntries.size <= 1;
  }

  /** Returns whether `PROBE_COUNT` appends succeed, each from a new client. */
  async #sendsSucceed(): Promise<boolean> {
    for (let probe = 0; probe < PROBE_COUNT; probe++) {
      // Allow retries if datagrams are lost, a node is partitioned in one direction, or a node has
      // not yet learned the newest term. With a small session table, a client that first contacts a
      // lagging node can get a "session expired" error, and a real caller would then send again.
      const terms = new Set(this.#runningMembers().map(({ node }) => node?.replica?.core.term));
      const mayNeedRetries =
        this.#cluster.plan.healingLoss > 0 || this.keptDown.size > 0 || terms.size > 1;
      const retryElections = mayNeedRetries ? CONVERGENCE_DEADLINE_ELECTIONS : 0;
      const untilMs = this.#cluster.nowMs + retryElections * this.#cluster.adaptedTimeoutMs;
      while (!(await this.#sendSucceeds())) if (this.#cluster.nowMs >= untilMs) return false;
    }
    return true;
  }

  async #sendSucceeds(): Promise<boolean> {
    let succeeded: boolean | null = null;
    this.#workload.probe(this.#cluster.adaptedTimeoutMs * ELECTION_DEADLINE_ELECTIONS).then(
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

  /**
   * Runs the cluster until `condition` holds. Returns false if the condition does not hold within
   * `elections` election timeouts after `fromMs`, as the nodes have adapted them.
   */
  async #runUntil(
    condition: () => boolean,
    fromMs: MonotonicMs,
    elections: number,
  ): Promise<boolean> {
    const cluster = this.#cluster;
    const isDone = (): boolean => this.#shouldStop() || condition();
    // The timeout can still grow, because a node measures a silence only when the silence ends.
    for (let timeoutMs = 0; timeoutMs < cluster.adaptedTimeoutMs;) {
      timeoutMs = cluster.adaptedTimeoutMs;
      await cluster.run(fromMs + elections * timeoutMs, isDone);
    }
    return condition();
  }
}
