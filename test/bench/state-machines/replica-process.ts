/** Starts and controls a replica that runs in a process of its own. */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { RunningProcess } from "../../support/e2e/running-process.ts";
import type { BenchCluster } from "../cluster.ts";
import type { ScenarioContext } from "../scenario.ts";
import type { ReplicaRequest, SteadyLoad } from "./driver.ts";
import type { StoreSummary } from "./store.ts";

const script = fileURLToPath(new URL("driver.ts", import.meta.url));
/** The time that a start or a request may take, in addition to the duration of a load. */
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

  /** Runs a load, and returns the number of acknowledged proposals. Throws if a call fails. */
  runLoad(load: SteadyLoad): Promise<number> {
    return this.#request({ type: "load", ...load }, load.seconds * 1_000 + TIMEOUT_MS);
  }

  /** Reads the state linearizably, and returns its summary. */
  summarize(): Promise<StoreSummary> {
    return this.#request({ type: "summary" }, TIMEOUT_MS);
  }

  async #request<T>(request: ReplicaRequest, timeoutMs: number): Promise<T> {
    const from = this.lines.length;
    this.write(`${JSON.stringify(request)}\n`);
    const [line] = await this.waitForLine(/^\{"response":.*\}$/, timeoutMs, from);
    return (JSON.parse(line) as { response: T }).response;
  }
}
