/**
 * The `disk-faults` campaign: makes the disk of a leader or follower fail, fill up or slow down at
 * a random moment.
 *
 * A node whose write or sync fails must exit with code 7 and an explanation. A node with a slow
 * disk must keep running. Afterwards, every log must contain each acknowledged entry exactly once.
 */
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";
import { injectSyscallFault, canTrace } from "../../support/e2e/strace.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { defineClusterCampaign } from "../cluster-campaign.ts";
import { formatNumber } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import { DISK_FAILURE_EXIT, waitForProgress } from "../round.ts";

/** A fault starts at the Nth matching system call of a thread. This is the maximum of N. */
const MAX_FAILING_CALL = 12;
const EXIT_TIMEOUT_MS = 20_000;
/**
 * How long the disk stays full. The node may survive this fault, because a full disk may affect
 * only the creation of the next segment.
 */
const DISK_FULL_DURATION_MS = 600;
const SLOW_DISK_DURATION_MS = 700;
/** The time within which a node exits after one of its system calls has failed. */
const LATE_EXIT_DELAY_MS = 200;

/**
 * The faults to choose from. `weight` is the relative frequency, and `calls` lists the affected
 * system calls. `mustExit` is true if the node must exit, false if it must keep running, and null
 * if both are allowed.
 */
const FAULTS = [
  // A failed write is as fatal as a failed sync.
  { kind: "EIO", weight: 3, calls: "fdatasync", durationMs: EXIT_TIMEOUT_MS, mustExit: true },
  { kind: "EIO", weight: 1, calls: "pwrite64", durationMs: EXIT_TIMEOUT_MS, mustExit: true },
  {
    kind: "ENOSPC",
    weight: 2,
    calls: "pwrite64,fdatasync",
    durationMs: DISK_FULL_DURATION_MS,
    mustExit: null,
  },
  {
    kind: "slow",
    weight: 4,
    calls: "fdatasync",
    durationMs: SLOW_DISK_DURATION_MS,
    mustExit: false,
  },
] as const;

/** The campaign that injects disk errors with strace. */
export const diskFaultsCampaign = defineClusterCampaign({
  name: "disk-faults",
  title: "Disk errors",
  description:
    "Uses strace to make the writes or syncs of a running node fail with an I/O error (EIO), fail because the disk is full (ENOSPC), or take up to 1.5 s.",
  unit: "faults",
  targets: { ci: 30, hour: 300 },
  requirement:
    "No acknowledged entry is lost or duplicated. A node whose write or sync fails exits with code 7.",
  minutes: 1.5,
  skipReason: () => (canTrace ? null : "needs root and strace (apt-get install strace)"),
  maxConcurrentRounds: 2,
  unitsPerWorker: 10,
  unitsPerRound: 30,
  load: { clients: 2, sendersPerClient: 4, readersPerClient: 1, maxDelayMs: 6 },
  expectedExit: DISK_FAILURE_EXIT,
  createStats: () => ({ EIO: 0, ENOSPC: 0, slow: 0, stopped: 0 }),
  summarize: ({ failedChecks, completed, entries }, { EIO, ENOSPC, slow, stopped }) =>
    `${failedChecks === 0 ? "No entry was lost or duplicated" : `${failedChecks} checks failed`} in ` +
    `${completed} faults (${EIO} EIO, ${ENOSPC} ENOSPC, ${slow} slow syncs). ` +
    `${formatNumber(stopped)} nodes exited with code 7, and ${entries} entries were acknowledged.`,
  async prepareFaults(context, stats) {
    const { nodes, random } = context;
    const weighted = FAULTS.flatMap((fault) => Array<typeof fault>(fault.weight).fill(fault));
    return async () => {
      // Direct at least half of the faults at the leader.
      const leader = await nodes.leader();
      const id = random() < 0.5 ? leader.id : pick(random, nodes.ids);
      const { kind, calls, durationMs, mustExit } = pick(random, weighted);
      const injection =
        kind === "slow"
          ? `delay_enter=${between(random, 20_000, 1_500_000)}`
          : `error=${kind}:when=${between(random, 1, MAX_FAILING_CALL)}+`;
      const startNs = nowNs();
      const node = nodes.node(id);
      const endFault = await injectSyscallFault(node, calls, injection);
      for (
        const endMs = performance.now() + durationMs;
        node.isRunning && performance.now() < endMs;
      )
        await sleep(10);
      await endFault();
      stats[kind] += 1;
      if (!node.isRunning) stats.stopped += 1;
      if (mustExit !== null && mustExit === node.isRunning)
        throw new Error(
          `node ${id} ${mustExit ? "kept running" : "exited"} after the fault ${injection} in ${calls}`,
        );
      await waitForProgress(context, startNs, `${injection} at node ${id}`);
      // A node may exit shortly after the fault has been removed.
      await sleep(LATE_EXIT_DELAY_MS);
      for (const nodeId of nodes.ids)
        if (!nodes.node(nodeId).isRunning) await nodes.restart(nodeId).ready();
      return 1;
    };
  },
});
