/**
 * Lets a test record, drop, delay and replace the messages between a real `RaftClient` and the real
 * nodes of a simulated cluster.
 */

import type { ClusterId, LogIndex, MonotonicMs, NodeId } from "../../../src/base/types.ts";
import { RaftClient } from "../../../src/client/client.ts";
import type { ClientEnvironment } from "../../../src/client/environment.ts";
import { createEnvironment } from "../../../src/client/network.ts";
import type { ClientOptions } from "../../../src/client/options.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import { RECORD_KIND } from "../../../src/formats/record.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "../../../src/formats/request-codec.ts";
import type { Request } from "../../../src/formats/requests.ts";
import type { Response } from "../../../src/formats/responses.ts";
import { type Connection, isNode } from "../../../src/network/transport/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { SMALL_CLUSTER_SETTINGS } from "../../../src/teaching/simulator/cluster.ts";
import type { LinkQuality } from "../../../src/teaching/simulator/network.ts";
import { entropyOf } from "../../../src/teaching/simulator/random-streams.ts";
import { FaultyCluster, isEstablishedLeader } from "../simulator/faulty-cluster.ts";
import type { FaultyMachine } from "../simulator/faulty-machine.ts";
import type { RunPlan } from "../simulator/plan.ts";
import { recoverOn } from "../simulator/recovery-commands.ts";
import { DEFAULT_PLAN } from "../simulator/scenario-fixture.ts";
import { recordsIn, textsIn } from "../storage/log-fixture.ts";

/** The address of all clients that `connect` creates. */
const CLIENT_HOST = "10.0.2.1";
/** The number of sessions that the cluster remembers. */
export const MAX_SESSIONS = 64;
/** The entry with which `openSessions` opens a session. */
const SESSION_FILLER = "opens a session";

type RequestOf<T> = Extract<Request, { type: T }>;
type ResponseOf<T> = Extract<Response, { type: T }>;

/**
 * Decides what happens to a request. Returns a response to use in place of the node's, "drop" to
 * lose the request, or undefined to pass it on. The node sees the request only in the last case.
 */
type Interceptor<R = Request> = (request: R, node: NodeId) => Response | "drop" | undefined;

/** A request that a client has sent, whether or not it has arrived. */
interface SentRequest<R = Request> {
  readonly node: NodeId;
  /** The cluster of the node, or null if the node had none when the client connected to it. */
  readonly clusterId: ClusterId | null;
  readonly request: R;
  /** Above 0 if the client asked the node to forward the request. */
  readonly hops: number;
  readonly atMs: MonotonicMs;
}

/**
 * A simulated cluster whose clients' messages pass through the test. Simulated time passes only
 * while the test awaits a method of this class.
 */
export class InterceptedCluster extends FaultyCluster {
  /** The requests of all clients that `connect` has created, oldest first. */
  readonly requests: SentRequest[] = [];
  /** The time for which the client's network withholds each confirmation of an append. */
  confirmationDelayMs = 0;
  /** The size to which each read is reduced, so that a short log has several pages. */
  maxPageBytes = Infinity;
  #interceptors: Interceptor[] = [];
  readonly #alterations: ((response: Response, node: NodeId) => Response)[] = [];
  #otherClient: RaftClient | null = null;
  /** Runs the test's timers, because promise callbacks run only after the events of a process. */
  readonly #testProcess = this.addClient().process;

  /** Creates the machines 1 to `nodes` without starting them. */
  constructor(nodes = 3, overrides: Partial<RunPlan> = {}) {
    const limits = { ...SMALL_CLUSTER_SETTINGS.limits, maxSessions: MAX_SESSIONS };
    super(
      { ...DEFAULT_PLAN, nodes, limits, ...overrides },
      {
        onExit({ id }, exit) {
          if (exit.type === "bug") throw new Error(`node ${id} has a bug: ${exit.text}`);
        },
      },
      // Without a key, the nodes would refuse administrative requests from the clients' machine.
      true,
    );
    this.setClientLinks({});
  }

  /** Starts all machines, and waits until they have formed a cluster that `leader` leads. */
  async bootstrap(leader: NodeId = 1): Promise<void> {
    for (const machine of this.machines.values()) machine.start();
    await this.elect(leader);
  }

  /** Returns the machine of node `id`. Throws if there is no such machine. */
  machine(id: NodeId): FaultyMachine {
    const machine = this.machines.get(id);
    if (machine === undefined) throw new Error(`no machine ${id}`);
    return machine;
  }

  /** The replica of the newest leader. Throws if there is no leader. */
  get leader(): Replica {
    const replica = this.leaders().at(-1)?.node?.replica;
    if (!replica) throw new Error(`there is no leader: ${this.describe()}`);
    return replica;
  }

  /** Calls `run` after `delayMs` of simulated time. */
  after(delayMs: number, run: () => void): void {
    this.#testProcess.at(this.nowMs + delayMs, run);
  }

  /** Runs the cluster for `ms` of simulated time, or until `isDone` returns true. */
  async runFor(ms: number, isDone?: () => boolean): Promise<void> {
    // Run the promise callbacks that the test's own calls have queued.
    await new Promise((resolve) => setImmediate(resolve));
    await this.run(this.nowMs + ms, isDone);
  }

  /**
   * Runs the cluster until `promise` is fulfilled or rejected, and returns its result.
   *
   * @throws If the promise is still pending after `ms` of simulated time.
   */
  async settled<T>(promise: Promise<T>, ms = 60_000): Promise<T> {
    let isSettled = false;
    const markSettled = (): void => void (isSettled = true);
    promise.then(markSettled, markSettled);
    await this.runFor(ms, () => isSettled);
    if (!isSettled) throw new Error(`still pending after ${ms} ms: ${this.describe()}`);
    return promise;
  }

  /** Waits until node `id` is the leader and has committed an entry. See `startElection`. */
  elect(id: NodeId): Promise<void> {
    return this.settled(new Promise((resolve) => this.startElection(id, resolve)));
  }

  /**
   * Ends `isolateNodes`, and makes node `id` the leader, by a transfer if another node leads.
   *
   * @param onElected - Called when the node has committed an entry as the leader.
   */
  startElection(id: NodeId, onElected: () => void = () => {}): void {
    const machines = [...this.machines.values()];
    this.partition(machines, machines, "heal");
    const candidate = this.machine(id);
    const campaign = (attempt: number): void => {
      const leader = this.leaders().at(-1);
      if (leader === candidate && isEstablishedLeader(candidate)) return onElected();
      // Check every millisecond, but give each attempt the time to succeed.
      if (leader !== candidate && attempt % 10 === 0) {
        const { node, process } = leader ?? candidate;
        process?.deliver(() => {
          const nowMs = process.clock.monotonicMs();
          if (leader !== undefined) node?.replica?.core.transferLeadership(id, nowMs);
          // On a leader, this only wakes the event loop.
          node?.expireElectionTimer(nowMs);
        });
      }
      this.after(1, () => campaign(attempt + 1));
    };
    campaign(0);
  }

  /** Cuts all links between the nodes, so that they can neither commit nor elect until `elect`. */
  isolateNodes(): void {
    const machines = [...this.machines.values()];
    this.partition(machines, machines);
  }

  /** Isolates the nodes, and waits until all of them know that they have no leader. */
  async loseLeader(): Promise<void> {
    this.isolateNodes();
    const machines = [...this.machines.values()];
    await this.runFor(60_000, () => machines.every(({ node }) => !node?.replica?.core.leader));
  }

  /** Makes node `id` the only member of a new cluster with `raft recover`, and restarts it. */
  async recover(id: NodeId): Promise<void> {
    const outcome = await this.settled(recoverOn(this, this.machine(id)));
    if (outcome.type !== "recovered") throw new Error(`cannot recover: ${outcome.type}`);
    this.#otherClient = null;
    this.machine(id).start();
    await this.runFor(60_000, () => isEstablishedLeader(this.machine(id)));
  }

  /** Drops the datagrams from the clients to the given nodes, until `network.healAll`. */
  cutRequestsTo(...ids: NodeId[]): void {
    for (const id of ids) this.network.cut(CLIENT_HOST, this.machine(id).host);
  }

  /** Drops the datagrams from the given nodes to the clients, until `network.healAll`. */
  cutResponsesFrom(...ids: NodeId[]): void {
    for (const id of ids) this.network.cut(this.machine(id).host, CLIENT_HOST);
  }

  /**
   * Replaces the faults of the links between the clients and all nodes. By default, a link has a
   * delay that grows with the node's ID, so a client that wants the nearest node chooses node 1.
   *
   * @param faultsByNode - Further faults for the links of single nodes.
   */
  setClientLinks(
    faults: Partial<LinkQuality>,
    faultsByNode: Record<NodeId, Partial<LinkQuality>> = {},
  ): void {
    for (const { id, host } of this.machines.values()) {
      const delay = { minDelayMs: 0.2 * id, maxDelayMs: 0.2 * id + 0.1 };
      const quality = { ...this.plan.linkQuality, ...delay, ...faults, ...faultsByNode[id] };
      this.network.setQuality(CLIENT_HOST, host, quality);
      this.network.setQuality(host, CLIENT_HOST, quality);
    }
  }

  /** Passes all future requests of one type to `interceptor`, before any earlier interceptor. */
  intercept<T extends Request["type"]>(type: T, interceptor: Interceptor<RequestOf<T>>): void {
    this.#interceptors.unshift((request, node) =>
      request.type === type ? interceptor(request as RequestOf<T>, node) : undefined,
    );
  }

  /** Removes all interceptors. */
  stopIntercepting(): void {
    this.#interceptors = [];
  }

  /** Overwrites the fields that `change` returns in all future responses of one type. */
  alter<T extends Response["type"]>(
    type: T,
    change: (response: ResponseOf<T>, node: NodeId) => Partial<ResponseOf<T>>,
  ): void {
    this.#alterations.push((response, node) =>
      response.type === type
        ? { ...response, ...change(response as ResponseOf<T>, node) }
        : response,
    );
  }

  /** Returns the elements of `requests` that have the given type. */
  requestsOf<T extends Request["type"]>(type: T): SentRequest<RequestOf<T>>[] {
    return this.requests.filter(
      (sent): sent is SentRequest<RequestOf<T>> => sent.request.type === type,
    );
  }

  /** Runs a call on a client that is neither recorded nor intercepted, and returns its result. */
  async asOtherClient<T>(call: (client: RaftClient) => Promise<T>): Promise<T> {
    this.#otherClient ??= await this.addClient({ timeoutMs: 30_000 }).connect();
    return this.settled(call(this.#otherClient));
  }

  /** Appends entries from another client as one record, and returns the index of the first. */
  async commit(...entries: string[]): Promise<LogIndex> {
    return (await this.asOtherClient((client) => client.send(entries))).index;
  }

  /**
   * Opens `count` sessions, which by default evicts all others. `committed` omits their entries.
   */
  async openSessions(count = MAX_SESSIONS): Promise<void> {
    await this.asOtherClient((client) =>
      Promise.all(Array.from({ length: count }, () => client.session().send(SESSION_FILLER))),
    );
  }

  /** Returns the leader's committed records, with the entries of the client records as text. */
  committedRecords() {
    const { log, core } = this.leader;
    const records = [];
    for (let index = log.firstRetainedIndex; index <= core.commitIndex;) {
      const read = log.readRetained(index, 1);
      if (read === null) throw new Error(`entry ${index} cannot be read`);
      for (const { header, bytes } of recordsIn(read.bytes))
        records.push({
          ...header,
          texts: header.kind === RECORD_KIND.client ? textsIn(bytes) : [],
        });
      index = read.lastIndex + 1;
    }
    return records;
  }

  /** Returns the committed client entries as text, in index order. */
  committed(): string[] {
    return this.committedRecords()
      .flatMap(({ texts }) => texts)
      .filter((text) => text !== SESSION_FILLER);
  }

  /**
   * Creates a client whose messages are recorded and intercepted.
   *
   * @param adapt - Changes the client's environment further.
   */
  connect(
    options: Partial<ClientOptions> = {},
    adapt = (environment: ClientEnvironment) => environment,
  ): Promise<RaftClient> {
    const { process } = this.addClient({}, CLIENT_HOST);
    const entropy = entropyOf(this.randomStream(`intercepted client ${this.clients.length}`));
    const environment = createEnvironment(() => ({
      ...this.network.environmentFor(process, CLIENT_HOST, entropy),
      clock: process.clock,
      maxDatagramBytes: () => this.plan.maxDatagramBytes,
    }));
    return RaftClient.connectWith(
      { key: this.key, ...options },
      adapt({ ...environment, openNetwork: this.#interceptNetwork(environment) }),
    );
  }

  #interceptNetwork({ clock, openNetwork }: ClientEnvironment): ClientEnvironment["openNetwork"] {
    return async (options, listener) => {
      const respond = (from: Connection, attemptId: number, response: Response, delayMs = 0) => {
        const frame = { type: "response", attemptId, body: encodeResponse(response) } as const;
        const deliver = (): void => listener.onFrame(from, frame, clock.monotonicMs());
        if (delayMs === 0) deliver();
        else clock.after(delayMs, deliver);
      };
      const network = await openNetwork(options, {
        ...listener,
        onFrame: (from, frame, nowMs) => {
          if (frame.type !== "response") return listener.onFrame(from, frame, nowMs);
          let response = decodeResponse(frame.body);
          if (typeof response === "string") throw new Error(response);
          for (const alter of this.#alterations) response = alter(response, helloOf(from).id);
          const delayMs = response.type === "appended" ? this.confirmationDelayMs : 0;
          respond(from, frame.attemptId, response, delayMs);
        },
      });
      return {
        ...network,
        send: (to, frame) => {
          if (frame.type !== "request") return network.send(to, frame);
          // Copy the body, because the client frees it when the call ends.
          const request = decodeRequest(frame.body.slice());
          if (typeof request === "string") throw new Error(request);
          const { id: node, clusterId } = helloOf(to);
          this.requests.push({ node, clusterId, request, hops: frame.hops, atMs: this.nowMs });
          for (const interceptor of this.#interceptors) {
            const response = interceptor(request, node);
            if (response === "drop") return;
            if (response !== undefined) return respond(to, frame.attemptId, response, 1);
          }
          if (request.type !== "read") return network.send(to, frame);
          const maxBytes = Math.min(request.maxBytes, this.maxPageBytes);
          network.send(to, { ...frame, body: encodeRequest({ ...request, maxBytes }) });
        },
      };
    };
  }
}

function helloOf(connection: Connection): NodeHello {
  if (!isNode(connection)) throw new Error("a client is connected to another client");
  return connection.remote.hello;
}
