/** Formats the state of the node that started this gateway for GET /status and GET /metrics. */

import { Counter, Gauge, Histogram as PrometheusHistogram, Registry } from "prom-client";
import type { Histogram } from "../base/histogram.ts";
import { addressText } from "../base/hosts.ts";
import type { NodeMeasures } from "../node/types.ts";
import type { NodeReport } from "../transport/requests.ts";

/** The state of a node at one moment. It travels as JSON, so its histograms have no methods. */
export interface NodeSnapshot {
  readonly report: NodeReport;
  readonly measures: NodeMeasures;
}

const STATE = {
  leader: "Leader",
  follower: "Follower",
  candidate: "Candidate",
  "pre-candidate": "Candidate",
} as const;

/** `id`, `state`, `term` and `voted_for` are named as in the older HTTP version of this program. */
export function nodeJson({ report, measures }: NodeSnapshot): Record<string, unknown> {
  return {
    id: report.id,
    state: report.state === "member" ? STATE[report.role] : "Follower",
    term: report.term,
    voted_for: report.votedFor,
    leader: report.leader,
    commit_index: report.commitIndex,
    last_index: report.lastIndex,
    // How near this follower came to an election in its leader's term.
    longest_silence_ms: Math.round(measures.longestSilenceMs),
    // How long this node kept the others waiting.
    longest_pause_ms: Math.round(report.longestPauseMs),
    cluster: report.cluster,
    address: addressText(report.address),
    version: report.version,
  };
}

/** Followers hear each other every 8 s, and who has stopped says so. */
const REACHABLE_MS = 10_000;

/** Without a node only what this program is. */
export function metricsOf(node: NodeSnapshot | null, version: string): Registry {
  const registry = new Registry();
  const registers = [registry];
  const gauge = (name: string, help: string, value: number): void =>
    new Gauge({ name: `raft_${name}`, help, registers }).set(value);
  const labelNames = ["version"] as const;
  new Gauge({ name: "raft_build_info", help: "Which raft this is", registers, labelNames }).set(
    { version },
    1,
  );
  if (node === null) return registry;
  const { report } = node;
  const { leaderChanges, syncs, appends } = node.measures;
  const { voters, reachable } = votersOf(report);
  gauge("term", "Term of leadership", report.term);
  gauge("is_leader", "1 while this node leads", report.role === "leader" ? 1 : 0);
  gauge(
    "commit_index",
    "Last entry that is committed as far as this node knows",
    report.commitIndex,
  );
  gauge("voters", "Members that vote", voters);
  gauge("voters_reachable", "Of them, this node and those that it hears", reachable);
  gauge("log_bytes", "What the log takes of this disk", report.disk.logBytes);
  gauge("disk_free_bytes", "What is free on this disk", report.disk.freeBytes);
  new Counter({
    name: "raft_leader_changes_total",
    help: "Leaders since this node started",
    registers,
  }).inc(leaderChanges);
  registry.registerMetric(
    new Counted("raft_fsync_duration_seconds", "Syncs of the log to this disk", syncs),
  );
  registry.registerMetric(
    new Counted(
      "raft_append_duration_seconds",
      "From a request's arrival at this leader to the disks of a majority",
      appends,
    ),
  );
  return registry;
}

/** What the node has counted by itself. */
class Counted extends PrometheusHistogram {
  readonly #about: { readonly name: string; readonly help: string };
  readonly #counted: Histogram;

  constructor(name: string, help: string, counted: Histogram) {
    super({ name, help, registers: [] });
    this.#about = { name, help };
    this.#counted = counted;
  }

  /** What `get` and the registry ask for. Each class counts those below it, too. */
  getForPromString(): Record<string, unknown> {
    const { bounds, counts, sum } = this.#counted;
    const valueOf = (suffix: string, value: number, labels = {}): Record<string, unknown> => ({
      metricName: `${this.#about.name}_${suffix}`,
      labels,
      value,
    });
    let count = 0;
    const buckets = counts.map((inClass, at) => {
      const bound = bounds[at];
      count += inClass;
      return valueOf("bucket", count, { le: bound === undefined ? "+Inf" : bound / 1_000 });
    });
    const values = [...buckets, valueOf("sum", sum / 1_000), valueOf("count", count)];
    return { ...this.#about, type: "histogram", values };
  }
}

function votersOf({ id, configuration, peers }: NodeReport): {
  readonly voters: number;
  readonly reachable: number;
} {
  const ids = (configuration?.members ?? []).flatMap((each) =>
    each.role === "voter" ? each.id : [],
  );
  const isHeard = (other: number): boolean =>
    other === id ||
    peers.some(
      (peer) =>
        peer.id === other &&
        peer.member &&
        !peer.stopped &&
        (peer.lastContactMs ?? Infinity) < REACHABLE_MS,
    );
  return { voters: ids.length, reachable: ids.filter(isHeard).length };
}
