/** Runs a user's state machine through crashes, partitions and snapshots on a test cluster. */

import type { Random } from "../base/random.ts";
import { messageOf } from "../base/text.ts";
import type { RaftClient } from "../client/client.ts";
import { isRejectedByValidate } from "../client/state-machine/errors.ts";
import { checkDefinition } from "../client/state-machine/replica-set.ts";
import type { StateMachineReplica } from "../client/state-machine/replica.ts";
import type { StateMachine } from "../client/state-machine/types.ts";
import { checkOptions, integerBetween, required, RULES, type Rules } from "../client/validation.ts";
import { between, createRandomStream, pick, shuffled } from "../sim/random-streams.ts";
import { DEFAULT_SEED, SEED_RULE, type TestCluster, withTestCluster } from "./cluster.ts";
import { checkFailedError } from "./findings.ts";
import { CommandHistory } from "./history.ts";

/** The options of `checkStateMachine`. Its functions must be synchronous and mutate no state. */
export interface StateMachineCheckOptions<State, Command> {
  /**
   * Generates the next command. If `validate` rejects the command, another is generated.
   *
   * @param random - Returns a number in [0, 1) that depends on the seed. Use no other randomness.
   * @param state - The proposer's state. Other commands may be applied before this one.
   */
  readonly command: (random: () => number, state: State) => Command;
  /**
   * Checks each replica's state at its start and after each command. To fail the check, throw an
   * error, as `expect` does, or return false or a reason. To pass, return true or nothing.
   */
  readonly invariant?: (state: State) => unknown;
  /**
   * Returns the data that must be equal on all replicas, for example the state without a cache. The
   * default is the whole state, with the values of `snapshot` in place of class instances. The
   * order of properties, of a `Map` and of a `Set` is ignored.
   */
  readonly select?: (state: State) => unknown;
  /** The seed of the commands and faults, from 0 to 2^32 - 1. Default: 1. */
  readonly seed?: number;
  /**
   * The number of commands to apply, from 10 to 10,000. Default: 100. The check keeps a copy of the
   * state for each, so prefer more seeds to more commands.
   */
  readonly commands?: number;
}

/** What has happened in a successful `checkStateMachine`. */
export interface StateMachineCheckReport {
  /** The seed that repeats the run. */
  readonly seed: number;
  /** The number of commands that were applied and compared. */
  readonly commands: number;
  /** The number of further commands that `validate` rejected. */
  readonly rejected: number;
  /** The number of times that a node or a replica was killed. */
  readonly crashes: number;
  /** The number of network partitions. */
  readonly partitions: number;
  /** The number of replicas that started from a snapshot in the log. */
  readonly restores: number;
}

const OPTION_RULES: Rules<StateMachineCheckOptions<object, unknown>> = {
  command: required(RULES.function),
  invariant: RULES.function,
  select: RULES.function,
  seed: SEED_RULE,
  commands: integerBetween(10, 10_000),
};

const DEFAULT_COMMANDS = 100;
const REPLICA_COUNT = 3;
/** The faults of every run. The seed decides their order, timing and targets. */
const FAULTS = ["crash leader", "crash all", "isolate leader", "isolate replica"] as const;
/** The longest delay of a fault. It is short, so that commands are still in flight. */
const MAX_FAULT_DELAY_MS = 1;
/** The duration of a fault. It exceeds the election timeout, so that the leader can change. */
const FAULT_DURATION_MS = 600;
/** The timeout of the replicas' calls. It outlasts every fault, so that every command commits. */
const CALL_TIMEOUT_MS = 60_000;
/** The number of commands in a row that `validate` may reject. */
const MAX_REJECTIONS = 1_000;

/**
 * Checks that all replicas of a state machine have the same state and result after every command.
 * Three replicas propose commands to a simulated cluster, while nodes crash, the network is
 * partitioned, and replicas are replaced by new ones that start from snapshots.
 *
 * Inside the definition's functions, each replica has its own `Date` and `Math.random`.
 *
 * @param definition - The same definition as for `RaftClient.replicate`.
 * @throws {Error} If replicas differ, the invariant is violated, `apply` throws or returns a new
 *   state, a snapshot fails, or no command changes the state. The message has the seed and the
 *   first command that failed. A `RaftError` with the code `INVALID_ARGUMENT` if an argument is
 *   invalid.
 *
 * @example
 * await checkStateMachine(
 *   { initial: () => ({ value: 0 }), apply: (state, amount: number) => (state.value += amount) },
 *   { command: (random) => Math.floor(random() * 10), invariant: (state) => state.value >= 0 },
 * );
 */
export async function checkStateMachine<State extends object, Command, Result>(
  definition: StateMachine<State, Command, Result>,
  options: StateMachineCheckOptions<NoInfer<State>, NoInfer<Command>>,
): Promise<StateMachineCheckReport> {
  checkDefinition(definition);
  checkOptions(options, OPTION_RULES);
  const { seed = DEFAULT_SEED, commands = DEFAULT_COMMANDS, command } = options;
  const history = new CommandHistory(definition, { ...options, seed });
  try {
    const run = (cluster: TestCluster) =>
      new CheckRun(cluster, history, command, seed).run(commands);
    const counts = await withTestCluster(run, { seed }).finally(() =>
      history.replayWithSnapshots(),
    );
    if (history.failure !== null) throw history.failure;
    if (!history.hasStateChanged)
      throw new Error(
        `none of the ${commands} commands changed the state, so there was nothing to compare\napply() must mutate its first argument, and command() must generate commands that have an effect.`,
      );
    return { seed, commands: history.commandCount, ...counts, restores: history.restoreCount };
  } catch (error) {
    // The history has the first failure, of which a failed call is only a consequence.
    const failure = history.failure ?? { message: messageOf(error), cause: error };
    throw checkFailedError(failure, seed, commands);
  }
}

/** A replica, and the client that runs it. */
interface Program<State extends object, Command, Result> {
  readonly client: RaftClient;
  readonly replica: StateMachineReplica<State, Command, Result>;
}

/** Proposes the commands of one check, and injects its faults. */
class CheckRun<State extends object, Command, Result> {
  readonly #cluster: TestCluster;
  readonly #history: CommandHistory<State, Command, Result>;
  readonly #generate: (state: State) => Command;
  readonly #random: Random;
  readonly #programs: Program<State, Command, Result>[] = [];
  readonly #counts = { rejected: 0, crashes: 0, partitions: 0 };
  #proposedCount = 0;

  constructor(
    cluster: TestCluster,
    history: CommandHistory<State, Command, Result>,
    command: (random: Random, state: State) => Command,
    seed: number,
  ) {
    const commandRandom = createRandomStream(seed, "commands");
    this.#cluster = cluster;
    this.#history = history;
    this.#generate = (state) => command(commandRandom, state);
    this.#random = createRandomStream(seed, "faults");
  }

  /** Runs one round for each fault, between two rounds without faults. Stops after a failure. */
  async run(commands: number) {
    const programs = this.#programs;
    while (programs.length < REPLICA_COUNT) programs.push(await this.#startProgram());
    const rounds = [null, ...shuffled(this.#random, FAULTS), null];
    for (const [round, fault] of rounds.entries()) {
      if (this.#history.failure !== null) break;
      const total = Math.ceil((commands * (round + 1)) / rounds.length);
      // Each replica has two commands in flight, because batches take less time to simulate.
      const work = [...programs, ...programs].map(({ replica }) =>
        this.#proposeUpTo(total, replica),
      );
      if (fault !== null)
        work.push(this.#inject(fault), pick(this.#random, programs).replica.snapshot());
      await Promise.all(work);
      // A linearizable read makes each replica apply, and thereby compare, all commands so far.
      await Promise.all(programs.map(({ replica }) => replica.read(() => {})));
      if (fault !== null) await this.#replaceProgram();
    }
    return this.#counts;
  }

  async #startProgram(): Promise<Program<State, Command, Result>> {
    const { definition, handleStart } = this.#history.addReplica();
    const client = await this.#cluster.connect({ timeoutMs: CALL_TIMEOUT_MS });
    const replica = await client.replicate("test", definition);
    await replica.read((state) => handleStart(state, replica.appliedIndex), { stale: true });
    return { client, replica };
  }

  /** Replaces any program but the first, so that one replica never depends on a snapshot. */
  async #replaceProgram(): Promise<void> {
    const position = between(this.#random, 1, REPLICA_COUNT - 1);
    this.#cluster.crash(this.#programs[position]!.client);
    this.#counts.crashes++;
    this.#programs[position] = await this.#startProgram();
  }

  /** Proposes one command at a time, until all replicas together have proposed `total`. */
  async #proposeUpTo(total: number, replica: StateMachineReplica<State, Command, Result>) {
    for (let rejections = 0; this.#proposedCount < total;) {
      this.#proposedCount++;
      try {
        await replica.read((state) => replica.propose(this.#generate(state)), { stale: true });
        rejections = 0;
      } catch (error) {
        if (!isRejectedByValidate(error)) throw error;
        if (++rejections === MAX_REJECTIONS)
          throw new Error(
            `command() generated ${rejections} invalid commands in a row: ${messageOf(error)}`,
            { cause: error },
          );
        this.#proposedCount--;
        this.#counts.rejected++;
      }
    }
  }

  async #inject(fault: (typeof FAULTS)[number]): Promise<void> {
    const cluster = this.#cluster;
    await cluster.sleep(this.#random() * MAX_FAULT_DELAY_MS);
    const leader = await cluster.leader();
    if (fault === "crash leader" || fault === "crash all") {
      const ids = fault === "crash all" ? cluster.nodes : [leader];
      for (const id of ids) cluster.crash(id);
      this.#counts.crashes += ids.length;
      await cluster.sleep(FAULT_DURATION_MS);
      for (const id of ids) cluster.restart(id);
    } else {
      const { client } = pick(this.#random, this.#programs);
      cluster.partition(client, ...(fault === "isolate leader" ? [leader] : []));
      this.#counts.partitions++;
      await cluster.sleep(FAULT_DURATION_MS);
      cluster.heal();
    }
  }
}
