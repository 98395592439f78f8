/**
 * Runs simulated programs that replicate state machines, and an operator who trims the log, sets
 * retention policies and types commands. The programs are paused, killed and restarted. They start
 * from the log or from a saved state, and begin again after a trim.
 */

import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, MonotonicMs } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { isRaftError } from "../../../src/client/errors.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";
import { checkCallOrder, type WriteLimits } from "./call-order.ts";
import {
  CheckedReplica,
  type ReplicaEvent,
  type ReplicaObserver,
  type SavedRegisters,
} from "./checked-replica.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import type { Observations } from "./invariants/invariant.ts";
import { ln } from "./ln.ts";
import { runAdminCommand } from "./nemesis/operator.ts";
import {
  applyWrite,
  digestOf,
  initialRegisters,
  REGISTER_MACHINE_NAMES,
  type Write,
} from "./register-machine.ts";
import { StateMachineModel } from "./state-machine-model.ts";

/** An event that shows whether a run has reached the interesting cases. */
export type StateMachineEvent =
  | ReplicaEvent
  | "typed command"
  | "malformed entry"
  | "start after a recovery"
  | "saved state refused after a recovery";

const REGISTERS = { initial: initialRegisters, apply: applyWrite };
const PROGRAM_COUNT = 3;
/** The number of calls that each replica can have in flight. */
const CONCURRENCY = 2;
const REGISTER_COUNT = 12;
/** The mean time between two pauses or kills of a program, in election timeouts. */
const FAULT_INTERVAL_ELECTIONS = 6;
/** The mean time between two commands of the operator, in election timeouts. */
const OPERATOR_INTERVAL_ELECTIONS = 2;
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
  readonly #thinkTimeMs: number;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  /** The latest replica of each running program, or null while the program starts a replica. */
  readonly #programs = new Map<SimClient, CheckedReplica | null>();
  #operatorLoop: Promise<void> = Promise.resolve();
  #commandCount = 0;
  /** The state that the latest read of each state machine has returned, by name. */
  readonly #saved = new Map<string, SavedRegisters>();
  /** The index at which a program without a saved state starts. Each `TRIMMED` error raises it. */
  #from: LogIndex = 1;
  #isFinished = false;

  /** Creates a workload that makes calls until the end of the fault phase. */
  constructor({ cluster, disks, committed }: Observations, report: (violation: string) => void) {
    const random = cluster.randomStream("state machines");
    const { plan } = cluster;
    const count = (event: StateMachineEvent): void => this.#count(event);
    const model = new StateMachineModel(report);
    this.#cluster = cluster;
    this.#disks = disks;
    this.#random = random;
    this.#untilMs = plan.faultPhaseMs;
    this.#observer = {
      model: () => model.advanceTo(committed.tip),
      report,
      count,
      refused: new Map(),
      onRead: (state) => void this.#saved.set(state.name, state),
      onTrimmed: (firstIndex) => void (this.#from = Math.max(this.#from, firstIndex)),
      mayBeReplaced: () => this.#isFinished,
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
          while (replica.isRunning && !(await replica.read(timeoutMs)))
            await program.sleep(cluster.electionTimeoutMs);
      }
      for (const name of REGISTER_MACHINE_NAMES) {
        waitingFor = `a new replica of "${name}" starts`;
        const program = this.#addProgram();
        const client = await program.connect();
        const plan = { name, host: program.host, timeoutMs, unknownRegister: null };
        const start = () =>
          CheckedReplica.start(client, { ...plan, from: this.#from }, this.#observer);
        while ((await start()) === null) await program.sleep(cluster.electionTimeoutMs);
      }
      waitingFor = null;
    };
    this.#spawn(this.#timer.sleep(0).then(check));
    // Each replica has its own deadline, because short and busy reads can make every one slow.
    for (let hasAdvanced = true; hasAdvanced;) {
      const awaited: string | null = waitingFor;
      const untilMs = cluster.nowMs + FINAL_DEADLINE_ELECTIONS * cluster.electionTimeoutMs;
      await cluster.run(untilMs, () => waitingFor !== awaited || shouldStop());
      hasAdvanced = waitingFor !== awaited && waitingFor !== null;
    }
    if (waitingFor !== null && !shouldStop())
      this.#observer.report(`all nodes are healed, but timed out waiting until ${waitingFor}`);
    const { commands } = this.#observer.model();
    for (const [serial, code] of this.#observer.refused)
      if (commands.has(serial))
        this.#observer.report(`command ${serial} is in the log, but propose() failed with ${code}`);
    this.#isFinished = true;
  }

  /**
   * Notes what the log of `survivor` contains, and returns a check for the cluster that is
   * recovered from that log. That cluster must refuse every saved state, and each state machine
   * must have the state that results from the entries that the log retains.
   */
  expectRecovery(survivor: FaultyMachine): (host: string) => Promise<void> {
    const { report } = this.#observer;
    const { electionTimeoutMs } = this.#cluster;
    const model = new StateMachineModel(report).advanceTo(this.#disks.of(survivor).log.tip);
    const checkSaved = async (client: RaftClient, { name, saved }: SavedRegisters) => {
      const outcome = await client.replicate(name, REGISTERS, { saved }).catch((error) => error);
      if (!isRaftError(outcome, "CLUSTER_REPLACED"))
        report(`the recovered cluster has not refused a saved state of "${name}"`);
      this.#count("saved state refused after a recovery");
    };
    const checkLog = async (client: RaftClient, name: string, from: LogIndex): Promise<void> => {
      try {
        const replica = await client.replicate(name, REGISTERS, { from });
        if ((await replica.read(digestOf)) !== model.digestAt({ name, from }, model.lastIndex))
          report(`"${name}" has the wrong state in the recovered cluster`);
        this.#count("start after a recovery");
        // A replica of the old cluster reports a violation if it ever applies this command.
        await replica.propose(this.#drawCommand());
      } catch (error) {
        if (!isRaftError(error, "TRIMMED")) throw error;
        await checkLog(client, name, error.details.firstIndex);
      }
    };
    return async (host) => {
      const program = this.#cluster.addClient({ timeoutMs: electionTimeoutMs * 40 }, host);
      const client = await program.connect();
      for (const state of this.#saved.values()) await checkSaved(client, state);
      for (const name of REGISTER_MACHINE_NAMES) await checkLog(client, name, 1);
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
    return this.#cluster.addClient({ timeoutMs });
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
        from: this.#from,
        ...(random() < 0.6 && this.#saved.get(name)),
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
      if (roll < 0.03) replica.close();
      else if (roll < 0.4) await replica.read(timeoutMs);
      else if (roll < 0.5) await this.#proposeConcurrently(program, replica);
      else await replica.propose(this.#drawCommand(), timeoutMs);
    }
  }

  /** Makes several overlapping proposals, and checks that the successful ones are in call order. */
  async #proposeConcurrently(program: SimClient, replica: CheckedReplica): Promise<void> {
    const propose = ({ timeoutMs }: WriteLimits) => replica.propose(this.#drawCommand(), timeoutMs);
    const { electionTimeoutMs } = this.#cluster;
    const violation = await checkCallOrder(program, this.#random, electionTimeoutMs, propose);
    if (violation !== null) this.#observer.report(violation);
  }

  #drawCommand(): Write {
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
      await runAdminCommand(cluster, this.#random, 0, (client) => this.#operate(client));
    }
  }

  /** Runs one random command of the operator. */
  async #operate(client: RaftClient): Promise<unknown> {
    const random = this.#random;
    const { lastIndex } = this.#observer.model();
    const roll = random();
    if (roll < 0.6) {
      const isMalformed = roll < 0.3;
      const line = `${pick(random, REGISTER_MACHINE_NAMES)} ${JSON.stringify(this.#drawCommand())}`;
      await client.send(isMalformed ? line.slice(0, -1) : line);
      return this.#count(isMalformed ? "malformed entry" : "typed command");
    }
    if (roll < 0.7) {
      const bytes = pick(random, [null, null, 1, 50_000]);
      const ageMs = pick(random, [null, null, this.#cluster.electionTimeoutMs * 5]);
      return client.setRetention({ bytes, ageMs });
    }
    const positions = [...this.#saved.values()].map(({ saved }) => saved.position.index + 1);
    const limit = Math.min(lastIndex, ...positions);
    return client.trim(Math.max(1, pick(random, [limit, limit, limit + 1, lastIndex])));
  }
}
