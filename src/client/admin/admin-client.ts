/**
 * Defines the administrative methods of `RaftClient`, and checks their arguments. The loops that
 * wait or retry are in the other files of this folder, and in ../status/collect.ts.
 *
 * An administrative request that must not be repeated names the state for which it was made, such
 * as a boot ID, a term or the index of the current configuration. A retransmitted request therefore
 * never affects a restarted node or the next leader.
 */

import type { RetentionPolicy, LogIndex, NodeId, NodeIdentity } from "../../base/types.ts";
import type { Configuration } from "../../raft/types.ts";
import { indexGaps } from "../../formats/successor.ts";
import type { TimeLimit } from "../call.ts";
import { ignoreRaftError } from "../errors.ts";
import { rejectionOf, trimBlockedError } from "../failures.ts";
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
} from "../options.ts";
import type { RpcClient } from "../rpc.ts";
import type { ClusterStatus, RetentionInfo, LeaderInfo, TransferResult } from "../types.ts";
import {
  checkArgument,
  checkOptions,
  integerBetween,
  orValue,
  required,
  RULES,
  type Rules,
} from "../validation.ts";
import { collectStatus } from "../status/collect.ts";
import { isJoinOnly } from "../../formats/hello.ts";
import { findConfirmedLeader, findLeader, findRespondingLeader, leaderReport } from "./leader.ts";
import { configurationOf, MembershipChanges, type JoinCheck } from "./members.ts";
import { TimeLimits } from "../time-limits.ts";
import { transferLeadership } from "./transfer.ts";

const STOP_OPTION_RULES: Rules<StopOptions> = { ...CALL_OPTION_RULES, kill: RULES.boolean };

const RETENTION_POLICY_RULES: Rules<RetentionPolicy> = {
  bytes: required(orValue(integerBetween(1), null)),
  ageMs: required(orValue(integerBetween(1), null)),
};

/** Provides the administrative methods of `RaftClient`, which extends this class. */
export class AdminClient {
  /** @internal */
  protected readonly rpc: RpcClient;
  /** @internal */
  protected readonly timeLimits: TimeLimits;
  readonly #membership: MembershipChanges;
  /** The "user@host" under which nodes and other users see this client. */
  protected readonly userHost: string;

  /** @internal */
  constructor(rpc: RpcClient, { timeoutMs, userHost = "a client program" }: ClientOptions) {
    this.rpc = rpc;
    this.timeLimits = new TimeLimits(rpc.clock, timeoutMs);
    this.#membership = new MembershipChanges(rpc, this.timeLimits);
    this.userHost = userHost;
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
    return collectStatus(this.rpc, this.timeLimits.forCall(options));
  }

  /**
   * Returns the leader, once that node has responded itself. If it is silent, the call waits up to
   * a second for an election. Leadership can change at any time, so use the returned term as a
   * fencing token if you act on the result.
   *
   * @throws {RaftError} `NO_LEADER` or `NOT_BOOTSTRAPPED` if there is no leader. With `wait`, the
   *   call fails only after the timeout.
   *
   * @example
   * const { id, term } = await client.leader({ wait: true, timeoutMs: 10_000 });
   */
  async leader(options: LeaderOptions = {}): Promise<LeaderInfo> {
    checkOptions(options, { ...CALL_OPTION_RULES, wait: RULES.boolean, waitedMs: RULES.duration });
    const startedMs = this.rpc.clock.monotonicMs() - (options.waitedMs ?? 0);
    return findRespondingLeader(
      this.rpc,
      { ...this.timeLimits.forCall(options), startedMs },
      options.wait === true,
    );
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
    const limit = this.timeLimits.forCall(options);
    const leader = await findRespondingLeader(this.rpc, limit);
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
    return this.#stop(id, options, this.timeLimits.forCall(options), false);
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
    const { rpc } = this;
    let { bootId } = await rpc.request({ type: "leader" }, id, limit);
    // An empty node may have another cluster name, which only its report shows. The client ignores
    // such a report, so the request then fails.
    if (rpc.tracker.connection(id)?.remote.hello.clusterId === null)
      bootId = (await rpc.request({ type: "status", targetId: null }, id, limit)).report.bootId;
    // A refusal means that the process has already exited, which is the requested result.
    await this.stopProcess({ id, bootId }, kill, limit, asLeader);
  }

  /**
   * Asks one node process to stop. Returns false if the request has reached another process with
   * the same node ID, which keeps running.
   *
   * @internal
   */
  async stopProcess(
    { id, bootId }: Pick<NodeIdentity, "id" | "bootId">,
    kill: boolean,
    limit: TimeLimit = this.timeLimits.forCall(),
    asLeader = false,
  ): Promise<boolean> {
    const request = { type: "stop", bootId, kill, by: this.userHost, asLeader } as const;
    try {
      await this.rpc.request(request, id, limit);
      return true;
    } catch (error) {
      if (rejectionOf(error)?.code !== "outdated") throw error;
      return false;
    }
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
    let limit = this.timeLimits.forCall(options);
    await findLeader(this.rpc, limit);
    limit = this.timeLimits.forChange(options, limit);
    return transferLeadership(this.rpc, await findConfirmedLeader(this.rpc, limit), to, limit);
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
    const report = await leaderReport(this.rpc, this.timeLimits.forCall(options));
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
   * stops at the oldest entry that the key-value store or a state machine with snapshots needs, and
   * continues after their next snapshots. A policy does not erase data: see
   * `raft help operations deleting-is-not-erasing`.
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
    let limit = this.timeLimits.forCall(options);
    const { retention } = await leaderReport(this.rpc, limit);
    limit = this.timeLimits.forChange(options, limit);
    const replacesIndex = options.dryRun === true ? null : retention.index;
    return (await this.rpc.request({ type: "retention", replacesIndex, policy }, "leader", limit))
      .firstEntry;
  }

  /**
   * Permanently deletes all entries before `firstEntry`. Their bytes stay on disk until their whole
   * segment is trimmed. The retention policy does not change.
   *
   * @param firstEntry - The index of the first entry to retain. The entry must be committed.
   * @returns The first retained index.
   * @throws {RaftError} `REJECTED` if the entry is not committed, `TRIM_BLOCKED` if the store or a
   *   state machine needs an earlier entry, `PERMISSION_DENIED`, or `OUTCOME_UNKNOWN`.
   *
   * @example
   * await client.trim(1_000);
   */
  async trim(firstEntry: LogIndex, options: CallOptions = {}): Promise<LogIndex> {
    checkArgument("firstEntry", firstEntry, RULES.index);
    checkOptions(options, CALL_OPTION_RULES);
    let limit = this.timeLimits.forCall(options);
    await findLeader(this.rpc, limit);
    limit = this.timeLimits.forChange(options, limit);
    try {
      return (await this.rpc.request({ type: "trim", firstEntry }, "leader", limit)).firstEntry;
    } catch (error) {
      const rejection = rejectionOf(error);
      if (rejection?.code !== "bad request") throw error;
      const retention = await this.retention(options).catch(ignoreRaftError);
      throw (retention && trimBlockedError(firstEntry, retention, rejection.text)) ?? error;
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
    return configurationOf(await leaderReport(this.rpc, this.timeLimits.forCall(options)));
  }

  /**
   * Adds a running node to the cluster, and resolves when the node has become a voter (thesis
   * §4.2.1). The node copies the log first. It continues to join even if this call times out or is
   * aborted. With `learner`, the node stays a learner and the call does not wait for it to catch
   * up.
   *
   * @returns The configuration that includes the node.
   * @throws {RaftError} `JOIN_INCOMPLETE` if the node is not a voter when the call ends,
   *   `MEMBER_EXISTS` if a member with other data has the same ID, `REJECTED` if the leader cannot
   *   add the node or the node accepts a cluster key that a member has dropped, or
   *   `OUTCOME_UNKNOWN` if the change was not committed in time.
   *
   * @example
   * await client.addMember(4, { onProgress: ({ entries }) => console.log(entries) });
   */
  async addMember(id: NodeId, options: AddMemberOptions = {}): Promise<Configuration> {
    checkArgument("id", id, RULES.nodeId);
    checkOptions(options, { ...JOIN_OPTION_RULES, learner: RULES.boolean });
    const type = options.learner === true ? "addLearner" : "add";
    return this.#membership.join({ type, id, incarnation: "" }, options);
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
    return this.#membership.join({ type: "promote", id }, options);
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
    return this.#membership.join({ type: "replace", id, incarnation: "" }, options);
  }

  /**
   * Reports whether node `id` was started with `--join-only`, or null if it is not connected.
   *
   * @internal
   */
  isJoinOnly(id: NodeId): boolean | null {
    const hello = this.rpc.tracker.connection(id)?.remote.hello;
    return hello === undefined ? null : isJoinOnly(hello);
  }

  /**
   * Adds or replaces a member, as `addMember` and `replaceMember` do, unless `check` throws.
   *
   * @internal
   */
  joinChecked(
    type: "add" | "addLearner" | "replace",
    id: NodeId,
    options: JoinOptions,
    check?: JoinCheck,
  ): Promise<Configuration> {
    return this.#membership.join({ type, id, incarnation: "" }, options, check);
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
    return this.#membership.change(
      { type: "remove", id },
      options,
      this.timeLimits.forCall(options),
    );
  }
}
