/**
 * Polls a running cluster and holds what the page shows. Pages read only this copy, so the load on
 * the cluster does not depend on their number.
 *
 * The status, the locks, the labels and each node's events have separate loops, so that a request
 * that waits for a dead node or a missing leader delays nothing else.
 */

import type { ClusterId, LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { ignoreRaftError, isClusterReplaced, RaftError } from "../client/errors.ts";
import { clusterStoreUsage, listServices } from "../client/status/services.ts";
import type { ClusterStatus, NodeStatus } from "../client/types.ts";
import { type Clock, sleep } from "../base/os/clock.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { ObserverEvent } from "../formats/trace/events.ts";
import type {
  ClusterUpdate,
  EntriesRequest,
  EntriesResponse,
  Health,
  LockRow,
} from "./portable/api.ts";
import { EventHistory } from "./portable/event-history.ts";
import { NodeTracker } from "./node-tracker.ts";
import { ChartData } from "./chart-data.ts";
import { LogLabels, type LogReport } from "./log-labels.ts";

const TRACE_INTERVAL_MS = 200;
/** The trace interval for a node that is being stopped, whose last events would be lost. */
const STOPPING_TRACE_INTERVAL_MS = 2;
/** The time for which that interval applies after a stop request. A transfer takes about 20 ms. */
const STOPPING_TRACE_DURATION_MS = 500;
const TRACE_TIMEOUT_MS = 1_000;
/** The number of trace responses in a row after which the collector pauses, however many remain. */
const MAX_TRACE_BURST = 50;
const STATUS_INTERVAL_MS = 1_000;
/** The shortest time between two status calls, however often the nodes change. */
const MIN_STATUS_INTERVAL_MS = 100;
/** The timeout of a status call. It is the default of `raft status`, so that both agree. */
const STATUS_TIMEOUT_MS = 2_000;
const LOCKS_INTERVAL_MS = 2_000;
/** The additional pause for each lock, because only the quota limits their number. */
const PAUSE_PER_LOCK_MS = 2;
/** The number of locks that the page lists. */
const MAX_LOCK_ROWS = 100;

/**
 * A function that returns the verdict of `raft status` on a status, or on the error of a failed
 * status call. The command line provides it.
 */
export type HealthFormatter = (status: ClusterStatus | RaftError) => Promise<Health>;

/** The client operations that the collector uses. None of them changes the cluster. */
type CollectorClient = Pick<RaftClient, "status" | "locks" | "trace" | "pages" | "clusterId">;

/** A node and the state of the loop that polls its events. */
interface PolledNode {
  readonly tracker: NodeTracker;
  /** False if the latest status has no row for the node, for example after its removal. */
  isListed: boolean;
  /** The pending trace requests, which every caller shares so that only one is in flight. */
  draining: Promise<void> | null;
  /** The end of the time in which the node is polled at `STOPPING_TRACE_INTERVAL_MS`. */
  stoppingUntilMs: MonotonicMs;
  /** Ends the loop's current pause. */
  pause: AbortController;
}

/** Collects the state and the events of one cluster, from the call of `start` until `close`. */
export class Collector {
  readonly #cluster: string;
  readonly #client: CollectorClient;
  readonly #formatHealth: HealthFormatter;
  readonly #clock: Clock;
  readonly #history = new EventHistory();
  readonly #charts = new ChartData();
  readonly #logLabels: LogLabels;
  readonly #nodes = new Map<NodeId, PolledNode>();
  readonly #closing = new AbortController();
  /** The latest verdict. Null before `start`, and pending until the first status call has ended. */
  #health: Promise<Health> | null = null;
  #status: ClusterStatus | null = null;
  /** The cluster whose events the history has. Null until a member has sent a status report. */
  #clusterId: ClusterId | null = null;
  /** The start of the latest leader's log. It reveals a trim of entries that have a label. */
  #leaderFirstIndex: LogIndex = 1;
  #statusPause = new AbortController();
  #locks: readonly LockRow[] | null = null;
  readonly #failed = Promise.withResolvers<never>();
  /** A promise that rejects if a loop ends because of a bug. It never resolves. */
  readonly failed: Promise<never> = this.#failed.promise;
  readonly #replaced = Promise.withResolvers<void>();
  /**
   * A promise that resolves if the cluster no longer responds, and other nodes respond under its
   * name. They may not have bootstrapped yet. The collector never shows such nodes.
   */
  readonly replaced: Promise<void> = this.#replaced.promise;

  constructor(
    cluster: string,
    client: CollectorClient,
    formatHealth: HealthFormatter,
    clock: Clock,
  ) {
    this.#cluster = cluster;
    this.#client = client;
    this.#formatHealth = formatHealth;
    this.#clock = clock;
    this.#logLabels = new LogLabels(client, clock);
  }

  /** The result of the latest status call. Null unless a node of this cluster responded to it. */
  get status(): ClusterStatus | null {
    return this.#status;
  }

  /** Starts polling, unless it has already started. Resolves to the latest verdict. */
  start(): Promise<Health> {
    if (this.#health !== null) return this.#health;
    this.#health = this.#fetchStatus();
    this.#health
      .then(() => Promise.all([this.#pollStatus(), this.#pollLocks(), this.#pollLabels()]))
      .catch(this.#failed.reject);
    return this.#health;
  }

  /** Stops polling. The caller closes the client, which ends the pending requests. */
  close(): void {
    this.#closing.abort();
    this.#statusPause.abort();
    for (const { pause } of this.#nodes.values()) pause.abort();
  }

  /** Returns the current view with the events since `cursor`. Starts polling if necessary. */
  async update(cursor: number): Promise<ClusterUpdate> {
    const health = await this.start();
    const nowMs = this.#clock.monotonicMs();
    const trackers = this.#listedTrackers;
    const labels = [...this.#logLabels.labels, ...trackers.flatMap(({ log }) => log?.tail ?? [])];
    const reports = this.#status?.reports ?? [];
    return {
      cluster: this.#cluster,
      nowMs,
      nodes: trackers.map((tracker) => tracker.view(nowMs)).sort((a, b) => a.id - b.id),
      health,
      samples: this.#charts.samples,
      locks: this.#hasLeader ? this.#locks : null,
      services: listServices(reports).map(({ node, kind, state }) => ({ node, kind, state })),
      store: clusterStoreUsage(reports),
      labels: [...new Map(labels.map((label) => [`${label.index} ${label.term}`, label])).values()],
      firstIndex: Math.max(this.#leaderFirstIndex, this.#logLabels.firstIndex),
      isSampling: trackers.some((tracker) => tracker.isSampling(nowMs)),
      ...this.#history.read(cursor),
    };
  }

  /** Reads the labels of committed entries from a node's log. A failure is a result. */
  async readEntries({ from, to }: EntriesRequest): Promise<EntriesResponse> {
    const log = this.#newestLog;
    if (log === undefined) return { outcome: "failed", message: "No node reports its log." };
    const labels = await this.#logLabels.readRange(log, from, to).catch(asResult);
    return labels instanceof RaftError
      ? { outcome: "failed", message: labels.message }
      : { labels };
  }

  /** Adds an event about an action of the page. */
  record(event: ObserverEvent): void {
    this.#history.add(event);
  }

  /** Fetches the status as soon as possible, because the cluster has changed. */
  refresh(): void {
    this.#statusPause.abort();
  }

  /**
   * Runs `stop`, which asks node `id` to exit. Fetches the node's events before and during the
   * request, because they exist only in its memory.
   */
  async observeStop(id: NodeId, kill: boolean, stop: () => Promise<void>): Promise<void> {
    const node = this.#nodes.get(id);
    if (node === undefined) return stop();
    // A request that is already in flight may have been answered before the latest events.
    await node.draining;
    await this.#drain(node);
    const bootId = node.tracker.position?.bootId;
    const sentMs = this.#clock.monotonicMs();
    node.stoppingUntilMs = sentMs + STOPPING_TRACE_DURATION_MS;
    node.pause.abort();
    await stop();
    if (bootId !== undefined) node.tracker.handleStopAccepted(bootId, kill, sentMs);
  }

  get #isOpen(): boolean {
    return !this.#closing.signal.aborted;
  }

  get #listedTrackers(): NodeTracker[] {
    return [...this.#nodes.values()].flatMap((node) => (node.isListed ? node.tracker : []));
  }

  /** The log of the running node that has the highest commit index. */
  get #newestLog(): LogReport | undefined {
    const logs = this.#listedTrackers.flatMap(({ log, isTraceable }) => (isTraceable && log) || []);
    return logs.sort((a, b) => b.state.commitIndex - a.state.commitIndex)[0];
  }

  get #hasLeader(): boolean {
    return (this.#status?.leader ?? null) !== null;
  }

  async #pollStatus(): Promise<void> {
    for (let startedMs = this.#clock.monotonicMs(); this.#isOpen;) {
      const remainingMs = (intervalMs: number) =>
        startedMs + intervalMs - this.#clock.monotonicMs();
      await sleep(this.#clock, remainingMs(STATUS_INTERVAL_MS), this.#statusPause.signal);
      await sleep(this.#clock, remainingMs(MIN_STATUS_INTERVAL_MS), this.#closing.signal);
      if (!this.#isOpen) return;
      this.#statusPause = new AbortController();
      startedMs = this.#clock.monotonicMs();
      this.#health = Promise.resolve(await this.#fetchStatus());
    }
  }

  async #fetchStatus(): Promise<Health> {
    const startedMs = this.#clock.monotonicMs();
    const result = await this.#client.status({ timeoutMs: STATUS_TIMEOUT_MS }).catch(asResult);
    const nowMs = this.#clock.monotonicMs();
    const isForeign = !(result instanceof RaftError) && this.#isForeign(result);
    const status = result instanceof RaftError || isForeign ? null : result;
    this.#status = status;
    this.#charts.handleReports(status?.reports ?? [], startedMs);
    // A follower that is catching up can lack entries that have not been trimmed.
    const leader = status?.reports.find(
      ({ id, role }) => id === status.leader && role === "leader",
    );
    if (leader !== undefined) this.#leaderFirstIndex = leader.firstRetainedIndex;
    if (status !== null) this.#updateNodeList(status);
    for (const [id, { tracker, pause }] of this.#nodes) {
      const wasTraceable = tracker.isTraceable;
      // If a member and a non-member have the same ID, the member comes first.
      const row = status?.nodes.find((candidate) => candidate.id === id) ?? null;
      tracker.handleStatus(row, reportOf(row, status?.reports ?? []), startedMs, nowMs);
      if (tracker.isTraceable && !wasTraceable) pause.abort();
    }
    // A wiped node may only have been quicker to respond than the members.
    const isGone = [...this.#nodes.values()].every(({ tracker }) => tracker.view(nowMs).down);
    if (isClusterReplaced(result) || (isForeign && isGone)) this.#replaced.resolve();
    return this.#formatHealth(result);
  }

  /**
   * Reports whether a status is not that of the first cluster that has responded. The client does
   * not reject all of those, because it accepts nodes without a cluster ID, and binds to a cluster
   * only once that has a leader.
   */
  #isForeign({ reports }: ClusterStatus): boolean {
    const boundId = this.#client.clusterId;
    const ownId = (this.#clusterId ??=
      boundId ?? reports.find(({ state }) => state === "member")?.clusterId ?? null);
    if (ownId === null) return false;
    return (boundId ?? ownId) !== ownId || !reports.some(({ clusterId }) => clusterId === ownId);
  }

  /**
   * Starts polling the nodes that are new in the status, and hides those that have left it. Their
   * trackers remain, so that a node that returns does not deliver its events a second time.
   */
  #updateNodeList({ nodes: rows }: ClusterStatus): void {
    for (const [id, node] of this.#nodes) node.isListed = rows.some((row) => row.id === id);
    for (const { id } of rows) {
      if (this.#nodes.has(id)) continue;
      const tracker = new NodeTracker(id, (event) => this.#history.add(event));
      const pause = new AbortController();
      const node = { tracker, isListed: true, draining: null, stoppingUntilMs: 0, pause };
      this.#nodes.set(id, node);
      this.#pollTrace(node).catch(this.#failed.reject);
    }
  }

  async #pollTrace(node: PolledNode): Promise<void> {
    while (this.#isOpen) {
      const isStopping = this.#clock.monotonicMs() < node.stoppingUntilMs;
      const intervalMs = isStopping ? STOPPING_TRACE_INTERVAL_MS : TRACE_INTERVAL_MS;
      await sleep(this.#clock, intervalMs, node.pause.signal);
      node.pause = new AbortController();
      await this.#drain(node);
    }
  }

  /** Fetches the node's new events, or waits for the fetch that is in progress. */
  #drain(node: PolledNode): Promise<void> {
    return (node.draining ??= this.#fetchEvents(node.tracker).finally(() => {
      node.draining = null;
    }));
  }

  async #fetchEvents(tracker: NodeTracker): Promise<void> {
    for (let count = 0; count < MAX_TRACE_BURST; count++) {
      const { position } = tracker;
      if (position === null || !tracker.isTraceable || !this.#isOpen) return;
      const sentMs = this.#clock.monotonicMs();
      const report = await this.#client
        .trace(tracker.id, { ...position, timeoutMs: TRACE_TIMEOUT_MS })
        .catch(asResult);
      if (report instanceof RaftError) return tracker.handleTraceError(report);
      // Only a status report tells a restarted member from a wiped node with the same ID.
      if (report.bootId !== position.bootId) return this.refresh();
      if (tracker.handleTrace(report, sentMs, this.#clock.monotonicMs())) this.refresh();
      if (!report.hasMore) return;
    }
  }

  /** Completes the labels of the newest entries. */
  async #pollLabels(): Promise<void> {
    while (this.#isOpen) {
      const trackers = this.#listedTrackers;
      const newest = this.#newestLog;
      const isBusy = trackers.some((tracker) => tracker.isSampling(this.#clock.monotonicMs()));
      if (newest !== undefined) await this.#logLabels.handleReport(newest, isBusy);
      await sleep(this.#clock, TRACE_INTERVAL_MS, this.#closing.signal);
    }
  }

  async #pollLocks(): Promise<void> {
    while (this.#isOpen) {
      if (!this.#hasLeader) {
        await sleep(this.#clock, MIN_STATUS_INTERVAL_MS, this.#closing.signal);
        continue;
      }
      const locks = await this.#client.locks().catch(ignoreRaftError);
      const rows = locks?.slice(0, MAX_LOCK_ROWS);
      this.#locks =
        rows?.map(({ name, holder, token, waiting }) => ({ name, holder, token, waiting })) ?? null;
      // If the leader was lost during the call, read the locks as soon as there is a new one.
      if (!this.#hasLeader) continue;
      const pauseMs = LOCKS_INTERVAL_MS + (locks?.length ?? 0) * PAUSE_PER_LOCK_MS;
      await sleep(this.#clock, pauseMs, this.#closing.signal);
    }
  }
}

/** Returns a `RaftError` as a value, and throws any other error. */
function asResult(error: unknown): RaftError {
  if (error instanceof RaftError) return error;
  throw error;
}

/** Returns the report from which a row was built, or null if the row's node sent none. */
function reportOf(row: NodeStatus | null, reports: readonly NodeReport[]): NodeReport | null {
  return reports.find(({ id, uptimeMs }) => id === row?.id && uptimeMs === row.uptimeMs) ?? null;
}
