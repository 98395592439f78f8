/**
 * Measures delays that a user notices: one `raft send`, a failover and a node restart. The scenario
 * uses only the command line, so it can compare builds with different wire protocols.
 */
import { sleep, until } from "../../support/e2e/wait.ts";
import { median } from "../../support/quantile.ts";
import { measurement, type Scenario } from "../scenario.ts";

/** The number of times that one run measures `raft send`. The run reports the median. */
const SENDS = 21;
/** The number of times that one run kills and restarts the leader. */
const KILLS = 7;
/**
 * The wait before killing the leader, which lets the most recently started node receive heartbeats.
 */
const SETTLE_MS = 300;
const APPEND_TIMEOUT_MS = 30_000;

/** The scenario that measures command, failover and restart times. */
export const waitsScenario: Scenario = {
  name: "waits",
  description: "duration of raft send, of a failover after kill -9, and of a node restart",
  isDefault: false,
  settings: { sends: SENDS, kills: KILLS },
  async run(context) {
    const cluster = await context.startCluster();
    const durationsMs = { send: [] as number[], kill: [] as number[], restart: [] as number[] };
    const timed = async (results: number[], work: () => Promise<unknown>): Promise<void> => {
      const startedMs = performance.now();
      await work();
      results.push(performance.now() - startedMs);
    };
    for (let i = 0; i < SENDS; i++)
      await timed(durationsMs.send, () => cluster.mustRun(["send", "entry"]));
    const sender = cluster.start(["send", "-"]);
    const send = (): Promise<unknown> => {
      const acknowledged = sender.stdoutLines.length;
      sender.write("entry\n");
      return until(
        "the entry is acknowledged",
        () => sender.stdoutLines.length > acknowledged,
        APPEND_TIMEOUT_MS,
        1,
      );
    };
    for (let i = 0; i < KILLS; i++) {
      await sleep(SETTLE_MS);
      await send();
      const { id } = await cluster.leader();
      await timed(durationsMs.kill, () => cluster.node(id).kill().then(send));
      await timed(durationsMs.restart, () => cluster.restart(id).ready());
    }
    const verified = SENDS + 2 * KILLS;
    if ((await cluster.mustRun(["log", "--raw"])) !== "entry\n".repeat(verified))
      throw new Error("the log does not match the entries that were sent");
    const measurements = Object.entries(durationsMs).map(([name, ms]) =>
      measurement(name, median(ms), "ms"),
    );
    return { measurements, verified };
  },
};
