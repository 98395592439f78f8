/**
 * Checks that memory, file descriptors and disk use stay constant while the log is continuously
 * appended to and trimmed. Each load lasts ten times `--seconds`, so the default total is one hour.
 */
import { readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { sleep } from "../../support/e2e/wait.ts";
import type { Cluster } from "../cluster.ts";
import { drive } from "../drive.ts";
import { processUse } from "../process-use.ts";
import { figure, type Measured, type RunResult, type Scenario } from "../scenario.ts";

/**
 * The number of consecutive loads. Each load verifies its entries while the next load runs, before
 * the retention policy trims them.
 */
const LOADS = 180;
/**
 * The loads at which a follower stops, the follower restarts, and the leader is replaced. In a
 * one-hour run, these are minutes 10, 20 and 35.
 */
const [AWAY, BACK, REPLACED] = [30, 60, 105];
const KEPT_MB = 2_000;
/**
 * The allowed ratio of a process's final resource use to its initial use, and of disk use to the
 * retention limit.
 */
const GROWTH_MAX = 1.25;
/** The number of loads at the start and at the end whose peak resource use is compared. */
const SIXTH = LOADS / 6;

type Use = ReturnType<typeof useOf>;

/** The scenario that looks for resource leaks under an hour of load. */
export const soak: Scenario = {
  name: "soak",
  about: "one hour at half the peak rate with 2 GB retention, an outage and a replacement",
  main: false,
  settings: { LOADS, AWAY, BACK, REPLACED, KEPT_MB },
  async run({ cluster: start, seconds, signal, say }) {
    const cluster = await start();
    await cluster.mustRun(["retention", `${KEPT_MB}MB`, "--yes"]);
    let highest = 0;
    for (const outstanding of [1_000, 10_000, 1_000, 10_000]) {
      const { figures } = await drive(cluster, { outstanding, size: 100, seconds: 2 * seconds });
      highest = Math.max(highest, figures[0]!.value);
    }
    // Each load lasts `10 * seconds` in total, so subtract its warm-up to get the measured time.
    const measured = Number(Math.max(10 * seconds - 1, (20 * seconds) / 3).toFixed(1));
    const load = { rate: Math.round(highest / 2), size: 100, seconds: measured };
    const loads: RunResult[] = [];
    const uses: (readonly Use[])[] = [];
    const underWay: Promise<unknown>[] = [];
    const failed = Promise.withResolvers<never>();
    const [, away = 0] = await cluster.roles();
    for (let at = 0; at < LOADS; at++) {
      signal.throwIfAborted();
      underWay.push(drive(cluster, load).then((done) => loads.push(done), failed.reject));
      if (at === AWAY) underWay.push(cluster.node(away).stop().catch(failed.reject));
      if (at === BACK) cluster.restart(away);
      if (at === REPLACED) underWay.push(replaceLeader(cluster).catch(failed.reject));
      await Promise.race([sleep(10_000 * seconds), failed.promise]);
      const now = cluster.ids
        .filter((id) => cluster.node(id).isRunning)
        .map((id) => useOf(cluster, id));
      uses.push(now);
      const told = now.map(
        (use) => `${use.memory} MB, ${use.descriptors} descriptors, disk ${use.disk} MB`,
      );
      say(`${at + 1} of ${LOADS}: ${told.join("; ")}`);
    }
    await Promise.race([Promise.all(underWay), failed.promise]);
    await cluster.waitUntilHealthy();
    const of = (name: string) =>
      loads.map(({ figures }) => figures.find((one) => one.name === name)!.value);
    const figures = [
      figure("peak rate", highest, "/s"),
      figure("mean rate", of("entries").reduce((sum, rate) => sum + rate) / LOADS, "/s"),
      figure("max latency", Math.max(...of("max")), "ms"),
      ...flat(uses),
    ];
    return { figures, verified: loads.reduce((sum, { verified }) => sum + verified, 0) };
  },
};

async function replaceLeader(cluster: Cluster): Promise<void> {
  const { id } = await cluster.leader();
  await cluster.node(id).kill();
  rmSync(cluster.dataDirOf(id), { recursive: true });
  await cluster.restart(id).waitForLine(/members replace/);
  await cluster.mustRun(["members", "replace", String(id)], { timeoutMs: 600_000 });
}

/** Returns the memory (MB), open file descriptors and disk use (MB) of a node. */
function useOf(cluster: Cluster, id: number) {
  const { pid } = cluster.node(id);
  const bytesOf = (name: string) =>
    statSync(join(cluster.dataDirOf(id), name), { throwIfNoEntry: false })?.size ?? 0;
  const bytes = readdirSync(cluster.dataDirOf(id)).reduce((sum, name) => sum + bytesOf(name), 0);
  const descriptors = readdirSync(`/proc/${pid}/fd`).length;
  const memory = Math.round(processUse(pid).rssBytes / 1e6);
  return { pid, memory, descriptors, disk: Math.round(bytes / 1e6) };
}

/**
 * Checks that resource use did not grow, and returns the peak values. A leader uses more than a
 * follower, so the periods before and after the leader is replaced are checked separately.
 *
 * @param samples - The resource use of every running node after each load.
 * @throws If memory, file descriptors or disk use exceeded `MAX_GROWTH_FACTOR`.
 */
function flat(uses: readonly (readonly Use[])[]): readonly Measured[] {
  const disk = Math.max(...uses.flat().map((use) => use.disk));
  if (disk > GROWTH_MAX * KEPT_MB) throw new Error(`a node had ${disk} MB on its disk`);
  const compared = (["memory", "descriptors"] as const).flatMap((what) => {
    const most = (some: typeof uses, pid?: number) =>
      Math.max(...some.flat().map((use) => (use.pid === (pid ?? use.pid) ? use[what] : 0)));
    for (const part of [uses.slice(0, REPLACED), uses.slice(REPLACED)]) {
      for (const { pid } of part[SIXTH - 1]!) {
        const [first, last] = [most(part.slice(0, SIXTH), pid), most(part.slice(-SIXTH), pid)];
        if (last > GROWTH_MAX * first) throw new Error(`${what} grew from ${first} to ${last}`);
      }
    }
    const spans = {
      "at start": uses.slice(0, SIXTH),
      "at end": uses.slice(-SIXTH),
      "at peak": uses,
    };
    return Object.entries(spans).map(([when, some]) =>
      figure(`${what} ${when}`, most(some), what === "memory" ? "MB" : ""),
    );
  });
  return [...compared, figure("disk at peak", disk, "MB")];
}
