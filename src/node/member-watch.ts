/**
 * Turns the events of the Raft core, and the reachability of the other members, into node events
 * and diagnostics. This file only reports. It has no influence on the Raft algorithm.
 */

import type { LogIndex, MonotonicMs, NodeId, Term, NodeIdentity } from "../base/types.ts";
import type { Diagnostic } from "../diagnostics/diagnostics.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Core } from "../raft/core.ts";
import { majorityOf, memberOf, votersOf } from "../raft/membership.ts";
import type { CoreEvent } from "../raft/ready.ts";
import type { CoreStatus } from "../raft/status.ts";
import type { Configuration, Member } from "../raft/types.ts";
import type { Bootstrapper } from "./bootstrap/bootstrapper.ts";
import type { DiagnosticTracker } from "./diagnostic-tracker.ts";
import type { Emit } from "./events.ts";
import { KEEP_ALIVE_INTERVAL_MS, type Peers } from "./peers.ts";
import { REPORT_TIMEOUT_MS } from "./disk-space/disk-quorum.ts";

/** The explanation for each replication state in which a follower cannot vote. */
const VOTING_DISABLED_REASONS: {
  readonly [State in CoreStatus["peers"][number]["state"]]?: string;
} = {
  "lost data": "its disk lost entries that it had acknowledged",
  diverged: "its log differs from the leader's log at a committed entry",
};

/**
 * The time without contact after which a newly added member is reported as unreachable. Until the
 * node learns that it has been added, it sends only keep-alives.
 */
const JOIN_TIMEOUT_MS = KEEP_ALIVE_INTERVAL_MS + 2_000;

/** The current status of one other member. */
interface MemberStatus {
  readonly name: PeerName;
  readonly isVoter: boolean;
  /** The time of the last contact, or null if there has been none since this process started. */
  readonly lastContactMs: MonotonicMs | null;
  /** Whether the member has announced its shutdown. */
  readonly stopped: boolean;
  /**
   * The member's matchIndex. Null if this node is not the leader, or if the member has lost data.
   */
  readonly matchIndex: LogIndex | null;
}

function isQuorumLoss({ type }: Diagnostic): boolean {
  return type === "no quorum";
}

/** The dependencies of `MemberWatch`. */
export interface MemberWatchDependencies {
  readonly self: Pick<NodeIdentity, "id">;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly core: Pick<Core, "status" | "timings" | "isLogStateKnown" | "isDiverged">;
  /** Returns the highest index that a leader is known to have committed. */
  readonly leaderCommitIndex: () => LogIndex;
  readonly peers: Pick<Peers, "statusOf" | "nameOf">;
  readonly bootstrapper: Pick<Bootstrapper, "isNonMember">;
  readonly diagnostics: Pick<DiagnosticTracker, "reported">;
  readonly emit: Emit;
}

/** Reports changes of the leader, the membership and the quorum, each of them once. */
export class MemberWatch {
  readonly #deps: MemberWatchDependencies;
  /** The election timeout that was last reported, or the configured one. */
  #reportedTimeoutMs: number;
  readonly #startedMs: MonotonicMs;
  /** The members that this leader has reported as unreachable and that have not caught up again. */
  readonly #unreachable = new Set<NodeId>();
  /**
   * The time until which a new leader waits for responses before it reports unreachable followers.
   */
  #graceUntilMs: MonotonicMs = 0;
  #leader: NodeId | null = null;
  #isReady = false;
  /**
   * The last known role of this node. A promotion to voter is recorded only once it is committed.
   */
  #localRole: Member["role"] | null = null;
  /** Whether the leader has been reported as unreachable and no leader has been reported since. */
  #isLeaderUnreachable = false;
  /** The term of the last leader that was reported. */
  #leaderTerm: Term = 0;
  /** The current period without a leader, if any. */
  #outage: {
    readonly sinceMs: MonotonicMs;
    readonly wasLeader: boolean;
    isReported: boolean;
  } | null;
  /** The index of the last configuration that was reported, or was in the log at the start. */
  #configurationIndex: LogIndex;
  /**
   * The last configuration that this node committed while catching up. A later one may supersede
   * it.
   */
  #replayed: Configuration | null = null;

  constructor(deps: MemberWatchDependencies) {
    this.#deps = deps;
    this.#reportedTimeoutMs = deps.core.status().electionTimeout.configuredMs;
    this.#startedMs = deps.clock.monotonicMs();
    this.#outage = { sinceMs: this.#startedMs, wasLeader: false, isReported: false };
    this.#configurationIndex = deps.core.status().configuration.index;
  }

  /** The silence after which a member counts as unreachable. */
  get #contactTimeoutMs(): number {
    return this.#deps.core.timings.electionMaxMs;
  }

  /** Emits the node events that follow from one event of the Raft core. */
  handleCoreEvent(event: CoreEvent, nowMs: MonotonicMs): void {
    const { self, peers, emit } = this.#deps;
    const status = this.#deps.core.status();
    this.#maybeReportPromotion(status);
    if (status.leader === null)
      this.#outage ??= { sinceMs: nowMs, wasLeader: this.#leader === self.id, isReported: false };
    if (event.type === "transfer") emit({ ...event, term: status.term });
    // If corruption hides the terms of the log, the core may also replace committed entries, with
    // identical ones. That is a repair and not a conflict.
    if (event.type === "truncated" && this.#deps.core.isLogStateKnown) emit(event);
    if (event.type === "configuration") this.#handleConfiguration(event, status);
    if (event.type === "role") {
      if (event.role === "pre-candidate" && this.#leader !== null && !this.#isLeaderUnreachable) {
        const leader = this.#leader;
        const contactMs = peers.statusOf(leader).lastContactMs ?? nowMs;
        this.#isLeaderUnreachable = true;
        const durationSeconds = (nowMs - contactMs) / 1_000;
        emit({
          type: "leader unreachable",
          leader,
          term: this.#leaderTerm,
          durationSeconds,
        });
      }
      if (event.role === "leader") this.#handleElected(event, nowMs);
      if (event.role === "follower" && this.#leader === self.id) {
        emit({ type: "leadership lost", term: this.#leaderTerm, reason: event.reason });
        this.#leader = null;
      }
    }
    if (event.type === "leader" && event.leader !== null && event.leader !== self.id) {
      // Also report an unchanged leader if the last report said that it was unreachable.
      if (
        event.leader !== this.#leader ||
        event.term !== this.#leaderTerm ||
        this.#isLeaderUnreachable
      )
        emit({ type: "leader changed", leader: event.leader, term: event.term, votes: [] });
      this.#handleLeader(event.leader, event.term, nowMs);
    }
  }

  #handleLeader(leader: NodeId, term: Term, nowMs: MonotonicMs): void {
    const { diagnostics, emit } = this.#deps;
    const outage = this.#outage;
    if (outage !== null && (outage.isReported || diagnostics.reported.some(isQuorumLoss)))
      emit({ type: "quorum restored", leader, term, outageMs: nowMs - outage.sinceMs });
    this.#outage = null;
    this.#leader = leader;
    this.#leaderTerm = term;
    this.#isLeaderUnreachable = false;
    this.#maybeReportReady();
  }

  #handleConfiguration(
    { configuration, reason }: Extract<CoreEvent, { type: "configuration" }>,
    { commitIndex }: CoreStatus,
  ): void {
    if (reason === "rolled back")
      this.#configurationIndex = Math.min(this.#configurationIndex, configuration.index);
    // After a restart, the core commits the configurations of the existing log again.
    if (reason !== "committed" || configuration.index <= this.#configurationIndex) return;
    this.#configurationIndex = configuration.index;
    this.#replayed = commitIndex < this.#deps.leaderCommitIndex() ? configuration : null;
    if (this.#replayed === null) this.#deps.emit({ type: "members changed", configuration });
  }

  /**
   * Reports the last configuration that was committed during catch-up, once this node has caught
   * up, unless a later configuration has replaced it.
   */
  #maybeReportReplayed({ commitIndex, configuration }: CoreStatus): void {
    if (this.#replayed === null || commitIndex < this.#deps.leaderCommitIndex()) return;
    if (this.#replayed.index === configuration.index)
      this.#deps.emit({ type: "members changed", configuration });
    this.#replayed = null;
  }

  /**
   * Records whether the loss of the quorum has been reported. A former leader reports the loss
   * immediately. Other nodes wait for the usual reporting delay, because followers rarely contact
   * each other.
   */
  #trackQuorumLoss(causes: readonly Diagnostic[]): void {
    const { diagnostics, emit } = this.#deps;
    const outage = this.#outage;
    if (outage === null || outage.isReported) return;
    const diagnostic = outage.wasLeader ? causes.find(isQuorumLoss) : undefined;
    if (diagnostic !== undefined) emit({ type: "diagnostic", diagnostic, durationSeconds: 0 });
    outage.isReported = diagnostic !== undefined || diagnostics.reported.some(isQuorumLoss);
  }

  /**
   * Checks the reachability of the other members. Call this method periodically.
   *
   * @returns Diagnostics for the members that cannot vote and, if there is no leader, for the
   *   cause.
   */
  check(nowMs: MonotonicMs): readonly Diagnostic[] {
    const { self, peers, bootstrapper } = this.#deps;
    const status = this.#deps.core.status();
    this.#maybeReportPromotion(status);
    this.#maybeReportReplayed(status);
    this.#maybeReportTimeout(status);
    const members = this.#memberStatuses(status, nowMs);
    if (status.role === "leader" && nowMs >= this.#graceUntilMs)
      this.#reportUnreachable(members, status, nowMs);
    const type = "voting disabled";
    const problems = status.peers.flatMap(({ id, state }): Diagnostic[] => {
      const reason = VOTING_DISABLED_REASONS[state];
      if (reason === undefined) return [];
      const [lostData, diverged] = [state === "lost data", state === "diverged"];
      return [{ type, peers: [peers.nameOf(id)], reason, lostData, diverged }];
    });
    const { votingDisabledReason: reason, hasLostData: lostData } = status;
    const diverged = this.#deps.core.isDiverged;
    if (reason !== null)
      problems.push({ type, peers: [peers.nameOf(self.id)], reason, lostData, diverged });
    if (status.leader !== null || bootstrapper.isNonMember) return problems;
    const causes = this.#diagnoseNoLeader(members, status, nowMs);
    this.#trackQuorumLoss(causes);
    return [...problems, ...causes];
  }

  #maybeReportTimeout({ electionTimeout }: CoreStatus): void {
    const previousMs = this.#reportedTimeoutMs;
    if (electionTimeout.currentMs === previousMs) return;
    this.#reportedTimeoutMs = electionTimeout.currentMs;
    this.#deps.emit({ type: "timeout changed", previousMs, ...electionTimeout });
  }

  /** Explains why there is no leader, as far as unreachable voters are the cause. */
  #diagnoseNoLeader(
    members: readonly MemberStatus[],
    { configuration }: CoreStatus,
    nowMs: MonotonicMs,
  ): readonly Diagnostic[] {
    const { self, peers } = this.#deps;
    const voters = votersOf(configuration).length;
    // A non-voter takes no part in elections, so it receives a message from each voter only once a
    // second.
    const isSelfVoter = memberOf(configuration, self.id)?.role === "voter";
    const timeoutMs = Math.max(this.#contactTimeoutMs, isSelfVoter ? 0 : REPORT_TIMEOUT_MS);
    const unreachable = members.filter(({ isVoter, lastContactMs }) => {
      return isVoter && nowMs - (lastContactMs ?? -Infinity) > timeoutMs;
    });
    const ids = unreachable.map(({ name }) => name.id);
    const quorum = majorityOf(voters);
    if (voters - ids.length < quorum)
      return [{ type: "no quorum", peers: unreachable.map(({ name }) => name), quorum, voters }];
    // A quorum is reachable, so one of the unreachable voters may be the leader of the others.
    const localHost = peers.nameOf(self.id).address?.host ?? "HOST";
    return ids.length === 0 ? [] : [{ type: "undiscovered", ids, localHost }];
  }

  #handleElected({ term, votes }: Extract<CoreEvent, { type: "role" }>, nowMs: MonotonicMs): void {
    const { self, emit } = this.#deps;
    // A new leader reports unreachable members again, even if it reported them in an earlier term.
    this.#unreachable.clear();
    this.#graceUntilMs = nowMs + this.#contactTimeoutMs;
    emit({ type: "leader changed", leader: self.id, term, votes });
    this.#handleLeader(self.id, term, nowMs);
  }

  /**
   * Reports that this node has become a voter, once the configuration that promotes it is
   * committed.
   */
  #maybeReportPromotion({ configuration, commitIndex }: CoreStatus): void {
    const { self, emit } = this.#deps;
    const role = memberOf(configuration, self.id)?.role ?? null;
    const isPromoted = this.#localRole !== null && this.#localRole !== "voter" && role === "voter";
    if (isPromoted && commitIndex < configuration.index) return;
    this.#localRole = role;
    if (isPromoted) emit({ type: "role changed", role });
  }

  #maybeReportReady(): void {
    if (!this.#isReady) this.#deps.emit({ type: "ready" });
    this.#isReady = true;
  }

  /**
   * Reports members that have become unreachable or have recovered. Only the leader calls this
   * method, so that the cluster logs each change once.
   */
  #reportUnreachable(
    members: readonly MemberStatus[],
    { configuration, commitIndex }: CoreStatus,
    nowMs: MonotonicMs,
  ): void {
    const { emit } = this.#deps;
    const isUnreachable = ({
      isVoter,
      matchIndex,
      stopped,
      lastContactMs,
    }: MemberStatus): boolean => {
      const timeoutMs = !isVoter && matchIndex === 0 ? JOIN_TIMEOUT_MS : this.#contactTimeoutMs;
      return stopped || nowMs - (lastContactMs ?? -Infinity) > timeoutMs;
    };
    const voters = votersOf(configuration).length;
    const reachableVoters =
      voters - members.filter((peer) => peer.isVoter && isUnreachable(peer)).length;
    for (const member of members) {
      const { name: peer, matchIndex } = member;
      const wasUnreachable = this.#unreachable.has(peer.id);
      if (isUnreachable(member)) {
        const diagnostic = this.#unreachableDiagnostic(member, nowMs, {
          reachable: reachableVoters,
          total: voters,
        });
        // Without a quorum, this leader is about to step down, and then explains the outage.
        const isBrief = reachableVoters < majorityOf(voters) && !member.stopped;
        if (!wasUnreachable) emit({ type: "diagnostic", diagnostic, durationSeconds: 0, isBrief });
        this.#unreachable.add(peer.id);
      } else if (wasUnreachable && (matchIndex ?? 0) >= commitIndex) {
        emit({ type: "peer recovered", peer, reachableVoters, voters });
        this.#unreachable.delete(peer.id);
      }
    }
  }

  #unreachableDiagnostic(
    { name: peer, lastContactMs, stopped }: MemberStatus,
    nowMs: MonotonicMs,
    voterCounts: Extract<Diagnostic, { type: "unreachable" }>["voterCounts"],
  ): Diagnostic {
    const unresponsiveMs = lastContactMs === null ? 0 : nowMs - lastContactMs;
    const sinceMs = lastContactMs === null ? null : this.#deps.clock.wallMs() - unresponsiveMs;
    return {
      type: "unreachable",
      peers: [peer],
      sinceMs,
      unresponsiveMs,
      stopped,
      suspended: null,
      voterCounts,
    };
  }

  #memberStatuses(
    { configuration, peers: followers }: CoreStatus,
    nowMs: MonotonicMs,
  ): readonly MemberStatus[] {
    const { self, peers } = this.#deps;
    const others = configuration.members.filter((member) => member.id !== self.id);
    return others.map(({ id, role }) => {
      const { lastContactMs, stopped } = peers.statusOf(id);
      const progress = followers.find((peer) => peer.id === id);
      // The matchIndex of a member that has lost data does not show how much of the log it has.
      const hasProgress = progress !== undefined && progress.state !== "lost data";
      // Measure from the start of this node if there has been no contact with the member yet.
      const hasJustStarted = nowMs - this.#startedMs < this.#contactTimeoutMs;
      return {
        name: peers.nameOf(id),
        isVoter: role === "voter",
        lastContactMs: lastContactMs ?? (hasJustStarted ? this.#startedMs : null),
        stopped,
        matchIndex: hasProgress ? progress.matchIndex : null,
      };
    });
  }
}
