/** The part of a client that asks of a cluster and not of its log: who leads, what each node says
 *  of itself; and gives the orders of an operator: stop, transfer, members, keep. Each order is
 *  bound to what it was meant for (a boot id, a term, the index of the configuration or rule before
 *  it), so a repeated one never hits the next leader. */

import type { RetentionPolicy, LogIndex, MonotonicMs, NodeId, Term } from "../base/types.ts";
import { commandVoice, sentenceOf } from "../diagnostics/diagnostics.ts";
import { formatMemberExists } from "../diagnostics/request-failures.ts";
import { sleep } from "../os/clock.ts";
import type { LeaderHint, NodeReport, RejectionCode } from "../protocol/requests.ts";
import { memberOf } from "../raft/membership.ts";
import type { Configuration, MembershipChange } from "../raft/types.ts";
import { indexGaps } from "../storage/directory/successor.ts";
import { RaftError, SAFE_TO_RETRY } from "./errors.ts";
import {
  MIN_DISCOVERY_MS,
  unreachableError,
  timeoutError,
  progressUnknownError,
  outcomeUnknownError,
  rejectionOf,
} from "./failures.ts";
import { LeaseClientBase } from "./leases.ts";
import {
  type ClientOptions,
  type JoinOptions,
  type CallOptions,
  CALL_OPTION_RULES,
  JOIN_OPTION_RULES,
} from "./options.ts";
import type { RpcClient } from "./rpc.ts";
import { isComplete, diagnoseJoining, mergeStatus } from "./status.ts";
import type { ClusterStatus, RetentionInfo, LeaderInfo } from "./types.ts";
import {
  checkArgument,
  checkOptions,
  integerBetween,
  orValue,
  required,
  RULES,
  type Rules,
} from "./validation.ts";

/** Nothing has come of a joining for so long: nobody looks on any more. */
export const JOIN_STALL_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 50;
/** A hand-over lasts about 20 ms: whoever ordered one is told of it soon. */
const TRANSFER_POLL_INTERVAL_MS = 5;
/** How often the order is repeated while nobody has taken over; a copy of one that is under way
 *  changes nothing. */
const TRANSFER_RETRY_INTERVAL_MS = 250;
/** Each one that the leader takes closes the log for an election timeout. */
const MAX_TRANSFER_ATTEMPTS = 3;
/** Nobody is asked for a change with less time left: the answer might miss it. */
const MIN_CHANGE_RETRY_TIME_MS = 300;
/** Whoever is to be let in may have come just now, and one that crashed is taken for alive for
 *  2 s. */
const ADD_MEMBER_TIMEOUT_MS = 3_000;
/** One look at a cluster that may have no leader. */
const LEADER_REPORT_TIMEOUT_MS = 2_000;
/** After the first report, how long status waits for nodes that should answer. */
const STATUS_GRACE_MS = 1_000;
/** A node that does not answer by then is asked for through those that hear it. */
const STATUS_RELAY_DELAY_MS = 150;
/** Heard by another node within this time: worth asking for. */
const MAX_RELAY_CONTACT_AGE_MS = 1_000;
const STATUS_POLL_INTERVAL_MS = 20;
/** One node's word on who leads, and how often all are asked. */
const LEADER_QUERY_TIMEOUT_MS = 300;
const MAX_LEADER_POLL_INTERVAL_MS = 50;
/** Whoever waits asks sooner at first, for a hand-over lasts about 20 ms; the pause doubles. */
const MIN_LEADER_POLL_INTERVAL_MS = 5;
/** Rounds in which nobody names a leader before there is none; whoever waits on asks so often
 *  why. */
const LEADERLESS_ROUNDS = 4;

const JOIN_CONTINUES_ADVICE =
  "The membership change was applied, and the node continues to join in the background. It is safe to repeat the request in order to keep waiting.";

interface StopOptions extends CallOptions {
  /** At once, as a crash would. */
  readonly kill?: boolean;
}

const STOP_OPTION_RULES: Rules<StopOptions> = { ...CALL_OPTION_RULES, kill: RULES.boolean };

const RETENTION_POLICY_RULES: Rules<RetentionPolicy> = {
  bytes: required(orValue(integerBetween(1), null)),
  ageMs: required(orValue(integerBetween(1), null)),
};

export class AdminClient extends LeaseClientBase {
  /** Shown where a node is stopped. */
  readonly #userHost: string;

  constructor(calls: RpcClient, { timeoutMs, userHost = "a client program" }: ClientOptions) {
    super(calls, timeoutMs);
    this.#userHost = userHost;
  }

  /** What all reachable nodes say. Rejects with exit code 3 if none does. */
  async status(options: CallOptions = {}): Promise<ClusterStatus> {
    checkOptions(options, CALL_OPTION_RULES);
    const { clock, tracker: finder } = this.calls;
    const startedMs = this.nowMs;
    const deadlineMs = this.deadlineMs(options);
    const requested = new Set<string>();
    /** `of`: through the node `by`, which hears it; null: `by` itself. */
    const requestReport = (requestKey: string, by: NodeId, of: NodeId | null): void => {
      if (requested.has(requestKey)) return;
      requested.add(requestKey);
      this.calls.request({ type: "status", targetId: of }, by, deadlineMs).then(
        ({ report: { peers } }) => {
          for (const { address } of peers) if (address !== null) finder.dial(address);
        },
        () => undefined,
      );
    };
    for (;;) {
      finder.discover(this.nowMs);
      for (const { remote } of finder.nodes())
        requestReport(remote.identity.bootId, remote.identity.id, null);
      const { nowMs } = this;
      const reports = finder.reportsSince(startedMs);
      const sinceMs = nowMs - Math.min(...reports.map(({ atMs }) => atMs));
      const hasAllReports = isComplete(reports) && !finder.hasDiscoveredOtherCluster();
      if (hasAllReports || sinceMs >= STATUS_GRACE_MS || nowMs >= deadlineMs) {
        this.calls.throwIfUnusable();
        if (reports.length === 0)
          throw unreachableError(
            this.calls.failureContext(startedMs),
            null,
            "It is safe to retry.",
          );
        return mergeStatus(reports, finder.key);
      }
      // Behind a firewall a client reaches only the node on its own machine: those that do not
      // answer here are asked for through those that hear them.
      const ids = reports.map(({ report }) => report.id);
      for (const { report } of sinceMs >= STATUS_RELAY_DELAY_MS ? reports : [])
        for (const { id, lastContactMs } of report.peers)
          if (!ids.includes(id) && (lastContactMs ?? Infinity) <= MAX_RELAY_CONTACT_AGE_MS)
            requestReport(`${id} through ${report.id}`, report.id, id);
      await sleep(clock, Math.min(STATUS_POLL_INTERVAL_MS, deadlineMs - nowMs));
    }
  }

  /** Who leads, as a hint: the term is the fencing token. Without `wait` a cluster without a leader
   *  is exit code 4. */
  async leader(options: CallOptions & { readonly wait?: boolean } = {}): Promise<LeaderInfo> {
    checkOptions(options, { ...CALL_OPTION_RULES, wait: RULES.boolean });
    return this.#findLeader(this.deadlineMs(options), options.wait === true);
  }

  async #findLeader(deadlineMs: MonotonicMs, shouldWait = true): Promise<LeaderInfo> {
    const { calls } = this;
    const startedMs = this.nowMs;
    let pollMs = shouldWait ? MIN_LEADER_POLL_INTERVAL_MS : MAX_LEADER_POLL_INTERVAL_MS;
    for (let leaderlessRounds = 0; this.nowMs < deadlineMs;) {
      const hint = await this.#queryLeader(deadlineMs);
      if (hint !== null) {
        const { id, term, address } = hint;
        return {
          id,
          address: address ?? calls.tracker.connection(id)?.remote.address ?? null,
          term,
        };
      }
      calls.throwIfUnusable();
      const nodes = calls.tracker.nodes();
      if (nodes.length > 0 && ++leaderlessRounds % LEADERLESS_ROUNDS === 0) {
        // What the nodes know says why there is none; those that were met last know it as well.
        const untilMs = Math.min(deadlineMs, this.nowMs + LEADER_QUERY_TIMEOUT_MS);
        const statusRequests = nodes.map(({ remote: { identity } }) =>
          calls.request({ type: "status", targetId: null }, identity.id, untilMs).catch(() => null),
        );
        if (!shouldWait) {
          await Promise.all(statusRequests);
          break;
        }
      }
      await sleep(calls.clock, Math.min(pollMs, deadlineMs - this.nowMs));
      pollMs = Math.min(MAX_LEADER_POLL_INTERVAL_MS, pollMs * 2);
    }
    throw timeoutError(null, "leader", calls.failureContext(startedMs));
  }

  /** What all met nodes believe: whom two of them name, at once; else the highest term that any
   *  names. */
  #queryLeader(deadlineMs: MonotonicMs): Promise<LeaderHint | null> {
    const { tracker: finder } = this.calls;
    finder.discover(this.nowMs);
    const untilMs = Math.min(deadlineMs, this.nowMs + LEADER_QUERY_TIMEOUT_MS);
    return new Promise((resolve) => {
      const hints: LeaderHint[] = [];
      const queries = finder.nodes().map(async ({ remote: { identity } }) => {
        const response = await this.calls
          .request({ type: "leader" }, identity.id, untilMs)
          .catch(() => null);
        const leader = response?.leader ?? null;
        if (leader === null) return;
        if (hints.some(({ id, term }) => id === leader.id && term === leader.term)) resolve(leader);
        hints.push(leader);
      });
      void Promise.all(queries).then(() =>
        resolve(hints.toSorted((a, b) => b.term - a.term)[0] ?? null),
      );
    });
  }

  // ------------------------------------------------------------------------------------------
  // Orders.

  /** Stops the process that leads now; never its successor. */
  async stopLeader(options: StopOptions = {}): Promise<LeaderInfo> {
    checkOptions(options, STOP_OPTION_RULES);
    const deadlineMs = this.deadlineMs(options);
    const leader = await this.#findLeader(deadlineMs);
    await this.#stop(leader.id, options, deadlineMs, true);
    return leader;
  }

  /** Stops the process that runs as node `id` now. */
  async stopNode(id: NodeId, options: StopOptions = {}): Promise<void> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, STOP_OPTION_RULES);
    return this.#stop(id, options, this.deadlineMs(options), false);
  }

  /** `asLeader`: it was meant as that, and says so where it is stopped. */
  async #stop(
    id: NodeId,
    { kill = false }: StopOptions,
    deadlineMs: MonotonicMs,
    asLeader: boolean,
  ): Promise<void> {
    const { bootId } = await this.calls.request({ type: "leader" }, id, deadlineMs);
    const request = { type: "stop", bootId, kill, by: this.#userHost, asLeader } as const;
    await this.calls.request(request, id, deadlineMs).catch((error: unknown) => {
      // "outdated": that process has ended already, which is what was asked for.
      if (rejectionCodeOf(error) !== "outdated") throw error;
    });
  }

  /** Hands leadership to a voter (null: the best one); resolves when another node leads.
   *  `wasAlreadyLeader` is true if node `to` was the leader, so that nothing was changed. */
  async transferLeadership(
    to: NodeId | null = null,
    options: CallOptions = {},
  ): Promise<LeaderInfo & { readonly wasAlreadyLeader: boolean }> {
    checkArgument("to", to, orValue(RULES.nodeId, null));
    checkOptions(options, CALL_OPTION_RULES);
    const deadlineMs = this.deadlineMs(options);
    const before = await this.#findLeader(deadlineMs);
    if (before.id === to) return { ...before, wasAlreadyLeader: true };
    let failureReason = "no other voter took over before the timeout";
    let nextAttemptMs = -Infinity;
    // The leader gives up a transfer after one election timeout.
    const electionMs =
      this.calls.tracker.nodes()[0]?.remote.hello.timings.electionMaxMs ?? Infinity;
    let inProgressUntilMs = -Infinity;
    for (let attempts = 0; ; await sleep(this.calls.clock, TRANSFER_POLL_INTERVAL_MS)) {
      // Ordered again while nobody has taken over, because a leader gives up after an election
      // timeout; the term keeps every copy from moving the next leader.
      if (attempts < MAX_TRANSFER_ATTEMPTS && this.nowMs >= nextAttemptMs) {
        const rejection = await this.#requestTransfer(before.term, to, deadlineMs).catch(
          (error: unknown) => {
            throw attempts === 0 ? error : transferUnconfirmed(error);
          },
        );
        if (rejection !== null && attempts === 0) throw rejection;
        failureReason = rejectionOf(rejection)?.text || failureReason;
        inProgressUntilMs = rejection === null ? this.nowMs + electionMs : -Infinity;
        nextAttemptMs = this.nowMs + TRANSFER_RETRY_INTERVAL_MS;
        attempts++;
      }
      const remainingMs = deadlineMs - this.nowMs;
      const current = await this.#findLeader(deadlineMs).catch((error: unknown) => {
        // The old leader was confirmed a moment ago, and this query only ran out of time.
        if (remainingMs >= POLL_INTERVAL_MS) throw transferUnconfirmed(error);
        if (this.nowMs < inProgressUntilMs)
          throw transferUnconfirmed(outcomeUnknownError("it did not finish before the timeout"));
        const advice = `Node ${before.id} is still the leader. It is safe to retry.`;
        throw new RaftError("TRANSFER_FAILED", `leadership was not transferred: ${failureReason}`, {
          advice,
        });
      });
      if (current.term <= before.term) continue;
      if (to === null ? current.id !== before.id : current.id === to)
        return { ...current, wasAlreadyLeader: false };
      throw new RaftError(
        "TRANSFER_FAILED",
        `leadership was not transferred as requested: node ${current.id} won the election for term ${current.term}`,
        { advice: "It is safe to retry." },
      );
    }
  }

  /** Null when it was taken, or that term is over: an earlier copy may have done it. */
  async #requestTransfer(
    term: Term,
    to: NodeId | null,
    deadlineMs: MonotonicMs,
  ): Promise<RaftError | null> {
    try {
      await this.calls.request({ type: "transfer", term, to }, "leader", deadlineMs);
    } catch (error) {
      if (!(error instanceof RaftError) || rejectionOf(error) === null) throw error;
      if (rejectionCodeOf(error) !== "outdated") return error;
    }
    return null;
  }

  /** What the cluster keeps of its log, as its leader knows it. */
  async retention(options: CallOptions = {}): Promise<RetentionInfo> {
    checkOptions(options, CALL_OPTION_RULES);
    const report = await this.#leaderReport(this.deadlineMs(options));
    const { retention: keep, firstIndex, commitIndex, disk } = report;
    const gaps = indexGaps(report.predecessor);
    return { policy: keep.policy, firstIndex, lastIndex: commitIndex, gaps, bytes: disk.logBytes };
  }

  /**
   * Sets the retention policy: the oldest entries are deleted when the log exceeds `rule.bytes`, or
   * when they are older than `rule.ageMs`. If both are null, all entries are retained. A size limit
   * deletes whole segments of up to 32 MB.
   *
   * @returns The first retained index, once the leader has deleted the entries before it. With
   *   `dryRun`, the index that the policy would retain; nothing is changed.
   */
  async setRetention(
    policy: RetentionPolicy,
    options: CallOptions & { readonly dryRun?: boolean } = {},
  ): Promise<LogIndex> {
    checkOptions(policy, RETENTION_POLICY_RULES, "policy");
    checkOptions(options, { ...CALL_OPTION_RULES, dryRun: RULES.boolean });
    const deadlineMs = this.deadlineMs(options);
    const { retention: keep } = await this.#leaderReport(deadlineMs);
    const after = options.dryRun === true ? null : keep.index;
    return (
      await this.calls.request(
        { type: "retention", replacesIndex: after, policy },
        "leader",
        deadlineMs,
      )
    ).firstEntry;
  }

  /** Lets all entries before that one go, now and once; it has to be committed. */
  async trim(firstEntry: LogIndex, options: CallOptions = {}): Promise<LogIndex> {
    checkArgument("firstEntry", firstEntry, RULES.index);
    checkOptions(options, CALL_OPTION_RULES);
    const deadlineMs = this.deadlineMs(options);
    return (await this.calls.request({ type: "trim", firstEntry }, "leader", deadlineMs))
      .firstEntry;
  }

  /** The configuration in force at the leader. */
  async members(options: CallOptions = {}): Promise<Configuration> {
    checkOptions(options, CALL_OPTION_RULES);
    return configurationOf(await this.#leaderReport(this.deadlineMs(options)));
  }

  /** Lets a node in that waits outside. It copies the log and then becomes a voter by itself, also
   *  when nobody looks on any more; this resolves when it is one. With `learner` it stays a
   *  learner. */
  async addMember(
    id: NodeId,
    options: JoinOptions & { readonly learner?: boolean } = {},
  ): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, { ...JOIN_OPTION_RULES, learner: RULES.boolean });
    const type = options.learner === true ? "addLearner" : "add";
    return this.#join({ type, id, incarnation: "" }, options);
  }

  /** Lets a learner become a voter, as `addMember` does. */
  async promoteMember(id: NodeId, options: JoinOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, JOIN_OPTION_RULES);
    return this.#join({ type: "promote", id }, options);
  }

  /** Gives a member's place to the process that now runs under its id with other data: that of a
   *  learner to a learner, any other as `addMember` does. */
  async replaceMember(id: NodeId, options: JoinOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, JOIN_OPTION_RULES);
    return this.#join({ type: "replace", id, incarnation: "" }, options);
  }

  async removeMember(id: NodeId, options: CallOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, CALL_OPTION_RULES);
    return this.#changeMembership({ type: "remove", id }, this.deadlineMs(options));
  }

  /** Lets a member in, or on its way to a vote. Whoever leads gives it that; this only looks on
   *  until it has happened. */
  async #join(
    change: MembershipChange,
    { timeoutMs, onProgress: onJoining, signal }: JoinOptions,
  ): Promise<Configuration> {
    const { id } = change;
    let deadlineMs = this.nowMs + (timeoutMs ?? JOIN_STALL_TIMEOUT_MS);
    const changed = await this.#changeMembership(
      change,
      this.nowMs + (timeoutMs ?? ADD_MEMBER_TIMEOUT_MS),
    ).catch((error: unknown) => this.#explainRejectedJoin(id, error));
    if (memberOf(changed, id)?.role === "learner") return changed;
    let failure: RaftError = new RaftError(
      "JOIN_INCOMPLETE",
      `node ${id} is still joining and will become a voter when it has caught up`,
      { advice: JOIN_CONTINUES_ADVICE },
    );
    for (let entries = -1; this.nowMs < deadlineMs;) {
      if (signal?.aborted === true) break;
      const remainingMs = deadlineMs - this.nowMs;
      const report = await this.#leaderReport(
        this.nowMs + Math.min(remainingMs, LEADER_REPORT_TIMEOUT_MS),
      ).catch(returnIfRetryable);
      if (report instanceof RaftError) {
        if (remainingMs >= MIN_DISCOVERY_MS)
          failure = progressUnknownError(
            `node ${id} is joining, but its progress is not known`,
            report,
            JOIN_CONTINUES_ADVICE,
          );
      } else {
        const joining = diagnoseJoining(id, report);
        const configuration = configurationOf(report);
        const isCommitted = report.commitIndex >= Math.max(changed.index, configuration.index);
        if (joining !== null) {
          onJoining?.(joining);
          const progress = sentenceOf(joining, commandVoice(this.calls.tracker.key.cluster));
          failure = new RaftError("JOIN_INCOMPLETE", progress, { advice: JOIN_CONTINUES_ADVICE });
          if (timeoutMs === undefined && joining.entries > entries)
            deadlineMs = this.nowMs + JOIN_STALL_TIMEOUT_MS;
          entries = joining.entries;
        } else if (isCommitted) {
          if (memberOf(configuration, id) !== undefined) return configuration;
          throw new RaftError(
            "JOIN_INCOMPLETE",
            `node ${id} was removed from the cluster before it became a voter`,
            { advice: "It is safe to add it again." },
          );
        }
      }
      await sleep(this.calls.clock, POLL_INTERVAL_MS);
    }
    throw failure;
  }

  /** Under the id of a member waits another one, which is let in by replacing that. */
  async #explainRejectedJoin(id: NodeId, error: unknown): Promise<never> {
    if (rejectionCodeOf(error) !== "bad request") throw error;
    const report = await this.#leaderReport(this.nowMs + LEADER_REPORT_TIMEOUT_MS);
    const hasNonMember = report.peers.some((peer) => peer.id === id && !peer.member);
    if (!hasNonMember || memberOf(configurationOf(report), id) === undefined) throw error;
    throw new RaftError("MEMBER_EXISTS", formatMemberExists(id, this.calls.tracker.key.cluster), {
      details: { id },
      advice: "The membership was not changed.",
    });
  }

  /** One change, compared with the configuration that it was made for; repeated while others change
   *  it meanwhile, and while the leader is not ready for a change. */
  async #changeMembership(
    change: MembershipChange,
    deadlineMs: MonotonicMs,
  ): Promise<Configuration> {
    const first = configurationOf(await this.#leaderReport(deadlineMs));
    for (let before = first; ;) {
      const request = { type: "members", configurationIndex: before.index, change } as const;
      try {
        const { configuration } = await this.calls.request(request, "leader", deadlineMs);
        return configuration ?? configurationOf(await this.#leaderReport(deadlineMs));
      } catch (error) {
        if (rejectionCodeOf(error) !== "configuration changed") throw error;
        const current = await this.#committedMembers(deadlineMs);
        // The answer to an earlier copy was lost: its effect is there.
        if (current.index > first.index && isChangeApplied(current, change, first)) return current;
        if (deadlineMs - this.nowMs < MIN_CHANGE_RETRY_TIME_MS) throw error;
        if (current.index === before.index) await sleep(this.calls.clock, POLL_INTERVAL_MS);
        before = current;
      }
    }
  }

  /** What is in force and not committed may be an earlier copy's change, and the next leader may
   *  take it back: until that is decided the outcome is unknown (exit code 5). */
  async #committedMembers(deadlineMs: MonotonicMs): Promise<Configuration> {
    try {
      do {
        const report = await this.#leaderReport(deadlineMs);
        const configuration = configurationOf(report);
        if (configuration.index <= report.commitIndex) return configuration;
        await sleep(this.calls.clock, POLL_INTERVAL_MS);
      } while (this.nowMs < deadlineMs);
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
    }
    throw outcomeUnknownError(
      "outcome unknown: a membership change is in the leader's log, but is not committed yet",
      {
        advice:
          "The change may still be applied or rolled back. Check the list of members before you retry.",
      },
    );
  }

  async #leaderReport(deadlineMs: MonotonicMs): Promise<NodeReport> {
    for (;;) {
      const { id } = await this.#findLeader(deadlineMs);
      const { report } = await this.calls.request(
        { type: "status", targetId: null },
        id,
        deadlineMs,
      );
      if (report.role === "leader") return report;
      if (this.nowMs >= deadlineMs)
        throw new RaftError("NO_LEADER", "the leader changed too often to complete the request", {
          details: { status: null },
          advice: SAFE_TO_RETRY,
        });
      await sleep(this.calls.clock, POLL_INTERVAL_MS);
    }
  }
}

/** Rewords a failure that occurred after the leader had accepted a transfer. */
function transferUnconfirmed(error: unknown): unknown {
  if (!(error instanceof RaftError)) return error;
  const heading = "the leadership transfer started, but its result is not known";
  return progressUnknownError(
    heading,
    error,
    "Check which node is the leader. It is safe to retry.",
  );
}

/** Nobody leads or answers for a moment. */
function returnIfRetryable(error: unknown): RaftError {
  if (error instanceof RaftError && error.isRetryable) return error;
  throw error;
}

/** Of a refusal. */
function rejectionCodeOf(error: unknown): RejectionCode | null {
  return rejectionOf(error)?.code ?? null;
}

function configurationOf({ configuration }: NodeReport): Configuration {
  if (configuration === null)
    throw new RaftError("NOT_BOOTSTRAPPED", "the cluster has not been bootstrapped yet", {
      details: { status: null },
      advice: SAFE_TO_RETRY,
    });
  return configuration;
}

/** Whether a configuration shows that the change was made. */
function isChangeApplied(
  current: Configuration,
  { type, id }: MembershipChange,
  before: Configuration,
): boolean {
  const member = memberOf(current, id);
  if (member === undefined) return type === "remove";
  switch (type) {
    case "add":
    case "addLearner":
      return true;
    case "remove":
      return false;
    case "promote":
      return member.role !== "learner";
    case "demote":
      return member.role === "learner";
    case "replace":
      return member.incarnation !== memberOf(before, id)?.incarnation;
  }
}
