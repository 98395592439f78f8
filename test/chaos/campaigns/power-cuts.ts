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
import { pick } from "../../../src/sim/random-streams.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { campaign } from "../cluster-campaign.ts";
import { keepSomeSectors, LoopDisk, loopDisksUnavailable, recentFiles } from "../loop-disk.ts";
import { grouped } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import { DISK_FAILED, mustGoOn } from "../round.ts";

/**
 * The number of power cuts after which the cluster is replaced. Every unclean shutdown leaves a 4
 * MiB segment behind, so the disks would eventually fill up.
 */
const CUTS_PER_CLUSTER = 25;
const DISK_MEBIBYTES = 320;
/** The maximum random delay between an acknowledgment and the next power cut. */
const AIM_MS_MAX = 120;
/** The time within which a node under load must exit after its disk has failed. */
const ENDS_BY_ITSELF_MS = 20_000;
/**
 * A wrapper command that delays every sync, so that power cuts hit partly written batches. Half of
 * the clusters use it.
 */
const SLOW_SYNC = [
  ...["strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null"],
  ...["-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=20000"],
];
/**
 * The probability that the node dies at the same instant as its disk, which then keeps a random
 * subset of the unsynced sectors. Otherwise the node keeps running and sees EIO.
 */
const DIES_WITH_ITS_DISK = 0.6;

/** The loop disks, keyed by the data directory on each disk. */
const disks = new Map<string, LoopDisk>();

/** The campaign that checks durability after power loss. */
export const measure = campaign({
  name: "power-cuts",
  title: "Durability after power loss",
  description:
    "Runs each of three nodes on its own ext4 loop device, and simulates power loss under load, for one disk or (in about half of the cases) for all three at once. Any subset of the sectors that were written but not synced can be lost.",
  unit: "power cuts",
  targets: { ci: 50, hour: 1_000 },
  demand:
    "No acknowledged entry is lost, moved to another index or duplicated, and every node restarts.",
  minutes: 7,
  unavailable: () =>
    Bun.which("strace") === null
      ? "needs strace (apt-get install strace)"
      : loopDisksUnavailable(tmpdir()),
  // Run one round at a time. Concurrent rounds are slower overall, because their elections time
  // out.
  lanes: [1, 1],
  perRound: CUTS_PER_CLUSTER,
  load: { clients: 3, sendersPerClient: 8, readersPerClient: 1, restMsMax: 4 },
  excused: DISK_FAILED,
  homes(seed) {
    const place = mkdtempSync(join(tmpdir(), "raft-cuts-"));
    const own: LoopDisk[] = [];
    const home = (id: number) => {
      const disk = LoopDisk.create(join(place, String(id)), DISK_MEBIBYTES);
      const directory = join(disk.path, "raft");
      own.push(disk);
      disks.set(directory, disk);
      return { directory, within: seed % 2 === 0 ? SLOW_SYNC : [] };
    };
    const end = (): void => {
      for (const disk of own) disk.removeNow();
      rmSync(place, { recursive: true, force: true });
    };
    return { home, end };
  },
  tally: () => ({ whole: 0, torn: 0, lost: 0, kept: 0, ended: 0 }),
  text: ({ broken, done, entries }, { whole, torn, lost, kept, ended }) =>
    `${broken === 0 ? "No entry was lost" : `${broken} checks failed`} in ` +
    `${done} power cuts, of which ${grouped(whole)} affected all three disks. ` +
    `${entries} entries were acknowledged. Of the unsynced sectors, ${grouped(lost)} were lost ` +
    `and ${grouped(kept)} survived. Restarting nodes discarded ${torn} incomplete writes, ` +
    `and ${ended} nodes detected the disk failure and exited with code 7.`,
  async trouble({ nodes, recorder, random }, tally) {
    return async () => {
      await mustGoOn({ recorder }, nowNs(), "a power cut");
      await sleep(random() * AIM_MS_MAX);
      // Direct at least half of the single-disk power cuts at the leader.
      const single = random() < 0.5 ? (await nodes.leader()).id : pick(random, nodes.ids);
      const victims = (random() < 0.5 ? nodes.ids : [single]).map((id) => {
        const [node, directory] = [nodes.node(id), nodes.dataDirOf(id)];
        return { id, node, directory, disk: disks.get(directory) };
      });
      const isWhole = victims.length > 1;
      const dies = random() < DIES_WITH_ITS_DISK;
      if (dies) await Promise.all(victims.map(({ node }) => node.pause()));
      const unsynced = dies ? victims.map(({ directory }) => recentFiles(directory)) : [];
      for (const { disk } of victims) disk?.cut();
      // A node notices the failure when it writes. Any two running nodes can elect a leader, which
      // writes. The last running node cannot, so it does not have to exit.
      const left = () => victims.filter(({ node }) => node.isRunning).length;
      const isOver = () => left() <= (isWhole ? 1 : 0);
      if (!dies) await until("the nodes on the failed disks exit", isOver, ENDS_BY_ITSELF_MS, 10);
      await Promise.all(victims.map(({ node }) => node.kill()));
      tally.ended += victims.filter(({ node }) => node.unexpectedExit !== null).length;
      for (const { disk } of victims) await disk?.restart();
      for (const files of unsynced) {
        const { lost, kept } = keepSomeSectors(files, random);
        tally.lost += lost;
        tally.kept += kept;
      }
      const again = victims.map(({ id }) => nodes.restart(id));
      for (const node of again) {
        await node.ready();
        const said = node.lines.join("\n");
        if (/discarded an incomplete write/.test(said)) tally.torn += 1;
        const [wrong] = /.*(corrupt \(|corrupt data|log differs|a bug in raft).*/.exec(said) ?? [];
        if (wrong !== undefined) throw new Error(`a restarted node logged: ${wrong}`);
      }
      if (isWhole) tally.whole += 1;
      return 1;
    };
  },
});
