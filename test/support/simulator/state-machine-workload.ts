/**
 * Runs simulated programs that replicate state machines, and an operator who trims the log, sets
 * retention policies and deletes state machines. The programs are paused, killed and restarted,
 * sometimes in a newer or an older version.
 */

import type { Random } from "../../../src/base/random.ts";
import { encode } from "../../../src/base/schema.ts";
import type { MonotonicMs } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { isRaftError } from "../../../src/client/errors.ts";
import type { SnapshotLimits } from "../../../src/protocol/snapshots.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import { stateMachineChange, type StateMachineRow } from "../../../src/protocol/state-machines.ts";
import type { SimClient } from "../../../src/sim/client.ts";
import { between, pick } from "../../../src/sim/random-streams.ts";
import { checkCallOrder, type WriteLimits } from "./call-order.ts";
import { CheckedReplica, type ReplicaEvent, type ReplicaObserver } from "./checked-replica.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import type { Observations } from "./invariants/invariant.ts";
import { ln } from "./ln.ts";
import { scheduleInFaultPhase } from "./nemesis/nemesis.ts";
import { runAdminCommand } from "./nemesis/operator.ts";
import { definitionOf, digestOf, REGISTER_MACHINE_NAMES, type Write } from "./register-machine.ts";
import { type LogEvent, StateMachineModel } from "./state-machine-model.ts";
import { firstNeededIndexOf, formatRows } from "./state-machine-table.ts";

/** An event that shows whether a run has reached the interesting cases. */
export type StateMachineEvent =
  | LogEvent
  | ReplicaEvent
  | "start after a recovery"
  | "incomplete after a recovery";

const PROGRAM_COUNT = 3;
/** The number of calls that each replica can have in flight. */
const CONCURRENCY = 2;
const REGISTER_COUNT = 12;
/** The mean time between two pauses or kills of a program, in election timeouts. */
const FAULT_INTERVAL_ELECTIONS = 6;
/** The mean time between two commands of the operator, in election timeouts. */
const OPERATOR_INTERVAL_ELECTIONS = 1.5;
/** The time that a replica has to start or catch up after the faults end, in election timeouts. */
const FINAL_DEADLINE_ELECTIONS = 60;

/** A workload of replicas of two state machines. It reports a violation as soon as it occurs. */
export class StateMachineWorkload {
  /** The number of times that each interesting event has happened. */
  readonly counts = new Map<StateMachineEvent, number>();
  readonly #cluster: FaultyCluster;
  readonly #disks: Observations["disks"];
  readonly #random: Random;
  readonly #untilMs: MonotonicMs;
  readonly #observer: ReplicaObserver;
  readonly #limits: SnapshotLimits;
  readonly #thinkTimeMs: number;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  /** The latest replica of each running program, or null while the program starts a replica. */
  readonly #programs = new Map<SimClient, CheckedReplica | null>();
  #operatorLoop: Promise<void> = Promise.resolve();
  #commandCount = 0;
  #newestVersion = 1;
  #isFinished = false;

  /** Creates a workload that makes calls until the end of the fault phase. */
  constructor({ cluster, disks, committed }: Observations, report: (violation: string) => void) {
    const random = cluster.randomStream("state machines");
    const { electionTimeoutMs, plan } = cluster;
    const count = (event: StateMachineEvent): void => this.#count(event);
    const model = new StateMachineModel(report, count);
    this.#cluster = cluster;
    this.#disks = disks;
    this.#random = random;
    this.#untilMs = plan.faultPhaseMs;
    this.#observer = {
      model: () => model.advanceTo(committed.tip),
      report,
      count,
      refused: new Map(),
      mayBeReplaced: () => this.#isFinished,
    };
    this.#limits = {
      minLogBytes: pick(random, [1_000, 4_000, 16_000]),
      growthFactor: pick(random, [1, 4]),
      quietMs: electionTimeoutMs * pick(random, [0.5, 2]),
      maxJitterMs: electionTimeoutMs * pick(random, [0.01, 1]),
      chunkBytes: pick(random, [100, 250, 250, 4_000]),
    };
    this.#thinkTimeMs = plan.timings.heartbeatMs * pick(random, [2, 6]);
    this.#timer = cluster.addClient();
  }

  /** The number of sessions in which replicas have appended committed records. */
  get sessionCount(): number {
    return this.#observer.model().sessions.size;
  }

  /** Starts the programs and the operator in the background. */
  start(): void {
    for (let at = 0; at < PROGRAM_COUNT; at++) this.#spawn(this.#superviseProgram());
    this.#operatorLoop = this.#runOperatorLoop();
    this.#spawn(this.#operatorLoop);
  }

  /**
   * Checks on the healed cluster that the remaining replicas catch up, and that a new replica of
   * each state machine starts. The replicas keep running, and are checked during a disaster
   * recovery too.
   */
  async finish(shouldStop: () => boolean): Promise<void> {
    const cluster = this.#cluster;
    let waitingFor: string | null = "the operator's last command ends";
    const check = async (): Promise<void> => {
      await this.#operatorLoop;
      const timeoutMs = cluster.electionTimeoutMs * 10;
      for (const [program, replica] of this.#programs) {
        waitingFor = `the replica on ${program.host} catches up`;
        // A client that has not found the cluster yet could later find the recovered cluster.
        if (replica === null) program.kill();
        else
          while (replica.isRunning && !(await replica.read({ stale: false, timeoutMs })))
            await program.sleep(cluster.electionTimeoutMs);
      }
      for (const { name } of this.#observer.model().rows) {
        waitingFor = `a new replica of "${name}" starts`;
        const program = this.#addProgram();
        const client = await program.connect();
        // An upgrade that a killed program has requested may still be on its way.
        const version = this.#newestVersion;
        const plan = { name, version, host: program.host, timeoutMs, unknownRegister: null };
        while ((await CheckedReplica.start(client, plan, this.#observer)) === null)
          await program.sleep(cluster.electionTimeoutMs);
      }
      waitingFor = null;
    };
    this.#spawn(this.#timer.sleep(0).then(check));
    const untilMs = cluster.nowMs + FINAL_DEADLINE_ELECTIONS * cluster.electionTimeoutMs;
    await cluster.run(untilMs, () => waitingFor === null || shouldStop());
    if (waitingFor !== null && !shouldStop())
      this.#observer.report(`all nodes are healed, but timed out waiting until ${waitingFor}`);
    const { commands } = this.#observer.model();
    for (const [serial, code] of this.#observer.refused) {
      const logged = commands.get(serial);
      if (logged !== undefined && (code !== "STATE_MACHINE_UPGRADED" || logged.result !== null))
        this.#observer.report(`command ${serial} is in the log, but propose() failed with ${code}`);
    }
    this.#isFinished = true;
  }

  /**
   * Notes what the log of `survivor` contains, and returns a check for the cluster that is
   * recovered from that log. Each state machine must have the state that results from the log,
   * unless the survivor has trimmed entries that the latest snapshot in its own log does not
   * include. That happens to a follower that is catching up from the leader's first segment.
   */
  expectRecovery(survivor: FaultyMachine): (host: string) => Promise<void> {
    const { report } = this.#observer;
    const { electionTimeoutMs } = this.#cluster;
    const model = new StateMachineModel(report).advanceTo(this.#disks.of(survivor).log.tip);
    const firstIndex = survivor.node?.replica?.log.firstReadableIndex ?? 1;
    const checkRow = async (client: RaftClient, row: StateMachineRow): Promise<void> => {
      try {
        const { name, version } = row;
        const replica = await client.replicate(name, { ...definitionOf(name), version });
        if ((await replica.read(digestOf)) !== model.digestAt(row.id, model.lastIndex))
          report(`"${row.name}" has the wrong state in the recovered cluster`);
        this.#count("start after a recovery");
        // A replica of the old cluster reports a violation if it ever applies this command.
        await replica.propose({ ...this.#drawCommand(), version });
      } catch (error) {
        const isMissingEntries = firstIndex > firstNeededIndexOf(row);
        if (!isMissingEntries || !isRaftError(error, "STATE_MACHINE_INCOMPLETE")) throw error;
        this.#count("incomplete after a recovery");
      }
    };
    return async (host) => {
      const program = this.#cluster.addClient({ timeoutMs: electionTimeoutMs * 40 }, host);
      const client = await program.connect();
      for (const row of model.rows) await checkRow(client, row);
      program.kill();
    };
  }

  #count(event: StateMachineEvent): void {
    this.counts.set(event, (this.counts.get(event) ?? 0) + 1);
  }

  get #isOver(): boolean {
    return this.#cluster.nowMs >= this.#untilMs;
  }

  /** Runs `work` in the background, and reports any exception as a violation. */
  #spawn(work: Promise<void>): void {
    work.catch((error: unknown) => {
      this.#observer.report(error instanceof Error ? (error.stack ?? error.message) : "thrown");
    });
  }

  #drawPause(meanMs: number): number {
    return -ln(1 - this.#random() * 0.999) * meanMs;
  }

  #addProgram(): SimClient {
    const timeoutMs = this.#cluster.electionTimeoutMs * pick(this.#random, [2, 8]);
    return this.#cluster.addClient({ timeoutMs, snapshotLimits: this.#limits });
  }

  /** Keeps one program running, and pauses or replaces it at random until the workload ends. */
  async #superviseProgram(): Promise<void> {
    const cluster = this.#cluster;
    for (let program = this.#startProgram(); ;) {
      await this.#timer.sleep(
        this.#drawPause(FAULT_INTERVAL_ELECTIONS * cluster.electionTimeoutMs),
      );
      if (this.#isOver) return;
      if (this.#random() < 0.5) {
        cluster.recordFault("replica paused");
        program.process.pause();
        await this.#timer.sleep(cluster.electionTimeoutMs * (1 + this.#random() * 6));
        program.process.resume(pick(this.#random, ["arrival order", "sockets first"] as const));
      } else {
        cluster.recordFault("replica killed");
        program.kill();
        this.#programs.delete(program);
        program = this.#startProgram();
      }
    }
  }

  #startProgram(): SimClient {
    const program = this.#addProgram();
    this.#spawn(this.#runProgram(program));
    return program;
  }

  /** Starts a replica, uses it until it stops or is closed, and repeats with the same client. */
  async #runProgram(program: SimClient): Promise<void> {
    const random = this.#random;
    const client = await program.connect();
    while (!this.#isOver) {
      this.#programs.set(program, null);
      const name = pick(random, REGISTER_MACHINE_NAMES);
      const plan = {
        name,
        version: this.#drawVersion(name),
        host: program.host,
        timeoutMs: this.#drawTimeout(),
        unknownRegister: random() < 0.1 ? between(random, 1, REGISTER_COUNT) : null,
      };
      const replica = await CheckedReplica.start(client, plan, this.#observer);
      this.#programs.set(program, replica);
      if (replica !== null)
        await Promise.all(
          Array.from({ length: CONCURRENCY }, () => this.#runCallLoop(program, replica)),
        );
      await program.sleep(this.#drawPause(this.#thinkTimeMs));
    }
  }

  /** Makes random calls one at a time. The last one may find that the replica has stopped. */
  async #runCallLoop(program: SimClient, replica: CheckedReplica): Promise<void> {
    const random = this.#random;
    while (replica.isRunning) {
      await program.sleep(this.#drawPause(this.#thinkTimeMs));
      if (this.#isOver) return;
      const roll = random();
      const timeoutMs = this.#drawTimeout();
      if (roll < 0.02) await replica.close();
      else if (roll < 0.08) await replica.snapshot();
      else if (roll < 0.11) this.#snapshotEverywhere();
      else if (roll < 0.4) await replica.read({ stale: roll < 0.18, timeoutMs });
      else if (roll < 0.5) await this.#proposeConcurrently(program, replica);
      else await replica.propose(this.#drawCommand(), { timeoutMs });
    }
  }

  /** Makes several overlapping proposals, and checks that the successful ones are in call order. */
  async #proposeConcurrently(program: SimClient, replica: CheckedReplica): Promise<void> {
    const propose = (limits: WriteLimits) => replica.propose(this.#drawCommand(), limits);
    const { electionTimeoutMs } = this.#cluster;
    const violation = await checkCallOrder(program, this.#random, electionTimeoutMs, propose);
    if (violation !== null) this.#observer.report(violation);
  }

  /** Makes all replicas write a snapshot at about the same time, so that their attempts compete. */
  #snapshotEverywhere(): void {
    const maxDelayMs = this.#cluster.plan.linkQuality.maxDelayMs * pick(this.#random, [0, 4]);
    for (const [program, replica] of this.#programs) {
      if (replica === null) continue;
      this.#spawn(program.sleep(this.#random() * maxDelayMs).then(() => replica.snapshot()));
    }
  }

  /** Returns the current version of a state machine, or sometimes the next or the previous one. */
  #drawVersion(name: string): number {
    const current = this.#observer.model().rows.find((row) => row.name === name)?.version ?? 1;
    const version = Math.max(1, current + pick(this.#random, [-1, 0, 0, 0, 0, 0, 0, 1]));
    this.#newestVersion = Math.max(this.#newestVersion, version);
    return version;
  }

  #drawCommand(): Omit<Write, "version"> {
    const serial = ++this.#commandCount;
    const value = `${serial}`.padEnd(between(this.#random, 1, 80), ".");
    return { serial, register: between(this.#random, 1, REGISTER_COUNT), value };
  }

  #drawTimeout(): number {
    return this.#cluster.electionTimeoutMs * pick(this.#random, [0.3, 2, 2, 8]);
  }

  async #runOperatorLoop(): Promise<void> {
    const cluster = this.#cluster;
    for (;;) {
      const meanMs = OPERATOR_INTERVAL_ELECTIONS * cluster.electionTimeoutMs;
      await this.#timer.sleep(this.#drawPause(meanMs));
      if (this.#isOver) return;
      if (this.#random() < 0.08) this.#deleteOnIsolatedLeader();
      else if (this.#random() < 0.15) await this.#upgradeDuringSnapshot();
      else await runAdminCommand(cluster, this.#random, 0, (client) => this.#operate(client));
    }
  }

  /**
   * Cuts off the leader just as it appends a delete record, so that it must later roll back its
   * table. Random partitions almost never hit that moment.
   */
  #deleteOnIsolatedLeader(): void {
    const cluster = this.#cluster;
    const leader = cluster.leaders().find(({ process }) => process?.paused === false);
    const replica = leader?.node?.replica;
    const row = replica?.log.state.summary.stateMachines.rows[0];
    if (leader === undefined || row === undefined) return;
    const others = cluster.others(leader);
    cluster.partition([leader], others);
    cluster.recordFault(
      "isolated deletion",
      `leader ${leader.id} is cut off and deletes "${row.name}"`,
    );
    const payload = encode(stateMachineChange, { type: "delete", id: row.id });
    replica?.proposeInternalEntry(RECORD_KIND.delete, payload);
    scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * 2, () =>
      cluster.partition([leader], others, "heal"),
    );
  }

  /**
   * Upgrades a state machine between the last chunk of a snapshot and its snapshot record. The
   * upgrades of starting replicas almost never hit that moment.
   */
  async #upgradeDuringSnapshot(): Promise<void> {
    const cluster = this.#cluster;
    const { lastIndex } = this.#observer.model();
    const untilMs = cluster.nowMs + cluster.electionTimeoutMs;
    this.#snapshotEverywhere();
    while (cluster.nowMs < untilMs) {
      await this.#timer.sleep(1);
      const chunk = this.#observer.model().lastChunk;
      if (chunk === null || chunk.index <= lastIndex) continue;
      // Only the last chunk of an attempt is short.
      if (chunk.content.length === this.#limits.chunkBytes) continue;
      const replica = cluster.leaders().find(({ process }) => process?.paused === false)
        ?.node?.replica;
      if (!replica) return;
      const change = { type: "upgrade", id: chunk.id, version: chunk.version + 1 } as const;
      this.#newestVersion = Math.max(this.#newestVersion, change.version);
      replica.proposeInternalEntry(RECORD_KIND.upgrade, encode(stateMachineChange, change));
      return;
    }
  }

  /** Runs one random command of the operator. The leader must refuse the trims that go too far. */
  async #operate(client: RaftClient): Promise<unknown> {
    const random = this.#random;
    const { rows, lastIndex } = this.#observer.model();
    const roll = random();
    if (roll < 0.12) return client.deleteStateMachine(pick(random, REGISTER_MACHINE_NAMES));
    if (roll < 0.25) return this.#checkListing(client);
    if (roll < 0.35) {
      const bytes = pick(random, [null, 1, 50_000]);
      const ageMs = pick(random, [null, null, this.#cluster.electionTimeoutMs * 5]);
      return client.setRetention({ bytes, ageMs });
    }
    const limit = Math.min(lastIndex, ...rows.map(firstNeededIndexOf));
    return client.trim(Math.max(1, pick(random, [limit, limit, limit, limit + 1, lastIndex])));
  }

  /** Checks that a listing shows a table that was committed at some time during the call. */
  async #checkListing(client: RaftClient): Promise<void> {
    const first = this.#observer.model().tables.length - 1;
    const listed = formatRows(await client.stateMachines());
    const tables = this.#observer.model().tables.slice(first);
    if (!tables.some(({ rows }) => formatRows(rows) === listed))
      this.#observer.report(`the table was never ${listed} while a client listed it`);
  }
}
