/** Checks that a crash fails a test or a campaign, even if the cluster recovers from it. */
import { appendFileSync, rmSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { childPids, noProcReason } from "../bench/process-use.ts";
import { mayRetry } from "../chaos/campaign.ts";
import { defineClusterCampaign } from "../chaos/cluster-campaign.ts";
import { killCampaign } from "../chaos/campaigns/kill.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";

const noProc = noProcReason();
if (noProc !== null) console.warn(`skipped: the detection of crashes (${noProc})`);

describe.skipIf(noProc !== null)("ProcessFixture.end", () => {
  it.each(["SIGABRT", "SIGKILL"])("reports a restarted node that died from %s", async (signal) => {
    const fixture = await startCluster(1);
    process.kill(fixture.node(1).pid, signal);
    await fixture.node(1).exited;
    await fixture.restart(1).ready();
    await expect(fixture.end()).rejects.toThrow("a process crashed: node 1 ended with SIG");
  });

  it.each([
    ["SIGKILL", "was killed by SIGKILL"],
    ["SIGTERM", "exited with code 0"],
  ])("reports a restarted server that ended after %s", async (signal, message) => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    // An intended kill must not excuse the next one.
    await server(1).kill();
    await server(1).ready();
    const from = fixture.node(1).lines.length;
    process.kill(server(1).pid!, signal);
    await fixture.node(1).waitForLine(/etcd\.restarting/, undefined, from);
    await expect(fixture.end()).rejects.toThrow(`the etcd server ${message}`);
  });

  it("reports a node of a local cluster that died", async () => {
    const fixture = createFixture();
    const parent = fixture.start(["up", "--local", "1", "--etcd", "0"]);
    await parent.ready();
    for (const pid of childPids(parent.pid)) process.kill(pid, "SIGKILL");
    await parent.exited;
    await expect(fixture.end()).rejects.toThrow("the process of node 1 was killed by SIGKILL");
  });

  it("reports an internal error in the log file of a background node", async () => {
    const fixture = createFixture();
    await fixture.mustRun(["up", "--id", "1", "--size", "1", "--detach"]);
    await fixture.mustRun(["stop", "1"]);
    appendFileSync(`${fixture.dataDirOf(1)}.log`, "This is a bug in raft 1.2.0.\n");
    await expect(fixture.end()).rejects.toThrow(/1\.log: .*a bug in raft/);
  });

  it("accepts the kills that the test requested", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    await server(1).kill();
    await server(1).ready();
    await fixture.node(1).kill();
    await expect(fixture.end()).resolves.toBeUndefined();
  });
});

describe.skipIf(noProc !== null)("a campaign in which a node crashes", () => {
  it("fails and is not retried", async () => {
    const campaign = defineClusterCampaign({
      ...killCampaign,
      maxConcurrentRounds: 1,
      unitsPerWorker: 1,
      unitsPerRound: 1,
      load: { clients: 0, sendersPerClient: 0, readersPerClient: 0, maxDelayMs: 0 },
      createStats: () => null,
      summarize: () => "",
      async prepareFaults({ nodes, recorder }) {
        await recorder.send(await nodes.client(), "one", ["entry"], { timeoutMs: 60_000 });
        return async () => {
          nodes.node(1).signal("SIGABRT");
          await nodes.node(1).exited;
          return 1;
        };
      },
    });
    const result = await campaign.run({ target: 1, seconds: Infinity, seed: 1, progress() {} });
    const [, saved] = /saved in (\S+)\)/.exec(result.failures.join()) ?? [];
    if (saved !== undefined) rmSync(saved, { recursive: true });
    expect(result.failures).toEqual([expect.stringContaining("node 1 ended with SIG")]);
    expect(mayRetry(campaign, result)).toBe(false);
  });
});
