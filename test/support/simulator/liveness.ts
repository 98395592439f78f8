/** After the faults: does what is left go on? First a random quorum is healed and the rest stays
 *  dead or cut one way for ever; then everything is healed, and nobody may be missing whom no fault
 *  has cost its disk. */

import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, MonotonicMs } from "../../../src/base/types.ts";
import { majorityOf, votersOf } from "../../../src/raft/membership.ts";
import type { Configuration, Member } from "../../../src/raft/types.ts";
import { CALM } from "../../../src/sim/network.ts";
import { pick, shuffled } from "../../../src/sim/random-streams.ts";
import { type Cluster, leads } from "./cluster.ts";
import type { DurableRecord } from "./durable-state.ts";
import { FAST_DISK, type Machine } from "./host.ts";
import { budgetOf } from "./nemesis/budget.ts";
import { ROT } from "./nemesis/disks.ts";
import type { Evidence } from "./invariant-monitor.ts";
import type { Workload } from "./workload.ts";

/** In election timeouts, from the healing on. */
const ELECTED_WITHIN = 10;
const EQUAL_WITHIN = 40;
const PROBES = 3;
/** A leader's disk that owes a write for four is stalled (src/raft); then others elect. */
const DEPOSED_WITHIN = 4 + ELECTED_WITHIN;

export interface Liveness {
  readonly ok: boolean;
  /** From the healing to a leader that has committed in its term, ms; null: never. */
  readonly electedAfterMs: MonotonicMs | null;
}

export interface Healing {
  /** Null: what the faults and an operator's last order have left is no quorum, or the cluster was
   *  not founded yet. */
  readonly liveness: Liveness | null;
  readonly problems: readonly string[];
}

export class Healer {
  /** Not to be started again. */
  readonly heldDown = new Set<Machine>();
  readonly #evidence: Evidence;
  readonly #cluster: Cluster;
  readonly #random: Random;
  readonly #workload: Workload;
  readonly #stop: () => boolean;

  /** `stop`: something broke that ends the run. */
  constructor(evidence: Evidence, workload: Workload, stop: () => boolean) {
    this.#evidence = evidence;
    this.#cluster = evidence.cluster;
    this.#random = evidence.cluster.stream("healing");
    this.#workload = workload;
    this.#stop = stop;
  }

  async heal(): Promise<Healing> {
    const problems: string[] = [];
    const quorum = this.#chooseQuorum();
    const liveness = quorum === null ? null : await this.#healQuorum(quorum, problems);
    if (problems.length === 0 && !this.#stop()) await this.#healAll(problems);
    return { liveness, problems };
  }

  // ------------------------------------------------------------------------------------------
  // A quorum.

  /** Voters whose disks are whole, and that are a majority of every configuration that may be in
   *  force; as few as that takes, by chance. */
  #chooseQuorum(): readonly Machine[] | null {
    const { committed } = this.#evidence;
    const inForce = committed.tip?.configuration;
    if (inForce === null || inForce === undefined) return null;
    const eligible = shuffled(this.#random, this.#wholeVoters(inForce));
    const maybeInForce = this.#maybeInForce(inForce, eligible);
    for (let size = 1; size <= eligible.length; size++) {
      const chosen = eligible.slice(0, size);
      if (maybeInForce.every((configuration) => this.#isMajority(chosen, configuration)))
        return chosen;
    }
    return null;
  }

  /** False once a change that was on its way when they were chosen has left them no majority. */
  #isStillQuorum(machines: readonly Machine[]): boolean {
    const inForce = this.#evidence.committed.tip?.configuration ?? null;
    if (inForce === null) return true;
    const maybeInForce = this.#maybeInForce(inForce, machines);
    return maybeInForce.every((configuration) => this.#isMajority(machines, configuration));
  }

  #wholeVoters(configuration: Configuration): readonly Machine[] {
    const { spoiled } = budgetOf(this.#cluster);
    return votersOf(configuration).flatMap(({ id, incarnation }) => {
      const machine = this.#cluster.machines.get(id);
      if (machine === undefined || spoiled.has(id)) return [];
      return this.#evidence.disks.of(machine).incarnation === incarnation ? [machine] : [];
    });
  }

  /** What is committed, and what one of `machines` holds beyond it. */
  #maybeInForce(committed: Configuration, machines: readonly Machine[]): readonly Configuration[] {
    const later = machines.flatMap((machine) => {
      const configuration = this.#evidence.disks.of(machine).log.tip?.configuration;
      const inCore = machine.process?.replica?.core.configuration;
      return [configuration ?? [], inCore ?? []].flat();
    });
    return [committed, ...later];
  }

  #isMajority(machines: readonly Machine[], configuration: Configuration): boolean {
    const voters = votersOf(configuration);
    const counted = voters.filter(({ id, incarnation }) =>
      machines.some(
        (machine) =>
          machine.id === id && this.#evidence.disks.of(machine).incarnation === incarnation,
      ),
    );
    return counted.length >= majorityOf(voters.length);
  }

  /** Null: nothing was owed in the end. */
  async #healQuorum(quorum: readonly Machine[], problems: string[]): Promise<Liveness | null> {
    const cluster = this.#cluster;
    this.#calmNetwork();
    for (const machine of [...cluster.machines.values(), ...cluster.strangers])
      if (!quorum.includes(machine)) this.#shutOut(machine, quorum);
    for (const machine of quorum) this.#calm(machine);
    const startedMs = cluster.nowMs;
    const who = `nodes ${quorum.map(({ id }) => id).join(", ")} are healed`;
    const isElected = (): boolean => quorum.some(leads);
    const electedAfterMs = (await this.#until(isElected, startedMs, ELECTED_WITHIN))
      ? cluster.nowMs - startedMs
      : null;
    const sent = electedAfterMs !== null && (await this.#sends());
    const equal =
      sent &&
      (await this.#until(() => this.#areEqual(this.#stillIn(quorum)), startedMs, EQUAL_WITHIN));
    const ok = equal || this.#stop();
    if (!ok && !this.#isStillQuorum(quorum)) return null;
    if (!ok) {
      const what =
        electedAfterMs === null
          ? `no leader after ${ELECTED_WITHIN} election timeouts`
          : sent
            ? "their logs do not become equal"
            : "a send does not succeed";
      problems.push(`liveness: ${who}, ${what}: ${cluster.describe()}`);
    }
    return { ok, electedAfterMs };
  }

  /** An operator's last command may let one of them go after the faults. */
  #stillIn(machines: readonly Machine[]): readonly Machine[] {
    const members = this.#evidence.committed.tip?.configuration?.members ?? [];
    return machines.filter((machine) => members.some(({ id }) => id === machine.id));
  }

  /** Dead for ever, or on a link that works one way. */
  #shutOut(machine: Machine, quorum: readonly Machine[]): void {
    const { network } = this.#cluster;
    const way = pick(this.#random, ["dead", "deaf", "mute"]);
    this.heldDown.add(machine);
    if (way === "dead") machine.kill();
    for (const { host } of quorum) {
      if (way !== "mute") network.cut(host, machine.host);
      if (way !== "deaf") network.cut(machine.host, host);
    }
  }

  // ------------------------------------------------------------------------------------------
  // Everything.

  /** Every machine that must be there is a member, one leads, entries are taken, logs are equal. */
  async #healAll(problems: string[]): Promise<void> {
    const cluster = this.#cluster;
    this.#calmNetwork();
    this.heldDown.clear();
    for (const machine of cluster.machines.values()) this.#calm(machine);
    const areThere = (): boolean => this.#missing().length === 0;
    const isLed = (): boolean => this.#members().some(leads);
    const areEqual = (): boolean => areThere() && isLed() && this.#areEqual(this.#members());
    const demands: readonly (readonly [demand: string, meets: () => Promise<boolean>])[] = [
      ["all are members", () => this.#soon(areThere)],
      ["one leads", () => this.#soon(isLed)],
      ["a send succeeds", () => this.#sends()],
      ["whoever is joining has a vote", () => this.#soon(() => this.#haveJoined())],
      ["what rotted is healed", () => this.#healsRot()],
      ["their logs are equal", () => this.#soon(areEqual)],
      ["a leader whose disk hangs is followed by another", () => this.#followsHungLeader()],
      ["their logs are equal again", () => this.#soon(areEqual)],
    ];
    for (const [demand, meets] of demands) {
      const isMet = await meets();
      if (this.#stop()) return;
      if (isMet) continue;
      const missing = this.#missing().map(({ id }) => id);
      const who = missing.length === 0 ? "" : ` (missing: ${missing.join(", ")})`;
      const all = `all are healed; it does not come about that ${demand}${who}`;
      problems.push(`liveness: ${all}: ${cluster.describe()}`);
      return;
    }
  }

  /** Hangs the disk of the leader for good, where the others can do without it: entries are taken
   *  all the same, by another leader before long. Then its machine is healed. */
  async #followsHungLeader(): Promise<boolean> {
    const cluster = this.#cluster;
    const leader = this.#members().find(leads);
    const configuration = this.#evidence.committed.tip?.configuration;
    if (leader === undefined || configuration === null || configuration === undefined) return false;
    const others = this.#wholeVoters(configuration).filter((machine) => machine !== leader);
    if (!this.#isMajority(others, configuration)) return true;
    const hungMs = cluster.electionMs * 1_000;
    leader.diskQuality = { ...FAST_DISK, syncMinMs: hungMs, syncMaxMs: hungMs };
    const taken = await this.#sends();
    const isDeposed = (): boolean =>
      this.#members().some((machine) => machine !== leader && leads(machine));
    const followed = await this.#until(isDeposed, cluster.nowMs, DEPOSED_WITHIN);
    const goesOn = taken && followed && (await this.#sends());
    // An operator's last order may have let one of the others go.
    if (!goesOn && this.#isStillQuorum(others)) return false;
    leader.kill();
    this.#calm(leader);
    return true;
  }

  /** Members whose log rotted find that out: what their memory still holds is read from the disk
   *  after a restart. Where rotten entries were never committed, and have gone, their node waits
   *  until the log is as long again: it cannot tell them from some that it has acknowledged. */
  async #healsRot(): Promise<boolean> {
    const { spoiled } = budgetOf(this.#cluster);
    const rotten = this.#members().filter(({ id }) => spoiled.get(id) === ROT);
    for (const machine of rotten) {
      machine.kill();
      machine.start();
    }
    const areHealed = () => this.#stillIn(rotten).every(({ id }) => spoiled.get(id) !== ROT);
    if (await this.#soon(areHealed)) return true;
    const endsAt = Math.max(...rotten.map(({ process }) => process?.replica?.log.lostUpTo ?? 0));
    const isShort = () =>
      this.#members().every((one) => one.process!.replica!.log.lastIndex < endsAt);
    while (isShort()) if (!(await this.#sends())) return false;
    return this.#soon(areHealed);
  }

  #soon(holds: () => boolean): Promise<boolean> {
    return this.#until(holds, this.#cluster.nowMs, EQUAL_WITHIN);
  }

  /** Those that belong to the cluster by what is committed, before anything is: the founders. */
  #missing(): readonly Machine[] {
    const { committed, disks } = this.#evidence;
    const { machines, plan } = this.#cluster;
    const { spoiled } = budgetOf(this.#cluster);
    const members = committed.tip?.configuration?.members ?? null;
    const inForce = new Map(members?.map(({ id, incarnation }) => [id, incarnation]));
    return [...machines.values()].filter((machine) => {
      const { id, process } = machine;
      if (spoiled.has(id) || !(members === null ? id <= plan.nodes : inForce.has(id))) return false;
      if ((process?.replica ?? null) === null) return true;
      return members !== null && disks.of(machine).incarnation !== inForce.get(id);
    });
  }

  /** A voter that is missing may be waited for (thesis §4.2.1, src/raft). */
  #haveJoined(): boolean {
    const configuration = this.#evidence.committed.tip?.configuration ?? null;
    if (configuration === null) return true;
    const here = this.#members().filter(
      ({ process }) => process?.replica?.core.status().votingDisabledReason === null,
    );
    const isHere = (member: Member): boolean => here.some(({ id }) => id === member.id);
    const joining = configuration.members.filter(({ role }) => role === "joining");
    return !joining.some(isHere) || !votersOf(configuration).every(isHere);
  }

  /** Those that run and belong to the cluster by what is committed, spoiled or not. */
  #members(): readonly Machine[] {
    const { committed, disks } = this.#evidence;
    const members = committed.tip?.configuration?.members ?? [];
    return members.flatMap(({ id, incarnation }) => {
      const machine = this.#cluster.machines.get(id);
      if (machine === undefined || disks.of(machine).incarnation !== incarnation) return [];
      return machine.process?.replica === null || machine.process === null ? [] : [machine];
    });
  }

  // ------------------------------------------------------------------------------------------

  #calmNetwork(): void {
    const { network } = this.#cluster;
    network.mendAll();
    network.resetQualities();
    network.quality = { ...CALM, loss: this.#cluster.plan.healingLoss };
  }

  #calm(machine: Machine): void {
    machine.diskQuality = FAST_DISK;
    machine.disk.faults.length = 0;
    machine.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    machine.operationsLeft = Infinity;
    machine.clockRate = 1;
    machine.life?.setRate(1);
    if (machine.life?.paused === true) machine.life.resume();
    // A sync that hangs goes on hanging, for longer than anybody waits here.
    if (this.#cluster.strikes.has("hung disk")) machine.kill();
    machine.start();
  }

  /** Disks and commit indexes agree, up to the end, and so does where the log begins. */
  #areEqual(machines: readonly Machine[]): boolean {
    if (machines.length === 0) return false;
    const { disks } = this.#evidence;
    const tips = new Set<DurableRecord | null>();
    const firstEntries = new Set<LogIndex>();
    for (const machine of machines) {
      const member = machine.process?.replica;
      const { tip } = disks.of(machine).log;
      if (member === null || member === undefined) return false;
      if (member.core.commitIndex !== (tip?.head.lastIndex ?? 0)) return false;
      tips.add(tip);
      firstEntries.add(member.log.firstEntry);
    }
    return tips.size <= 1 && firstEntries.size <= 1;
  }

  async #sends(): Promise<boolean> {
    for (let probe = 0; probe < PROBES; probe++) {
      // Where datagrams are lost, or a node hears or says nothing, and sessions are few, a client
      // that began at a node far behind has to say that its session was forgotten. Whoever hears
      // that sends anew.
      const isHarsh = this.#cluster.plan.healingLoss > 0 || this.heldDown.size > 0;
      const patience = isHarsh ? EQUAL_WITHIN : 0;
      const untilMs = this.#cluster.nowMs + patience * this.#cluster.electionMs;
      while (!(await this.#sendsOnce())) if (this.#cluster.nowMs >= untilMs) return false;
    }
    return true;
  }

  async #sendsOnce(): Promise<boolean> {
    let told: boolean | null = null;
    this.#workload.probe(this.#cluster.electionMs * ELECTED_WITHIN).then(
      (isAcknowledged) => (told = isAcknowledged),
      () => (told = false),
    );
    await this.#until(() => told !== null, this.#cluster.nowMs, EQUAL_WITHIN);
    return told === true;
  }

  /** Runs until `holds`; false when it does not within so many election timeouts. */
  async #until(holds: () => boolean, fromMs: MonotonicMs, elections: number): Promise<boolean> {
    const cluster = this.#cluster;
    await cluster.run(fromMs + elections * cluster.electionMs, () => this.#stop() || holds());
    return holds();
  }
}
