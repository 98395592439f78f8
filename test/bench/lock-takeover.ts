/**
 * Measures how long a standby waits for the lock of a dead holder, with each of the executables.
 *
 *     bun test/bench/lock-takeover.ts [--runs 3] [--off-seconds 180] EXECUTABLE...
 *
 * It uses only the command line, so the executables need not share a wire protocol. Each
 * measurement has a new cluster of three nodes, and a lock with the default TTL of 5 s.
 */

import { parseArgs } from "node:util";
import { lastReportedLeader, ProcessFixture } from "../support/e2e/process-fixture.ts";
import type { RunningProcess } from "../support/e2e/running-process.ts";
import { sleep } from "../support/e2e/wait.ts";

/** The time for which the holder runs before it dies, so that the cluster has settled. */
const SETTLE_MS = 7_000;
const TAKEOVER_TIMEOUT_MS = 300_000;

const { values, positionals: executables } = parseArgs({
  allowPositionals: true,
  options: {
    runs: { type: "string", default: "3" },
    "off-seconds": { type: "string", default: "180" },
  },
});

/** Makes the holder die, and returns the standby. The measured time begins at the return. */
type Fault = (
  fixture: ProcessFixture,
  holder: RunningProcess,
  standby: RunningProcess,
) => Promise<RunningProcess>;

const FAULTS: Readonly<Record<string, Fault>> = {
  async "the holder dies"(_, holder, standby) {
    await holder.kill();
    return standby;
  },
  async "the leader dies with it"(fixture, holder, standby) {
    await Promise.all([holder.kill(), fixture.node(lastReportedLeader([fixture])!.id).kill()]);
    return standby;
  },
  async "all machines were off"(fixture, holder, standby) {
    await Promise.all([holder, standby, ...fixture.nodes].map((each) => each.kill()));
    await sleep(Number(values["off-seconds"]) * 1_000);
    for (const id of fixture.ids) fixture.restart(id);
    return startContender(fixture);
  },
};

function startContender(fixture: ProcessFixture): RunningProcess {
  return fixture.start(["lock", "api", "--", "sh", "-c", "echo started; exec sleep 3600"]);
}

/** Returns the seconds from the fault to the start of the standby's command. */
async function measure(executable: string, fault: Fault): Promise<number> {
  const fixture = new ProcessFixture({ executable });
  try {
    await fixture.bootstrap(3);
    const holder = startContender(fixture);
    await holder.waitForLine(/^started$/);
    const waiter = startContender(fixture);
    await waiter.waitForLine(/^Waiting for lock/);
    // The random part keeps the fault from always having the same distance to a renewal.
    await sleep(SETTLE_MS + Math.random() * 500);
    const standby = await fault(fixture, holder, waiter);
    const startedMs = performance.now();
    await standby.waitForLine(/^started$/, TAKEOVER_TIMEOUT_MS);
    return (performance.now() - startedMs) / 1_000;
  } finally {
    await fixture.end();
  }
}

for (const [name, fault] of Object.entries(FAULTS))
  for (const executable of executables) {
    const seconds: number[] = [];
    for (let run = 0; run < Number(values.runs); run++)
      seconds.push(await measure(executable, fault));
    console.log(`${name}\t${executable}\t${seconds.map((each) => each.toFixed(1)).join(" ")} s`);
  }
