/**
 * Tests the snapshots of a state machine over the life of a cluster, with the npm package on
 * Node.js and on Bun. With `RAFT_TEST_LARGE=1`, the replicas apply a million commands instead of
 * 24,000.
 *
 * The test works in rounds, each of which is large enough to cause an automatic save.
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/index.ts";
import {
  createFixture,
  type ProcessFixture,
  type RunningProcess,
  startCluster,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { ProjectFixture, type Runtime, RUNTIMES } from "../support/package/project-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const IS_LARGE = process.env["RAFT_TEST_LARGE"] === "1";
const ROUNDS = IS_LARGE ? 20 : 4;
const COMMANDS_PER_ROUND = IS_LARGE ? 50_000 : 6_000;
const COMMANDS_PER_BATCH = COMMANDS_PER_ROUND / 50;
/** The padding of each command, with which even a few rounds exceed the retention policy. */
const PADDING_BYTES = IS_LARGE ? 0 : 900;
/**
 * Room for two rounds, and for a snapshot of the store. That includes the store's history, with the
 * chunks of every save in the last ten minutes, so it grows with the number of rounds.
 */
const RETENTION = IS_LARGE ? "50MB" : "20MB";
/** The limit of each wait. After a saver is killed, its lock takes 15 s to expire. */
const WAIT_MS = 120_000;
const SETUP_TIMEOUT_MS = 180_000;

const project = new ProjectFixture(temporaryDirectory("replica-snapshots", afterAll));

beforeAll(() => {
  project.install();
  project.copy("test/support/package/programs/tally.ts", "programs/tally.ts");
  project.compile("programs");
}, SETUP_TIMEOUT_MS);

/** A process of `programs/tally.ts`. It handles its requests in order. */
class Replica {
  readonly runtime: Runtime;
  readonly #program: RunningProcess;
  /** The number of lines that the program will have printed after the latest request. */
  #lineCount = 1;
  #isKilled = false;

  constructor(runtime: Runtime, fixture: ProcessFixture) {
    this.runtime = runtime;
    this.#program = project.start(runtime, ["programs/tally.js"], fixture.env);
  }

  /** Sends a request, and returns true once it is done, or false if `kill` has interrupted it. */
  async request(line: string): Promise<boolean> {
    const program = this.#program;
    const lineCount = ++this.#lineCount;
    const isDone = () => program.stdoutLines.length >= lineCount;
    const description = () => `${line} on ${this.runtime}:\n${program.stderrLines.join("\n")}`;
    if (!this.#isKilled) program.write(`${line}\n`);
    await until(description, () => isDone() || !program.isRunning, WAIT_MS, 5);
    if (!isDone() && !this.#isKilled) throw new Error(`the replica exited during ${description()}`);
    return isDone();
  }

  /** Returns the state, in which byte N says how often the command with ID N was applied. */
  async readState(): Promise<Buffer> {
    const file = join(project.directory, `state-${this.#program.pid}`);
    await this.request(`dump ${file}`);
    return readFileSync(file);
  }

  kill(): Promise<void> {
    this.#isKilled = true;
    return this.#program.kill();
  }
}

/** Proposes commands, and records their outcomes without using the log or any snapshot. */
class Workload {
  /** Whether each proposed command was acknowledged, by ID. */
  readonly #isAcknowledged: boolean[] = [];
  acknowledgedCount = 0;

  /** Proposes one batch. Returns false if the replica was killed before it was acknowledged. */
  async proposeBatch(replica: Replica): Promise<boolean> {
    const firstId = this.#isAcknowledged.length;
    this.#isAcknowledged.length += COMMANDS_PER_BATCH;
    const request = `propose ${firstId} ${COMMANDS_PER_BATCH} ${PADDING_BYTES}`;
    const isDone = await replica.request(request);
    this.#isAcknowledged.fill(isDone, firstId, firstId + COMMANDS_PER_BATCH);
    if (isDone) this.acknowledgedCount += COMMANDS_PER_BATCH;
    return isDone;
  }

  /** Proposes through one replica until it is killed, or `total` commands are acknowledged. */
  async proposeUntil(total: number, replica: Replica): Promise<void> {
    while (this.acknowledgedCount < total) if (!(await this.proposeBatch(replica))) return;
  }

  /**
   * Checks that a state has each acknowledged command once, each interrupted command at most once,
   * and no other command.
   */
  expectToMatch(state: Buffer): void {
    const wrongId = state.findIndex((count, id) => {
      const isAcknowledged = this.#isAcknowledged[id];
      return isAcknowledged === false ? count > 1 : count !== (isAcknowledged ? 1 : 0);
    });
    expect(wrongId, `command ${wrongId} was applied ${state[wrongId]} times`).toBe(-1);
    expect(state.length).toBeGreaterThanOrEqual(this.#isAcknowledged.length);
  }
}

/** Returns the index of the newest snapshot, or 0 if there is none. */
async function snapshotIndex(client: RaftClient): Promise<number> {
  const head = await client.kv.get("snapshots/tally/head");
  return head ? (JSON.parse(head.value) as { index: number }).index : 0;
}

/** Stalls a replica in a save, and checks that the store has half a snapshot beside a whole one. */
async function stallInSave(replica: Replica, client: RaftClient): Promise<void> {
  await replica.request("stall");
  const chunkCountOf = async (slot: number) =>
    (await client.kv.list({ prefix: `snapshots/tally/${slot}/` }, { limit: 0 })).count;
  expect(new Set([await chunkCountOf(0), await chunkCountOf(1)])).toEqual(new Set([1, 5]));
}

/**
 * Runs a round, during which one node and one replica are killed and restarted. The replica comes
 * back on the other runtime. In every third round, it is killed in the middle of a save.
 */
async function runRound(
  round: number,
  fixture: ProcessFixture,
  client: RaftClient,
  replicas: Replica[],
  workload: Workload,
): Promise<void> {
  const { index: startIndex } = await client.send(`round ${round}`);
  const position = round % replicas.length;
  const victim = replicas[position]!;
  if (round % 3 === 1) await stallInSave(victim, client);
  const [leader, follower] = await fixture.roles();
  const nodeId = round % 2 === 0 ? leader : follower!;
  const startCount = workload.acknowledgedCount;
  const total = startCount + COMMANDS_PER_ROUND;

  const killAndRestart = async () => {
    const isUnderLoad = () => workload.acknowledgedCount >= startCount + COMMANDS_PER_ROUND / 3;
    await until("a third of the round is acknowledged", isUnderLoad, WAIT_MS, 5);
    await Promise.all([victim.kill(), fixture.node(nodeId).kill()]);
    const successor = new Replica(victim.runtime === "node" ? "bun" : "node", fixture);
    replicas[position] = successor;
    await workload.proposeBatch(successor);
    await Promise.all([fixture.restart(nodeId).ready(), workload.proposeUntil(total, successor)]);
  };
  await Promise.all([
    ...replicas.map((one) => workload.proposeUntil(total, one)),
    killAndRestart(),
  ]);

  const isSaved = async () => (await snapshotIndex(client)) > startIndex;
  await until(`a replica saves by itself in round ${round}`, isSaved, WAIT_MS);
  for (const replica of replicas) workload.expectToMatch(await replica.readState());
}

describe("a state machine with snapshots", () => {
  it(
    "keeps its state through trims, killed savers and nodes, and the loss of all machines",
    { timeout: ROUNDS * WAIT_MS },
    async () => {
      const fixture = await startCluster(3);
      await fixture.mustRun(["retention", RETENTION, "--yes", "--timeout", "20s"]);
      const client = await fixture.client({ timeoutMs: WAIT_MS });
      const replicas = [...RUNTIMES, RUNTIMES[0]].map((runtime) => new Replica(runtime, fixture));
      const workload = new Workload();
      for (let round = 0; round < ROUNDS; round++) {
        await runRound(round, fixture, client, replicas, workload);
      }

      const isTrimmed = async () =>
        (await client.status()).nodes.every(
          ({ firstIndex }) => (firstIndex ?? 0) > COMMANDS_PER_ROUND / 2,
        );
      await until("every node has trimmed commands", isTrimmed, WAIT_MS);

      // The backup gets a held lock, half a snapshot, and commands that no snapshot includes.
      await stallInSave(replicas[0]!, client);
      await workload.proposeBatch(replicas[1]!);
      let expected = await replicas[2]!.readState();
      const backup = join(project.directory, "backup");
      await fixture.mustRun(["backup", backup, "--timeout", "20s"]);
      await Promise.all([...replicas, ...fixture.nodes].map((running) => running.kill()));
      await fixture.end();

      const restored = createFixture({ cluster: fixture.cluster });
      await restored.mustRun(["restore", backup, "--id", "1"]);
      await restored.up(1).ready();
      const newClient = await restored.client({ timeoutMs: WAIT_MS });
      const withoutSnapshots = newClient.replicate("tally", { initial: () => ({}), apply() {} });
      await expect(withoutSnapshots).rejects.toMatchObject({ code: "TRIMMED" });
      for (const runtime of RUNTIMES) {
        const replica = new Replica(runtime, restored);
        const state = await replica.readState();
        workload.expectToMatch(state);
        expect(state.equals(expected), "the interrupted commands keep their outcomes").toBe(true);
        await workload.proposeBatch(replica);
        expected = await replica.readState();
        workload.expectToMatch(expected);
      }
    },
  );
});
