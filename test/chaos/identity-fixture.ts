/** Provides the cluster and the assertions for the scenarios of the `identity` campaign. */
import { rmSync } from "node:fs";
import type { NodeId } from "../../src/index.ts";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";
import type { RunningProcess } from "../support/e2e/running-process.ts";
import { SafetyViolation } from "./campaign.ts";

const SEND_TIMEOUT = "20s";
/** Matches the line that a node logs after bootstrap, and captures the start of the cluster ID. */
const BOOTSTRAPPED = /bootstrapped cluster \S+ \(([0-9a-f]+)\)/;

/**
 * A cluster of real processes that remembers acknowledged entries, and can check that the nodes
 * form a single cluster and have neither lost nor duplicated an entry.
 */
export class IdentityFixture extends ProcessFixture {
  /** The index of each acknowledged entry, keyed by the entry's text. */
  readonly #acknowledged = new Map<string, number>();
  /** The processes whose data directory a scenario has wiped. */
  readonly #wiped = new Set<RunningProcess>();
  #sendCount = 0;

  /**
   * Starts a node with a long election timeout, because several clusters share this machine and the
   * scenarios do not test speed.
   */
  override up(id: NodeId, ...flags: string[]): RunningProcess {
    return super.up(id, "--election-timeout", "1s", ...flags);
  }

  /** Kills a node, deletes its data directory and restarts the node. */
  async wipe(id: NodeId): Promise<RunningProcess> {
    this.#wiped.add(this.node(id));
    await this.node(id).kill();
    rmSync(this.dataDirOf(id), { recursive: true, force: true });
    return this.restart(id);
  }

  /** Appends a unique entry and remembers its acknowledged index. */
  async send(): Promise<void> {
    const text = `entry ${++this.#sendCount} of ${this.cluster}`;
    const output = await this.mustRun(["send", text, "--timeout", SEND_TIMEOUT]);
    this.#acknowledged.set(text, Number.parseInt(output, 10));
  }

  /**
   * Waits until the cluster is healthy, and then checks its log and its ID.
   *
   * @throws {SafetyViolation} If an acknowledged entry is lost, moved or duplicated, or if the
   *   nodes have joined different clusters.
   */
  async check(): Promise<void> {
    await this.waitUntilHealthy();
    const text = await this.mustRun(["log", "--json", "--timeout", SEND_TIMEOUT]);
    const lines = text.split("\n").filter((line) => line !== "");
    const log = lines.map((line) => JSON.parse(line) as { index: number; entry: string });
    const occurrences = Map.groupBy(log, ({ entry }) => entry);
    for (const [entry, index] of this.#acknowledged) {
      const indexes = (occurrences.get(entry) ?? []).map((occurrence) => occurrence.index);
      if (indexes.join() !== String(index))
        throw new SafetyViolation(
          `"${entry}" was acknowledged at index ${index}, but is at the indexes [${indexes.join()}]`,
        );
    }
    if (occurrences.size < log.length)
      throw new SafetyViolation(`the log has duplicate entries:\n${text}`);
    this.checkOneCluster();
  }

  /**
   * The IDs of the clusters that the nodes have joined. Wiped processes are ignored, because a
   * cluster whose only member was wiped during bootstrap never had a leader.
   */
  get clusterIds(): readonly string[] {
    const lines = this.starts.flatMap(({ running }) =>
      this.#wiped.has(running) ? [] : running.lines,
    );
    return [...new Set(lines.flatMap((line) => BOOTSTRAPPED.exec(line)?.[1] ?? []))];
  }

  /**
   * Checks that all nodes have joined the same cluster.
   *
   * @throws {SafetyViolation} If the nodes have split into several clusters.
   */
  checkOneCluster(): void {
    if (this.clusterIds.length > 1)
      throw new SafetyViolation(
        `the nodes split into the clusters ${this.clusterIds.join(" and ")}`,
      );
  }
}

/** Throws unless the output of the process matches all patterns. */
export function checkOutput(running: RunningProcess, ...patterns: readonly RegExp[]): void {
  const text = running.lines.join("\n");
  for (const pattern of patterns)
    if (!pattern.test(text))
      throw new Error(`the output does not match ${String(pattern)}:\n${text}`);
}

/**
 * Waits for the process to exit, and throws unless it exited with code 8 (rejected) and its output
 * matches all patterns.
 */
export async function checkRejected(
  running: RunningProcess,
  ...patterns: readonly RegExp[]
): Promise<void> {
  const { code } = await running.exited;
  if (code !== 8) throw new Error(`the exit code was ${code} instead of 8`);
  checkOutput(running, ...patterns);
}
