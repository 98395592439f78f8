/**
 * Implements the administrative methods of `RaftClient`: status, leadership, retention, membership
 * and stopping nodes.
 *
 * Each administrative request names the state for which it was made, such as a boot ID, a term or
 * the index of the current configuration. A retransmitted request therefore never affects a
 * restarted node or the next leader.
 */

import type { RetentionPolicy, LogIndex, MonotonicMs, NodeId, Term } from "../base/types.ts";
import { formatDiagnostic } from "../diagnostics/diagnostics.ts";
import { commandMessageContext } from "../diagnostics/message-context.ts";
import { formatMemberExists } from "../diagnostics/request-failures.ts";
import { sleep } from "../base/os/clock.ts";
import type { LeaderHint, RejectionCode } from "../formats/responses.ts";
import type { NodeReport } from "../formats/status-report.ts";
import { memberOf } from "../raft/membership.ts";
import type { Configuration, MembershipChange } from "../raft/types.ts";
import { indexGaps } from "../formats/successor.ts";
import type { TimeLimit } from "./call.ts";
import { ignoreRaftError, isRaftError, RaftError, SAFE_TO_RETRY } from "./errors.ts";
import {
  unreachableError,
  progressUnknownError,
  outcomeUnknownError,
  rejectionOf,
  trimBlockedError,
} from "./failures.ts";
import {
  type ClientOptions,
  type JoinOptions,
  type CallOptions,
  CALL_OPTION_RULES,
  JOIN_OPTION_RULES,
  type StopOptions,
  type LeaderOptions,
  type SetRetentionOptions,
  type AddMemberOptions,
} from "./options.ts";
import type { RpcClient } from "./rpc.ts";
import { diagnoseJoining } from "./status/diagnostics.ts";
import { isComplete, mergeStatus } from "./status/status.ts";
import { CHANGE_TIMEOUT_MS, DEFAULT_CALL_TIMEOUT_MS, MIN_DISCOVERY_MS } from "./timeouts.ts";
import type { ClusterStatus, RetentionInfo, LeaderInfo, TransferResult } from "./types.ts";
import {
  checkArgument,
  checkOptions,
  integerBetween,
  orValue,
  required,
  RULES,
  type Rules,
} from "./validation.ts";

/** By default, the client stops waiting for a joining member after this long without progress. */
export const JOIN_STALL_TIMEOUT_MS = 60_000;
/** The default interval at which the client polls the leader while it waits for a change. */
const POLL_INTERVAL_MS = 50;
/**
 * The interval at which the client checks for a new leader. A leadership transfer takes about 20
 * ms.
 */
const TRANSFER_POLL_INTERVAL_MS = 5;
/**
 * The interval at which a transfer request is repeated until another node is the leader. Repeating
 * the request has no effect while a transfer is in progress.
 */
const TRANSFER_RETRY_INTERVAL_MS = 250;
/**
 * Limits the transfer requests of one call, because each accepted request blocks appends for up to
 * one election timeout.
 */
const MAX_TRANSFER_ATTEMPTS = 3;
/**
 * A membership change is not retried if less time than this remains, because the response might
 * arrive after the deadline.
 */
const MIN_CHANGE_RETRY_TIME_MS = 300;
/**
 * The default timeout for the membership change that adds a node. The new node may have just
 * started, and the leader treats a crashed process with the same ID as alive for 2 s.
 */
export const ADD_MEMBER_TIMEOUT_MS = 3_000;
/**
 * The timeout for one attempt to get the leader's status report while the cluster may have no
 * leader.
 */
const LEADER_REPORT_TIMEOUT_MS = 2_000;
/** The time for which `status` waits for the remaining nodes after the first report has arrived. */
const STATUS_GRACE_MS = 1_000;
/**
 * If a node's status report has not arrived after this delay, the client asks another node to relay
 * it.
 */
const STATUS_RELAY_DELAY_MS = 150;
/**
 * A node is asked to relay a peer's status report only if it has heard from the peer within this
 * time.
 */
const MAX_RELAY_CONTACT_AGE_MS = 1_000;
const STATUS_POLL_INTERVAL_MS = 20;
/** The time for which the client waits for one node to say which node is the leader. */
const LEADER_QUERY_TIMEOUT_MS = 300;
/** The limit up to which a waiting call doubles `LEADER_QUERY_TIMEOUT_MS` if no node responds. */
const MAX_LEADER_QUERY_TIMEOUT_MS = 2_400;
const MAX_LEADER_POLL_INTERVAL_MS = 50;
/**
 * The first delay between leader queries if the caller waits for a leader. The delay is short
 * because a leadership transfer takes about 20 ms, and it doubles after each query.
 */
const MIN_LEADER_POLL_INTERVAL_MS = 5;
/**
 * The number of query rounds without a leader after which the client concludes that there is none.
 * A call that keeps waiting requests new status reports after every such number of rounds.
 */
const LEADERLESS_ROUNDS = 4;

const JOIN_CONTINUES_ADVICE =
  "The membership change was applied, and the node continues to join in the background. It is safe to repeat the request in order to keep waiting.";

const STOP_OPTION_RULES: Rules<StopOptions> = { ...CALL_OPTION_RULES, kill: RULES.boolean };

const RETENTION_POLICY_RULES: Rules<RetentionPolicy> = {
  bytes: required(orValue(integerBetween(1), null)),
  ageMs: required(orValue(integerBetween(1), null)),
};

/** Provides the administrative methods of `RaftClient`, which extends this class. */
export class AdminClient {
  /** @internal */
  protected readonly rpc: RpcClient;
  /** The timeout that the user has chosen for all calls, if any. */
  readonly #timeoutMs: number | undefined;
  /** The "user@host" under which nodes and other users see this client. */
  protected readonly userHost: string;

  /** @internal */
  constructor(rpc: RpcClient, { timeoutMs, userHost = "a client program" }: ClientOptions) {
    this.rpc = rpc;
    this.#timeoutMs = timeoutMs;
    this.userHost = userHost;
  }

  /**
   * The current time on the client's monotonic clock.
   *
   * @internal
   */
  protected get nowMs(): MonotonicMs {
    return this.rpc.clock.monotonicMs();
  }

  /**
   * Returns the deadline of a call that starts now.
   *
   * @internal
   */
  protected deadlineMs({ timeoutMs }: CallOptions = {}): MonotonicMs {
    return this.nowMs + (timeoutMs ?? this.#timeoutMs ?? DEFAULT_CALL_TIMEOUT_MS);
  }

  /**
   * Returns the time limit of a call that starts now and sends several requests.
   *
   * @internal
   */
  protected timeLimit(options: CallOptions = {}): TimeLimit {
    return { startedMs: this.nowMs, deadlineMs: this.deadlineMs(options), signal: options.signal };
  }

  /**
   * Returns the time limit for a change that starts now, after the leader has been found. That is
   * the call's `limit` if the caller has chosen a timeout, and otherwise `CHANGE_TIMEOUT_MS` from
   * now.
   *
   * @internal
   */
  protected changeTimeLimit({ timeoutMs, signal }: CallOptions, limit: TimeLimit): TimeLimit {
    const isChosen = timeoutMs !== undefined || this.#timeoutMs !== undefined;
    return isChosen ? limit : this.timeLimit({ timeoutMs: CHANGE_TIMEOUT_MS, signal });
  }

  /**
   * Collects the status reports of all reachable nodes and merges them. The call does not need a
   * leader.
   *
   * @throws {RaftError} `UNREACHABLE` if no node responds before the timeout.
   *
   * @example
   * const { healthy, leader, nodes } = await client.status();
   */
  async status(options: CallOptions = {}): Promise<ClusterStatus> {
    checkOptions(options, CALL_OPTION_RULES);
    const { clock, tracker } = this.rpc;
    const limit = this.timeLimit(options);
    const { startedMs, deadlineMs } = limit;
    const requested = new Set<string>();
    /**
     * Asks node `viaId` for the status report of its peer `targetId`, or for its own report if
     * `targetId` is null. Each `requestKey` is sent only once.
     */
    const requestReport = (requestKey: string, viaId: NodeId, targetId: NodeId | null): void => {
      if (requested.has(requestKey)) return;
      requested.add(requestKey);
      this.rpc.request({ type: "status", targetId }, viaId, limit).then(
        ({ report: { peers } }) => {
          for (const { address } of peers) if (address !== null) tracker.dial(address);
        },
        () => undefined,
      );
    };
    for (;;) {
      this.rpc.throwIfAborted(limit);
      this.rpc.throwIfClosed();
      tracker.discover(this.nowMs);
      for (const { remote } of tracker.nodes())
        requestReport(remote.identity.bootId, remote.identity.id, null);
      const { nowMs } = this;
      const reports = tracker.reportsSince(startedMs);
      const sinceFirstReportMs = nowMs - Math.min(...reports.map(({ atMs }) => atMs));
      const hasAllReports = isComplete(reports) && !tracker.hasDiscoveredOutsider(reports, nowMs);
      const mustEnd = nowMs >= deadlineMs || this.rpc.isClosed;
      if (hasAllReports || sinceFirstReportMs >= STATUS_GRACE_MS || mustEnd) {
        this.rpc.throwIfUnusable();
        if (reports.length === 0)
          throw unreachableError(this.rpc.failureContext(startedMs), null, "It is safe to retry.");
        return mergeStatus(reports, tracker.key);
      }
      // A firewall may let the client reach only the node on its own machine. The client therefore
      // asks the nodes that did respond to relay the reports of their other peers.
      const ids = reports.map(({ report }) => report.id);
      for (const { report } of sinceFirstReportMs >= STATUS_RELAY_DELAY_MS ? reports : [])
        for (const { id, lastContactMs } of report.peers)
          if (!ids.includes(id) && (lastContactMs ?? Infinity) <= MAX_RELAY_CONTACT_AGE_MS)
            requestReport(`${id} through ${report.id}`, report.id, id);
      await sleep(clock, Math.min(STATUS_POLL_INTERVAL_MS, deadlineMs - nowMs));
    }
  }

  /**
   * Returns the current leader according to the reachable nodes. Leadership can change at any time,
   * so use the returned term as a fencing token if you act on the result.
   *
   * @throws {RaftError} `NO_LEADER` or `NOT_BOOTSTRAPPED` if there is no leader. With `wait`, the
   *   call fails only after the timeout.
   *
   * @example
   * const { id, term } = await client.leader({ wait: true, timeoutMs: 10_000 });
   */
  async leader(options: LeaderOptions = {}): Promise<LeaderInfo> {
    checkOptions(options, { ...CALL_OPTION_RULES, wait: RULES.boolean, waitedMs: RULES.duration });
    const startedMs = this.nowMs - (options.waitedMs ?? 0);
    return this.#findLeader({ ...this.timeLimit(options), startedMs }, options.wait === true);
  }

  async #findLeader(limit: TimeLimit, shouldWait = true): Promise<LeaderInfo> {
    const { rpc: calls } = this;
    let pollMs = shouldWait ? MIN_LEADER_POLL_INTERVAL_MS : MAX_LEADER_POLL_INTERVAL_MS;
    let queryMs = LEADER_QUERY_TIMEOUT_MS;
    /** Returns the limit of a step that starts now and takes at most `ms`. */
    const stepLimit = (ms: number): TimeLimit => ({
      ...limit,
      deadlineMs: Math.min(limit.deadlineMs, this.nowMs + ms),
    });
    for (let leaderlessRounds = 0; this.nowMs < limit.deadlineMs;) {
      calls.throwIfAborted(limit);
      const hint = await this.#queryLeader(stepLimit(queryMs));
      if (hint === "no response") {
        if (shouldWait) queryMs = Math.min(MAX_LEADER_QUERY_TIMEOUT_MS, 2 * queryMs);
      } else if (hint !== null) {
        const { id, term, address } = hint;
        const node = calls.tracker.connection(id);
        return {
          id,
          address: node === undefined ? address : calls.tracker.addressOf(node, address),
          term,
        };
      }
      calls.throwIfUnusable();
      const nodes = calls.tracker.nodes();
      if (nodes.length > 0 && ++leaderlessRounds % LEADERLESS_ROUNDS === 0) {
        // Request status reports from all nodes, including newly connected ones, so that the error
        // can explain why there is no leader.
        const step = stepLimit(LEADER_QUERY_TIMEOUT_MS);
        const statusRequests = nodes.map(({ remote: { identity } }) =>
          calls.request({ type: "status", targetId: null }, identity.id, step).catch(() => null),
        );
        if (!shouldWait) {
          await Promise.all(statusRequests);
          break;
        }
      }
      await sleep(calls.clock, Math.min(pollMs, limit.deadlineMs - this.nowMs));
      pollMs = Math.min(MAX_LEADER_POLL_INTERVAL_MS, pollMs * 2);
    }
    throw calls.limitError(limit);
  }

  /**
   * Asks every connected node which node is the leader. Resolves as soon as two nodes agree.
   * Otherwise, resolves with the hint that has the highest term, or with null if no node knows a
   * leader. If nodes are connected but none responds in time, resolves with "no response".
   */
  #queryLeader(limit: TimeLimit): Promise<LeaderHint | "no response" | null> {
    const { tracker } = this.rpc;
    tracker.discover(this.nowMs);
    return new Promise((resolve) => {
      const suggestions: LeaderHint[] = [];
      let hasResponse = false;
      const queries = tracker.nodes().map(async ({ remote: { identity } }) => {
        const response = await this.rpc
          .request({ type: "leader" }, identity.id, limit)
          .catch(() => null);
        hasResponse ||= response !== null;
        const leader = response?.leader ?? null;
        if (leader === null) return;
        if (suggestions.some(({ id, term }) => id === leader.id && term === leader.term))
          resolve(leader);
        suggestions.push(leader);
      });
      void Promise.all(queries).then(() => {
        if (queries.length > 0 && !hasResponse) resolve("no response");
        else resolve(suggestions.toSorted((a, b) => b.term - a.term)[0] ?? null);
      });
    });
  }

  /**
   * Stops the node that is the leader at the time of the call. A retransmission never stops a later
   * leader.
   *
   * @returns The leader that was stopped.
   * @throws {RaftError} `PERMISSION_DENIED` if this client may not administer the cluster.
   *
   * @example
   * const { id } = await client.stopLeader({ kill: true });
   */
  async stopLeader(options: StopOptions = {}): Promise<LeaderInfo> {
    checkOptions(options, STOP_OPTION_RULES);
    const limit = this.timeLimit(options);
    const leader = await this.#findLeader(limit);
    await this.#stop(leader.id, options, limit, true);
    return leader;
  }

  /**
   * Stops the process that currently runs as node `id`. A retransmission never stops a restarted
   * process.
   *
   * @throws {RaftError} `NO_RESPONSE` if the node is down, `NOT_A_MEMBER` if no such node exists,
   *   or `PERMISSION_DENIED` if this client may not administer the cluster.
   *
   * @example
   * await client.stopNode(3);
   */
  async stopNode(id: NodeId, options: StopOptions = {}): Promise<void> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, STOP_OPTION_RULES);
    return this.#stop(id, options, this.timeLimit(options), false);
  }

  /**
   * Stops node `id`. If `asLeader` is true, the node logs that it was stopped because it was the
   * leader.
   */
  async #stop(
    id: NodeId,
    { kill = false }: StopOptions,
    limit: TimeLimit,
    asLeader: boolean,
  ): Promise<void> {
    const { bootId } = await this.rpc.request({ type: "leader" }, id, limit);
    const request = { type: "stop", bootId, kill, by: this.userHost, asLeader } as const;
    await this.rpc.request(request, id, limit).catch((error: unknown) => {
      // The rejection "outdated" means that the process has already exited, which is the requested
      // result.
      if (rejectionCodeOf(error) !== "outdated") throw error;
    });
  }

  /**
   * Transfers leadership to another voter (thesis §3.10), and resolves when that voter is the
   * leader.
   *
   * @param to - The ID of the new leader, or null to let the current leader choose.
   * @throws {RaftError} `TRANSFER_FAILED` if the leader did not change or a different node won the
   *   election, `OUTCOME_UNKNOWN` if the transfer was still in progress at the timeout, or
   *   `REJECTED` if node `to` cannot become the leader.
   *
   * @example
   * const { id, term } = await client.transferLeadership(2);
   */
  async transferLeadership(
    to: NodeId | null = null,
    options: CallOptions = {},
  ): Promise<TransferResult> {
    checkArgument("to", to, orValue(RULES.nodeId, null));
    checkOptions(options, CALL_OPTION_RULES);
    let limit = this.timeLimit(options);
    const before = await this.#findLeader(limit);
    limit = this.changeTimeLimit(options, limit);
    if (before.id === to) return { ...before, wasAlreadyLeader: true };
    let failureReason = "no other voter took over before the timeout";
    let nextAttemptMs = -Infinity;
    // The leader gives up a transfer after one election timeout.
    const electionMs = this.rpc.tracker.nodes()[0]?.remote.hello.timings.electionMaxMs ?? Infinity;
    let inProgressUntilMs = -Infinity;
    for (let attempts = 0; ; await sleep(this.rpc.clock, TRANSFER_POLL_INTERVAL_MS)) {
      // Repeat the request until another node is the leader, because the leader abandons a transfer
      // after one election timeout. The request names the term, so the next leader ignores it.
      if (attempts < MAX_TRANSFER_ATTEMPTS && this.nowMs >= nextAttemptMs) {
        const rejection = await this.#requestTransfer(before.term, to, limit).catch(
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
      const remainingMs = limit.deadlineMs - this.nowMs;
      const current = await this.#findLeader(limit).catch((error: unknown) => {
        // If almost no time remained for this query, its failure does not mean that the old leader
        // is gone.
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
        {
          advice:
            "It is safe to retry. A node passes leadership on if its disk is full or its store service is not ready, which 'raft status' shows.",
        },
      );
    }
  }

  /**
   * Sends one transfer request, and returns the error if the leader rejects it. Returns null if the
   * leader accepts the request or `term` has ended, possibly because of an earlier attempt.
   */
  async #requestTransfer(
    term: Term,
    to: NodeId | null,
    limit: TimeLimit,
  ): Promise<RaftError | null> {
    try {
      await this.rpc.request({ type: "transfer", term, to }, "leader", limit);
    } catch (error) {
      if (!(error instanceof RaftError) || rejectionOf(error) === null) throw error;
      if (rejectionCodeOf(error) !== "outdated") return error;
    }
    return null;
  }

  /**
   * Returns the retention policy and the range of the log that the leader still stores.
   *
   * @throws {RaftError} If no leader responds before the timeout.
   *
   * @example
   * const { policy, firstIndex, lastIndex } = await client.retention();
   */
  async retention(options: CallOptions = {}): Promise<RetentionInfo> {
    checkOptions(options, CALL_OPTION_RULES);
    const report = await this.#leaderReport(this.timeLimit(options));
    const { retention, commitIndex, disk } = report;
    const gaps = indexGaps(report.predecessor);
    return {
      policy: retention.policy,
      defaultLimitBytes: report.defaultLimitBytes ?? null,
      store: disk.store?.retention ?? null,
      firstIndex: report.firstRetainedIndex,
      cleanedBefore: report.firstIndex,
      lastIndex: commitIndex,
      gaps,
      bytes: disk.logBytes,
    };
  }

  /**
   * Sets the retention policy. The cluster permanently deletes the oldest entries when the log
   * exceeds `policy.bytes`, or when they are older than `policy.ageMs`. If both are null, all
   * user entries are retained. A size limit deletes whole segments of up to 32 MB. Every policy
   * stops at the oldest entry that the key-value store needs, and continues after the store's next
   * snapshot.
   *
   * @returns The first retained index, once the leader has deleted the entries before it. With
   *   `dryRun`, the call changes nothing and returns the index that the policy would retain.
   * @throws {RaftError} `CONCURRENT_CHANGE` if another client changed the policy at the same time,
   *   `PERMISSION_DENIED`, or `OUTCOME_UNKNOWN`.
   *
   * @example
   * await client.setRetention({ bytes: 30e9, ageMs: null });
   */
  async setRetention(
    policy: RetentionPolicy,
    options: SetRetentionOptions = {},
  ): Promise<LogIndex> {
    checkOptions(policy, RETENTION_POLICY_RULES, "policy");
    checkOptions(options, { ...CALL_OPTION_RULES, dryRun: RULES.boolean });
    let limit = this.timeLimit(options);
    const { retention } = await this.#leaderReport(limit);
    limit = this.changeTimeLimit(options, limit);
    const replacesIndex = options.dryRun === true ? null : retention.index;
    return (await this.rpc.request({ type: "retention", replacesIndex, policy }, "leader", limit))
      .firstEntry;
  }

  /**
   * Permanently deletes all entries before `firstEntry` on all members. The retention policy does
   * not change.
   *
   * @param firstEntry - The index of the first entry to retain. The entry must be committed.
   * @returns The first retained index.
   * @throws {RaftError} `REJECTED` if the entry is not committed, `TRIM_BLOCKED` if the store needs
   *   an earlier entry, `PERMISSION_DENIED`, or `OUTCOME_UNKNOWN`.
   *
   * @example
   * await client.trim(1_000);
   */
  async trim(firstEntry: LogIndex, options: CallOptions = {}): Promise<LogIndex> {
    checkArgument("firstEntry", firstEntry, RULES.index);
    checkOptions(options, CALL_OPTION_RULES);
    let limit = this.timeLimit(options);
    await this.#findLeader(limit);
    limit = this.changeTimeLimit(options, limit);
    try {
      return (await this.rpc.request({ type: "trim", firstEntry }, "leader", limit)).firstEntry;
    } catch (error) {
      if (rejectionOf(error)?.code !== "bad request") throw error;
      const retention = await this.retention(options).catch(ignoreRaftError);
      throw (retention && trimBlockedError(firstEntry, retention)) ?? error;
    }
  }

  /**
   * Returns the leader's latest configuration, which lists the members and their roles.
   *
   * @throws {RaftError} If no leader responds before the timeout.
   *
   * @example
   * const { members } = await client.members();
   */
  async members(options: CallOptions = {}): Promise<Configuration> {
    checkOptions(options, CALL_OPTION_RULES);
    return configurationOf(await this.#leaderReport(this.timeLimit(options)));
  }

  /**
   * Adds a running node to the cluster, and resolves when the node has become a voter (thesis
   * §4.2.1). The node copies the log first. It continues to join even if this call times out or is
   * aborted. With `learner`, the node stays a learner and the call does not wait for it to catch
   * up.
   *
   * @returns The configuration that includes the node.
   * @throws {RaftError} `JOIN_INCOMPLETE` if the node is not a voter when the call ends,
   *   `MEMBER_EXISTS` if a member with other data has the same ID, or `REJECTED` if the leader
   *   cannot add the node.
   *
   * @example
   * await client.addMember(4, { onProgress: ({ entries }) => console.log(entries) });
   */
  async addMember(id: NodeId, options: AddMemberOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, { ...JOIN_OPTION_RULES, learner: RULES.boolean });
    const type = options.learner === true ? "addLearner" : "add";
    return this.#join({ type, id, incarnation: "" }, options);
  }

  /**
   * Promotes a learner to a voter once it has caught up. The call waits and fails as `addMember`
   * does.
   *
   * @example
   * await client.promoteMember(4);
   */
  async promoteMember(id: NodeId, options: JoinOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, JOIN_OPTION_RULES);
    return this.#join({ type: "promote", id }, options);
  }

  /**
   * Replaces a member with the node that now runs under the same ID but with other data, for
   * example after a wipe. The replacement of a learner stays a learner. For any other member, the
   * call waits and fails as `addMember` does.
   *
   * @example
   * await client.replaceMember(3);
   */
  async replaceMember(id: NodeId, options: JoinOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, JOIN_OPTION_RULES);
    return this.#join({ type: "replace", id, incarnation: "" }, options);
  }

  /**
   * Removes a member from the cluster (thesis §4.1). The removed node keeps running as a
   * non-member.
   *
   * @returns The configuration without the member.
   * @throws {RaftError} `REJECTED` if the leader refuses the change, for example because too few of
   *   the remaining voters are reachable. `OUTCOME_UNKNOWN` if the change was not committed before
   *   the timeout.
   *
   * @example
   * await client.removeMember(3);
   */
  async removeMember(id: NodeId, options: CallOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, CALL_OPTION_RULES);
    return this.#changeMembership({ type: "remove", id }, options, this.timeLimit(options));
  }

  /**
   * Applies a membership change, and then waits until the node has become a voter. The leader
   * promotes the node by itself, so this method only polls the progress.
   */
  async #join(
    change: MembershipChange,
    { timeoutMs, onProgress, signal }: JoinOptions,
  ): Promise<Configuration> {
    const { id } = change;
    let deadlineMs = this.nowMs + (timeoutMs ?? JOIN_STALL_TIMEOUT_MS);
    const changed = await this.#changeMembership(
      change,
      { timeoutMs },
      this.timeLimit({ timeoutMs: timeoutMs ?? ADD_MEMBER_TIMEOUT_MS }),
    ).catch((error: unknown) => this.#explainRejectedJoin(change, error));
    if (memberOf(changed, id)?.role === "learner") return changed;
    let failure: RaftError = new RaftError(
      "JOIN_INCOMPLETE",
      `node ${id} is still joining and will become a voter when it has caught up`,
      { advice: JOIN_CONTINUES_ADVICE },
    );
    /** The start of the first poll since the last report, from which an error counts. */
    let startedMs: MonotonicMs | null = null;
    for (let entries = -1; this.nowMs < deadlineMs;) {
      if (signal?.aborted === true) break;
      const remainingMs = deadlineMs - this.nowMs;
      startedMs ??= this.nowMs;
      const report = await this.#leaderReport({
        startedMs,
        deadlineMs: this.nowMs + Math.min(remainingMs, LEADER_REPORT_TIMEOUT_MS),
      }).catch((error: unknown) => {
        // The advice of `CLOSED` says that nothing was changed, but the node has been added.
        if (isRaftError(error, "CLOSED")) throw failure;
        return returnIfRetryable(error);
      });
      if (report instanceof RaftError) {
        if (remainingMs >= MIN_DISCOVERY_MS)
          failure = progressUnknownError(
            `node ${id} is joining, but its progress is not known`,
            report,
            JOIN_CONTINUES_ADVICE,
          );
      } else {
        startedMs = null;
        const joining = diagnoseJoining(id, report);
        const configuration = configurationOf(report);
        const isCommitted = report.commitIndex >= Math.max(changed.index, configuration.index);
        if (joining !== null) {
          onProgress?.(joining);
          const progress = formatDiagnostic(
            joining,
            commandMessageContext(this.rpc.tracker.key.cluster),
          );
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
      await sleep(this.rpc.clock, POLL_INTERVAL_MS);
    }
    throw failure;
  }

  /**
   * Throws `MEMBER_EXISTS` if a join was rejected because the node has the ID of an existing
   * member. Throws the original `error` otherwise.
   */
  async #explainRejectedJoin({ type, id }: MembershipChange, error: unknown): Promise<never> {
    if (type === "replace" || rejectionCodeOf(error) !== "bad request") throw error;
    const report = await this.#leaderReport(
      this.timeLimit({ timeoutMs: LEADER_REPORT_TIMEOUT_MS }),
    );
    const hasNonMember = report.peers.some((peer) => peer.id === id && !peer.member);
    if (!hasNonMember || memberOf(configurationOf(report), id) === undefined) throw error;
    const summary = `${formatMemberExists([id], this.rpc.tracker.key.cluster)} It cannot vote until it replaces that old member.`;
    throw new RaftError("MEMBER_EXISTS", summary, {
      details: { id },
      advice: "The membership was not changed.",
    });
  }

  /**
   * Applies one membership change. The request names the configuration for which it was made. It is
   * retried if the configuration has changed in the meantime or the leader is not ready for a
   * change.
   */
  async #changeMembership(
    change: MembershipChange,
    options: CallOptions,
    callLimit: TimeLimit,
  ): Promise<Configuration> {
    const first = configurationOf(await this.#leaderReport(callLimit));
    const limit = this.changeTimeLimit(options, callLimit);
    // The leader is "busy" while the node to add is not running. Only the commit of a change may
    // need the longer deadline.
    const awaitsNode = "incarnation" in change && options.timeoutMs === undefined;
    const traits = awaitsNode ? { busyDeadlineMs: this.nowMs + ADD_MEMBER_TIMEOUT_MS } : {};
    for (let before = first; ;) {
      const request = { type: "members", configurationIndex: before.index, change } as const;
      try {
        const { configuration } = await this.rpc.request(request, "leader", limit, { traits });
        return configuration ?? configurationOf(await this.#leaderReport(limit));
      } catch (error) {
        if (rejectionCodeOf(error) !== "configuration changed") throw error;
        const current = await this.#committedMembers(limit);
        // If the configuration already shows the change, an earlier attempt succeeded and its
        // response was lost.
        if (current.index > first.index && isChangeApplied(current, change, first)) return current;
        if (callLimit.deadlineMs - this.nowMs < MIN_CHANGE_RETRY_TIME_MS) throw error;
        if (current.index === before.index) await sleep(this.rpc.clock, POLL_INTERVAL_MS);
        before = current;
      }
    }
  }

  /**
   * Waits until the leader's latest configuration is committed, and returns that configuration.
   *
   * @throws {RaftError} `OUTCOME_UNKNOWN` at the deadline, because the uncommitted configuration
   *   may come from an earlier attempt and the next leader may still discard it.
   */
  async #committedMembers(limit: TimeLimit): Promise<Configuration> {
    try {
      do {
        const report = await this.#leaderReport(limit);
        const configuration = configurationOf(report);
        if (configuration.index <= report.commitIndex) return configuration;
        await sleep(this.rpc.clock, POLL_INTERVAL_MS);
      } while (this.nowMs < limit.deadlineMs);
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

  /** Finds the leader and returns its status report. */
  async #leaderReport(limit: TimeLimit): Promise<NodeReport> {
    for (;;) {
      const { id } = await this.#findLeader(limit);
      const { report } = await this.rpc.request({ type: "status", targetId: null }, id, limit);
      if (report.role === "leader") return report;
      if (this.nowMs >= limit.deadlineMs)
        throw new RaftError("NO_LEADER", "the leader changed too often to complete the request", {
          details: { status: null },
          advice: SAFE_TO_RETRY,
        });
      await sleep(this.rpc.clock, POLL_INTERVAL_MS);
    }
  }
}

/** Rewords a failure that occurred after the leader had accepted a transfer. */
function transferUnconfirmed(error: unknown): unknown {
  if (!(error instanceof RaftError)) return error;
  const heading = "the leadership transfer started, but its result is not known";
  // The code `ABORTED` would promise that the call has had no effect.
  const cause = error.code === "ABORTED" ? outcomeUnknownError(error.summary) : error;
  return progressUnknownError(
    heading,
    cause,
    "Check which node is the leader. It is safe to retry.",
  );
}

/**
 * Returns `error` if it is a temporary failure, such as an election in progress. Throws any other
 * error.
 */
function returnIfRetryable(error: unknown): RaftError {
  if (error instanceof RaftError && error.isRetryable) return error;
  throw error;
}

/** Returns the code with which a node rejected a request, or null if `error` is not a rejection. */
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

/**
 * Reports whether the `current` configuration shows that a change was applied to the configuration
 * `before`.
 */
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
