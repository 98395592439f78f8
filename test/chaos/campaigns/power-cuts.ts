/**
 * The `power-cuts` campaign: simulates power loss for real nodes under load.
 *
 * Each of three nodes has its own loop disk. One disk or all three lose power, and the affected
 * nodes restart. Afterwards, every log must contain each acknowledged entry exactly once, at its
 * acknowledged index.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pick } from "../../../src/teaching/simulator/random-streams.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { defineClusterCampaign } from "../cluster-campaign.ts";
import { keepSomeSectors, LoopDisk, loopDiskSkipReason, readRecentFiles } from "../loop-disk.ts";
import { formatNumber } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import { DISK_FAILURE_EXIT, waitForProgress } from "../round.ts";

/**
 * The number of power cuts after which the cluster is replaced. Every unclean shutdown leaves a 4
 * MiB segment behind, so the disks would eventually fill up.
 */
const CUTS_PER_CLUSTER = 25;
const DISK_MEBIBYTES = 320;
/** The maximum random delay between an acknowledgment and the next power cut. */
const MAX_CUT_DELAY_MS = 120;
/** The time within which a node under load must exit after its disk has failed. */
const EXIT_TIMEOUT_MS = 20_000;
/**
 * A wrapper command that delays every sync, so that power cuts hit partly written batches. Half of
 * the clusters use it. The delay of 60 ms must exceed the time that it takes to cut the power of
 * three disks, or else the pending syncs complete and hide an acknowledgment that came too early.
 */
const SLOW_SYNC_WRAPPER = [
  ...["strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null"],
  ...["-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=60000"],
];
/**
 * The probability that the node dies at the same instant as its disk, which then keeps a random
 * subset of the unsynced sectors. Otherwise the node keeps running and sees EIO.
 */
const NODE_DEATH_PROBABILITY = 0.6;

/** The loop disks, keyed by the data directory on each disk. */
const disks = new Map<string, LoopDisk>();

/** The campaign that checks durability after power loss. */
export const powerCutsCampaign = defineClusterCampaign({
  name: "power-cuts",
  title: "Durability after power loss",
  description:
    "Runs each of three nodes on its own ext4 loop device, and simulates power loss under load, for one disk or (in about half of the cases) for all three at once. Any subset of the sectors that were written but not synced can be lost.",
  unit: "power cuts",
  targets: { ci: 50, hour: 1_000 },
  requirement:
    "No acknowledged entry is lost, moved to another index or duplicated, and every node restarts.",
  minutes: 3,
  skipReason: () =>
    Bun.which("strace") === null
      ? "needs strace (apt-get install strace)"
      : loopDiskSkipReason(tmpdir()),
  // Run one round at a time. Concurrent rounds are slower overall, because their elections time
  // out.
  maxConcurrentRounds: 1,
  unitsPerWorker: 1,
  unitsPerRound: CUTS_PER_CLUSTER,
  load: { clients: 3, sendersPerClient: 8, readersPerClient: 1, maxDelayMs: 4 },
  expectedExit: DISK_FAILURE_EXIT,
  createStorage(seed) {
    const parentDirectory = mkdtempSync(join(tmpdir(), "raft-cuts-"));
    const roundDisks: LoopDisk[] = [];
    const locate = (id: number) => {
      const disk = LoopDisk.create(join(parentDirectory, String(id)), DISK_MEBIBYTES);
      const directory = join(disk.path, "raft");
      roundDisks.push(disk);
      disks.set(directory, disk);
      return { directory, wrapper: seed % 2 === 0 ? SLOW_SYNC_WRAPPER : [] };
    };
    const remove = (): void => {
      for (const disk of roundDisks) disk.removeSync();
      rmSync(parentDirectory, { recursive: true, force: true });
    };
    return { locate, remove };
  },
  createStats: () => ({ clusterWide: 0, torn: 0, lost: 0, kept: 0, exited: 0 }),
  summarize: ({ failedChecks, completed, entries }, { clusterWide, torn, lost, kept, exited }) =>
    `${failedChecks === 0 ? "No entry was lost" : `${failedChecks} checks failed`} in ` +
    `${completed} power cuts, of which ${formatNumber(clusterWide)} affected all three disks. ` +
    `${entries} entries were acknowledged. Of the unsynced sectors, ${formatNumber(lost)} were lost ` +
    `and ${formatNumber(kept)} survived. Restarting nodes discarded ${torn} incomplete writes, ` +
    `and ${exited} nodes detected the disk failure and exited with code 7.`,
  async prepareFaults({ nodes, recorder, random }, stats) {
    return async () => {
      await waitForProgress({ recorder }, nowNs(), "a power cut");
      await sleep(random() * MAX_CUT_DELAY_MS);
      // Direct at least half of the single-disk power cuts at the leader.
      const single = random() < 0.5 ? (await nodes.leader()).id : pick(random, nodes.ids);
      const victims = (random() < 0.5 ? nodes.ids : [single]).map((id) => {
        const [node, directory] = [nodes.node(id), nodes.dataDirOf(id)];
        return { id, node, directory, disk: disks.get(directory) };
      });
      const isClusterWide = victims.length > 1;
      const dies = random() < NODE_DEATH_PROBABILITY;
      if (dies) await Promise.all(victims.map(({ node }) => node.pause()));
      const unsynced = dies ? victims.map(({ directory }) => readRecentFiles(directory)) : [];
      for (const { disk } of victims) disk?.cutPower();
      // A node notices the failure when it writes. Any two running nodes can elect a leader, which
      // writes. The last running node cannot, so it does not have to exit.
      const runningCount = () => victims.filter(({ node }) => node.isRunning).length;
      const haveExited = () => runningCount() <= (isClusterWide ? 1 : 0);
      if (!dies) await until("the nodes on the failed disks exit", haveExited, EXIT_TIMEOUT_MS, 10);
      await Promise.all(victims.map(({ node }) => node.kill()));
      stats.exited += victims.filter(({ node }) => node.unexpectedExit !== null).length;
      for (const { disk } of victims) await disk?.restart();
      for (const files of unsynced) {
        const { lost, kept } = keepSomeSectors(files, random);
        stats.lost += lost;
        stats.kept += kept;
      }
      const restarted = victims.map(({ id }) => nodes.restart(id));
      for (const node of restarted) {
        await node.ready();
        const output = node.lines.join("\n");
        if (/discarded an incomplete write/.test(output)) stats.torn += 1;
        const [errorLine] =
          /.*(corrupt \(|corrupt data|log differs|a bug in raft).*/.exec(output) ?? [];
        if (errorLine !== undefined) throw new Error(`a restarted node logged: ${errorLine}`);
      }
      if (isClusterWide) stats.clusterWide += 1;
      return 1;
    };
  },
});
