/**
 * Provides a fake cluster for testing `RaftClient` in virtual time.
 *
 * The fake nodes do not run Raft. They share one log, and the test chooses the leader. The leader
 * uses the real `AppendQueue`, so it detects duplicate requests as a real leader does. The fake
 * network delays, drops and duplicates messages according to a seed.
 */

import type { Address } from "../../../src/base/hosts.ts";
import { seededRandom } from "../../../src/base/random.ts";
import type {
  ClientNetwork,
  ClientEnvironment,
  NetworkListener,
} from "../../../src/client/environment.ts";
import type { DiscoveredNode } from "../../../src/network/discovery/discovered-nodes.ts";
import { AppendQueue } from "../../../src/node/replica/append-queue.ts";
import type { Frame } from "../../../src/network/protocol/frames.ts";
import type { NodeHello } from "../../../src/network/protocol/hello.ts";
import {
  encodePayloads,
  encodeRecord,
  payloadsOf,
  RECORD_KIND,
} from "../../../src/network/protocol/record.ts";
import { decodeRequest, encodeResponse } from "../../../src/network/protocol/request-codec.ts";
import type {
  AppendRequest,
  ReadRequest,
  Request,
} from "../../../src/network/protocol/requests.ts";
import type { LeaderHint, Response } from "../../../src/network/protocol/responses.ts";
import type { NodeReport } from "../../../src/network/protocol/status-report.ts";
import { type Connection, isNode } from "../../../src/network/transport/types.ts";
import { FakeLeader } from "../node/fake-leader.ts";
import { helloOf as helloOfNode } from "../transport/sample-hellos.ts";
import { FakeTime } from "./fake-time.ts";
import {
  addressOf,
  CLUSTER_ID,
  incarnationOf,
  memberOf,
  nodeReportOf,
  peerReportOf,
  discoveredNodeOf,
  rejectionOf,
} from "./sample-messages.ts";

/** The state of one fake node. Tests change these fields to inject faults. */
interface FakeNode {
  readonly id: number;
  readonly address: Address;
  alive: boolean;
  /** Whether messages from the client arrive at this node. */
  receivesFromClient: boolean;
  /** Whether messages from this node arrive at the client. */
  reachesClient: boolean;
  /** The number of times that the node has started. Each value gives a different boot ID. */
  bootCount: number;
  /** The ID of the node's cluster, or null if the node has not joined a bootstrapped cluster. */
  clusterId: string | null;
  /** Overrides for the hello, in which the node describes itself during a handshake. */
  hello?: Partial<NodeHello>;
  /** The leader as this node knows it, which may be outdated. Null if the node knows no leader. */
  leader: LeaderHint | null;
  /** A function that overrides the node's responses. Null if the node responds normally. */
  script: Script | null;
  /**
   * The number of committed entries that this node omits from stale reads, as a lagging follower
   * does.
   */
  commitLag: number;
}

/**
 * Chooses a node's response to a request. Returns "drop" to send no response, or undefined to let
 * the node handle the request normally.
 */
type Script<R = Request> = (request: R, hops: number) => Response | "drop" | undefined;

/** A group of fake nodes and the network that connects them to a client. */
export class FakeCluster {
  readonly time = new FakeTime();
  /** The log that all nodes share, together with the current term and commit index. */
  readonly log = new FakeLeader();
  readonly nodes = new Map<number, FakeNode>();
  /**
   * All requests that the nodes have received, in order of arrival. `hops` is above 0 if the client
   * asked the node to forward the request.
   */
  readonly requests: {
    readonly node: number;
    readonly request: Request;
    readonly hops: number;
    readonly atMs: number;
  }[] = [];
  #queue = new AppendQueue(this.log.deps);
  /** The ID of the actual leader, or null if there is no leader. */
  leader: number | null = null;
  #leaderHint: LeaderHint | null = null;
  /** The time that the leader takes to commit an entry. */
  commitDelayMs = 2;
  /** The minimum one-way delay of a message. The actual delay is up to twice as long. */
  latencyMs = 1;
  /** The probability, from 0 to 1, that a request or a response is lost. */
  loss = 0;
  /** The probability, from 0 to 1, that a response is delivered twice. */
  duplication = 0;
  /**
   * A function that reports whether the client is still uploading the chunks of a large request.
   */
  isSending: (attemptId: number) => boolean = () => false;
  #random: () => number;
  #listener: NetworkListener | null = null;
  /** The client's connections to the nodes with which it has completed a handshake. */
  connections: Connection[] = [];

  /** Creates nodes with the IDs 1 to `size`. There is no leader until a test calls `elect`. */
  constructor(size: number, seed = 1) {
    this.#random = seededRandom(seed);
    for (let id = 1; id <= size; id++) {
      this.nodes.set(id, {
        id,
        address: addressOf(id),
        alive: true,
        receivesFromClient: true,
        reachesClient: true,
        bootCount: 1,
        clusterId: CLUSTER_ID,
        leader: null,
        script: null,
        commitLag: 0,
      });
    }
  }

  /** Returns node `id`, and throws if there is no such node. */
  node(id: number): FakeNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  /**
   * Makes node `id` the leader of a new term. All nodes learn of the new leader immediately, but
   * the client is not notified.
   *
   * @param survivingEntries - The number of uncommitted entries that the new leader has. Any later
   *   entries are lost.
   */
  elect(id: number, survivingEntries = Infinity): void {
    if (this.leader !== null) this.#queue.handleLeadershipLost();
    this.log.truncate(this.log.commitIndex + 1 + survivingEntries);
    this.log.term++;
    this.log.appendNoop();
    this.leader = id;
    const hint: LeaderHint = { id, term: this.log.term, address: this.node(id).address };
    this.#leaderHint = hint;
    // Start with an empty queue, because a new leader does not have the old leader's pending
    // requests.
    this.#queue = new AppendQueue(this.log.deps);
    for (const node of this.nodes.values()) node.leader = hint;
    this.#scheduleCommit();
  }

  /**
   * Evicts a client's session, as if many other clients had appended entries in the meantime.
   *
   * @param evictedUpTo - The index up to which the cluster has evicted sessions.
   */
  evictSession(clientId: string, evictedUpTo: number): void {
    for (let count = 0; count < 20; count++) this.log.appendNoop();
    this.log.commitIndex = this.log.lastIndex;
    this.log.evictedSessions.add(clientId);
    this.log.evictedUpTo = evictedUpTo;
  }

  /**
   * Makes all nodes reject reads that start before `firstIndex`, as if the log had been trimmed.
   */
  trim(firstIndex: number): void {
    this.intercept("read", ({ from }) =>
      from < firstIndex ? rejectionOf("trimmed", "", { number: firstIndex }) : undefined,
    );
  }

  /**
   * Overrides the responses to all future requests of the given type. If `script` returns
   * undefined, the node handles the request as it did before this call.
   *
   * @param id - The node whose responses change, or 0 for all nodes.
   */
  intercept<T extends Request["type"]>(
    type: T,
    script: Script<Extract<Request, { type: T }>>,
    id = 0,
  ): void {
    for (const node of id === 0 ? this.nodes.values() : [this.node(id)]) {
      const previousScript = node.script;
      const hasType = (request: Request): request is Extract<Request, { type: T }> =>
        request.type === type;
      node.script = (request, hops) =>
        (hasType(request) ? script(request, hops) : undefined) ?? previousScript?.(request, hops);
    }
  }

  /** Appends entries from another client as one record, and commits them immediately. */
  commit(texts: readonly string[]): void {
    const { firstIndex } = this.log.appendRecord(
      "0c".repeat(16),
      this.log.lastIndex + 1,
      texts.length,
    );
    this.log.payloads[firstIndex] = encodePayloads(
      texts.map((text) => new TextEncoder().encode(text)),
    );
    this.log.commitIndex = this.log.lastIndex;
  }

  /** Makes node `id` send the client an unsolicited message that names the current leader. */
  pushLeaderHint(id: number): void {
    const node = this.node(id);
    const connection = this.#connectionTo(id);
    if (connection === undefined) throw new Error(`node ${id} is not connected to the client`);
    const body = encodeResponse(this.#leaderResponse(node));
    const frame = { type: "response", attemptId: 0, body } as const;
    this.#listener?.onFrame(connection, frame, this.time.nowMs);
  }

  /**
   * Stops node `id` gracefully, as `raft stop` does. The node sends the client a shutdown notice
   * first.
   */
  stop(id: number): void {
    const connection = this.#connectionTo(id);
    if (connection !== undefined)
      this.#listener?.onFrame(connection, { type: "shutdown", reason: "stopped" }, this.time.nowMs);
    this.kill(id);
  }

  /** Delivers the beacon that node `id` sends when it starts. */
  announce(id: number): void {
    this.#listener?.onDiscovered(this.discoveredNodeOf(id));
  }

  /** Leaves the cluster without a leader, and makes all nodes aware that there is none. */
  clearLeader(): void {
    this.leader = null;
    this.#leaderHint = null;
    for (const node of this.nodes.values()) node.leader = null;
  }

  /**
   * Crashes node `id` without notifying the client. If a test sets `alive` again, the node has a
   * new boot ID, like a restarted process.
   */
  kill(id: number): void {
    this.node(id).alive = false;
    this.node(id).bootCount++;
    if (this.leader === id) this.leader = null;
    for (const node of this.nodes.values()) if (node.leader?.id === id) node.leader = null;
  }

  /** The clock, random source and network to pass to `RaftClient.connect`. */
  get environment(): ClientEnvironment {
    const random = seededRandom(99);
    return {
      clock: this.time.clock,
      entropy: (count) => Uint8Array.from({ length: count }, () => Math.floor(random() * 256)),
      openNetwork: (_, listener) => {
        this.#listener = listener;
        return Promise.resolve(this.#createNetwork());
      },
    };
  }

  /** Returns the committed client entries as text, in index order. */
  committed(): string[] {
    const decoder = new TextDecoder();
    return this.log.headers
      .filter(
        (header) => header.kind === RECORD_KIND.client && header.lastIndex <= this.log.commitIndex,
      )
      .flatMap((header) => payloadsOf(this.#encodeRecord(header, 0), 0) ?? [])
      .map((bytes) => decoder.decode(bytes));
  }

  #createNetwork(): ClientNetwork {
    return {
      nodes: () => this.connections.filter(isNode),
      dial: (address) => {
        const node = [...this.nodes.values()].find(
          (candidate) =>
            candidate.address.host === address.host && candidate.address.port === address.port,
        );
        if (node !== undefined)
          this.time.after(2 * this.latencyMs, () => this.#completeHandshake(node));
      },
      reconnect: (connection) => {
        this.connections = this.connections.filter((other) => other !== connection);
        this.#createNetwork().dial(connection.remote.address);
      },
      send: (to, frame) => {
        Object.assign(to, { unansweredSinceMs: Math.min(to.unansweredSinceMs, this.time.nowMs) });
        // Copy the body, as the real network does, because the client frees the body when the call
        // ends.
        const sent = frame.type === "request" ? { ...frame, body: frame.body.slice() } : frame;
        this.#deliver(() => this.#handleFrame(to, sent));
      },
      unrelatedNodes: () => [],
      isSending: (_, attemptId) => this.isSending(attemptId),
      receivingSinceMs: () => Infinity,
      query: () => {
        for (const node of this.nodes.values()) {
          if (node.alive && node.reachesClient)
            this.time.after(this.latencyMs, () =>
              this.#listener?.onDiscovered(this.discoveredNodeOf(node.id)),
            );
        }
      },
      report: () => ({
        interfaces: ["127.0.0.1"],
        methods: ["multicast"],
        discovered: [...this.nodes.values()]
          .filter((node) => node.reachesClient && node.alive)
          .map(({ id }) => this.discoveredNodeOf(id)),
        multicastBlocked: [],
        resolved: [],
        problems: [],
      }),
      close: () => Promise.resolve(),
    };
  }

  /** Returns what the client learns from a discovery beacon of node `id`. */
  discoveredNodeOf(id: number): DiscoveredNode {
    return discoveredNodeOf(id, { clusterId: this.node(id).clusterId });
  }

  #connectionTo(id: number): Connection | undefined {
    return this.connections.find(
      ({ remote }) => remote.kind === "node" && remote.identity.id === id,
    );
  }

  #completeHandshake(node: FakeNode): void {
    if (!node.alive || !node.receivesFromClient || !node.reachesClient) return;
    const existing = this.#connectionTo(node.id);
    if (existing?.remote.kind === "node" && existing.remote.identity.bootId === bootIdOf(node))
      return;
    const hello = helloOf(node);
    const { incarnation, bootId } = hello;
    const connection: Connection = {
      remote: {
        kind: "node",
        identity: { id: node.id, incarnation, bootId },
        hello,
        address: node.address,
      },
      rttMs: 2 * this.latencyMs,
      lastContactMs: this.time.nowMs,
      unansweredSinceMs: Infinity,
    };
    this.connections = [...this.connections.filter((other) => other !== existing), connection];
    this.#listener?.onConnected(connection);
  }

  /** Runs `run` after a random network delay, unless the message is lost. */
  #deliver(run: () => void): void {
    if (this.#random() < this.loss) return;
    this.time.after(this.latencyMs * (1 + this.#random()), run);
  }

  #handleFrame(connection: Connection, frame: Frame): void {
    if (frame.type !== "request" || connection.remote.kind !== "node") return;
    const node = this.node(connection.remote.identity.id);
    if (
      !node.alive ||
      !node.receivesFromClient ||
      connection.remote.identity.bootId !== bootIdOf(node)
    )
      return;
    const request = decodeRequest(frame.body);
    if (typeof request === "string") throw new Error(request);
    this.requests.push({ node: node.id, request, hops: frame.hops, atMs: this.time.nowMs });
    // A real node acknowledges every datagram within 50 ms, even if it has no response to send yet.
    this.time.after(50, () => {
      if (node.alive && node.reachesClient)
        Object.assign(connection, { lastContactMs: this.time.nowMs, unansweredSinceMs: Infinity });
    });
    // Save the current listener, because a second client that uses the same attempt IDs may connect
    // before the response arrives.
    const listener = this.#listener;
    const respond = (response: Response): void => {
      const body = encodeResponse(response);
      for (
        let deliveries = this.#random() < this.duplication ? 2 : 1;
        deliveries > 0;
        deliveries--
      ) {
        this.#deliver(() => {
          if (!node.alive || !node.reachesClient) return;
          Object.assign(connection, {
            lastContactMs: this.time.nowMs,
            unansweredSinceMs: Infinity,
          });
          const response = { type: "response", attemptId: frame.attemptId, body } as const;
          listener?.onFrame(connection, response, this.time.nowMs);
        });
      }
    };
    const scripted = node.script?.(request, frame.hops);
    if (scripted === "drop") return;
    if (scripted !== undefined) return respond(scripted);
    this.#handleRequest(node, request, frame.hops, respond);
  }

  #handleRequest(
    node: FakeNode,
    request: Request,
    hops: number,
    respond: (response: Response) => void,
  ): void {
    const isLeader = this.leader === node.id;
    switch (request.type) {
      case "leader":
        return respond(this.#leaderResponse(node));
      case "status":
        return respond({ type: "status", report: this.report(node) });
      case "append":
        if (isLeader) return this.#handleAppend(request, respond);
        if (hops > 0 && this.leader !== null) {
          const leader = this.leader;
          return void this.time.after(
            this.latencyMs,
            () => this.leader === leader && this.#handleAppend(request, respond),
          );
        }
        return respond(rejectionOf(node.leader === null ? "no leader" : "not leader", "", node));
      case "read":
        return this.#handleRead(node, request, respond);
      case "stop":
        if (request.bootId !== bootIdOf(node))
          return respond(rejectionOf("outdated", "that process has ended already"));
        respond({ type: "done", text: "stopping", configuration: null });
        return void this.time.after(2, () => this.kill(node.id));
      default:
        return respond(rejectionOf("bad request", "not scripted"));
    }
  }

  #leaderResponse(node: FakeNode): Response {
    return {
      type: "leader",
      leader: node.leader,
      commitIndex: this.log.commitIndex,
      bootId: bootIdOf(node),
      configurationIndex: 0,
    };
  }

  #handleAppend(request: AppendRequest, respond: (response: Response) => void): void {
    const respondWithLeader = (response: Response): void =>
      respond(response.type === "rejected" ? { ...response, leader: this.#leaderHint } : response);
    this.#queue.handleRequest(request, respondWithLeader, this.time.nowMs);
    this.#scheduleCommit();
    this.#scheduleTick();
  }

  /** Ticks the leader's queue at each deadline of a held request. */
  #scheduleTick(): void {
    const dueMs = this.#queue.nextDeadlineMs();
    if (dueMs === Infinity) return;
    this.time.after(dueMs - this.time.nowMs, () => {
      if (this.#queue.nextDeadlineMs() !== dueMs) return;
      this.#queue.tick(Math.max(dueMs, this.time.nowMs));
      this.#scheduleTick();
    });
  }

  #scheduleCommit(): void {
    const { term, lastIndex } = this.log;
    this.time.after(this.commitDelayMs, () => {
      if (this.leader === null || this.log.term !== term) return;
      this.log.commitIndex = Math.max(this.log.commitIndex, lastIndex);
      this.#queue.handleCommit(this.log.commitIndex, this.time.nowMs);
      this.#queue.releaseHeldRequests(this.time.nowMs);
      this.log.respondToReadIndexes(this.log.commitIndex, this.time.nowMs);
    });
  }

  /**
   * Responds with up to five committed records. If there are none, waits for new records until
   * `untilMs`.
   */
  #handleRead(
    node: FakeNode,
    request: ReadRequest,
    respond: (response: Response) => void,
    untilMs = this.time.nowMs + request.waitMs,
  ): void {
    if (!node.alive) return;
    if (this.leader === null && request.consistency === "linearizable") {
      return respond(rejectionOf("no leader"));
    }
    const commitLag = request.consistency === "stale" ? node.commitLag : 0;
    const commitIndex = Math.max(0, this.log.commitIndex - commitLag);
    const { from } = request;
    if (from > commitIndex && this.time.nowMs < untilMs) {
      return void this.time.after(5, () => this.#handleRead(node, request, respond, untilMs));
    }
    const headers = this.log.headers
      .filter((header) => header.lastIndex >= from && header.lastIndex <= commitIndex)
      .slice(0, 5);
    const records: Uint8Array[] = [];
    const prevChecksum = this.#checksumBefore(headers[0]?.firstIndex ?? 0);
    let checksum = prevChecksum;
    for (const header of headers) {
      const record = this.#encodeRecord(header, checksum);
      checksum = new DataView(record.buffer).getUint32(0);
      records.push(record);
    }
    const bytes = Uint8Array.from(records.flatMap((record) => [...record]));
    respond({
      type: "records",
      bytes,
      firstIndex: headers[0]?.firstIndex ?? from,
      lastIndex: headers.at(-1)?.lastIndex ?? from - 1,
      prevChecksum,
      commitIndex,
      staleMs: 0,
      cleanedBefore: 0,
    });
  }

  #encodeRecord(header: FakeLeader["headers"][number], checksum: number): Uint8Array {
    return encodeRecord(
      header,
      this.log.payloads[header.firstIndex] ?? encodePayloads([new Uint8Array(0)]),
      checksum,
    );
  }

  /** Returns the chained checksum of the last record before `index`. */
  #checksumBefore(index: number): number {
    let checksum = 7;
    for (const header of this.log.headers) {
      if (header.firstIndex >= index) break;
      checksum = new DataView(this.#encodeRecord(header, checksum).buffer).getUint32(0);
    }
    return checksum;
  }

  /** Returns the status report that `node` would send now. */
  report(node: FakeNode): NodeReport {
    const { term, lastIndex, commitIndex } = this.log;
    const others = [...this.nodes.values()].filter((other) => other !== node);
    const members = [...this.nodes.keys()].map((id) => memberOf(id));
    return nodeReportOf(node.id, {
      clusterId: node.clusterId,
      bootId: bootIdOf(node),
      role: this.leader === node.id ? "leader" : "follower",
      leader: node.leader?.id ?? null,
      ...{ term, lastIndex, commitIndex },
      lastClientIndex: this.log.lastClientIndexAt(commitIndex),
      retention: { index: 3, policy: { bytes: null, ageMs: null } },
      configuration: { index: 0, members },
      initialVoters: members.map(({ id }) => id),
      peers: others.map(({ id, alive }) =>
        peerReportOf(id, { lastContactMs: alive ? 3 : 60_000, matchIndex: commitIndex, term }),
      ),
    });
  }
}

function bootIdOf(node: FakeNode): string {
  return (node.id * 1_000 + node.bootCount).toString(16).padStart(32, "0");
}

function helloOf(node: FakeNode): NodeHello {
  const identity = { id: node.id, incarnation: incarnationOf(node.id), bootId: bootIdOf(node) };
  return {
    ...helloOfNode(identity, { bootCount: node.bootCount, clusterId: node.clusterId }, 1 << 20),
    timings: { heartbeatMs: 50, electionMinMs: 300, electionMaxMs: 600 },
    addresses: [node.address],
    userHost: `ana@lab-0${node.id}`,
    ...node.hello,
  };
}
