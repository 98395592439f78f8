/** Creates a new cluster from a surviving node, after the old cluster has lost its quorum. */

import type { NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { RaftError } from "../../client/errors.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { randomId } from "../../base/os/entropy.ts";
import { findMissingCopies, inspectDiskStore } from "../../storage/offline/inspect.ts";
import { recover } from "../../storage/recovery/restore.ts";
import {
  checkNetwork,
  checkRecoveryIsNeeded,
  compareLogs,
  findCorruption,
  isJustRecovered,
  mayBeOwnCluster,
} from "./checks.ts";
import { findClockProblem } from "./successor-clock.ts";
import type { RecoveryHost, RecoveryOptions, RecoveryOutcome, RemainingNodes } from "./types.ts";

/**
 * Checks that a recovery is needed, asks for confirmation, and creates a new cluster from the most
 * up-to-date log on `host`. The recovered node is left stopped.
 *
 * @param cluster - The name of the cluster.
 * @throws {CorruptionError} If the log turns out to have lost entries.
 * @throws {DiskFailure} If a file cannot be read or written.
 */
export async function runRecovery<Node>(
  client: RaftClient,
  cluster: string,
  host: RecoveryHost<Node>,
  { discardsCorrupt = false, ignoresNetwork = false, ignoresClock = false }: RecoveryOptions = {},
): Promise<RecoveryOutcome<Node>> {
  const { clock, entropy, limits } = host;
  const checkOtherNodes = (remaining: RemainingNodes<Node>) =>
    (ignoresNetwork ? null : checkNetwork(remaining, host.network())) ??
    checkRecoveryIsNeeded(remaining);

  const before = await observeCluster(client, cluster, host, host.onNeighbor);
  if (before.type === "has leader") return before;
  const survivors = (await host.findSurvivors(before.status))
    .filter(({ data }) => (data.lastIndex ?? 0) > 0)
    .toSorted((a, b) => compareLogs(a.data, b.data));
  const [best] = survivors;
  if (best === undefined) return { type: "no log" };
  const { node, identity } = best;
  // Only repeat the result, because recovering a second time would create yet another cluster.
  if (isJustRecovered(best, limits)) return { type: "recovered", node, identity, stored: null };
  const remaining = { best, survivors, status: before.status };
  const refusal = checkOtherNodes(remaining);
  if (refusal !== null) return refusal;
  const problem = ignoresClock ? null : findClockProblem(best.disk, clock.wallMs(), limits);
  if (problem !== null) return { type: "wrong clock", problem };

  host.onVerifying(remaining);
  const stored = inspectDiskStore(best.disk, limits);
  const corruption = findCorruption(best, limits);
  if (corruption !== null && !(corruption.isRecoverable && discardsCorrupt))
    return { type: "corrupt", node, corruption };
  const missingCopiesBefore = findMissingCopies(best.disk, limits);
  if (!(await host.confirm(node, { stored, missingCopiesBefore, corruption })))
    return { type: "declined" };

  // Repeat the checks, because the user may have taken minutes to confirm.
  const after = await observeCluster(client, cluster, host);
  if (after.type === "has leader") return after;
  const lateRefusal = checkOtherNodes({ ...remaining, status: after.status });
  if (lateRefusal !== null) return lateRefusal;

  const result = await host.withStoppedNode(node, after.status, (disk) => {
    const fresh = { incarnation: randomId(entropy), nowMs: clock.wallMs() };
    return recover(disk, identity, fresh, limits, corruption?.isShort);
  });
  if ("ok" in result) return { type: "cannot open", node, problem: result };
  const firstIndex = Math.max(stored?.firstIndex ?? 0, corruption?.unreadable?.intactFrom ?? 0);
  return { type: "recovered", node, identity: result, stored: stored && { ...stored, firstIndex } };
}

type Observation =
  | { readonly type: "has leader"; readonly leaderId: NodeId; readonly keyDiffers: boolean }
  | { readonly type: "no leader"; readonly status: ClusterStatus | null };

/**
 * Looks for a leader of any cluster with this name, except a neighbor with another key. That
 * includes a new cluster that another user has just recovered. If there is none, returns the
 * status, which is null if no node responds.
 */
async function observeCluster<Node>(
  client: RaftClient,
  cluster: string,
  host: RecoveryHost<Node>,
  onNeighbor?: RecoveryHost<Node>["onNeighbor"],
): Promise<Observation> {
  for (const other of await client.clusters()) {
    const { leader, keyDiffers } = other;
    if (other.cluster !== cluster || leader === null) continue;
    const survivors = keyDiffers ? await host.findSurvivors(null) : [];
    const localNodes = survivors.map(({ identity }) => identity);
    const isKeyMissing = localNodes.some(({ requiresKey }) => requiresKey) && !host.hasKey;
    if (mayBeOwnCluster(other, localNodes, isKeyMissing))
      return { type: "has leader", leaderId: leader.id, keyDiffers };
    onNeighbor?.(other);
  }
  const status = await client.status().catch((error: unknown) => {
    if (error instanceof RaftError) return null;
    throw error;
  });
  return { type: "no leader", status };
}
