/**
 * Handles the monitoring paths: `/status`, `/livez`, `/readyz` and `/metrics`.
 *
 * These paths need no authorization, so their cost to the node must not grow with the number of
 * requests. Concurrent requests therefore share one call (see `coalesce`).
 */

import { isRaftError } from "../client/errors.ts";
import { rejectionOf } from "../client/failures.ts";
import { FOREIGN_MACHINE_DETAIL } from "../formats/responses.ts";
import { asParagraph } from "../diagnostics/format.ts";
import type { Clock } from "../base/os/clock.ts";
import { coalesce } from "./concurrency.ts";
import { formatMetrics, METRICS_CONTENT_TYPE } from "./metrics.ts";
import { nodeStatusJson, type ParentNode, type SnapshotKind } from "./parent-node.ts";
import type { ParentStatus } from "../node/parent-status.ts";
import { Problem, toProblem } from "./problem.ts";
import { MAX_INDEX } from "./query.ts";
import { clusterReadiness, nodeReadiness } from "./readiness.ts";
import { jsonResponse, bytesResponse } from "./responses.ts";
import type { RouteContext, RouteDependencies, HttpRouter } from "./route-context.ts";

/**
 * The time within which the cluster must confirm a read for `/readyz` to succeed. Health checks
 * usually wait about one second.
 */
const READINESS_TIMEOUT_MS = 1_000;
/** The time for which `/readyz` waits for the nodes' reports, if the gateway has no node. */
const REPORTS_TIMEOUT_MS = 500;
/** A node that does not report its state within this time is considered frozen. */
const SNAPSHOT_TIMEOUT_MS = 2_000;

/** Registers the handlers of the monitoring paths on `app`. */
export function addMonitoringRoutes(
  app: HttpRouter,
  { client, kv, node, version, clock, tls, requests }: RouteDependencies,
): void {
  const getSnapshot = coalesce(clock, async () => node && requestSnapshot(node, "snapshot", clock));
  /**
   * Resolves with the reason if the cluster accepts only appends from this machine, or else null.
   */
  const checkReady = coalesce(clock, async (): Promise<string | null> => {
    // Read past the end of the log. The read returns no entries, but it succeeds only if a quorum
    // confirms that the node is up to date.
    const options = { from: MAX_INDEX, node: node?.id, timeoutMs: READINESS_TIMEOUT_MS };
    try {
      for await (const _ of client.pages(options)) break;
      return null;
    } catch (error) {
      if (isRaftError(error, "NOT_A_MEMBER")) throw nonMemberProblem(error.summary);
      if (!isRaftError(error, "PERMISSION_DENIED")) throw error;
      const reason = asParagraph(error.summary);
      if (rejectionOf(error)?.number !== FOREIGN_MACHINE_DETAIL) throw new Problem(503, reason);
      // An append needs only a leader, which steps down if it loses its quorum.
      await client.leader({ timeoutMs: READINESS_TIMEOUT_MS });
      return reason;
    }
  });
  const getMetrics = coalesce(clock, async () => {
    const state = node && (await requestSnapshot(node, "metrics", clock));
    return Buffer.from(await formatMetrics(state, version, tls?.report() ?? null, requests));
  });
  const checkServices = coalesce(clock, async () => {
    if (node !== null)
      return nodeReadiness((await requestSnapshot(node, "snapshot", clock)).report);
    try {
      return clusterReadiness((await client.status({ timeoutMs: REPORTS_TIMEOUT_MS })).reports);
    } catch (error) {
      if (!isRaftError(error)) throw error;
      // A quorum has just confirmed a read, so the nodes are merely slow.
      return { failures: [], warnings: ["No node has reported its services in time."] };
    }
  });
  const checkMembership = async (): Promise<void> => {
    const exclusion = (await getSnapshot())?.report.exclusion;
    if (exclusion !== undefined) throw nonMemberProblem(exclusion);
  };
  const handleReadiness = async ({ req }: RouteContext): Promise<Response> => {
    const [refusal] = await Promise.all([checkReady(), checkMembership()]).catch(throwNotReady);
    if (req.query("exclude") === "services") return jsonResponse({ ready: true });
    if (refusal !== null) {
      const text = `This gateway serves only appends. ${refusal}`;
      if (kv !== null) throw new Problem(503, text);
      return jsonResponse({ ready: true, warnings: [text] });
    }
    const { failures, warnings } = await checkServices();
    const fields = warnings.length === 0 ? {} : { warnings };
    if (failures.length > 0)
      throw new Problem(503, `${failures.join(" ")} For the remedy, run 'raft status'.`, fields);
    return jsonResponse({ ready: true, ...fields });
  };
  // Accept OPTIONS too, because HAProxy checks health with that method. Its default path is "/".
  const methods = ["GET", "OPTIONS"];
  app.options("/", handleReadiness);
  app.on(methods, "/status", async () => {
    const state = await getSnapshot();
    if (state === null)
      throw new Problem(
        404,
        "GET /status describes a single node, so it is available only on a node that was started with '--id ID --http PORT', or with '--http 0.0.0.0:PORT' for other machines. For the status of all nodes, use GET /cluster.",
      );
    return jsonResponse(nodeStatusJson(state));
  });
  app.on(methods, "/livez", async () => {
    await getSnapshot();
    return jsonResponse({ live: true });
  });
  app.on(methods, "/readyz", handleReadiness);
  app.on(methods, "/metrics", async () => bytesResponse(await getMetrics(), METRICS_CONTENT_TYPE));
}

/** Throws the error of a failed check with the status 503, which load balancers expect. */
function throwNotReady(error: unknown): never {
  if (!isRaftError(error)) throw error;
  const { message, fields } = toProblem(error);
  throw new Problem(503, message, fields);
}

function nonMemberProblem(reason: string): Problem {
  return new Problem(503, `${asParagraph(reason)} For the remedy, run 'raft status'.`);
}

/**
 * Requests the state of the node that started this gateway.
 *
 * @throws {Problem} 503 if the node's event loop does not respond in time.
 */
function requestSnapshot(
  node: ParentNode,
  kind: SnapshotKind,
  clock: Clock,
): Promise<ParentStatus> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(SNAPSHOT_TIMEOUT_MS, () => {
      const detail = `Node ${node.id} did not respond to its HTTP gateway within ${SNAPSHOT_TIMEOUT_MS / 1_000} s. The node's process may be suspended, overloaded or waiting for its disk.`;
      reject(new Problem(503, detail));
    });
    void node.snapshot(kind).then(resolve, reject).finally(cancel);
  });
}
