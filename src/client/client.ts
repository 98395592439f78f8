/** A client of one cluster: the public library's face. Its class is written in three parts, each in
 *  a file of its own: what sends and reads is here. */

import type { ClusterId, BootstrapRecord, LogIndex, NodeId } from "../base/types.ts";
import { sleep } from "../os/clock.ts";
import type { ReadRequest } from "../protocol/requests.ts";
import type { RaftTimings } from "../raft/types.ts";
import { unauthenticatedKey } from "../transport/key.ts";
import { AdminClient } from "./admin.ts";
import { RaftError } from "./errors.ts";
import { delayReason, rejectionOf } from "./failures.ts";
import { groupByCluster } from "./leader-tracker.ts";
import { type ClientNetwork, type ClientEnvironment, systemEnvironment } from "./network.ts";
import {
  type ClientOptions,
  type FollowOptions,
  type LogOptions,
  type SendOptions,
  type PagesOptions,
  CLIENT_OPTION_RULES,
  READ_OPTION_RULES,
} from "./options.ts";
import { PointReads } from "./point-reads.ts";
import { entriesOf, FOLLOW_POLL_MS, readLog, readRecords, type RecordsResponse } from "./reader.ts";
import { RpcClient } from "./rpc.ts";
import { type Entry, Session, SessionGroup } from "./session.ts";
import { Survey } from "./survey.ts";
import type { DiscoveredCluster, LogEntry, LogPage, AppendResult } from "./types.ts";
import { checkArgument, checkOptions, orValue, required, RULES } from "./validation.ts";

/** How long beacons are collected for `clusters`. */
const DISCOVERY_DURATION_MS = 1_500;
/** How long what nodes know is waited for, to say why a call waits. */
const STATUS_REPORT_WAIT_MS = 150;

export class RaftClient extends AdminClient {
  readonly #wire: ClientNetwork;
  readonly #sessions: SessionGroup;
  /** The one that `send` uses. */
  readonly #defaultSession: Session;
  readonly #options: ClientOptions;
  readonly #env: ClientEnvironment;
  readonly #pointReads: PointReads;
  #closed = false;

  private constructor(
    options: ClientOptions,
    env: ClientEnvironment,
    wire: ClientNetwork,
    calls: RpcClient,
  ) {
    super(calls, options);
    this.#wire = wire;
    this.#sessions = new SessionGroup(calls, env.entropy, options.timeoutMs);
    this.#options = options;
    this.#env = env;
    this.#defaultSession = this.session();
    this.#pointReads = new PointReads(calls.clock, (indexes) => this.#readEntries(indexes));
  }

  /** Opens the wire and starts to look for nodes; does not wait for one. `env` is the real one
   *  unless a simulation brings its own. */
  static async connect(
    options: ClientOptions,
    env: ClientEnvironment = systemEnvironment,
  ): Promise<RaftClient> {
    checkOptions(options, CLIENT_OPTION_RULES);
    let calls: RpcClient | null = null;
    const wire = await env.openNetwork(options, {
      onConnected: () => calls?.handleConnected(),
      onFrame: (connection, frame, nowMs) => calls?.handleFrame(connection, frame, nowMs),
      onDiscovered: (hint) => calls?.tracker.handleDiscovered(hint),
      onKeyChanged: (key) => {
        if (calls !== null) calls.tracker.key = key;
      },
      onAddress: (address) => calls?.tracker.addAddress(address),
    });
    calls = new RpcClient(env, wire, options);
    calls.tracker.discover(env.clock.monotonicMs());
    return new RaftClient(options, env, wire, calls);
  }

  /** Adds entries, as one: all of them or none, with consecutive indexes. */
  send(entries: Entry | readonly Entry[], options?: SendOptions): Promise<AppendResult> {
    return this.#defaultSession.send(entries, options);
  }

  /** A session beside the client's own: another order of entries over the same socket. What enters
   *  through different sessions is not ordered against each other, and a failure in one touches no
   *  other. The cluster remembers the last 65,536 sessions that sent something. */
  session(): Session {
    return new Session(this.#sessions);
  }

  /**
   * Reads the entries that are committed at the time of the call, from index 1 by default.
   *
   * @throws {RaftError} With `first` set if an entry that is still to be read has been trimmed.
   */
  log(options: LogOptions = {}): AsyncGenerator<LogEntry, void> {
    return entriesOf(this.pages(options));
  }

  /**
   * Reads one entry, linearizably. Unlike `log`, this transfers no other entries.
   * Concurrent calls share a request, and calls for the same index may return the same array.
   *
   * @returns The entry's bytes, or null if `index` is beyond the end of the log, holds an internal
   *   entry, or lies in the gap after a restore or recovery.
   * @throws {RaftError} With `first` set if the entry has been trimmed.
   *
   * @example
   * const bytes = await client.entry(42);
   */
  async entry(index: LogIndex): Promise<Uint8Array | null> {
    checkArgument("index", index, RULES.index);
    // The leader would reject index 0, which would fail the reads that share its request.
    if (index === 0) return null;
    return this.#pointReads.read(index);
  }

  async #readEntries(indexes: readonly LogIndex[]): Promise<readonly (Uint8Array | null)[]> {
    try {
      const request = { type: "readEntries", indexes } as const;
      return (await this.calls.request(request, "leader", this.deadlineMs())).payloads;
    } catch (error) {
      // A leader that runs an older version does not know the request.
      if (rejectionOf(error)?.code !== "bad request") throw error;
      for await (const { bytes } of this.log({ from: indexes[0], to: indexes[0] })) return [bytes];
      return [null];
    }
  }

  /**
   * Reads the committed entries, from index 1 by default, and then each new one as it commits,
   * until `signal` is aborted. It waits through elections and outages, and never skips an entry.
   *
   * @throws {RaftError} With `first` set if an entry that is still to be read has been trimmed, at
   *   the start or later; with `isClusterReplaced` after a restore or recovery. In both cases,
   *   state that was built from the log can no longer be brought up to date from it.
   *
   * @example
   * for await (const entry of client.follow()) apply(entry);
   */
  follow(options: FollowOptions = {}): AsyncGenerator<LogEntry, void> {
    checkOptions(options, READ_OPTION_RULES);
    return entriesOf(this.pages({ ...options, follow: true }));
  }

  /** What `log` gives, or with `follows` what `follow` does, many entries at once. */
  pages(options: PagesOptions = {}): AsyncGenerator<LogPage, void> {
    checkOptions(options, READ_OPTION_RULES);
    if (options.follow === true) return this.#follow(options);
    return readLog((request) => this.#read(request, options), options);
  }

  async *#follow(options: FollowOptions): AsyncGenerator<LogPage, void> {
    let hasReceivedPage = false;
    let isFinished = false;
    const readPage = async (request: ReadRequest): Promise<RecordsResponse> => {
      for (;;) {
        try {
          const page = await this.#read(request, options);
          hasReceivedPage = true;
          if (!isFinished) options.onUnavailable?.(null);
          return page;
        } catch (error) {
          // An election passes, and once it ran, every silence does.
          const isTransient =
            error instanceof RaftError &&
            error.isRetryable &&
            (hasReceivedPage || error.code !== "UNREACHABLE");
          const shouldStop = isFinished || this.#closed || options.signal?.aborted === true;
          if (!isTransient || shouldStop) throw error;
          options.onUnavailable?.(error);
        }
      }
    };
    try {
      yield* readLog(readPage, options, FOLLOW_POLL_MS);
    } catch (error) {
      if (options.signal?.aborted !== true) throw error;
    } finally {
      // The next page may still be asked for.
      isFinished = true;
    }
  }

  /** The committed records as of the call, as they lie on disks: for copies of the log. `from` is
   *  the first index of one; the other options that choose entries mean nothing here. */
  records(options: LogOptions = {}): AsyncGenerator<RecordsResponse, void> {
    checkOptions(options, READ_OPTION_RULES);
    return readRecords((request) => this.#read(request, options), options);
  }

  /**
   * Returns the cluster's table of client sessions, encoded as in a segment header, for backups.
   * The result is empty if the responding node runs a version that cannot provide the table.
   *
   * @throws {RaftError} If no leader responds in time.
   */
  async sessionTable(): Promise<Uint8Array> {
    try {
      const { rows } = await this.calls.request({ type: "sessions" }, "leader", this.deadlineMs());
      return rows;
    } catch (error) {
      if (rejectionOf(error)?.code === "bad request") return new Uint8Array(0);
      throw error;
    }
  }

  /**
   * The ID of the cluster that this client belongs to (32 hex digits), or null until a cluster has
   * responded. It never changes once it is set. If only another cluster of the same name responds,
   * for example after `raft restore`, calls fail with `RaftError.isClusterReplaced`.
   */
  get clusterId(): ClusterId | null {
    return this.calls.tracker.binding.clusterId;
  }

  /** The bootstrap record of the cluster that `clusterId` names; null while it is not known. */
  get bootstrapRecord(): BootstrapRecord | null {
    const { tracker: finder } = this.calls;
    return (
      finder.connections().find((node) => finder.binding.isOwn(node))?.remote.hello
        .bootstrapRecord ?? null
    );
  }

  /** Those of the nodes, which are the same everywhere; null: nobody has told them yet. */
  get timings(): RaftTimings | null {
    return this.calls.tracker.nodes()[0]?.remote.hello.timings ?? null;
  }

  /** Where the nodes that were met keep their data, unless that is the usual place; also while two
   *  clusters have one name. */
  get dataDirs(): readonly string[] {
    return this.calls.tracker.connections().flatMap(({ remote }) => remote.hello.dataDir ?? []);
  }

  /** Whom a call that has lasted for `waitedMs` still waits for, in words; null: whoever it needs
   *  is heard. `id`: the node that it is about, null: the leader. */
  async diagnoseDelay(id: NodeId | null, waitedMs: number): Promise<RaftError | null> {
    checkArgument("id", id, orValue(RULES.nodeId, null));
    checkArgument("waitedMs", waitedMs, RULES.duration);
    const startedMs = this.nowMs - waitedMs;
    if (delayReason(id, this.calls.failureContext(startedMs)) === null) return null;
    this.calls.requestStatusReports();
    await sleep(this.calls.clock, STATUS_REPORT_WAIT_MS);
    return delayReason(id, this.calls.failureContext(startedMs));
  }

  /** Every cluster that is heard on this network within a second and a half. */
  async clusters(): Promise<readonly DiscoveredCluster[]> {
    for (let round = 0; round < 2; round++) {
      this.#wire.query();
      await sleep(this.calls.clock, DISCOVERY_DURATION_MS / 2);
    }
    return groupByCluster(this.#wire.report().discovered, this.calls.tracker.key);
  }

  /**
   * Runs `use` with a survey of all nodes that have a given cluster name, whichever cluster ID they
   * belong to. This works even if two clusters have that name.
   *
   * @param target - The name and authentication of the clusters; by default this client's own. If
   *   they require a key, this client's key is used.
   */
  async survey<T>(
    use: (survey: Survey) => Promise<T>,
    target: Pick<DiscoveredCluster, "cluster" | "auth"> = this.calls.tracker.key,
  ): Promise<T> {
    checkArgument("use", use, RULES.function);
    checkOptions(target, { cluster: required(RULES.clusterName) }, "target");
    const { cluster, auth } = target;
    const key =
      auth === "open" ? unauthenticatedKey(cluster) : { ...this.calls.tracker.key, cluster };
    const { reloadKey: _, ...options } = this.#options;
    return Survey.run({ ...options, key }, this.#env, use);
  }

  /** Ends everything under way: what waits is rejected as if its time were over. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    for (const session of this.#sessions.openSessions) session.close();
    this.calls.close();
    await this.#wire.close();
  }

  #read(request: ReadRequest, options: LogOptions): Promise<RecordsResponse> {
    const target = options.node ?? (request.consistency === "stale" ? "any" : "leader");
    const { signal } = options;
    return this.calls.request(request, target, this.deadlineMs(options) + request.waitMs, {
      signal,
    });
  }
}
