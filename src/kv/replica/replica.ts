/**
 * Defines `StoreReplica`, the store's state machine (§2, Figure 1) in the service of one node.
 *
 *     propose() --> proposals.ts --> node --> log --> node's feed --> applier.ts --> Store.apply()
 *         ^                                                               |
 *         +---------------------------- result ---------------------------+
 */

import { assert } from "../../base/assert.ts";
import type { LogIndex, MonotonicMs, Term } from "../../base/types.ts";
import { CallTimer } from "../../base/os/call-timer.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import { encodeCommand, type StoreCommand } from "../../formats/kv/commands.ts";
import type { SizeLimits } from "../../formats/kv/limits.ts";
import type { NodeMessage } from "../../formats/kv/pipe-messages.ts";
import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { decodeReplies, encodeQueries } from "../../formats/kv/query-codec.ts";
import type { SnapshotLimits } from "../../formats/snapshots.ts";
import { type StoreState } from "../../formats/store-log.ts";
import type { AppliedResult, Store } from "../store/store.ts";
import { type ApplyListener, StoreApplier } from "./applier.ts";
import { ignoreReplicaError, ReplicaError } from "./errors.ts";
import type { NodeLink, ClusterView } from "./node-link.ts";
import { type ProposalHandlers, StoreProposals } from "./proposals.ts";
import { SessionPool } from "./sessions.ts";
import { StoreSnapshots } from "./snapshots.ts";

/** The settings and callbacks of a {@link StoreReplica}. */
export interface StoreReplicaOptions extends Omit<ApplyListener, "onRecord"> {
  readonly link: NodeLink;
  readonly entropy: Entropy;
  /** The limits of the store, which must be the same on all replicas. */
  readonly limits: SizeLimits;
  readonly snapshotLimits: SnapshotLimits;
  /** Receives the errors of the snapshots that no caller has asked for. */
  readonly onSnapshotError: (error: ReplicaError) => void;
}

/** A call of `catchUp` that has not ended. */
interface PendingRead {
  readonly deadlineMs: MonotonicMs;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A copy of the store, and the means to change it and to read it linearizably. Each method that
 * waits for the cluster fails with a `ReplicaError`.
 */
export class StoreReplica {
  readonly #link: NodeLink;
  readonly #applier: StoreApplier;
  readonly #proposals: StoreProposals;
  readonly #snapshots: StoreSnapshots;
  readonly #readTimer: CallTimer;
  readonly #reads = new Set<PendingRead>();
  /** The reads for which no request has been sent yet. */
  #nextReads: PendingRead[] = [];
  #lastContactMs: MonotonicMs;
  #isLoaded = false;
  #isStopped = false;

  /** Creates a replica that has not applied anything yet. */
  constructor(start: StoreState, options: StoreReplicaOptions) {
    const { link, entropy, onApplied, onCompacting } = options;
    this.#link = link;
    this.#lastContactMs = link.clock.monotonicMs();
    this.#readTimer = new CallTimer(link.clock, (nowMs) => this.#expireReads(nowMs));
    const sessions = new SessionPool(entropy, () => this.appliedIndex);
    const proposals = new StoreProposals(link, sessions, (payload) => this.store.workOf(payload));
    const onRecord = proposals.handleRecord.bind(proposals);
    this.#proposals = proposals;
    this.#applier = new StoreApplier(start, options.limits, { onRecord, onApplied, onCompacting });
    this.#snapshots = new StoreSnapshots({
      applier: this.#applier,
      link,
      sessions,
      entropy,
      limits: options.snapshotLimits,
      catchUp: (timeoutMs) => this.catchUp(timeoutMs),
      throwIfStopped: () => this.#throwIfStopped(),
      onError: options.onSnapshotError,
    });
  }

  /** The store as of `appliedIndex`. It may be read only while `isLoaded` is true. */
  get store(): Store {
    return this.#applier.store;
  }

  /** Whether the replica has once caught up with its node, and has not stopped since. */
  get isLoaded(): boolean {
    return this.#isLoaded && !this.#isStopped;
  }

  /** What the node knows about the cluster. It can be ahead of the records applied so far. */
  get node(): ClusterView {
    return this.#link.node!;
  }

  /** The last index up to which the store reflects the log. */
  get appliedIndex(): LogIndex {
    return this.#applier.appliedIndex;
  }

  /** The term of the entry at `appliedIndex`. It never decreases. */
  get appliedTerm(): Term {
    return this.#applier.appliedTerm;
  }

  /** The milliseconds since the replica last got newly committed entries or a read index. */
  get msSinceContact(): number {
    return this.#link.clock.monotonicMs() - this.#lastContactMs;
  }

  /**
   * Appends the result of `encodeCommand`, through whichever node leads. The command is applied at
   * most once. Concurrent commands are applied in any order.
   *
   * @param client - The client's `PoolUser.label`. Clients take turns with large commands.
   */
  propose(command: Uint8Array, timeoutMs: number, handlers: ProposalHandlers, client = ""): void {
    if (this.#isStopped) handlers.onError(new ReplicaError("stopped"));
    else this.#proposals.add(command, timeoutMs, handlers, client);
  }

  /**
   * Proposes commands that no client waits for, and waits until the replica has applied them.
   *
   * @returns False if the cluster was unavailable, in which case any of them may still be applied.
   */
  async tryPropose(commands: readonly StoreCommand[], timeoutMs: number): Promise<boolean> {
    const propose = (command: StoreCommand) =>
      new Promise((onResult, onError) =>
        this.propose(encodeCommand(command), timeoutMs, { onResult, onError }),
      );
    return (await Promise.all(commands.map(propose)).catch(ignoreReplicaError)) !== null;
  }

  /**
   * Appends commands as one record, if this service's own node still leads in `term`, and resolves
   * with their results. They are neither forwarded nor queued behind the commands of `propose`.
   *
   * @param commands - From 1 to 16,384 commands, of less than 256 KiB together.
   */
  proposeInTerm(
    term: Term,
    commands: readonly StoreCommand[],
    timeoutMs: number,
  ): Promise<AppliedResult[]> {
    return new Promise((resolve, onError) => {
      this.#throwIfStopped();
      const results: AppliedResult[] = [];
      const onResult = (result: AppliedResult): void => {
        if (results.push(result) === commands.length) resolve(results);
      };
      const encoded = commands.map((command) => encodeCommand(command));
      this.#proposals.addInTerm(term, encoded, timeoutMs, { onResult, onError });
    });
  }

  /**
   * Resolves once the store reflects every command that was committed before the call (thesis
   * §6.4). Calls that begin together share one read index.
   */
  catchUp(timeoutMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#throwIfStopped();
      const { clock } = this.#link;
      const read = { deadlineMs: clock.monotonicMs() + timeoutMs, resolve, reject };
      this.#reads.add(read);
      this.#readTimer.fireBy(read.deadlineMs);
      // A read must not join a request that has already been sent, because the leader may have
      // confirmed that index before the read began.
      if (this.#nextReads.push(read) === 1) clock.defer(() => void this.#requestReadIndex());
    });
  }

  /** Works like `catchUp`, but fails unless a quorum confirms this node as the leader of `term`. */
  async confirmLeadership(term: Term, timeoutMs: number): Promise<void> {
    const deadlineMs = this.#link.clock.monotonicMs() + timeoutMs;
    await this.#link.call({ type: "readIndex" }, { deadlineMs, term });
    this.#throwIfStopped();
  }

  /**
   * Sends queries to the leader's service, which may be this one and may get them several times.
   *
   * @returns The replies in order. The caller must repeat a query whose reply is null or missing.
   */
  async askLeader(
    queries: readonly StoreQuery[],
    timeoutMs: number,
  ): Promise<readonly (StoreReply | null)[]> {
    const deadlineMs = this.#link.clock.monotonicMs() + timeoutMs;
    const body = encodeQueries(queries);
    const request = { type: "store", waitMs: 0, body, consistency: "leader" } as const;
    const response = await this.#link.call(request, { deadlineMs, term: null });
    const replies = response.type === "store" ? decodeReplies(response.body) : [];
    return typeof replies === "string" ? [] : replies;
  }

  /** See {@link StoreSnapshots.write}. */
  snapshot(): Promise<void> {
    return this.#snapshots.write();
  }

  /**
   * Applies the next records from the node.
   *
   * @throws {UnusableEntryError} As `StoreApplier.handleRecords` does. Call `stop` then.
   */
  handleRecords(message: NodeMessage<"records">): void {
    assert(!this.#isStopped, "a replica that has stopped has received records");
    if (message.hasChunk) this.#snapshots.handleChunk();
    this.#applier.handleRecords(message);
    this.#lastContactMs = this.#link.clock.monotonicMs();
    if (this.#isLoaded) this.#snapshots.maybeWrite();
  }

  /** Notes that the replica has caught up with its node. */
  handleLoaded(): void {
    this.#isLoaded = true;
    this.#lastContactMs = this.#link.clock.monotonicMs();
  }

  /** Acts on a new value of `node`. */
  handleState(): void {
    this.#proposals.scheduleFlush();
    if (this.#isLoaded) this.#snapshots.maybeWrite();
  }

  /**
   * Fails the pending proposals, and sends none of them again. Call this method when their clients
   * are disconnected, because a late command would undo what its client has since done elsewhere.
   * For example, a late unlock would give a mutex two holders.
   */
  abandonProposals(): void {
    this.#proposals.abandon();
  }

  /** Fails all pending and later calls. */
  stop(): void {
    this.#isStopped = true;
    this.#proposals.stop();
    this.#readTimer.cancel();
    this.#settleReads([...this.#reads], new ReplicaError("stopped"));
  }

  /** Serves the new reads. The node responds only after the records up to the read index. */
  async #requestReadIndex(): Promise<void> {
    const reads = this.#nextReads.splice(0).filter((read) => this.#reads.has(read));
    if (reads.length === 0) return;
    const deadlineMs = reads.reduce((ms, read) => Math.max(ms, read.deadlineMs), 0);
    try {
      await this.#link.call({ type: "readIndex" }, { deadlineMs, term: null });
      this.#lastContactMs = this.#link.clock.monotonicMs();
      this.#settleReads(reads, null);
    } catch (error) {
      this.#settleReads(reads, error);
    }
  }

  #expireReads(nowMs: MonotonicMs): void {
    const expired: PendingRead[] = [];
    for (const read of this.#reads)
      if (read.deadlineMs <= nowMs) expired.push(read);
      else this.#readTimer.fireBy(read.deadlineMs);
    if (expired.length > 0) this.#settleReads(expired, new ReplicaError("no leader"));
  }

  #settleReads(reads: readonly PendingRead[], error: unknown): void {
    for (const read of reads) {
      if (!this.#reads.delete(read)) continue;
      if (error === null) read.resolve();
      else read.reject(error);
    }
  }

  #throwIfStopped(): void {
    if (this.#isStopped) throw new ReplicaError("stopped");
  }
}
