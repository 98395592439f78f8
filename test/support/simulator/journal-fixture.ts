/**
 * Provides a simulated cluster with replicas of a small state machine, for scripted tests. The
 * state machine is a journal, whose state lists every command, so that a test can see whether a
 * command was lost, repeated or reordered.
 */

import { encode } from "../../../src/base/schema.ts";
import type { LogIndex } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { SessionGroup } from "../../../src/client/session-group.ts";
import { Session } from "../../../src/client/session.ts";
import { encodeValue } from "../../../src/client/state-machine/plain-data.ts";
import type { StateMachineReplica } from "../../../src/client/state-machine/replica.ts";
import { captureSnapshot } from "../../../src/client/state-machine/snapshot-format.ts";
import { SNAPSHOT_LIMITS } from "../../../src/protocol/snapshots.ts";
import type { StateMachine } from "../../../src/client/state-machine/types.ts";
import type { AppendKind } from "../../../src/protocol/requests.ts";
import {
  encodePrefixed,
  lastIncludedIndexOf,
  type StateMachineChange,
  stateMachineChange,
  type StateMachineRow,
} from "../../../src/protocol/state-machines.ts";
import type { SimClient, SimClientSettings } from "../../../src/sim/client.ts";
import { entropyOf } from "../../../src/sim/random-streams.ts";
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

/** The size of a chunk in these tests. A journal with a few long lines needs several chunks. */
export const CHUNK_BYTES = 100;

/** A client, together with the simulated process in which it runs. */
export interface Program {
  readonly client: RaftClient;
  readonly simClient: SimClient;
}

/** A bootstrapped cluster of three nodes, and shortcuts for running replicas on it. */
export class JournalFixture {
  readonly scenario: ScenarioFixture;
  /** The client that administers the cluster and appends hand-made records. */
  readonly admin: RaftClient;
  readonly #sessions: SessionGroup;

  private constructor(scenario: ScenarioFixture, admin: RaftClient) {
    this.scenario = scenario;
    this.admin = admin;
    const entropy = entropyOf(scenario.cluster.randomStream("hand-made records"));
    this.#sessions = new SessionGroup(admin["rpc"], entropy);
  }

  /** Starts the cluster. */
  static async start(
    ...plan: Parameters<typeof ScenarioFixture.bootstrapped>
  ): Promise<JournalFixture> {
    const scenario = await ScenarioFixture.bootstrapped(...plan);
    return new JournalFixture(scenario, await scenario.connectClient(scenario.machine(1).host));
  }

  /** Starts a client process on a machine of its own. */
  async connect(settings: Partial<SimClientSettings> = {}): Promise<Program> {
    const snapshotLimits = { ...SNAPSHOT_LIMITS, chunkBytes: CHUNK_BYTES };
    const simClient = this.scenario.cluster.addClient({ snapshotLimits, ...settings });
    return { client: await this.wait(simClient.connect()), simClient };
  }

  /** Starts a client process with a replica of the state machine "journal". */
  async replicate(
    definition: StateMachine<Journal, string, number> = JOURNAL,
    settings: Partial<SimClientSettings> = {},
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

  /** The row of the journal at the end of the leader's log. */
  get row(): StateMachineRow {
    const { log } = this.scenario.replica(this.scenario.leader()!.id);
    return log.state.summary.stateMachines.rows.find(({ name }) => name === "journal")!;
  }

  /** Trims every entry that the journal does not need. */
  async trim(): Promise<void> {
    await this.wait(this.admin.trim(lastIncludedIndexOf(this.row) + 1));
  }

  /** Cuts or heals all links between a client and the nodes. */
  isolate({ simClient }: Program, change: "cut" | "heal" = "cut"): void {
    const { cluster } = this.scenario;
    cluster.partition([simClient], [...cluster.machines.values()], change);
  }

  /** Appends a hand-made record, and returns its index. */
  async append(kind: AppendKind, payload: Uint8Array | readonly Uint8Array[]): Promise<LogIndex> {
    const session = new Session(this.#sessions, kind);
    const { index } = await this.wait(session.send(payload));
    session.close();
    return index;
  }

  /** Appends a command for the state machine `id`, as a replica that no longer exists would. */
  appendCommand(id: LogIndex, line: string): Promise<LogIndex> {
    const prefix = { id, senderId: 1, version: 1, counter: 0 };
    return this.append("command", encodePrefixed(prefix, encodeValue("command", line)));
  }

  /**
   * Returns the steps of an attempt to write a snapshot, so that a test can interleave them with
   * other events. Each step appends one chunk, except the last, which appends the snapshot record.
   */
  snapshotSteps(
    attempt: Omit<Extract<StateMachineChange, { type: "snapshot" }>, "type" | "bytes" | "version">,
    lines: string[],
  ): (() => Promise<LogIndex>)[] {
    const { id, attemptId } = attempt;
    const chunks = Array.from(captureSnapshot({}, { lines }, CHUNK_BYTES), (chunk) =>
      chunk.slice(),
    );
    const bytes = chunks.reduce((sum, { length }) => sum + length, 0);
    const record = encode(stateMachineChange, { type: "snapshot", ...attempt, bytes, version: 1 });
    return [
      ...chunks.map(
        (chunk, counter) => () =>
          this.append(
            "chunk",
            encodePrefixed({ id, senderId: attemptId, version: 1, counter }, chunk),
          ),
      ),
      () => this.append("snapshot", record),
    ];
  }
}

/** Returns `count` different lines of 60 characters, starting with the number `from`. */
export function longLines(from: number, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `line ${from + at} `.padEnd(60, "."));
}
