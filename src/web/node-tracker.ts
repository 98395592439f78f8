/**
 * Tracks one node ID across restarts: its state, its position in the node's event buffer, and
 * whether it is down. Turns the node's reports into events on the collector's clock. Performs no
 * I/O.
 */

import { capitalize } from "../base/text.ts";
import type { MonotonicMs, NodeId } from "../base/types.ts";
import type { RaftError } from "../client/errors.ts";
import { rejectionOf } from "../client/failures.ts";
import type { NodeStatus } from "../client/types.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { DownCause, NodeState, TraceEvent, TraceReport } from "../formats/trace/events.ts";
import type { LogReport } from "./log-labels.ts";
import type { LiveNode } from "./portable/api.ts";

/**
 * The silence after which a node counts as down, if the cluster's status agrees. It spans several
 * polls, so that one late response does not count.
 */
const DOWN_AFTER_MS = 1_000;
/** The age at which the state from a trace report gives way to the state from a status report. */
const TRACE_STALE_MS = 2_000;
/** The time for which a node counts as sampling after it has reported a skipped event. */
const SAMPLING_NOTICE_MS = 3_000;

/** What a client without administrative permission lacks, by the cluster's authentication. */
const NO_ADMIN_REASONS = {
  key: "A client key cannot transfer leadership or stop a node. To do that, run raft ui with the cluster key.",
  none: "To transfer leadership or stop a node, run raft ui on the machine of a running member, or set up a cluster key.",
};

/** What is known about one process of the node. */
interface TrackedProcess {
  readonly bootId: string;
  /** The time at which this process first responded. */
  readonly firstContactMs: MonotonicMs;
  /** The sequence number of the next event to request. */
  nextSequence: number;
  /** The collector's clock minus the node's clock. Null until the first trace report. */
  offsetMs: number | null;
  /** How the process has agreed to exit at the request of the page, if it has. */
  exitCause: "stopped" | "killed" | null;
}

/** The collector's knowledge about one node. All times are on the collector's monotonic clock. */
export class NodeTracker {
  readonly id: NodeId;
  /** The node's log as of its latest trace report. Null for a non-member, or if that is stale. */
  log: LogReport | null = null;
  readonly #emit: (event: TraceEvent) => void;
  #process: TrackedProcess | null = null;
  #row: NodeStatus | null = null;
  #state: NodeState | null = null;
  #down: DownCause | null = null;
  #auth: NodeReport["auth"] = "none";
  #isAdmin = true;
  /** The reason that the node has given for rejecting the latest trace request, or null. */
  #traceRefusal: string | null = null;
  #lastContactMs: MonotonicMs = -Infinity;
  #lastTraceMs: MonotonicMs = -Infinity;
  #lastEventMs: MonotonicMs = -Infinity;
  #lastSkipMs: MonotonicMs = -Infinity;

  /** @param emit - Receives the node's events, and the observer events about the node, in order. */
  constructor(id: NodeId, emit: (event: TraceEvent) => void) {
    this.id = id;
    this.#emit = emit;
  }

  /** The position of the next event to request. Null if no process has responded yet. */
  get position(): { readonly bootId: string; readonly fromSequence: number } | null {
    const process = this.#process;
    return process && { bootId: process.bootId, fromSequence: process.nextSequence };
  }

  /**
   * Whether a trace request is worth sending. It is not while the node is down, and only a
   * status report can show that this has changed.
   */
  get isTraceable(): boolean {
    return this.#down === null && this.#process !== null;
  }

  /** Reports whether the node has recently been too busy to record every event. */
  isSampling(nowMs: MonotonicMs): boolean {
    return nowMs - this.#lastSkipMs < SAMPLING_NOTICE_MS;
  }

  /**
   * Handles the response to a trace request that was sent at `sentMs`.
   *
   * @returns True if the node's process, role, term or voters have changed.
   */
  handleTrace(report: TraceReport, sentMs: MonotonicMs, nowMs: MonotonicMs): boolean {
    const before = this.#summary();
    const process = this.#handleContact(report.bootId, sentMs, nowMs);
    // An event after the "down" event of a killed process would show that process as running.
    if (process === null || process.exitCause === "killed") return false;
    const offsetMs = updateOffset(process, report.nowMs, sentMs, nowMs);
    const count = report.firstSequence - process.nextSequence;
    if (count > 0) {
      const timeMs = (report.events[0]?.timeMs ?? report.nowMs) + offsetMs;
      this.#record({ type: "overflow", node: this.id, count, timeMs });
    }
    for (const event of report.events) {
      this.#record({ ...event, timeMs: event.timeMs + offsetMs });
      if (event.skipped > 0) this.#lastSkipMs = this.#lastEventMs;
    }
    process.nextSequence = report.firstSequence + report.events.length;
    this.#state = report.state;
    this.#lastTraceMs = nowMs;
    this.#isAdmin = report.isAdmin;
    this.#traceRefusal = null;
    this.log = report.state && { node: this.id, state: report.state, tail: report.tail };
    return this.#summary() !== before;
  }

  /** Handles a trace request that has failed. */
  handleTraceError(error: RaftError): void {
    const { code, summary } = error;
    if (code === "PERMISSION_DENIED") this.#isAdmin = false;
    const isRefusal = code === "PERMISSION_DENIED" || code === "BUSY";
    const reason = (rejectionOf(error)?.text ?? summary).replace("\n", ". ").replace(/\.?$/, ".");
    this.#traceRefusal = isRefusal ? capitalize(reason) : null;
  }

  /**
   * Handles the result of a status call that began at `startedMs`.
   *
   * @param row - The node's row, or null if the call failed.
   * @param report - The node's own report, or null if it sent none.
   */
  handleStatus(
    row: NodeStatus | null,
    report: NodeReport | null,
    startedMs: MonotonicMs,
    nowMs: MonotonicMs,
  ): void {
    this.#row = row ?? this.#row;
    if (report !== null) {
      this.#auth = report.auth;
      const process = this.#handleContact(report.bootId, startedMs, nowMs);
      if (process === null || nowMs - this.#lastTraceMs < TRACE_STALE_MS) return;
      this.#state = stateOf(report);
      this.log = null;
      return;
    }
    const cause = this.#process?.exitCause ?? (row?.stopped === true ? "stopped" : "unreachable");
    const isSilent =
      this.#lastContactMs < startedMs && nowMs - this.#lastContactMs >= DOWN_AFTER_MS;
    if (cause === "unreachable" && !isSilent) return;
    if (this.#process !== null && this.#process.firstContactMs > startedMs) return;
    // The other nodes hear from a node more often than the collector does.
    const peerContactMs = startedMs - (row?.lastContactMs ?? Infinity);
    const contactMs = Math.max(this.#lastContactMs, peerContactMs);
    this.#markDown(cause, Number.isFinite(contactMs) ? contactMs : nowMs);
  }

  /** Notes that the process with this boot ID has accepted a request to stop. */
  handleStopAccepted(bootId: string, kill: boolean, sentMs: MonotonicMs): void {
    if (this.#process?.bootId !== bootId) return;
    this.#process.exitCause = kill ? "killed" : "stopped";
    // A node that stops gracefully still transfers its leadership.
    if (kill) this.#markDown("killed", sentMs);
  }

  /** Returns the node as the live view shows it. */
  view(nowMs: MonotonicMs): LiveNode {
    const noEventsReason = this.#down === null ? this.#noEventsReason(nowMs) : null;
    const host = this.#row?.host ?? null;
    const noAdminReason = this.#isAdmin ? null : NO_ADMIN_REASONS[this.#auth];
    return {
      id: this.id,
      host,
      state: this.#state,
      down: this.#down,
      noEventsReason,
      noAdminReason,
    };
  }

  #noEventsReason(nowMs: MonotonicMs): string | null {
    const process = this.#process;
    if (process === null) return null;
    const silentMs = this.#lastContactMs - Math.max(this.#lastTraceMs, process.firstContactMs);
    return silentMs >= TRACE_STALE_MS && nowMs - this.#lastContactMs < TRACE_STALE_MS
      ? (this.#traceRefusal ??
          `Node ${this.id} is running, but its events do not reach this machine. A firewall may be in the way.`)
      : null;
  }

  /**
   * Notes a response from the process with this boot ID, to a request that was sent at `sentMs`.
   * Returns null if the response is outdated, because a later process has responded since then.
   */
  #handleContact(bootId: string, sentMs: MonotonicMs, nowMs: MonotonicMs): TrackedProcess | null {
    let process = this.#process;
    if (process?.bootId !== bootId) {
      if (process !== null && process.firstContactMs > sentMs) return null;
      if (process !== null) this.#markDown(process.exitCause ?? "unreachable", this.#lastContactMs);
      const known = { nextSequence: 0, offsetMs: null, exitCause: null };
      process = this.#process = { bootId, firstContactMs: nowMs, ...known };
      this.#down = null;
      this.#lastTraceMs = -Infinity;
    } else if (this.#down !== null && process.exitCause === null) {
      this.#down = null;
      // The events that the node recorded in the meantime follow, and must retain their times.
      this.#emit({ type: "up", node: this.id, timeMs: sentMs });
    }
    this.#lastContactMs = Math.max(this.#lastContactMs, sentMs);
    return process;
  }

  #markDown(cause: DownCause, timeMs: MonotonicMs): void {
    if (this.#down === null && this.#process !== null)
      this.#record({ type: "down", node: this.id, cause, timeMs });
    // The evidence for a cause does not expire when the nodes that had it go down too.
    if (this.#down === null || cause !== "unreachable") this.#down = cause;
  }

  /** Emits an event, and delays it if necessary so that the node's times never decrease. */
  #record(event: TraceEvent): void {
    this.#lastEventMs = Math.max(this.#lastEventMs, event.timeMs);
    this.#emit({ ...event, timeMs: this.#lastEventMs });
  }

  #summary(): string {
    const state = this.#state;
    return [this.#process?.bootId, this.#down, state?.role, state?.term, state?.voters].join();
  }
}

/**
 * Returns the offset of a process's clock, given that the node read `nodeMs` between `sentMs` and
 * `receivedMs`. The offset changes only as far as a response proves it wrong, which happens if the
 * first response was slow, if the clocks drift, or if one machine was suspended.
 */
function updateOffset(
  process: TrackedProcess,
  nodeMs: number,
  sentMs: MonotonicMs,
  receivedMs: MonotonicMs,
): number {
  const [lowest, highest] = [sentMs - nodeMs, receivedMs - nodeMs];
  process.offsetMs = Math.min(
    Math.max(process.offsetMs ?? (lowest + highest) / 2, lowest),
    highest,
  );
  return process.offsetMs;
}

/** Returns as much of a node's state as its status report contains. Null for a non-member. */
function stateOf(report: NodeReport): NodeState | null {
  if (report.state !== "member") return null;
  const { role, term, votedFor, leader, lastIndex, lastTerm, commitIndex } = report;
  const members = report.configuration?.members ?? [];
  return {
    ...{ role, term, votedFor, leader, lastIndex, commitIndex },
    voters: members.filter((member) => member.role === "voter").map(({ id }) => id),
    learners: members.filter((member) => member.role !== "voter").map(({ id }) => id),
    termRuns: lastTerm === 0 ? [] : [{ firstIndex: lastIndex, term: lastTerm }],
    durableIndex: lastIndex,
    votes: [],
    matchIndexes: [],
    timer: null,
  };
}
