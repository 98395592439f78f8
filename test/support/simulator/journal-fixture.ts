/**
 * Provides a simulated cluster with replicas of a small state machine, for scripted tests. The
 * state machine is a journal, whose state lists every command, so that a test can see whether a
 * command was lost, repeated or reordered.
 */

import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { ClientOptions } from "../../../src/client/options.ts";
import type { StateMachineReplica } from "../../../src/client/state-machine/replica.ts";
import type { StateMachine } from "../../../src/client/state-machine/types.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { ScenarioFixture } from "./scenario-fixture.ts";

/** The state of the journal. */
export interface Journal {
  readonly lines: string[];
}

/** A replica of the journal. */
export type JournalReplica = StateMachineReplica<Journal, string, number>;

/** The state machine that appends each command to a list, and returns the length of the list. */
export const JOURNAL = {
  initial: (): Journal => ({ lines: [] }),
  apply: ({ lines }: Journal, line: string): number => lines.push(line),
};

/** A client, together with the simulated process in which it runs. */
export interface Program {
  readonly client: RaftClient;
  readonly simClient: SimClient;
}

/** A bootstrapped cluster of three nodes, and shortcuts for running replicas on it. */
export class JournalFixture {
  readonly scenario: ScenarioFixture;
  /** The client that administers the cluster. */
  readonly admin: RaftClient;

  private constructor(scenario: ScenarioFixture, admin: RaftClient) {
    this.scenario = scenario;
    this.admin = admin;
  }

  /** Starts the cluster. */
  static async start(
    ...plan: Parameters<typeof ScenarioFixture.bootstrapped>
  ): Promise<JournalFixture> {
    const scenario = await ScenarioFixture.bootstrapped(...plan);
    return new JournalFixture(scenario, await scenario.connectClient(scenario.machine(1).host));
  }

  /** Starts a client process on a machine of its own. */
  async connect(settings: Partial<ClientOptions> = {}): Promise<Program> {
    const simClient = this.scenario.cluster.addClient(settings);
    return { client: await this.wait(simClient.connect()), simClient };
  }

  /** Starts a client process with a replica of the state machine "journal". */
  async replicate(
    definition: StateMachine<Journal, string, number> = JOURNAL,
    settings: Partial<ClientOptions> = {},
  ): Promise<Program & { readonly replica: JournalReplica }> {
    const program = await this.connect(settings);
    return {
      ...program,
      replica: await this.wait(program.client.replicate("journal", definition)),
    };
  }

  /** Runs the cluster until a promise settles, for at most a minute of simulated time. */
  async wait<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settle = (): void => void (isSettled = true);
    promise.then(settle, settle);
    await this.until("a call ends", () => isSettled);
    return promise;
  }

  /** Runs the cluster until a call fails, and returns its error. Throws if the call succeeds. */
  async failure(promise: Promise<unknown>): Promise<RaftError> {
    const outcome = await this.wait(
      promise.then(
        () => null,
        (error: unknown) => error,
      ),
    );
    if (outcome instanceof RaftError) return outcome;
    throw new Error("the call did not fail with a RaftError", { cause: outcome });
  }

  /** Runs the cluster until a condition holds, for at most a minute of simulated time. */
  async until(description: string, isDone: () => boolean): Promise<void> {
    // Run the promise callbacks that the test itself has made ready, before time advances.
    await new Promise((resolve) => setImmediate(resolve));
    const { scenario } = this;
    await scenario.runUntil(description, isDone, 60_000 / scenario.cluster.electionTimeoutMs);
  }

  /** Runs the cluster for `ms` milliseconds of simulated time. */
  runFor(ms: number): Promise<void> {
    return this.until("time passes", () => true).then(() =>
      this.scenario.runFor(ms / this.scenario.cluster.electionTimeoutMs),
    );
  }

  /** Proposes the lines concurrently, and returns their results. */
  propose(replica: JournalReplica, ...lines: readonly string[]): Promise<number[]> {
    return this.wait(Promise.all(lines.map((line) => replica.propose(line))));
  }

  /** Reads a copy of the journal linearizably. */
  lines(replica: JournalReplica): Promise<string[]> {
    return this.wait(replica.read(({ lines }) => [...lines]));
  }

  /** Starts a new replica in a new process, and returns the journal that it finds. */
  async linesOfNewReplica(): Promise<string[]> {
    const { client, replica } = await this.replicate();
    const lines = await this.lines(replica);
    await this.wait(client.close());
    return lines;
  }

  /** Cuts or heals all links between a client and the nodes. */
  isolate({ simClient }: Program, change: "cut" | "heal" = "cut"): void {
    const { cluster } = this.scenario;
    cluster.partition([simClient], [...cluster.machines.values()], change);
  }
}

/** Returns `count` different lines of 60 characters, starting with the number `from`. */
export function longLines(from: number, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `line ${from + at} `.padEnd(60, "."));
}
