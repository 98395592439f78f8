/**
 * Tracks the corrupt entries in the local log, from their detection to their repair.
 *
 * A node with corrupt entries may have lost entries that it has acknowledged, so it could help to
 * elect a leader that lacks committed entries. This file tells the Raft core when such corruption
 * is found and when it is repaired. The log detects the corruption, and repair.ts requests
 * intact records from the other members.
 */

import type { LogIndex, MonotonicMs, Term } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import type { Frame } from "../../formats/frames.ts";
import type { Core } from "../../raft/core.ts";
import { votersOf } from "../../raft/membership.ts";
import { countEntriesBetween } from "../../formats/successor.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { OpenedStorage } from "../../storage/open.ts";
import type { Endpoint } from "../../network/transport/endpoint.ts";
import type { Connection } from "../../network/transport/types.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { Peers } from "../peers.ts";
import type { NodeMetrics } from "../types.ts";
import { STUCK_ELECTION_TIMEOUTS } from "./leadership-transfer.ts";
import { PeerRepair } from "./repair.ts";

/** The dependencies of `CorruptionTracker`. */
export interface CorruptionTrackerDependencies {
  readonly core: Core;
  readonly storage: Pick<OpenedStorage, "log" | "hardState" | "minCommitIndexToVote">;
  readonly peers: Pick<Peers, "connectionTo">;
  readonly endpoint: Pick<Endpoint, "send" | "isReceiving">;
  readonly directory: Pick<DataDirectory, "identity">;
}

/** Reports corruption of the local log to the Raft core, drives the repair, and counts both. */
export class CorruptionTracker {
  readonly #deps: CorruptionTrackerDependencies;
  readonly #log: DiskLog;
  readonly #repair: PeerRepair;
  /**
   * The corruption that was last reported to the Raft core. "membership unknown" means that the
   * corrupt entries may contain a membership change.
   */
  #reported: "none" | "membership known" | "membership unknown";
  /** The term in which the reported corruption was found. No lost entry has a later term. */
  #corruptionTerm: Term;
  /**
   * The time since which this node has been a leader with corrupt entries that are not committed.
   * Infinity if the node is not in that situation.
   */
  #blockedSinceMs: MonotonicMs = Infinity;
  /** Whether the log lacked entries at its end when the node started. */
  readonly #wasShort: boolean;
  #repairedEntries = 0;
  #repairedRanges = 0;
  /**
   * The last index of each corrupt range that has been found and not repaired. The first index
   * would not identify a range, because it advances during the repair.
   */
  readonly #corruptRangeEnds = new Set<LogIndex>();

  constructor(deps: CorruptionTrackerDependencies) {
    const { log, hardState, minCommitIndexToVote } = deps.storage;
    this.#deps = deps;
    this.#log = log;
    this.#repair = new PeerRepair(log, deps.endpoint);
    const corruption = log.isStateKnown ? "membership known" : "membership unknown";
    this.#reported = minCommitIndexToVote === 0 ? "none" : corruption;
    this.#corruptionTerm = hardState.term;
    this.#wasShort = log.lastIndex < minCommitIndexToVote;
  }

  /**
   * Reports new or repaired corruption to the Raft core, and sends a repair request if one is due.
   * Call this method in every iteration of the event loop.
   */
  tick(nowMs: MonotonicMs): void {
    const { core } = this.#deps;
    const log = this.#log;
    for (const { to } of log.repair.corruptRanges) this.#corruptRangeEnds.add(to);
    if (!log.isStateKnown && this.#reported !== "membership unknown") {
      this.#reported = "membership unknown";
      this.#corruptionTerm = core.term;
      core.reportLogCorrupt(true);
    }
    // A leader with corrupt uncommitted entries must step down, because no other member may have
    // those entries and its heartbeats prevent an election. The leader waits first, because after a
    // restart all entries look uncommitted until its no-op entry reaches a quorum.
    const isBlocked =
      core.role === "leader" && (log.repair.corruptRanges.at(-1)?.to ?? 0) > core.commitIndex;
    this.#blockedSinceMs = isBlocked ? Math.min(this.#blockedSinceMs, nowMs) : Infinity;
    if (nowMs - this.#blockedSinceMs >= STUCK_ELECTION_TIMEOUTS * core.timings.electionMaxMs) {
      this.#reported = "membership known";
      this.#corruptionTerm = core.term;
      core.reportLogCorrupt(false);
    }
    if (this.#reported !== "none") this.#maybeReportRepaired();
    if (this.#reported === "membership known") this.#maybeClearCorruptionMarker();
    this.#maybeRequestRepair(nowMs);
  }

  /** Returns the time at which the next repair request is due, or Infinity if the log is intact. */
  nextDeadlineMs(): MonotonicMs {
    return this.#repair.nextDeadlineMs();
  }

  /** Sends another member the records that it needs for a repair, if the local log has them. */
  handleRepairRequest(from: Connection, frame: Extract<Frame, { type: "repairRequest" }>): void {
    const response = this.#repair.handleRequest(frame);
    if (response !== null) this.#deps.endpoint.send(from, response);
  }

  /** Repairs the local log with records from another member, and counts the repaired entries. */
  handleRepairResponse(frame: Extract<Frame, { type: "repairResponse" }>): void {
    this.#repair.handleResponse(frame, (from, to) => {
      this.#repairedEntries += this.#countEntries(from, to);
      this.#repairedRanges += 1;
      this.#corruptRangeEnds.delete(to);
    });
  }

  /** The diagnostics that tell the operator about corrupt or repaired entries and headers. */
  get diagnostics(): readonly Diagnostic[] {
    const { core } = this.#deps;
    const diagnostics: Diagnostic[] = [];
    const repaired = this.#repairedEntries;
    const remaining = this.#log.repair.corruptRanges.reduce(
      (sum, { from, to }) => sum + this.#countEntries(from, to),
      0,
    );
    const isOnlyVoter = remaining > 0 && votersOf(core.configuration).length === 1;
    // Suggest a trim past the corruption only on the leader, because only a leader can trim.
    const intactFrom = isOnlyVoter && core.role === "leader" ? this.#log.repair.intactFrom : null;
    if (repaired + remaining > 0)
      diagnostics.push({ type: "corrupt entries", repaired, remaining, intactFrom });
    const headers = this.#log.headerScrubber.repaired;
    if (headers > 0) diagnostics.push({ type: "headers repaired", count: headers });
    return diagnostics;
  }

  /** The numbers of corrupt ranges and segment headers found and repaired since startup. */
  get metrics(): NodeMetrics["corruption"] {
    const headers = this.#log.headerScrubber;
    // The lost end of a log counts as one range.
    const lostEnds = Number(this.#wasShort);
    const missingEnds = this.#log.lastIndex < this.#log.lostUpTo ? lostEnds : 0;
    return {
      entries: {
        found: this.#repairedRanges + this.#corruptRangeEnds.size + lostEnds,
        repaired: this.#repairedRanges + lostEnds - missingEnds,
        unrepaired: this.#log.repair.corruptRanges.length + missingEnds,
      },
      header: {
        found: headers.repaired + headers.unrepairable,
        repaired: headers.repaired,
        unrepaired: headers.corrupt.length,
      },
    };
  }

  /**
   * Tells the Raft core if the membership is known again, or if the log is complete again. The log
   * is complete if it has no corrupt range and is as long as it was when the corruption was found.
   */
  #maybeReportRepaired(): void {
    const { repair, isStateKnown, lastIndex, lostUpTo, state } = this.#log;
    const isComplete = repair.corruptRanges.length === 0 && lastIndex >= lostUpTo;
    if (!isStateKnown || (this.#reported === "membership known" && !isComplete)) return;
    this.#reported = isComplete ? "none" : "membership known";
    this.#deps.core.reportLogRepaired(state.termRuns, state.configurations, isComplete);
  }

  /**
   * Lets this node vote again once it has synced a committed entry from a term after the one in
   * which the corruption was found.
   *
   * The leader of that later term had every earlier entry that can ever be committed (§5.4.3), and
   * the local log matches the leader's up to the synced entry. The lost entries that are still
   * missing were therefore never committed, and the log need not regain its former length.
   */
  #maybeClearCorruptionMarker(): void {
    const { core } = this.#deps;
    const log = this.#log;
    const term = core.termAt(Math.min(core.commitIndex, core.durableIndex)) ?? 0;
    if (term <= this.#corruptionTerm || log.isInstalling) return;
    log.clearCorruptionMarker();
    this.#reported = "none";
    core.reportLogRepaired(log.state.termRuns, log.state.configurations, true);
  }

  #maybeRequestRepair(nowMs: MonotonicMs): void {
    if (nowMs < this.#repair.nextDeadlineMs()) return;
    const { core, peers, endpoint } = this.#deps;
    const connections = core.configuration.members.flatMap(
      ({ id, incarnation }) => peers.connectionTo(id, incarnation) ?? [],
    );
    const request = this.#repair.nextRequest(connections, nowMs);
    if (request !== null) endpoint.send(request.connection, request.frame);
  }

  /**
   * Counts the entries in an inclusive range of indexes, without the indexes that a restore or
   * recovery skipped. A range with only skipped indexes counts as 1, for the record that spans it.
   */
  #countEntries(from: LogIndex, to: LogIndex): number {
    const predecessor = this.#deps.directory.identity.bootstrapRecord?.predecessor ?? null;
    return Math.max(1, countEntriesBetween(predecessor, from - 1, to));
  }
}
