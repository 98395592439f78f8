/** Runs the guides' example service, unchanged, on a simulated cluster. */

import { EventEmitter } from "node:events";
import { describe, expect, it } from "vitest";
import { isRaftError, type RaftClient } from "../../src/index.ts";
import { type TestCluster, withTestCluster } from "../../src/testing.ts";
import { readDocument } from "../support/guides.ts";
import { runSample } from "../support/run-sample.ts";

const OUTAGE_MS = 60_000;

/** Waits for a condition. The cluster's time limit ends a wait that would last forever. */
async function until(cluster: TestCluster, isDone: () => boolean | Promise<boolean>) {
  while (!(await isDone())) await cluster.sleep(100);
}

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
    const exited = runSample(readDocument("src/docs/examples/service.ts"), {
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

  /** Waits until the value of the key "greeting" matches `pattern`. */
  const untilGreeting = (cluster: TestCluster, client: RaftClient, pattern: RegExp) =>
    until(cluster, async () => pattern.test((await client.kv.get("greeting"))?.value ?? ""));

  it("has one leader, which another replaces after a partition or a shutdown", async () => {
    await withTestCluster(async (cluster) => {
      const admin = await cluster.connect();
      await admin.kv.put("greeter/text", "hi");
      const first = await startService(cluster, "A");
      await untilGreeting(cluster, admin, /^hi from A$/);
      const second = await startService(cluster, "B");
      await cluster.sleep(2_000);
      expect(second.lines).toEqual(['configuration: {"greeter/text":"hi"}']);

      cluster.partition(first.client);
      await until(cluster, second.isLeading);
      expect(first.isLeading()).toBe(false);
      // The first service cannot resume its watch, because the history is gone.
      await admin.kv.put("greeter/text", "missed");
      await admin.kv.compact((await admin.kv.put("greeter/text", "hey")).revision);
      await untilGreeting(cluster, admin, /^hey from B$/);
      cluster.heal();
      await until(cluster, () =>
        first.lines.some((line) => line.startsWith("retrying after COMPACTED")),
      );

      second.process.emit("SIGTERM");
      await second.exited;
      await untilGreeting(cluster, admin, /^hey from A$/);
      await admin.kv.delete("greeter/text");
      await untilGreeting(cluster, admin, /^hello from A$/);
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
      await untilGreeting(cluster, admin, /^before/);
      const crashed = cluster.nodes.slice(0, count);
      for (const id of crashed) cluster.crash(id);
      services.push(await startService(cluster, "C"));
      await cluster.sleep(OUTAGE_MS);
      expect(services.filter(({ isLeading }) => isLeading())).toEqual([]);

      for (const id of crashed) cluster.restart(id);
      await admin.kv.put("greeter/text", "after");
      await untilGreeting(cluster, admin, /^after/);
      await until(cluster, () => services.every(({ lines }) => lines.join().includes('"after"')));
      expect(services.filter(({ isLeading }) => isLeading())).toHaveLength(1);
      for (const { process } of services) process.emit("SIGTERM");
      await Promise.all(services.map(({ exited }) => exited));
    });
  });
});
