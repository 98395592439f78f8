/** Starts and controls a replica that runs in a process of its own. */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import type { BenchCluster } from "../cluster.ts";
import type { ScenarioContext } from "../scenario.ts";
import type { StoreSummary } from "./store.ts";

const script = fileURLToPath(new URL("driver.ts", import.meta.url));
/** The time that a start or a request may take. */
const TIMEOUT_MS = 120_000;

/** A process that runs driver.ts. It handles one request at a time. */
export class ReplicaProcess extends RunningProcess {
  /**
   * Starts a replica of the store `name`, and waits until it has caught up. The process is killed
   * when the run ends.
   */
  static async start(
    { defer, signal }: Pick<ScenarioContext, "defer" | "signal">,
    { env, directory }: BenchCluster,
    name: string,
  ): Promise<ReplicaProcess> {
    signal.throwIfAborted();
    const child = spawn(process.execPath, [script, name], { env, cwd: directory, stdio: "pipe" });
    const replica = new ReplicaProcess(child);
    defer(() => replica.kill());
    await replica.waitForLine(/^ready$/, TIMEOUT_MS);
    return replica;
  }

  /** Reads the state linearizably, and returns its summary. */
  async summarize(): Promise<StoreSummary> {
    const from = this.lines.length;
    this.write("\n");
    const [line] = await this.waitForLine(/^\{"summary":.*\}$/, TIMEOUT_MS, from);
    return (JSON.parse(line) as { summary: StoreSummary }).summary;
  }
}
