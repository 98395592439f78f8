/** Runs `raft ui` on a cluster, and requests its updates as an open page does. */
import type { LiveUpdate } from "../../src/ui/portable/api.ts";
import type { RunningProcess } from "../support/e2e/running-process.ts";
import { sleep, until } from "../support/e2e/wait.ts";
import type { BenchCluster } from "./cluster.ts";
import type { ScenarioContext } from "./scenario.ts";

/** The interval at which the page requests updates. */
const PAGE_POLL_INTERVAL_MS = 200;

/**
 * Starts `raft ui`, and polls it until the run ends. If a request fails, the process is killed, so
 * that the scenario can detect the failure by checking that the process still runs.
 *
 * Resolves once the page has the events that the nodes recorded earlier. Otherwise, that one-time
 * cost would count toward whichever load is measured first. The cluster must be idle.
 */
export async function startPolledUi(
  cluster: BenchCluster,
  context: ScenarioContext,
): Promise<RunningProcess> {
  const ui = cluster.start(["ui", "--no-open", "--port", "0", "--json"]);
  const [, origin, token] = await ui.waitForLine(/"(http:\/\/[^/]+)\/#token=([^"]+)"/);
  const headers = { authorization: `Bearer ${token}` };
  let hasCaughtUp = false;
  const poll = async (): Promise<void> => {
    for (let cursor = 0; ui.isRunning; await sleep(PAGE_POLL_INTERVAL_MS)) {
      const response = await fetch(`${origin}/api/live?cursor=${cursor}`, { headers });
      if (!response.ok) throw new Error(`raft ui responded with status ${response.status}`);
      const update = (await response.json()) as LiveUpdate;
      hasCaughtUp ||= cursor > 0 && update.cursor === cursor;
      cursor = update.cursor;
    }
  };
  const polling = poll().catch(() => ui.kill());
  context.defer(() => Promise.all([ui.kill(), polling]));
  await until("the page to catch up", () => hasCaughtUp || !ui.isRunning);
  return ui;
}
