/** Runs the guides' worker loop and example service, unchanged, on a simulated cluster. */

import { EventEmitter } from "node:events";
import { describe, expect, it } from "vitest";
import { isRaftError, type RaftClient } from "../../src/index.ts";
import { type TestCluster, withTestCluster } from "../../src/testing.ts";
import { readDocument, sectionOf } from "../support/guides.ts";
import { samplesInDocument } from "../support/package/code-samples.ts";
import { runSample } from "../support/run-sample.ts";

const OUTAGE_MS = 60_000;

/** Waits for a condition. The cluster's time limit ends a wait that would last forever. */
async function until(cluster: TestCluster, isDone: () => boolean | Promise<boolean>) {
  while (!(await isDone())) await cluster.sleep(100);
}

describe("the worker loop of the state machine guide", () => {
  const section = sectionOf(readDocument("src/docs/state-machines.md"), "Watch for changes");
  const code = new Bun.Transpiler({ loader: "ts" }).transformSync(samplesInDocument(section)[0]!);
  const [JOBS, WORKERS] = [12, 3];

  /** Lets workers with slow jobs run `program`, and returns the number of entries that it needs. */
  const countEntries = (program: string) =>
    withTestCluster(async (cluster) => {
      const done: string[] = [];
      const work = (line: string) => cluster.sleep(200).then(() => done.push(line));
      const working = program.replace("console.log(", "await work(");
      for (let count = 0; count < WORKERS; count++)
        void runSample(working, { client: await cluster.connect(), work });
      const names = Array.from({ length: JOBS }, (_, at) => `job ${at}`);
      const client = await cluster.connect();
      const { index: before } = await client.send("before");
      const producer = `${program.split("for await")[0]}
        for (const name of names) await jobs.propose(["add", name]);`;
      await runSample(producer, { client, names });
      await until(cluster, () => done.length >= JOBS);
      await cluster.sleep(2_000);
      expect(done.toSorted()).toEqual(names.map((name) => `working on ${name}`).toSorted());
      // One further entry creates the state machine.
      return (await client.send("after")).index - before - 2;
    });

  it("does each job once, with at most one claim per job and worker", async () => {
    expect(await countEntries(code)).toBeLessThanOrEqual(JOBS * (2 + WORKERS));
  });

  it("does not spin if it also selects a job that another worker has claimed", async () => {
    const naive = code.replace('status === "waiting"', "true");
    expect(naive).not.toBe(code);
    // Each of a job's three changes can cause one claim by each worker.
    expect(await countEntries(naive)).toBeLessThanOrEqual(JOBS * (2 + 3 * WORKERS));
  });
});

describe("the example service", () => {
  /** Starts the service as plain JavaScript, with simulated timers. */
  async function startService(cluster: TestCluster, name: string) {
    const client = await cluster.connect();
    const lines: string[] = [];
    const process = Object.assign(new EventEmitter(), { argv: ["node", "service.mjs", name] });
    const sleep = (ms: number, _: undefined, { signal }: { signal?: AbortSignal } = {}) =>
      new Promise((resolve, reject) => {
        signal?.throwIfAborted();
        signal?.addEventListener("abort", () => reject(new Error("aborted")));
        void cluster.sleep(ms).then(resolve);
      });
    const exited = runSample(readDocument("src/examples/service.ts"), {
      RaftClient: { connect: () => client },
      console: { log: (...words: string[]) => lines.push(words.join(" ")) },
      isRaftError,
      process,
      sleep,
    });
    const isLeading = () =>
      lines.findLast((line) => /^(leading|stepping)/.test(line))?.startsWith("leading") === true;
    return { name, client, lines, process, exited, isLeading };
  }

  /** Waits until the latest entry of the log matches `pattern`. */
  const untilEntry = (cluster: TestCluster, client: RaftClient, pattern: RegExp) =>
    until(cluster, async () => {
      const entries = await Array.fromAsync(client.log({ last: 1 }));
      return entries.some(({ bytes }) => pattern.test(Buffer.from(bytes).toString()));
    });

  it("has one leader, which another replaces after a partition or a shutdown", async () => {
    await withTestCluster(async (cluster) => {
      const admin = await cluster.connect();
      await admin.kv.put("greeter/text", "hi");
      const first = await startService(cluster, "A");
      await untilEntry(cluster, admin, /^hi from A$/);
      const second = await startService(cluster, "B");
      await cluster.sleep(2_000);
      expect(second.lines).toEqual(['configuration: {"greeter/text":"hi"}']);

      cluster.partition(first.client);
      await until(cluster, second.isLeading);
      expect(first.isLeading()).toBe(false);
      // The first service cannot resume its watch, because the history is gone.
      await admin.kv.put("greeter/text", "missed");
      await admin.kv.compact((await admin.kv.put("greeter/text", "hey")).revision);
      await untilEntry(cluster, admin, /^hey from B$/);
      cluster.heal();
      await until(cluster, () =>
        first.lines.some((line) => line.startsWith("retrying after COMPACTED")),
      );

      second.process.emit("SIGTERM");
      await second.exited;
      await untilEntry(cluster, admin, /^hey from A$/);
      await admin.kv.delete("greeter/text");
      await untilEntry(cluster, admin, /^hello from A$/);
    });
  });

  it.each([
    ["all nodes", 3],
    ["the quorum", 2],
  ])("survives the loss of %s for a minute, also if it starts meanwhile", async (_, count) => {
    await withTestCluster(async (cluster) => {
      const admin = await cluster.connect({ timeoutMs: 30_000 });
      await admin.kv.put("greeter/text", "before");
      const services = [await startService(cluster, "A"), await startService(cluster, "B")];
      await untilEntry(cluster, admin, /^before/);
      const crashed = cluster.nodes.slice(0, count);
      for (const id of crashed) cluster.crash(id);
      services.push(await startService(cluster, "C"));
      await cluster.sleep(OUTAGE_MS);
      expect(services.filter(({ isLeading }) => isLeading())).toEqual([]);

      for (const id of crashed) cluster.restart(id);
      await admin.kv.put("greeter/text", "after");
      await untilEntry(cluster, admin, /^after/);
      await until(cluster, () => services.every(({ lines }) => lines.join().includes('"after"')));
      expect(services.filter(({ isLeading }) => isLeading())).toHaveLength(1);
      for (const { process } of services) process.emit("SIGTERM");
      await Promise.all(services.map(({ exited }) => exited));
    });
  });
});
