/**
 * Serves `/version`, `/health`, `/livez`, `/readyz` and `/metrics` in etcd's formats
 * (https://etcd.io/docs/v3.5/op-guide/monitoring/). They reveal no keys, so any `Host` is
 * accepted.
 */

import { ETCD_VERSION, type EtcdApi, STORAGE_VERSION } from "../api.ts";
import type { CallRegistry } from "./call.ts";
import { type Exchange, sendResponse } from "./exchange.ts";

/** Matches the paths that {@link serveMonitoring} serves. */
export const MONITORING_PATH = /^\/(version|health|metrics|(livez|readyz)(\/\w+)?)$/;

/** A check resolves with null if it passes, and otherwise with the reason. */
type Check = (api: EtcdApi) => Promise<string | null>;

const serializableRead: Check = (api) => api.health({ serializable: true });
const linearizableRead: Check = (api) => api.health({ serializable: false });

const CHECKS: Readonly<Record<string, Readonly<Record<string, Check>>>> = {
  // A diverged node stays live, because a restart can delete entries that only this node has.
  livez: { serializable_read: serializableRead },
  readyz: {
    // In etcd this check reports the alarm CORRUPT, which also means that two members differ.
    data_corruption: (api) => Promise.resolve(api.divergence()),
    serializable_read: serializableRead,
    linearizable_read: linearizableRead,
    // etcd's learners refuse most calls. Every server here serves all calls, even on a learner's
    // node, so none reports itself as a learner.
    non_learner: () => Promise.resolve(null),
  },
};

interface Reply {
  readonly status: number;
  /** Plain text, or a value to send as JSON. */
  readonly body: string | object;
}

/** Responds to a request whose path matches {@link MONITORING_PATH}. Never rejects. */
export async function serveMonitoring(
  registry: CallRegistry,
  exchange: Exchange,
  path: string,
  query: string,
): Promise<void> {
  const { method } = exchange;
  const { status, body } =
    method === "GET" || method === "HEAD"
      ? await createReply(registry, path, new URLSearchParams(query)).catch((error) => ({
          status: 503,
          body: `${registry.toEtcdError(error).message}\n`,
        }))
      : { status: 405, body: "Method Not Allowed\n" };
  const isText = typeof body === "string";
  const headers = {
    "content-type": isText ? "text/plain; charset=utf-8" : "application/json",
    ...(status === 405 && { allow: "GET, HEAD" }),
  };
  sendResponse(exchange, status, headers, Buffer.from(isText ? body : JSON.stringify(body)));
}

async function createReply(
  { api, meter }: CallRegistry,
  path: string,
  query: URLSearchParams,
): Promise<Reply> {
  const [, group = "", selected] = path.split("/");
  if (group === "version") {
    const etcdcluster = ETCD_VERSION.replace(/\d+$/, "0");
    return {
      status: 200,
      body: { etcdserver: ETCD_VERSION, etcdcluster, storage: STORAGE_VERSION },
    };
  }
  if (group === "metrics") {
    // Import lazily, so that a server whose metrics are never requested does not load prom-client.
    const { formatEtcdMetrics } = await import("./metrics.ts");
    return { status: 200, body: await formatEtcdMetrics(await api.metrics(), meter.stats()) };
  }
  if (group === "health") {
    // As in etcd, only this path reports the alarm, so that clients can still come to delete keys.
    const hasAlarm = !query.getAll("exclude").includes("NOSPACE") && api.isOutOfSpace();
    const serializable = query.get("serializable") === "true";
    const reason =
      api.divergence() ?? (hasAlarm ? "ALARM NOSPACE" : await api.health({ serializable }));
    const body = { health: String(reason === null), reason: reason ?? "" };
    return { status: reason === null ? 200 : 503, body };
  }
  const checks = Object.entries(CHECKS[group]!).filter(([name]) => name === (selected ?? name));
  if (checks.length === 0) return { status: 404, body: "404 page not found\n" };
  let report = "";
  let hasFailed = false;
  for (const [name, check] of checks) {
    if (query.getAll("exclude").includes(name)) continue;
    const reason = await check(api);
    report += reason === null ? `[+]${name} ok\n` : `[-]${name} failed: ${reason}\n`;
    hasFailed ||= reason !== null;
  }
  if (hasFailed) return { status: 503, body: report };
  return { status: 200, body: `${query.has("verbose") ? report : ""}ok\n` };
}
