/**
 * Formats the response to `GET /metrics` in the Prometheus text format. A test checks that
 * docs/metrics.md lists the same metrics.
 */

import { Counter, Gauge, Registry } from "prom-client";
import type { Histogram } from "../base/histogram.ts";
import { lagOf } from "../client/status/rows.ts";
import { storeUsageOf } from "../diagnostics/service-health.ts";
import type { NodeMetrics } from "../node/types.ts";
import type { RejectionCode } from "../formats/responses.ts";
import type { NodeReport, ServiceReport, TlsReport } from "../formats/status-report.ts";
import { type HistogramSeries, RecordedHistogram } from "../service/recorded-histogram.ts";
import type { ParentStatus } from "../node/parent-status.ts";
import type { RequestCounter } from "./request-counter.ts";

/** The media type of the text that {@link formatMetrics} returns. */
export const METRICS_CONTENT_TYPE = Registry.PROMETHEUS_CONTENT_TYPE;

/**
 * The `reason` label of `raft_appends_rejected_total` for each rejection code. Null if the code
 * never means that an append was rejected.
 */
const REJECTION_LABELS: Readonly<Record<RejectionCode, string | null>> = {
  "no leader": "no_leader",
  "not leader": "not_leader",
  transferring: "leadership_transfer",
  "not bootstrapped": "not_bootstrapped",
  "not member": "not_member",
  stopping: "shutting_down",
  busy: "busy",
  "disk full": "disk_full",
  "out of order": "out_of_order",
  "session expired": "session_expired",
  "last index mismatch": "if_last_mismatch",
  "bad request": "invalid_request",
  "too large": "invalid_request",
  // An unknown outcome is not a rejection, because the entry may still be committed.
  unknown: null,
  "configuration changed": null,
  outdated: null,
  forbidden: null,
  corrupt: null,
  trimmed: null,
};

/**
 * The transport's reasons for dropping a datagram, by `reason` label. A reason that is neither here
 * nor in `UNCOUNTED_DROPS` comes from a decoder, and is counted as `malformed`.
 */
export const DROP_LABELS: Readonly<Record<string, readonly string[]>> = {
  wrong_version: ["wrong version"],
  wrong_key: ["wrong cluster or key"],
  authentication_failed: [
    "decryption failed",
    "invalid public key",
    "node hello without the node key",
  ],
  duplicate: ["replayed"],
  unknown_connection: [
    "unknown session",
    "unsolicited cookie reply",
    "invalid cookie",
    "unsolicited handshake response",
    "earlier boot",
  ],
  unexpected_sender: [
    "connection to self",
    "other IP family",
    "node of another user",
    "duplicate node ID",
    "handshake sent to a client",
    "frame not allowed from a client",
    "cluster ID mismatch",
    "peer info changes identity",
  ],
  overload: [
    "stream not admitted yet",
    "connection reassembly limit exceeded",
    "total reassembly limit exceeded",
  ],
};

/**
 * The transport's drop reasons that `raft_datagrams_dropped_total` ignores, because they concern
 * outgoing messages or connections instead of received datagrams.
 */
export const UNCOUNTED_DROPS: readonly string[] = [
  "not sent: connection closed",
  "not sent: cluster ID mismatch",
  "not sent: frame too large",
  "send queue full",
  "outbound stream timed out",
  "inbound stream timed out",
  "too many nodes",
  "too many clients",
];

/**
 * Formats all metrics of a node. If the gateway has no node, they describe only the gateway.
 *
 * @param tls - The state of the gateway's own port, or null if that is plain.
 */
export async function formatMetrics(
  node: ParentStatus | null,
  version: string,
  tls: TlsReport | null,
  requests: RequestCounter | undefined,
): Promise<string> {
  const builder = new MetricsBuilder();
  if (requests !== undefined) builder.registry.registerMetric(requests.metric);
  builder.gauge("build_info", "Always 1. The version label is the version of the executable.", {
    version: [[node?.report.version ?? version, 1]],
  });
  addCertificateMetrics(builder, node === null ? [{ kind: "http", tls }] : node.report.services);
  if (node === null) return builder.registry.metrics();
  addClusterMetrics(builder, node);
  addLogMetrics(builder, node);
  addSnapshotMetrics(builder, node.report);
  addServiceMetrics(builder, node.report);
  addKeyMetrics(builder, node.report);
  addStoreMetrics(builder, node);
  if (node.metrics !== undefined) {
    addErrorMetrics(builder, node.metrics);
  }
  return [await builder.registry.metrics(), node.processMetrics ?? []].flat().join("\n");
}

function addClusterMetrics(
  builder: MetricsBuilder,
  { report, measures, metrics }: ParentStatus,
): void {
  const isLeader = report.role === "leader";
  const voters = report.configuration?.members.filter(({ role }) => role === "voter") ?? [];
  builder.gauge(
    "has_leader",
    "1 if this node is the leader or follows one, otherwise 0.",
    Number(report.leader !== null),
  );
  builder.gauge(
    "is_non_member",
    "1 if this node knows that it was removed or has yet to be added, otherwise 0.",
    Number(report.exclusion !== undefined),
  );
  builder.gauge("is_leader", "1 if this node is the leader, otherwise 0.", Number(isLeader));
  builder.gauge("term", "The current Raft term of this node.", report.term);
  if (report.electionTimeout !== undefined) {
    builder.gauge(
      "election_timeout_seconds",
      "The election timeout in effect on this node, which grows after false alarms.",
      report.electionTimeout.currentMs / 1_000,
    );
  }
  builder.counter(
    "leader_changes_total",
    "The number of times this node has become the leader or started to follow one.",
    measures.leaderChanges,
  );
  if (report.clock !== undefined) {
    builder.gauge(
      "clock_timestamp_seconds",
      "The Unix time that this node's clock shows.",
      report.clock.wallMs / 1_000,
    );
  }
  builder.gauge("voters", "The number of voters in the cluster.", voters.length);
  if (metrics !== undefined) {
    builder.gauge(
      "voters_reachable",
      "The number of voters that respond to this node, including itself if it is a voter.",
      metrics.reachableVoters,
    );
  }
  builder.gauge(
    "follower_lag_entries",
    "The number of committed entries that a follower or learner has not acknowledged.",
    {
      // A matchIndex of 0 means that the leader does not know what the follower has.
      follower: report.peers.flatMap(({ id, member, matchIndex }) =>
        isLeader && member && matchIndex ? [[String(id), lagOf(report, matchIndex)] as const] : [],
      ),
    },
  );
}

function addLogMetrics(builder: MetricsBuilder, { report, measures }: ParentStatus): void {
  builder.gauge(
    "first_index",
    "The index from which the log is complete. Before it, only user entries may remain.",
    report.firstIndex,
  );
  builder.gauge(
    "last_index",
    "The index of the newest entry in this node's log, committed or not.",
    report.lastIndex,
  );
  builder.gauge(
    "commit_index",
    "The highest index that this node knows to be committed.",
    report.commitIndex,
  );
  builder.gauge("log_bytes", "The size of the log on this node's disk.", report.disk.logBytes);
  builder.gauge(
    "disk_free_bytes",
    "The free space on the disk that holds the data directory.",
    report.disk.freeBytes,
  );
  if (report.lastBackup !== undefined) {
    builder.gauge(
      "backup_age_seconds",
      "The time since the last complete backup.",
      report.lastBackup.ageMs / 1_000,
    );
  }
  builder.histogram(
    "fsync_duration_seconds",
    "The time that this node takes to sync its log to disk.",
    measures.syncs,
  );
  builder.histogram(
    "append_duration_seconds",
    "The time from appending a request to the log until it is committed, on the leader.",
    measures.appends,
  );
}

function addSnapshotMetrics(builder: MetricsBuilder, { storeState, disk }: NodeReport): void {
  if (disk.store === undefined) return;
  const snapshot = storeState?.snapshot ?? null;
  builder.gauge(
    "store_snapshot_bytes",
    "The size of the latest snapshot of the store, or 0 if it has none.",
    snapshot?.bytes ?? 0,
  );
  if (snapshot !== null)
    builder.gauge(
      "store_snapshot_timestamp_seconds",
      "The Unix time at which the latest snapshot of the store was written.",
      snapshot.timeMs / 1_000,
    );
  builder.gauge(
    "store_retained_log_bytes",
    "The size of the log that cannot be trimmed until the store has a newer snapshot.",
    disk.store.retention.retainedBytes,
  );
}

function addServiceMetrics(builder: MetricsBuilder, { services = [] }: NodeReport): void {
  builder.gauge("service_up", "1 if a service of this node serves requests, otherwise 0.", {
    service: services.map(({ kind, state }) => [kind, Number(state === "serving")]),
  });
  builder.counter(
    "service_restarts_total",
    "The number of times this node has restarted a service.",
    {
      service: services.map(({ kind, restarts }) => [kind, restarts]),
    },
  );
}

function addKeyMetrics(builder: MetricsBuilder, { keys }: NodeReport): void {
  builder.gauge(
    "key_rotation_in_progress",
    "1 if this node accepts a previous cluster key as well as the new one, otherwise 0.",
    Number(keys !== undefined && keys.previous !== null),
  );
  builder.gauge(
    "key_file_rejected",
    "1 if this node ignores the present content of its key file, otherwise 0.",
    Number(keys?.isFileRejected === true),
  );
}

function addCertificateMetrics(
  builder: MetricsBuilder,
  services: readonly Pick<ServiceReport, "kind" | "tls">[] = [],
): void {
  const series = services.flatMap(({ kind, tls }) =>
    [...Map.groupBy(tls?.certificates ?? [], ({ file }) => file)].map(([file, certificates]) => ({
      labels: { service: kind, file },
      expiryMs: Math.min(...certificates.map(({ validToMs }) => validToMs)),
    })),
  );
  if (series.length === 0) return;
  const expiry = new Gauge({
    name: "raft_tls_certificate_expiry_timestamp_seconds",
    help: "The Unix time at which the first certificate in one of the operator's files expires.",
    labelNames: ["service", "file"],
    registers: [builder.registry],
  });
  for (const { labels, expiryMs } of series) expiry.set(labels, expiryMs / 1_000);
}

function addStoreMetrics(
  builder: MetricsBuilder,
  { report, storeRequests = [] }: ParentStatus,
): void {
  const usage = storeUsageOf([report]);
  if (usage !== null) {
    builder.gauge(
      "store_size_bytes",
      "The size of the current keys, values and leases.",
      usage.dataBytes,
    );
    builder.gauge(
      "store_quota_bytes",
      "The size beyond which the store does not grow.",
      usage.quotaBytes,
    );
    builder.gauge(
      "store_full",
      "1 if the largest valid write no longer fits into the store, otherwise 0.",
      Number(usage.isRefusingWrites),
    );
    builder.gauge("store_keys", "The number of keys in the store.", usage.keys);
    builder.gauge("store_leases", "The number of leases in the store.", usage.leases);
    builder.gauge("store_watches", "The number of watches that this node serves.", usage.watches);
  }
  if (storeRequests.length === 0) return;
  const requests = new Counter({
    name: "raft_store_requests_total",
    help: "The number of requests to the store that this node has completed.",
    labelNames: ["api", "method", "result"],
    registers: [builder.registry],
  });
  for (const { api, method, results } of storeRequests)
    for (const { result, count } of results) requests.inc({ api, method, result }, count);
  builder.histogram(
    "store_request_duration_seconds",
    "The time that this node takes to complete a request to the store.",
    storeRequests.map(({ api, method, latency }) => [{ api, method }, latency]),
  );
}

function addErrorMetrics(builder: MetricsBuilder, metrics: NodeMetrics): void {
  builder.counter(
    "appends_rejected_total",
    "The number of append requests from clients that this node has rejected.",
    {
      reason: Object.entries(REJECTION_LABELS).flatMap(([code, label]) =>
        label === null
          ? []
          : [[label, metrics.rejectedAppends[code as RejectionCode] ?? 0] as const],
      ),
    },
  );
  builder.counter(
    "datagrams_dropped_total",
    "The number of UDP datagrams that this node has received and discarded.",
    { reason: droppedDatagrams(metrics) },
  );
  const corruption = (field: "found" | "repaired" | "unrepaired"): Samples => ({
    kind: Object.entries(metrics.corruption).map(([kind, counts]) => [kind, counts[field]]),
  });
  builder.counter(
    "corruptions_found_total",
    "The number of corrupt parts of the log that this node has found on its disk.",
    corruption("found"),
  );
  builder.counter(
    "corruptions_repaired_total",
    "The number of corrupt parts of the log that this node has repaired.",
    corruption("repaired"),
  );
  builder.gauge(
    "corruptions_unrepaired",
    "The number of parts of this node's log that are known to be corrupt now.",
    corruption("unrepaired"),
  );
}

function droppedDatagrams({ dropped, queueDrops }: NodeMetrics): readonly Sample[] {
  const labels = Object.keys(DROP_LABELS);
  const labelOf = (reason: string): string =>
    labels.find((label) => DROP_LABELS[label]!.includes(reason)) ?? "malformed";
  const counted = Object.entries(dropped).filter(([reason]) => !UNCOUNTED_DROPS.includes(reason));
  return [
    ...["malformed", ...labels].map((label): Sample => [label, 0]),
    ...counted.map(([reason, count]): Sample => [labelOf(reason), count]),
    ["overload", queueDrops],
  ];
}

type Sample = readonly [labelValue: string, value: number];
/**
 * The value of a metric, which is either one number or a list of samples keyed by the name of their
 * label. Samples with the same label value are added up.
 */
type Samples = number | Readonly<Record<string, readonly Sample[]>>;

/** Builds the registry for one scrape. It adds the prefix `raft_` to every name. */
class MetricsBuilder {
  readonly registry = new Registry();

  gauge(name: string, help: string, samples: Samples): void {
    this.#add(Gauge, name, help, samples);
  }

  counter(name: string, help: string, samples: Samples): void {
    this.#add(Counter, name, help, samples);
  }

  histogram(name: string, help: string, values: Histogram | readonly HistogramSeries[]): void {
    const series = "counts" in values ? [[{}, values] as const] : values;
    this.registry.registerMetric(new RecordedHistogram(`raft_${name}`, help, series));
  }

  #add(Type: typeof Gauge | typeof Counter, name: string, help: string, samples: Samples): void {
    const labeled = typeof samples === "number" ? {} : samples;
    const labelNames = Object.keys(labeled);
    const metric = new Type({ name: `raft_${name}`, help, labelNames, registers: [this.registry] });
    if (typeof samples === "number") metric.inc(samples);
    for (const [label, values] of Object.entries(labeled))
      for (const [labelValue, value] of values) metric.inc({ [label]: labelValue }, value);
  }
}
