/** Collects the status reports of the reachable nodes. */

import type { NodeId } from "../../base/types.ts";
import { sleep } from "../../base/os/clock.ts";
import type { TimeLimit } from "../call.ts";
import { unreachableError } from "../failures.ts";
import type { RpcClient } from "../rpc.ts";
import { isComplete, mergeStatus } from "./status.ts";
import type { ClusterStatus } from "../types.ts";

/**
 * The time for which the client waits for the remaining nodes after the first report has arrived.
 */
const STATUS_GRACE_MS = 1_000;
/**
 * If a node's status report has not arrived after this delay, the client asks another node to relay
 * it.
 */
export const STATUS_RELAY_DELAY_MS = 150;
/**
 * A node is asked to relay a peer's status report only if it has heard from the peer within this
 * time.
 */
const MAX_RELAY_CONTACT_AGE_MS = 1_000;
const STATUS_POLL_INTERVAL_MS = 20;

/**
 * Asks every node for its report, until all nodes that seem to run have responded, and merges them.
 *
 * @throws {RaftError} `UNREACHABLE` if no node responds within `limit`.
 */
export async function collectStatus(rpc: RpcClient, limit: TimeLimit): Promise<ClusterStatus> {
  const { clock, tracker } = rpc;
  const { startedMs, deadlineMs } = limit;
  const requested = new Set<string>();
  /**
   * Asks node `viaId` for the status report of its peer `targetId`, or for its own report if
   * `targetId` is null. Each `requestKey` is sent only once.
   */
  const requestReport = (requestKey: string, viaId: NodeId, targetId: NodeId | null): void => {
    if (requested.has(requestKey)) return;
    requested.add(requestKey);
    rpc.request({ type: "status", targetId }, viaId, limit).then(
      ({ report: { peers } }) => {
        for (const { address } of peers) if (address !== null) tracker.dial(address);
      },
      () => undefined,
    );
  };
  for (;;) {
    rpc.throwIfAborted(limit);
    rpc.throwIfClosed();
    tracker.discover(clock.monotonicMs());
    for (const { remote } of tracker.nodes())
      requestReport(remote.identity.bootId, remote.identity.id, null);
    const nowMs = clock.monotonicMs();
    const reports = tracker.reportsSince(startedMs);
    const sinceFirstReportMs = nowMs - Math.min(...reports.map(({ atMs }) => atMs));
    const hasAllReports = isComplete(reports) && !tracker.hasDiscoveredOutsider(reports, nowMs);
    const mustEnd = nowMs >= deadlineMs || rpc.isClosed;
    if (hasAllReports || sinceFirstReportMs >= STATUS_GRACE_MS || mustEnd) {
      rpc.throwIfUnusable();
      if (reports.length === 0)
        throw unreachableError(rpc.failureContext(startedMs), null, "It is safe to retry.");
      return mergeStatus(reports, tracker.key);
    }
    // A firewall may let the client reach only the node on its own machine. The client therefore
    // asks the nodes that did respond to relay the reports of their other peers.
    const ids = reports.map(({ report }) => report.id);
    for (const { report } of sinceFirstReportMs >= STATUS_RELAY_DELAY_MS ? reports : [])
      for (const { id, lastContactMs } of report.peers)
        if (!ids.includes(id) && (lastContactMs ?? Infinity) <= MAX_RELAY_CONTACT_AGE_MS)
          requestReport(`${id} through ${report.id}`, report.id, id);
    await sleep(clock, Math.min(STATUS_POLL_INTERVAL_MS, deadlineMs - nowMs));
  }
}
