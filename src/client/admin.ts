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
  HASTY_MS,
  nobodyAnswers,
  notDone,
  progressUnknown,
  outcomeUnknown,
  rejectionOf,
} from "./failures.ts";
import { LockClient } from "./leases.ts";
import type { ClientOptions, JoinOptions, TimeOptions } from "./options.ts";
import type { Calls } from "./rpc.ts";
import { isComplete, joiningFact, mergeStatus } from "./status.ts";
import type { ClusterStatus, KeptLog, LeaderAnswer } from "./types.ts";

/** Nothing has come of a joining for so long: nobody looks on any more. */
export const STANDSTILL_MS = 60_000;
const LOOK_EVERY_MS = 50;
/** A hand-over lasts about 20 ms: whoever ordered one is told of it soon. */
const LOOK_FOR_LEADER_MS = 5;
/** How often the order is repeated while nobody has taken over; a copy of one that is under way
 *  changes nothing. */
const ORDER_AGAIN_MS = 250;
/** Each one that the leader takes closes the log for an election timeout. */
const TRANSFER_ORDERS_MAX = 3;
/** Nobody is asked for a change with less time left: the answer might miss it. */
const ANSWER_MS = 300;
/** Whoever is to be let in may have come just now, and one that crashed is taken for alive for
 *  2 s. */
const LET_IN_MS = 3_000;
/** One look at a cluster that may have no leader. */
const LOOK_MS = 2_000;
/** After the first report, how long status waits for nodes that should answer. */
const STATUS_GRACE_MS = 1_000;
/** A node that does not answer by then is asked for through those that hear it. */
const STATUS_VIA_MS = 150;
/** Heard by another node within this time: worth asking for. */
const STATUS_CONTACT_MS = 1_000;
const STATUS_POLL_MS = 20;
/** One node's word on who leads, and how often all are asked. */
const LEADER_ANSWER_MS = 300;
const LEADER_POLL_MS = 50;
/** Whoever waits asks sooner at first, for a hand-over lasts about 20 ms; the pause doubles. */
const LEADER_POLL_FIRST_MS = 5;
/** Rounds in which nobody names a leader before there is none; whoever waits on asks so often
 *  why. */
const LEADERLESS_ROUNDS = 4;

const JOIN_CONTINUES =
  "The membership change was applied, and the node continues to join in the background. It is safe to repeat the request in order to keep waiting.";

interface StopOptions extends TimeOptions {
  /** At once, as a crash would. */
  readonly kill?: boolean;
}

export class AdminClient extends LockClient {
  /** Shown where a node is stopped. */
  readonly #userHost: string;

  constructor(calls: Calls, { timeoutMs, userHost = "a client program" }: ClientOptions) {
    super(calls, timeoutMs);
    this.#userHost = userHost;
  }

  /** What all reachable nodes say. Rejects with exit code 3 if none does. */
  async status(options: TimeOptions = {}): Promise<ClusterStatus> {
    const { clock, finder } = this.calls;
    const startedMs = this.nowMs;
    const endMs = this.endMs(options);
    const asked = new Set<string>();
    /** `of`: through the node `by`, which hears it; null: `by` itself. */
    const ask = (question: string, by: NodeId, of: NodeId | null): void => {
      if (asked.has(question)) return;
      asked.add(question);
      this.calls.ask({ type: "status", of }, by, endMs).then(
        ({ report: { peers } }) => {
          for (const { address } of peers) if (address !== null) finder.dial(address);
        },
        () => undefined,
      );
    };
    for (;;) {
      finder.look(this.nowMs);
      for (const { remote } of finder.nodes())
        ask(remote.identity.bootId, remote.identity.id, null);
      const { nowMs } = this;
      const heard = finder.heardSince(startedMs);
      const sinceMs = nowMs - Math.min(...heard.map(({ atMs }) => atMs));
      const isAll = isComplete(heard) && !finder.hearsAnother();
      if (isAll || sinceMs >= STATUS_GRACE_MS || nowMs >= endMs) {
        this.calls.check();
        if (heard.length === 0)
          throw nobodyAnswers(this.calls.around(startedMs), null, "It is safe to retry.");
        return mergeStatus(heard, finder.key);
      }
      // Behind a firewall a client reaches only the node on its own machine: those that do not
      // answer here are asked for through those that hear them.
      const ids = heard.map(({ report }) => report.id);
      for (const { report } of sinceMs >= STATUS_VIA_MS ? heard : [])
        for (const { id, lastContactMs } of report.peers)
          if (!ids.includes(id) && (lastContactMs ?? Infinity) <= STATUS_CONTACT_MS)
            ask(`${id} through ${report.id}`, report.id, id);
      await sleep(clock, Math.min(STATUS_POLL_MS, endMs - nowMs));
    }
  }

  /** Who leads, as a hint: the term is the fencing token. Without `wait` a cluster without a leader
   *  is exit code 4. */
  leader(options: TimeOptions & { readonly wait?: boolean } = {}): Promise<LeaderAnswer> {
    return this.#leader(this.endMs(options), options.wait === true);
  }

  async #leader(endMs: MonotonicMs, waits = true): Promise<LeaderAnswer> {
    const { calls } = this;
    const startedMs = this.nowMs;
    let pollMs = waits ? LEADER_POLL_FIRST_MS : LEADER_POLL_MS;
    for (let leaderless = 0; this.nowMs < endMs;) {
      const hint = await this.#askWhoLeads(endMs);
      if (hint !== null) {
        const { id, term, address } = hint;
        return {
          id,
          address: address ?? calls.finder.connection(id)?.remote.address ?? null,
          term,
        };
      }
      calls.check();
      const nodes = calls.finder.nodes();
      if (nodes.length > 0 && ++leaderless % LEADERLESS_ROUNDS === 0) {
        // What the nodes know says why there is none; those that were met last know it as well.
        const untilMs = Math.min(endMs, this.nowMs + LEADER_ANSWER_MS);
        const told = nodes.map(({ remote: { identity } }) =>
          calls.ask({ type: "status", of: null }, identity.id, untilMs).catch(() => null),
        );
        if (!waits) {
          await Promise.all(told);
          break;
        }
      }
      await sleep(calls.clock, Math.min(pollMs, endMs - this.nowMs));
      pollMs = Math.min(LEADER_POLL_MS, pollMs * 2);
    }
    throw notDone(null, "leader", calls.around(startedMs));
  }

  /** What all met nodes believe: whom two of them name, at once; else the highest term that any
   *  names. */
  #askWhoLeads(endMs: MonotonicMs): Promise<LeaderHint | null> {
    const { finder } = this.calls;
    finder.look(this.nowMs);
    const untilMs = Math.min(endMs, this.nowMs + LEADER_ANSWER_MS);
    return new Promise((resolve) => {
      const named: LeaderHint[] = [];
      const answers = finder.nodes().map(async ({ remote: { identity } }) => {
        const answer = await this.calls
          .ask({ type: "leader" }, identity.id, untilMs)
          .catch(() => null);
        const leader = answer?.leader ?? null;
        if (leader === null) return;
        if (named.some(({ id, term }) => id === leader.id && term === leader.term)) resolve(leader);
        named.push(leader);
      });
      void Promise.all(answers).then(() =>
        resolve(named.toSorted((a, b) => b.term - a.term)[0] ?? null),
      );
    });
  }

  // ------------------------------------------------------------------------------------------
  // Orders.

  /** Stops the process that leads now; never its successor. */
  async stopLeader(options: StopOptions = {}): Promise<LeaderAnswer> {
    const endMs = this.endMs(options);
    const leader = await this.#leader(endMs);
    await this.#stop(leader.id, options, endMs, true);
    return leader;
  }

  /** Stops the process that runs as node `id` now. */
  stop(id: NodeId, options: StopOptions = {}): Promise<void> {
    return this.#stop(id, options, this.endMs(options), false);
  }

  /** `asLeader`: it was meant as that, and says so where it is stopped. */
  async #stop(
    id: NodeId,
    { kill = false }: StopOptions,
    endMs: MonotonicMs,
    asLeader: boolean,
  ): Promise<void> {
    const { bootId } = await this.calls.ask({ type: "leader" }, id, endMs);
    const order = { type: "stop", bootId, kill, by: this.#userHost, asLeader } as const;
    await this.calls.ask(order, id, endMs).catch((error: unknown) => {
      // "outdated": that process has ended already, which is what was asked for.
      if (codeOf(error) !== "outdated") throw error;
    });
  }

  /** Hands leadership to a voter (null: the best one); resolves when another node leads.
   *  `wasAlreadyLeader` is true if node `to` was the leader, so that nothing was changed. */
  async transfer(
    to: NodeId | null = null,
    options: TimeOptions = {},
  ): Promise<LeaderAnswer & { readonly wasAlreadyLeader: boolean }> {
    const endMs = this.endMs(options);
    const before = await this.#leader(endMs);
    if (before.id === to) return { ...before, wasAlreadyLeader: true };
    let why = "no other voter took over before the timeout";
    let againMs = -Infinity;
    // The leader gives up a transfer after one election timeout.
    const electionMs = this.calls.finder.nodes()[0]?.remote.hello.timings.electionMaxMs ?? Infinity;
    let inProgressUntilMs = -Infinity;
    for (let orders = 0; ; await sleep(this.calls.clock, LOOK_FOR_LEADER_MS)) {
      // Ordered again while nobody has taken over, because a leader gives up after an election
      // timeout; the term keeps every copy from moving the next leader.
      if (orders < TRANSFER_ORDERS_MAX && this.nowMs >= againMs) {
        const refusal = await this.#orderTransfer(before.term, to, endMs).catch(
          (error: unknown) => {
            throw orders === 0 ? error : transferUnconfirmed(error);
          },
        );
        if (refusal !== null && orders === 0) throw refusal;
        why = rejectionOf(refusal)?.text || why;
        inProgressUntilMs = refusal === null ? this.nowMs + electionMs : -Infinity;
        againMs = this.nowMs + ORDER_AGAIN_MS;
        orders++;
      }
      const leftMs = endMs - this.nowMs;
      const now = await this.#leader(endMs).catch((error: unknown) => {
        // The old leader was confirmed a moment ago, and this query only ran out of time.
        if (leftMs >= LOOK_EVERY_MS) throw transferUnconfirmed(error);
        if (this.nowMs < inProgressUntilMs)
          throw transferUnconfirmed(outcomeUnknown("it did not finish before the timeout"));
        const advice = `Node ${before.id} is still the leader. It is safe to retry.`;
        throw new RaftError("TRANSFER_FAILED", `leadership was not transferred: ${why}`, {
          advice,
        });
      });
      if (now.term <= before.term) continue;
      if (to === null ? now.id !== before.id : now.id === to)
        return { ...now, wasAlreadyLeader: false };
      throw new RaftError(
        "TRANSFER_FAILED",
        `leadership was not transferred as requested: node ${now.id} won the election for term ${now.term}`,
        { advice: "It is safe to retry." },
      );
    }
  }

  /** Null when it was taken, or that term is over: an earlier copy may have done it. */
  async #orderTransfer(
    term: Term,
    to: NodeId | null,
    endMs: MonotonicMs,
  ): Promise<RaftError | null> {
    try {
      await this.calls.ask({ type: "transfer", term, to }, "leader", endMs);
    } catch (error) {
      if (!(error instanceof RaftError) || rejectionOf(error) === null) throw error;
      if (codeOf(error) !== "outdated") return error;
    }
    return null;
  }

  /** What the cluster keeps of its log, as its leader knows it. */
  async kept(options: TimeOptions = {}): Promise<KeptLog> {
    const report = await this.#leaderReport(this.endMs(options));
    const { keep, firstIndex, commitIndex, disk } = report;
    const gaps = indexGaps(report.parent);
    return { rule: keep.rule, firstIndex, lastIndex: commitIndex, gaps, bytes: disk.logBytes };
  }

  /**
   * Sets the retention policy: the oldest entries are deleted when the log exceeds `rule.bytes`, or
   * when they are older than `rule.ageMs`. If both are null, all entries are retained. A size limit
   * deletes whole segments of up to 32 MB.
   *
   * @returns The first retained index, once the leader has deleted the entries before it. With
   *   `isTrial`, the index that the policy would retain; nothing is changed.
   */
  async keep(
    rule: RetentionPolicy,
    options: TimeOptions & { readonly isTrial?: boolean } = {},
  ): Promise<LogIndex> {
    const endMs = this.endMs(options);
    const { keep } = await this.#leaderReport(endMs);
    const after = options.isTrial === true ? null : keep.index;
    return (await this.calls.ask({ type: "keep", after, rule }, "leader", endMs)).firstEntry;
  }

  /** Lets all entries before that one go, now and once; it has to be committed. */
  async keepFrom(firstEntry: LogIndex, options: TimeOptions = {}): Promise<LogIndex> {
    const endMs = this.endMs(options);
    return (await this.calls.ask({ type: "trim", firstEntry }, "leader", endMs)).firstEntry;
  }

  /** The configuration in force at the leader. */
  async members(options: TimeOptions = {}): Promise<Configuration> {
    return configurationOf(await this.#leaderReport(this.endMs(options)));
  }

  /** Lets a node in that waits outside. It copies the log and then becomes a voter by itself, also
   *  when nobody looks on any more; this resolves when it is one. With `learner` it stays a
   *  learner. */
  addMember(
    id: NodeId,
    options: JoinOptions & { readonly learner?: boolean } = {},
  ): Promise<Configuration> {
    const type = options.learner === true ? "addLearner" : "add";
    return this.#join({ type, id, incarnation: "" }, options);
  }

  /** Lets a learner become a voter, as `addMember` does. */
  promoteMember(id: NodeId, options: JoinOptions = {}): Promise<Configuration> {
    return this.#join({ type: "promote", id }, options);
  }

  /** Gives a member's place to the process that now runs under its id with other data: that of a
   *  learner to a learner, any other as `addMember` does. */
  replaceMember(id: NodeId, options: JoinOptions = {}): Promise<Configuration> {
    return this.#join({ type: "replace", id, incarnation: "" }, options);
  }

  removeMember(id: NodeId, options: TimeOptions = {}): Promise<Configuration> {
    return this.#change({ type: "remove", id }, this.endMs(options));
  }

  /** Lets a member in, or on its way to a vote. Whoever leads gives it that; this only looks on
   *  until it has happened. */
  async #join(
    change: MembershipChange,
    { timeoutMs, onJoining, signal }: JoinOptions,
  ): Promise<Configuration> {
    const { id } = change;
    let endMs = this.nowMs + (timeoutMs ?? STANDSTILL_MS);
    const changed = await this.#change(change, this.nowMs + (timeoutMs ?? LET_IN_MS)).catch(
      (error: unknown) => this.#refusedJoin(id, error),
    );
    if (memberOf(changed, id)?.role === "learner") return changed;
    let failure: RaftError = new RaftError(
      "JOIN_INCOMPLETE",
      `node ${id} is still joining and will become a voter when it has caught up`,
      { advice: JOIN_CONTINUES },
    );
    for (let entries = -1; this.nowMs < endMs;) {
      if (signal?.aborted === true) break;
      const leftMs = endMs - this.nowMs;
      const report = await this.#leaderReport(this.nowMs + Math.min(leftMs, LOOK_MS)).catch(
        passing,
      );
      if (report instanceof RaftError) {
        if (leftMs >= HASTY_MS)
          failure = progressUnknown(
            `node ${id} is joining, but its progress is not known`,
            report,
            JOIN_CONTINUES,
          );
      } else {
        const fact = joiningFact(id, report);
        const configuration = configurationOf(report);
        const isDecided = report.commitIndex >= Math.max(changed.index, configuration.index);
        if (fact !== null) {
          onJoining?.(fact);
          const progress = sentenceOf(fact, commandVoice(this.calls.finder.key.cluster));
          failure = new RaftError("JOIN_INCOMPLETE", progress, { advice: JOIN_CONTINUES });
          if (timeoutMs === undefined && fact.entries > entries) endMs = this.nowMs + STANDSTILL_MS;
          entries = fact.entries;
        } else if (isDecided) {
          if (memberOf(configuration, id) !== undefined) return configuration;
          throw new RaftError(
            "JOIN_INCOMPLETE",
            `node ${id} was removed from the cluster before it became a voter`,
            { advice: "It is safe to add it again." },
          );
        }
      }
      await sleep(this.calls.clock, LOOK_EVERY_MS);
    }
    throw failure;
  }

  /** Under the id of a member waits another one, which is let in by replacing that. */
  async #refusedJoin(id: NodeId, error: unknown): Promise<never> {
    if (codeOf(error) !== "bad request") throw error;
    const report = await this.#leaderReport(this.nowMs + LOOK_MS);
    const isOther = report.peers.some((peer) => peer.id === id && !peer.member);
    if (!isOther || memberOf(configurationOf(report), id) === undefined) throw error;
    throw new RaftError("MEMBER_EXISTS", formatMemberExists(id, this.calls.finder.key.cluster), {
      details: { id },
      advice: "The membership was not changed.",
    });
  }

  /** One change, compared with the configuration that it was made for; repeated while others change
   *  it meanwhile, and while the leader is not ready for a change. */
  async #change(change: MembershipChange, endMs: MonotonicMs): Promise<Configuration> {
    const first = configurationOf(await this.#leaderReport(endMs));
    for (let before = first; ;) {
      const request = { type: "members", configurationIndex: before.index, change } as const;
      try {
        const { configuration } = await this.calls.ask(request, "leader", endMs);
        return configuration ?? configurationOf(await this.#leaderReport(endMs));
      } catch (error) {
        if (codeOf(error) !== "configuration changed") throw error;
        const now = await this.#committedMembers(endMs);
        // The answer to an earlier copy was lost: its effect is there.
        if (now.index > first.index && holds(now, change, first)) return now;
        if (endMs - this.nowMs < ANSWER_MS) throw error;
        if (now.index === before.index) await sleep(this.calls.clock, LOOK_EVERY_MS);
        before = now;
      }
    }
  }

  /** What is in force and not committed may be an earlier copy's change, and the next leader may
   *  take it back: until that is decided the outcome is unknown (exit code 5). */
  async #committedMembers(endMs: MonotonicMs): Promise<Configuration> {
    try {
      do {
        const report = await this.#leaderReport(endMs);
        const configuration = configurationOf(report);
        if (configuration.index <= report.commitIndex) return configuration;
        await sleep(this.calls.clock, LOOK_EVERY_MS);
      } while (this.nowMs < endMs);
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
    }
    throw outcomeUnknown(
      "outcome unknown: a membership change is in the leader's log, but is not committed yet",
      {
        advice:
          "The change may still be applied or rolled back. Check the list of members before you retry.",
      },
    );
  }

  async #leaderReport(endMs: MonotonicMs): Promise<NodeReport> {
    for (;;) {
      const { id } = await this.#leader(endMs);
      const { report } = await this.calls.ask({ type: "status", of: null }, id, endMs);
      if (report.role === "leader") return report;
      if (this.nowMs >= endMs)
        throw new RaftError("NO_LEADER", "the leader changed too often to complete the request", {
          details: { status: null },
          advice: SAFE_TO_RETRY,
        });
      await sleep(this.calls.clock, LOOK_EVERY_MS);
    }
  }
}

/** Rewords a failure that occurred after the leader had accepted a transfer. */
function transferUnconfirmed(error: unknown): unknown {
  if (!(error instanceof RaftError)) return error;
  const heading = "the leadership transfer started, but its result is not known";
  return progressUnknown(heading, error, "Check which node is the leader. It is safe to retry.");
}

/** Nobody leads or answers for a moment. */
function passing(error: unknown): RaftError {
  if (error instanceof RaftError && error.isRetryable) return error;
  throw error;
}

/** Of a refusal. */
function codeOf(error: unknown): RejectionCode | null {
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
function holds(now: Configuration, { type, id }: MembershipChange, before: Configuration): boolean {
  const member = memberOf(now, id);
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
