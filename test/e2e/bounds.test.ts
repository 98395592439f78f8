/** What nodes need stays bounded, whatever others do: memory, and processor time for each entry.
 *  The limits leave room for a machine that is busy otherwise. */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { describe, expect, it, onTestFinished } from "vitest";
import type { RaftClient } from "../../src/index.ts";
import { measureSeal } from "../bench/floor.ts";
import { LibraryLoad } from "../bench/library-load.ts";
import { processUse } from "../bench/process-use.ts";
import { median } from "../support/quantile.ts";
import { noteIfSlow } from "../support/speed.ts";
import { startCluster, executable, sleep } from "../support/e2e/cluster-fixture.ts";

const hasProc = existsSync("/proc/self/status");
if (!hasProc) console.warn("skipped: what processes use (there is no /proc that tells it)");

const peakMegabytes = (pid: number) => processUse(pid).rssPeakBytes / 1e6;

describe.skipIf(!hasProc)("nodes that others trouble", () => {
  /** After this a node has its segments, its pages and its compiled code. */
  const FIRST_MEGABYTES = 30;
  const WRITTEN_MEGABYTES = 150;
  /** Of the peak, while WRITTEN_MEGABYTES are written; 22 to 77 were measured. Whoever kept it all
   *  would hold that beside what it needs anyway. */
  const NODE_GROWTH_MEGABYTES_MAX = 120;
  /** The same of `raft log -f`; none was measured. */
  const READER_GROWTH_MEGABYTES_MAX = 40;

  async function write(client: RaftClient, megabytes: number): Promise<void> {
    const entry = Buffer.alloc(8_192, "m");
    let left = Math.ceil((megabytes * 1e6) / entry.length);
    const work = async (): Promise<void> => {
      while (left-- > 0) await client.send(entry, { timeoutMs: 60_000 });
    };
    await Promise.all(Array.from({ length: 64 }, work));
  }

  /** Waits until a process has nothing more to do. */
  async function quiet(pid: number): Promise<void> {
    for (let before = -1, now = 0; now !== before; now = processUse(pid).cpuSeconds) {
      before = now;
      await sleep(300);
    }
  }

  it("do not grow with what a dead follower misses, nor with what a reader leaves unread", async () => {
    const made = await startCluster(3);
    const client = await made.client();
    await write(client, FIRST_MEGABYTES);
    const before = await made.leader();
    const [leader, dead = 0, follower = 0] = await made.roles();
    await made.node(dead).kill();
    // Nobody reads its output beyond what a pipe and a stream hold.
    const reader = spawn(executable, ["log", "-f", "--raw"], { env: made.env, stdio: "pipe" });
    onTestFinished(() => void reader.kill("SIGKILL"));
    await new Promise((resolve) => reader.stdout.once("readable", resolve));
    const { pid = 0 } = reader;
    await quiet(pid);
    const pids = [pid, made.node(leader).pid, made.node(follower).pid];
    const peaks = pids.map(peakMegabytes);
    await write(client, WRITTEN_MEGABYTES);
    await quiet(pid);
    const [grown = Infinity, ...ofNodes] = pids.map((each, at) => peakMegabytes(each) - peaks[at]!);
    expect(grown).toBeLessThan(READER_GROWTH_MEGABYTES_MAX);
    expect(Math.max(...ofNodes), ofNodes.join(" ")).toBeLessThan(NODE_GROWTH_MEGABYTES_MAX);
    // The dead one is as good as silent: its machine refuses what is sent to it.
    expect(await made.leader()).toEqual(before);
  });

  it("elect nobody and take small entries while 15 clients send more of 1 MiB than fit", async () => {
    // Four requests of each client are under way at once, the others wait there.
    const [clients, outstanding] = [15, 90];
    const made = await startCluster(3);
    const small = new LibraryLoad([await made.client()], 100);
    const [first, ...others] = await Promise.all(
      Array.from({ length: clients }, () => made.client()),
    );
    const large = new LibraryLoad([first!, ...others], 1_048_576);
    const terms = [(await made.leader()).term];
    const smallP50Ms: number[] = [];
    // A machine that is busy otherwise may spoil one of them.
    for (let flood = 0; flood < 3; flood++) {
      const stop = small.start(1);
      await large.run(outstanding, 2, 0);
      smallP50Ms.push((await stop()).p50Us / 1_000);
      terms.push((await made.leader()).term);
    }
    const quiet = terms.filter((one, at) => at > 0 && one === terms[at - 1]);
    expect(quiet.length, `terms ${terms.join(" ")}`).toBeGreaterThanOrEqual(2);
    // 15 to 40 ms were measured, and peaks of 190 to 300 MB.
    noteIfSlow("the median latency of small entries in a flood (ms)", median(smallP50Ms), 250);
    const peaks = made.nodes.map(({ pid }) => peakMegabytes(pid));
    expect(Math.max(...peaks), peaks.join(" ")).toBeLessThan(400);
    await large.verify();
    await small.verify();
  });

  /** Processor time of the nodes for an entry, in units of one sealed datagram, which the same
   *  machine seals and opens in the same minute: a machine that is merely busy does not fail here.
   *  One entry outstanding is the disk's affair; test/simulation/costs.test.ts counts what each takes. */
  it("store every entry with 1,000 in flight, and report a high CPU time per entry", async () => {
    const made = await startCluster(3);
    const load = new LibraryLoad([await made.client()], 100);
    const cpuUs = () =>
      made.nodes.reduce((sum, { pid }) => sum + processUse(pid).cpuSeconds * 1e6, 0);
    await load.run(1_000, 1);
    const ratios: number[] = [];
    for (let attempt = 0; attempt < 5; attempt++) {
      const sealUs = measureSeal();
      const [beforeUs, before] = [cpuUs(), load.count];
      await load.run(1_000, 0.7);
      ratios.push((cpuUs() - beforeUs) / (load.count - before) / sealUs);
    }
    // Medians of 1.4 to 1.8 were measured beside other tests.
    noteIfSlow("the CPU time per entry (in encrypted datagrams)", median(ratios), 5);
    await load.verify();
  });
});
