/** One small cluster of real processes to which a mishap of identity happens, and what must hold of
 *  it whatever happened: one cluster, nothing acknowledged lost or doubled. */
import { rmSync } from "node:fs";
import type { NodeId } from "../../src/index.ts";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";
import type { RunningProcess } from "../support/e2e/running-process.ts";
import { SafetyViolation } from "./measure.ts";

const SEND_TIMEOUT = "20s";
/** Who became a member says so with the first digits of the cluster's id. */
const FOUNDED = /bootstrapped cluster \S+ \(([0-9a-f]+)\)/;

export class Stage extends ProcessFixture {
  readonly #acknowledged = new Map<string, number>();
  /** Processes whose disk was lost in a mishap. */
  readonly #lost = new Set<RunningProcess>();
  #sends = 0;

  /** Several stages share this machine, and what is asked has nothing to do with time. */
  override up(id: NodeId, ...flags: string[]): RunningProcess {
    return super.up(id, "--election-timeout", "1s", ...flags);
  }

  /** The process ends as in a crash, and its machine is installed anew. */
  async wipe(id: NodeId): Promise<RunningProcess> {
    this.#lost.add(this.node(id));
    await this.node(id).kill();
    rmSync(this.dataDirOf(id), { recursive: true, force: true });
    return this.restart(id);
  }

  /** Sends one entry of its own. What was acknowledged is remembered. */
  async send(): Promise<void> {
    const text = `entry ${++this.#sends} of ${this.cluster}`;
    const told = await this.mustRun(["send", text, "--timeout", SEND_TIMEOUT]);
    this.#acknowledged.set(text, Number.parseInt(told, 10));
  }

  /** All is well, every acknowledged entry is in the log, once, at its index, and nobody has become
   *  a member of another cluster. */
  async check(): Promise<void> {
    await this.waitUntilHealthy();
    const text = await this.mustRun(["log", "--json", "--timeout", SEND_TIMEOUT]);
    const lines = text.split("\n").filter((line) => line !== "");
    const log = lines.map((line) => JSON.parse(line) as { index: number; entry: string });
    const places = Map.groupBy(log, ({ entry }) => entry);
    for (const [entry, index] of this.#acknowledged) {
      const at = (places.get(entry) ?? []).map((one) => one.index);
      if (at.join() !== String(index))
        throw new SafetyViolation(
          `"${entry}" was acknowledged at index ${index}, but is at the indexes [${at.join()}]`,
        );
    }
    if (places.size < log.length)
      throw new SafetyViolation(`the log has duplicate entries:\n${text}`);
    this.checkOneCluster();
  }

  /** The ids of the clusters that processes became members of. One whose only member was lost in
   *  the midst of the founding is none: it never had a leader. */
  get clusterIds(): readonly string[] {
    const lines = this.starts.flatMap(({ running: one }) => (this.#lost.has(one) ? [] : one.lines));
    return [...new Set(lines.flatMap((line) => FOUNDED.exec(line)?.[1] ?? []))];
  }

  checkOneCluster(): void {
    if (this.clusterIds.length > 1)
      throw new SafetyViolation(
        `the nodes split into the clusters ${this.clusterIds.join(" and ")}`,
      );
  }
}

/** Throws unless all of it was said. */
export function checkSaid(running: RunningProcess, ...patterns: readonly RegExp[]): void {
  const text = running.lines.join("\n");
  for (const pattern of patterns)
    if (!pattern.test(text))
      throw new Error(`the output does not match ${String(pattern)}:\n${text}`);
}

/** A refusal is an exit with 8 and says what to do. */
export async function checkRefused(
  running: RunningProcess,
  ...patterns: readonly RegExp[]
): Promise<void> {
  const { code } = await running.exited;
  if (code !== 8) throw new Error(`the exit code was ${code} instead of 8`);
  checkSaid(running, ...patterns);
}
