/** Turns what the core does, and what is heard of the other members, into events for people. It
 *  decides nothing: the core has decided already. */

import type { LogIndex, MonotonicMs, NodeId, Term, NodeIdentity } from "../base/types.ts";
import type { Fact } from "../diagnostics/diagnostics.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { Clock } from "../os/clock.ts";
import type { Core } from "../raft/core.ts";
import { majorityOf, memberOf, votersOf } from "../raft/membership.ts";
import type { CoreEvent } from "../raft/ready.ts";
import type { CoreStatus } from "../raft/status.ts";
import type { Configuration, Member, RaftTimings } from "../raft/types.ts";
import type { Bootstrapper } from "./bootstrap/bootstrapper.ts";
import type { DiagnosticTracker } from "./diagnostic-tracker.ts";
import type { Emit } from "./events.ts";
import { KEEP_ALIVE_INTERVAL_MS, type Peers } from "./peers.ts";
import { REPORT_TIMEOUT_MS } from "./replica/disk-quorum.ts";

/** What a leader knows of a peer that does not vote. */
const VOTING_DISABLED_REASONS: {
  readonly [State in CoreStatus["peers"][number]["state"]]?: string;
} = {
  "lost data": "its disk lost entries that it had acknowledged",
  diverged: "its log differs from the leader's log at a committed entry",
};

/** Whoever waited outside says nothing but a keep-alive until it has been let in. */
const JOIN_TIMEOUT_MS = KEEP_ALIVE_INTERVAL_MS + 2_000;

/** What is known of one other member now. */
interface MemberStatus {
  readonly name: PeerName;
  readonly isVoter: boolean;
  /** null: never in this process. */
  readonly lastContactMs: MonotonicMs | null;
  /** It said goodbye. */
  readonly stopped: boolean;
  /** The leader's matchIndex for it; null where this node does not lead. */
  readonly matchIndex: LogIndex | null;
}

function isQuorumLoss({ type }: Fact): boolean {
  return type === "no majority";
}

/** The dependencies of `MemberWatch`. */
export interface MemberWatchDependencies {
  readonly self: Pick<NodeIdentity, "id">;
  readonly timings: Pick<RaftTimings, "electionMaxMs">;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly core: Pick<Core, "status">;
  /** Returns the highest index that a leader is known to have committed. */
  readonly leaderCommitIndex: () => LogIndex;
  readonly peers: Pick<Peers, "statusOf" | "nameOf">;
  readonly bootstrapper: Pick<Bootstrapper, "isNonMember">;
  readonly diagnostics: Pick<DiagnosticTracker, "reported">;
  readonly emit: Emit;
}

export class MemberWatch {
  readonly #deps: MemberWatchDependencies;
  readonly #contactTimeoutMs: number;
  readonly #startedMs: MonotonicMs;
  /** Whom this leader misses: until it is heard again, and has caught up. */
  readonly #unreachable = new Set<NodeId>();
  /** Set while this node's leadership is new and its followers have not all answered yet. */
  #graceUntilMs: MonotonicMs = 0;
  #leader: NodeId | null = null;
  #isReady = false;
  /** This node's own role; the one before its vote until that is committed. */
  #localRole: Member["role"] | null = null;
  /** The leader was said to be silent, and nobody to lead since. */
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
  /** The last configuration that this node committed while catching up. It may be obsolete. */
  #replayed: Configuration | null = null;

  constructor(deps: MemberWatchDependencies) {
    this.#deps = deps;
    this.#contactTimeoutMs = deps.timings.electionMaxMs;
    this.#startedMs = deps.clock.monotonicMs();
    this.#outage = { sinceMs: this.#startedMs, wasLeader: false, isReported: false };
    this.#configurationIndex = deps.core.status().configuration.index;
  }

  /** A change of role or leader, as the core reports it. */
  handleCoreEvent(event: CoreEvent, nowMs: MonotonicMs): void {
    const { self, peers, emit } = this.#deps;
    const status = this.#deps.core.status();
    this.#maybeReportPromotion(status);
    if (status.leader === null)
      this.#outage ??= { sinceMs: nowMs, wasLeader: this.#leader === self.id, isReported: false };
    if (event.type === "transfer") emit({ ...event, term: status.term });
    if (event.type === "configuration") this.#handleConfiguration(event, status);
    if (event.type === "role") {
      if (event.role === "pre-candidate" && this.#leader !== null && !this.#isLeaderUnreachable) {
        const leader = this.#leader;
        const contactMs = peers.statusOf(leader).lastContactMs ?? nowMs;
        this.#isLeaderUnreachable = true;
        const seconds = (nowMs - contactMs) / 1_000;
        emit({
          type: "leader unreachable",
          leader,
          term: this.#leaderTerm,
          durationSeconds: seconds,
        });
      }
      if (event.role === "leader") this.#handleElected(event, nowMs);
      if (event.role === "follower" && this.#leader === self.id) {
        emit({ type: "leadership lost", term: this.#leaderTerm, reason: event.reason });
        this.#leader = null;
      }
    }
    if (event.type === "leader" && event.leader !== null && event.leader !== self.id) {
      // Also when the same one is heard again: its silence was the last that was told.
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
    // After a restart, the core commits the configurations of the existing log again.
    if (reason !== "committed" || configuration.index <= this.#configurationIndex) return;
    this.#configurationIndex = configuration.index;
    this.#replayed = commitIndex < this.#deps.leaderCommitIndex() ? configuration : null;
    if (this.#replayed === null) this.#deps.emit({ type: "members changed", configuration });
  }

  /** Reports the last replayed configuration once this node has caught up, if it is current. */
  #maybeReportReplayed({ commitIndex, configuration }: CoreStatus): void {
    if (this.#replayed === null || commitIndex < this.#deps.leaderCommitIndex()) return;
    if (this.#replayed.index === configuration.index)
      this.#deps.emit({ type: "members changed", configuration });
    this.#replayed = null;
  }

  /** Records whether the loss of the quorum has been reported. A former leader reports it
   *  immediately. Other nodes wait like for any fact, because followers rarely hear each other. */
  #trackQuorumLoss(causes: readonly Fact[]): void {
    const { diagnostics, emit } = this.#deps;
    const outage = this.#outage;
    if (outage === null || outage.isReported) return;
    const diagnostic = outage.wasLeader ? causes.find(isQuorumLoss) : undefined;
    if (diagnostic !== undefined) emit({ type: "diagnostic", diagnostic, durationSeconds: 0 });
    outage.isReported = diagnostic !== undefined || diagnostics.reported.some(isQuorumLoss);
  }

  /** Looks around for news of the others. Call periodically. Returns who does not vote, and
   *  why nobody leads, as far as this node can see. */
  check(nowMs: MonotonicMs): readonly Fact[] {
    const { self, peers, bootstrapper } = this.#deps;
    const status = this.#deps.core.status();
    this.#maybeReportPromotion(status);
    this.#maybeReportReplayed(status);
    const members = this.#memberStatuses(status, nowMs);
    if (status.role === "leader" && nowMs >= this.#graceUntilMs)
      this.#reportUnreachable(members, status, nowMs);
    const type = "does not vote";
    const problems = status.peers.flatMap(({ id, state }): Fact[] => {
      const reason = VOTING_DISABLED_REASONS[state];
      const lostData = state === "lost data";
      return reason === undefined ? [] : [{ type, peer: peers.nameOf(id), reason, lostData }];
    });
    const { votingDisabledReason: reason, hasLostData: lostData } = status;
    if (reason !== null) problems.push({ type, peer: peers.nameOf(self.id), reason, lostData });
    if (status.leader !== null || bootstrapper.isNonMember) return problems;
    const causes = this.#diagnoseNoLeader(members, status, nowMs);
    this.#trackQuorumLoss(causes);
    return [...problems, ...causes];
  }

  #diagnoseNoLeader(
    members: readonly MemberStatus[],
    { configuration }: CoreStatus,
    nowMs: MonotonicMs,
  ): readonly Fact[] {
    const { self, peers } = this.#deps;
    const voters = votersOf(configuration).length;
    // A non-voter takes no part in elections, so it hears a running voter only once a second.
    const isVoter = memberOf(configuration, self.id)?.role === "voter";
    const timeoutMs = Math.max(this.#contactTimeoutMs, isVoter ? 0 : REPORT_TIMEOUT_MS);
    const unreachable = members.filter(({ isVoter: voter, lastContactMs: lastHeardMs }) => {
      return voter && nowMs - (lastHeardMs ?? -Infinity) > timeoutMs;
    });
    const ids = unreachable.map(({ name }) => name.id);
    const quorum = majorityOf(voters);
    if (voters - ids.length < quorum) {
      const perPeer = unreachable.map((peer) => this.#unreachableDiagnostic(peer, nowMs, null));
      return [{ type: "no majority", ids, needed: quorum, voters }, ...perPeer];
    }
    // Whoever is not heard here may lead the others.
    const ownHost = peers.nameOf(self.id).address?.host ?? "HOST";
    return ids.length === 0 ? [] : [{ type: "unheard", ids, ownHost }];
  }

  #handleElected({ term, votes }: Extract<CoreEvent, { type: "role" }>, nowMs: MonotonicMs): void {
    const { self, emit } = this.#deps;
    // It says what it sees afresh.
    this.#unreachable.clear();
    this.#graceUntilMs = nowMs + this.#contactTimeoutMs;
    emit({ type: "leader changed", leader: self.id, term, votes });
    this.#handleLeader(self.id, term, nowMs);
  }

  /** Says once that this node has got a vote, when that is committed. */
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

  /** Only the leader says who is missing: one voice, not three. */
  #reportUnreachable(
    members: readonly MemberStatus[],
    { configuration, commitIndex }: CoreStatus,
    nowMs: MonotonicMs,
  ): void {
    const { emit } = this.#deps;
    const isUnreachable = ({
      isVoter: voter,
      matchIndex,
      stopped,
      lastContactMs: lastHeardMs,
    }: MemberStatus): boolean => {
      const timeoutMs = !voter && matchIndex === 0 ? JOIN_TIMEOUT_MS : this.#contactTimeoutMs;
      return stopped || nowMs - (lastHeardMs ?? -Infinity) > timeoutMs;
    };
    const voters = votersOf(configuration).length;
    const reachableVoters =
      voters - members.filter((peer) => peer.isVoter && isUnreachable(peer)).length;
    for (const member of members) {
      const { name: peer, matchIndex } = member;
      const wasUnreachable = this.#unreachable.has(peer.id);
      if (isUnreachable(member)) {
        const diagnostic = this.#unreachableDiagnostic(member, nowMs, {
          here: reachableVoters,
          of: voters,
        });
        if (!wasUnreachable) emit({ type: "diagnostic", diagnostic, durationSeconds: 0 });
        this.#unreachable.add(peer.id);
      } else if (wasUnreachable && (matchIndex ?? 0) >= commitIndex) {
        emit({ type: "peer recovered", peer, reachableVoters, voters });
        this.#unreachable.delete(peer.id);
      }
    }
  }

  #unreachableDiagnostic(
    { name: peer, lastContactMs: lastHeardMs, stopped }: MemberStatus,
    nowMs: MonotonicMs,
    left: Extract<Fact, { type: "silent" }>["left"],
  ): Fact {
    const silentMs = lastHeardMs === null ? 0 : nowMs - lastHeardMs;
    const sinceMs = lastHeardMs === null ? null : this.#deps.clock.wallMs() - silentMs;
    return { type: "silent", peer, sinceMs, silentMs, stopped, suspended: null, left };
  }

  #memberStatuses(
    { configuration, peers: followers }: CoreStatus,
    nowMs: MonotonicMs,
  ): readonly MemberStatus[] {
    const { self, peers } = this.#deps;
    const others = configuration.members.filter((member) => member.id !== self.id);
    return others.map(({ id, role }) => {
      const { lastContactMs: lastHeardMs, stopped } = peers.statusOf(id);
      const progress = followers.find((peer) => peer.id === id);
      // What it acknowledged and lost since says nothing of how far it is.
      const hasProgress = progress !== undefined && progress.state !== "lost data";
      // Whoever was never heard is given the time from this node's start on.
      const hasJustStarted = nowMs - this.#startedMs < this.#contactTimeoutMs;
      return {
        name: peers.nameOf(id),
        isVoter: role === "voter",
        lastContactMs: lastHeardMs ?? (hasJustStarted ? this.#startedMs : null),
        stopped,
        matchIndex: hasProgress ? progress.matchIndex : null,
      };
    });
  }
}
