/** What a person waits for. Only commands of the executable are used, so that two builds that speak
 *  different wires can be compared. */
import { sleep, until } from "../../support/e2e/wait.ts";
import { median } from "../../support/quantile.ts";
import { figure, type Scenario } from "../scenario.ts";

/** Of each in a run; its figure is their median. */
const SENDS = 21;
const KILLS = 7;
/** Before a kill: the node that was started last has heard heartbeats. */
const QUIET_MS = 300;
const RECEIPT_MS_MAX = 30_000;

export const waits: Scenario = {
  name: "waits",
  about: "raft send as a process; a killed leader to the next entry; its restart as a follower",
  main: false,
  settings: { sends: SENDS, kills: KILLS },
  async run(bench) {
    const cluster = await bench.cluster();
    const took = { send: [] as number[], kill: [] as number[], restart: [] as number[] };
    const timed = async (into: number[], work: () => Promise<unknown>): Promise<void> => {
      const startedMs = performance.now();
      await work();
      into.push(performance.now() - startedMs);
    };
    for (let i = 0; i < SENDS; i++)
      await timed(took.send, () => cluster.mustRun(["send", "entry"]));
    const sender = cluster.start(["send", "-"]);
    const send = (): Promise<unknown> => {
      const receipts = sender.stdoutLines.length;
      sender.write("entry\n");
      return until("a receipt", () => sender.stdoutLines.length > receipts, RECEIPT_MS_MAX, 1);
    };
    for (let i = 0; i < KILLS; i++) {
      await sleep(QUIET_MS);
      await send();
      const { id } = await cluster.leader();
      await timed(took.kill, () => cluster.node(id).kill().then(send));
      await timed(took.restart, () => cluster.restart(id).ready());
    }
    const verified = SENDS + 2 * KILLS;
    if ((await cluster.mustRun(["log", "--raw"])) !== "entry\n".repeat(verified))
      throw new Error("the log is not what was sent");
    const figures = Object.entries(took).map(([name, ms]) => figure(name, median(ms), "ms"));
    return { figures, verified };
  },
};
