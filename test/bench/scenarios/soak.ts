/** A log that is written faster than it may grow: do memory, descriptors and disk stay as they are?
 *  Each load lasts ten times `--seconds`, so all of them an hour. */
import { readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { sleep } from "../../support/e2e/wait.ts";
import type { Cluster } from "../cluster.ts";
import { drive } from "../drive.ts";
import { processUse } from "../process-use.ts";
import { figure, type Measured, type RunResult, type Scenario } from "../scenario.ts";

/** Each load reads its entries back before they are let go, while the next one writes. */
const LOADS = 180;
/** At which load: of an hour minutes 10 to 20, and minute 35. */
const [AWAY, BACK, REPLACED] = [30, 60, 105];
const KEPT_MB = 2_000;
/** Flat: a process ends with no more than this of what it began with, and a disk never holds more
 *  than this of what is kept. */
const GROWTH_MAX = 1.25;
/** So many loads are a beginning, or an end. */
const SIXTH = LOADS / 6;

type Use = ReturnType<typeof useOf>;

export const soak: Scenario = {
  name: "soak",
  about: "an hour at half of the highest rate with keep 2GB; one member away, one replaced",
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
    // The rest of its time is its warming up.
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
        (use) => `${use.memory} MB, ${use.descriptors} open, disk ${use.disk} MB`,
      );
      say(`${at + 1} of ${LOADS}: ${told.join("; ")}`);
    }
    await Promise.race([Promise.all(underWay), failed.promise]);
    await cluster.waitUntilHealthy();
    const of = (name: string) =>
      loads.map(({ figures }) => figures.find((one) => one.name === name)!.value);
    const figures = [
      figure("highest", highest, "/s"),
      figure("mean", of("entries").reduce((sum, rate) => sum + rate) / LOADS, "/s"),
      figure("slowest entry", Math.max(...of("max")), "ms"),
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

/** Memory and disk in MB. */
function useOf(cluster: Cluster, id: number) {
  const { pid } = cluster.node(id);
  const bytesOf = (name: string) =>
    statSync(join(cluster.dataDirOf(id), name), { throwIfNoEntry: false })?.size ?? 0;
  const bytes = readdirSync(cluster.dataDirOf(id)).reduce((sum, name) => sum + bytesOf(name), 0);
  const descriptors = readdirSync(`/proc/${pid}/fd`).length;
  const memory = Math.round(processUse(pid).rssBytes / 1e6);
  return { pid, memory, descriptors, disk: Math.round(bytes / 1e6) };
}

/** `uses`: after each load. Throws where something has grown. A leader holds more than a follower,
 *  so each process is compared with itself up to the change of leader, and again from there on. */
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
    const spans = { "at first": uses.slice(0, SIXTH), "at last": uses.slice(-SIXTH), ever: uses };
    return Object.entries(spans).map(([when, some]) =>
      figure(`${what} ${when}`, most(some), what === "memory" ? "MB" : ""),
    );
  });
  return [...compared, figure("disk at most", disk, "MB")];
}
