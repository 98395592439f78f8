/**
 * Formats `/metrics` with those of etcd's metrics that mean the same here
 * (https://etcd.io/docs/v3.5/metrics/). A test checks that docs/etcd.md lists them.
 */

import { Counter, Gauge, Registry } from "prom-client";
import type { StoreRequestStats } from "../../../formats/status-report.ts";
import { formatProcessMetrics } from "../../../service/process-metrics.ts";
import { RecordedHistogram } from "../../../service/recorded-histogram.ts";
import { ETCD_VERSION, type ServerMetrics } from "../api.ts";
import { type Method, METHODS } from "./methods.ts";

type GaugeRow = readonly [
  name: string,
  help: string,
  value: number,
  labels?: Record<string, string>,
];

/** The labels of each unary method, by its name. */
const UNARY_LABELS = new Map(
  Object.values<Method>(METHODS)
    .filter(({ kind }) => kind === "unary")
    .map(({ grpcPath }) => {
      const [, service = "", method = ""] = grpcPath.split("/");
      return [method, { grpc_method: method, grpc_service: service, grpc_type: "unary" }];
    }),
);

/**
 * Returns the metrics in the Prometheus text format.
 *
 * @param server - Null while the store is not loaded.
 */
export async function formatEtcdMetrics(
  server: ServerMetrics | null,
  requests: readonly StoreRequestStats[],
): Promise<string> {
  const registry = new Registry();
  const registers = [registry];
  const hasLeader = server !== null && server.leaderId !== 0n;
  const gauges: GaugeRow[] = [
    ["etcd_server_version", "The version that clients see.", 1, { server_version: ETCD_VERSION }],
    ["etcd_server_has_leader", "1 if this server reaches a leader.", Number(hasLeader)],
    ...(server === null ? [] : serverGauges(server)),
  ];
  for (const [name, help, value, labels = {}] of gauges)
    new Gauge({ name, help, labelNames: Object.keys(labels), registers }).set(labels, value);
  new Counter({
    name: "etcd_server_leader_changes_seen_total",
    help: "The number of new leaders that this server has noticed.",
    registers,
  }).inc(server?.leaderChanges ?? 0);
  addRequestMetrics(registry, requests);
  // Some of etcd's gauges have the suffix of a counter, which is valid only without a type.
  const text = (await registry.metrics()).replace(/^(# TYPE \w+_total) gauge$/gm, "$1 untyped");
  return `${text}\n${await formatProcessMetrics()}`;
}

function serverGauges(server: ServerMetrics): GaugeRow[] {
  const { memberId, leaderId, dataBytes, revision, appliedIndex } = server;
  const compactRevision = Math.max(0, server.compactRevision);
  return [
    ["etcd_server_id", "The member ID.", 1, { server_id: memberId.toString(16) }],
    ["etcd_server_is_leader", "1 if this server is the leader.", Number(leaderId === memberId)],
    ["etcd_server_proposals_applied_total", "The last applied log index.", appliedIndex],
    ["etcd_server_quota_backend_bytes", "The quota.", server.quotaBytes],
    ["etcd_mvcc_db_total_size_in_bytes", "The size that counts toward the quota.", dataBytes],
    ["etcd_mvcc_db_total_size_in_use_in_bytes", "The part of that size in use.", dataBytes],
    ["etcd_debugging_mvcc_keys_total", "The number of keys.", server.keys],
    ["etcd_debugging_mvcc_watcher_total", "The number of watches on this server.", server.watches],
    ["etcd_debugging_mvcc_current_revision", "The current revision.", revision],
    ["etcd_debugging_mvcc_compact_revision", "The last compaction's revision.", compactRevision],
  ];
}

function addRequestMetrics(registry: Registry, requests: readonly StoreRequestStats[]): void {
  const handled = new Counter({
    name: "grpc_server_handled_total",
    help: "The number of completed unary calls, over gRPC and JSON.",
    labelNames: ["grpc_code", "grpc_method", "grpc_service", "grpc_type"],
    registers: [registry],
  });
  const unary = requests.filter(({ api, method }) => api === "etcd" && UNARY_LABELS.has(method));
  for (const { method, results } of unary)
    for (const { result, count } of results)
      handled.inc({ grpc_code: formatCode(result), ...UNARY_LABELS.get(method) }, count);
  const series = unary.map(({ method, latency }) => [UNARY_LABELS.get(method)!, latency] as const);
  const help = "The duration of unary calls.";
  registry.registerMetric(new RecordedHistogram("grpc_server_handling_seconds", help, series));
}

/** Converts a result such as "not_found" to gRPC's name for it, such as "NotFound". */
function formatCode(result: string): string {
  if (result === "ok") return "OK";
  return result.replace(/(?:^|_)(\w)/g, (_, letter: string) => letter.toUpperCase());
}
