/**
 * The `disk-faults` campaign: makes the disk of a leader or follower fail, fill up or slow down at
 * a random moment.
 *
 * A node whose write or sync fails must exit with code 7 and an explanation. A node with a slow
 * disk must keep running. Afterwards, every log must contain each acknowledged entry exactly once.
 */
import { between, pick } from "../../../src/sim/random-streams.ts";
import { injectSyscallFault, canTrace } from "../../support/e2e/strace.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { campaign } from "../cluster-campaign.ts";
import { grouped } from "../campaign.ts";
import { nowNs } from "../recorder.ts";
import { DISK_FAILED, mustGoOn } from "../round.ts";

/** The upper bound for the number of the first system call that fails, counted per thread. */
const CALL_MAX = 12;
const ENDS_BY_ITSELF_MS = 20_000;
/**
 * How long the disk stays full. The node may survive this fault, because a full disk may affect
 * only the creation of the next segment.
 */
const FULL_MS = 600;
const SLOW_MS = 700;
/** The time within which a node exits after one of its system calls has failed. */
const LATE_MS = 200;

/**
 * The faults to choose from. `weight` is the relative frequency, and `calls` lists the affected
 * system calls. `mustExit` is true if the node must exit, false if it must keep running, and null
 * if both are allowed.
 */
const FAULTS = [
  // A failed write is as fatal as a failed sync.
  { kind: "EIO", parts: 3, calls: "fdatasync", ms: ENDS_BY_ITSELF_MS, ends: true },
  { kind: "EIO", parts: 1, calls: "pwrite64", ms: ENDS_BY_ITSELF_MS, ends: true },
  { kind: "ENOSPC", parts: 2, calls: "pwrite64,fdatasync", ms: FULL_MS, ends: null },
  { kind: "slow", parts: 4, calls: "fdatasync", ms: SLOW_MS, ends: false },
] as const;

/** The campaign that injects disk errors with strace. */
export const measure = campaign({
  name: "disk-faults",
  title: "Disk errors",
  description:
    "Uses strace to make the writes or syncs of a running node fail with an I/O error (EIO), fail because the disk is full (ENOSPC), or take up to 1.5 s.",
  unit: "faults",
  targets: { ci: 30, hour: 300 },
  demand:
    "No acknowledged entry is lost or duplicated. A node whose write or sync fails exits with code 7.",
  minutes: 4,
  unavailable: () => (canTrace ? null : "needs root and strace (apt-get install strace)"),
  lanes: [2, 10],
  perRound: 30,
  load: { clients: 2, sendersPerClient: 4, readersPerClient: 1, restMsMax: 6 },
  excused: DISK_FAILED,
  tally: () => ({ EIO: 0, ENOSPC: 0, slow: 0, stopped: 0 }),
  text: ({ broken, done, entries }, { EIO, ENOSPC, slow, stopped }) =>
    `${broken === 0 ? "No entry was lost or duplicated" : `${broken} checks failed`} in ` +
    `${done} faults (${EIO} EIO, ${ENOSPC} ENOSPC, ${slow} slow syncs). ` +
    `${grouped(stopped)} nodes exited with code 7, and ${entries} entries were acknowledged.`,
  async trouble(troubled, tally) {
    const { nodes, random } = troubled;
    const weighted = FAULTS.flatMap((fault) => Array<typeof fault>(fault.parts).fill(fault));
    return async () => {
      // Direct at least half of the faults at the leader.
      const leader = await nodes.leader();
      const id = random() < 0.5 ? leader.id : pick(random, nodes.ids);
      const { kind, calls, ms, ends } = pick(random, weighted);
      const how =
        kind === "slow"
          ? `delay_enter=${between(random, 20_000, 1_500_000)}`
          : `error=${kind}:when=${between(random, 1, CALL_MAX)}+`;
      const beganNs = nowNs();
      const node = nodes.node(id);
      const endFault = await injectSyscallFault(node, calls, how);
      for (const endMs = performance.now() + ms; node.isRunning && performance.now() < endMs;)
        await sleep(10);
      await endFault();
      tally[kind] += 1;
      if (!node.isRunning) tally.stopped += 1;
      if (ends !== null && ends === node.isRunning)
        throw new Error(
          `node ${id} ${ends ? "kept running" : "exited"} after the fault ${how} in ${calls}`,
        );
      await mustGoOn(troubled, beganNs, `${how} at node ${id}`);
      // A node may exit shortly after the fault has been removed.
      await sleep(LATE_MS);
      for (const down of nodes.ids)
        if (!nodes.node(down).isRunning) await nodes.restart(down).ready();
      return 1;
    };
  },
});
