/**
 * Tests that the memory and CPU time of nodes stay bounded under heavy or uncooperative load. The
 * limits leave a margin for a busy machine.
 */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { describe, expect, it, onTestFinished } from "vitest";
import type { RaftClient } from "../../src/index.ts";
import { LibraryLoad } from "../bench/library-load.ts";
import { processUse } from "../bench/process-use.ts";
import { startCluster, executable, sleep } from "../support/e2e/cluster-fixture.ts";
import { median } from "../support/quantile.ts";
import { noteIfSlow } from "../support/speed.ts";
import { measureEncryption } from "../support/transport/encryption-cost.ts";

const hasProc = existsSync("/proc/self/status");
if (!hasProc) console.warn("skipped: resource usage of processes (there is no /proc)");

const peakMegabytes = (pid: number) => processUse(pid).rssPeakBytes / 1e6;

describe.skipIf(!hasProc)("a cluster under heavy load", () => {
  /** The data to write before measuring, so that each node has allocated its buffers. */
  const WARM_UP_MEGABYTES = 30;
  const WRITTEN_MEGABYTES = 150;
  /**
   * The allowed growth of a node's peak memory while `WRITTEN_MEGABYTES` are written. Measured
   * values were 22 to 77 MB. A node that kept all entries in memory would exceed the limit.
   */
  const MAX_NODE_GROWTH_MEGABYTES = 120;
  /** The allowed growth of the peak memory of `raft log -f`. The measured growth was zero. */
  const MAX_READER_GROWTH_MEGABYTES = 40;

  async function write(client: RaftClient, megabytes: number): Promise<void> {
    const entry = Buffer.alloc(8_192, "m");
    let remaining = Math.ceil((megabytes * 1e6) / entry.length);
    const worker = async (): Promise<void> => {
      while (remaining-- > 0) await client.send(entry, { timeoutMs: 60_000 });
    };
    await Promise.all(Array.from({ length: 64 }, worker));
  }

  /** Waits until the CPU time of a process stops increasing. */
  async function waitUntilIdle(pid: number): Promise<void> {
    for (let before = -1, now = 0; now !== before; now = processUse(pid).cpuSeconds) {
      before = now;
      await sleep(300);
    }
  }

  it("keeps its memory bounded while a follower is down and a raft log --follow client is stalled", async () => {
    const fixture = await startCluster(3);
    const client = await fixture.client();
    await write(client, WARM_UP_MEGABYTES);
    const before = await fixture.leader();
    const [leader, dead = 0, follower = 0] = await fixture.roles();
    await fixture.node(dead).kill();
    // The test never reads the output of this process, so the pipe and stream buffers fill up.
    const reader = spawn(executable, ["log", "-f", "--raw"], { env: fixture.env, stdio: "pipe" });
    onTestFinished(() => void reader.kill("SIGKILL"));
    await new Promise((resolve) => reader.stdout.once("readable", resolve));
    const { pid = 0 } = reader;
    await waitUntilIdle(pid);
    const pids = [pid, fixture.node(leader).pid, fixture.node(follower).pid];
    const peaks = pids.map(peakMegabytes);
    await write(client, WRITTEN_MEGABYTES);
    await waitUntilIdle(pid);
    const [readerGrowth = Infinity, ...nodeGrowths] = pids.map(
      (processId, i) => peakMegabytes(processId) - peaks[i]!,
    );
    expect(readerGrowth).toBeLessThan(MAX_READER_GROWTH_MEGABYTES);
    expect(Math.max(...nodeGrowths), nodeGrowths.join(" ")).toBeLessThan(MAX_NODE_GROWTH_MEGABYTES);
    // Datagrams to the dead follower are rejected by its host, which must not cause an election.
    expect(await fixture.leader()).toEqual(before);
  });

  it("keeps its leader and still commits small entries while 15 clients flood it with 1 MiB entries", async () => {
    // Each client has four requests in flight at a time, and queues its other appends.
    const [clients, inFlight] = [15, 90];
    const fixture = await startCluster(3);
    const small = new LibraryLoad([await fixture.client()], 100);
    const [first, ...others] = await Promise.all(
      Array.from({ length: clients }, () => fixture.client()),
    );
    const large = new LibraryLoad([first!, ...others], 1_048_576);
    const terms = [(await fixture.leader()).term];
    const smallP50Ms: number[] = [];
    // Run three floods and tolerate an election in one, because the machine may be busy.
    for (let flood = 0; flood < 3; flood++) {
      const stop = small.start(1);
      await large.run(inFlight, 2, 0);
      smallP50Ms.push((await stop()).p50Us / 1_000);
      terms.push((await fixture.leader()).term);
    }
    const stableTerms = terms.filter((term, i) => i > 0 && term === terms[i - 1]);
    expect(stableTerms.length, `terms ${terms.join(" ")}`).toBeGreaterThanOrEqual(2);
    // Measured medians were 15 to 40 ms, with peak memory of 190 to 300 MB.
    noteIfSlow("the median latency of small entries in a flood (ms)", median(smallP50Ms), 250);
    const peaks = fixture.nodes.map(({ pid }) => peakMegabytes(pid));
    expect(Math.max(...peaks), peaks.join(" ")).toBeLessThan(400);
    await large.verify();
    await small.verify();
  });

  /**
   * Measures the nodes' CPU time per entry relative to the time that this machine needs to encrypt
   * and decrypt one datagram, so that a busy machine does not distort the result. With only one
   * append in flight the disk dominates; test/simulation/costs.test.ts covers that case.
   */
  it("stores every entry when 1,000 appends are in flight at once", async () => {
    const fixture = await startCluster(3);
    const load = new LibraryLoad([await fixture.client()], 100);
    const cpuUs = () =>
      fixture.nodes.reduce((sum, { pid }) => sum + processUse(pid).cpuSeconds * 1e6, 0);
    await load.run(1_000, 1);
    const ratios: number[] = [];
    for (let attempt = 0; attempt < 5; attempt++) {
      const encryptionUs = measureEncryption();
      const [beforeUs, before] = [cpuUs(), load.count];
      await load.run(1_000, 0.7);
      ratios.push((cpuUs() - beforeUs) / (load.count - before) / encryptionUs);
    }
    // Measured medians were 1.4 to 1.8 while other tests were running.
    noteIfSlow("the CPU time per entry (in encrypted datagrams)", median(ratios), 5);
    await load.verify();
  });
});
