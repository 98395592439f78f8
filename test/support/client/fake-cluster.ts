/** A cluster of scripted nodes behind a client, on virtual time: one shared log, one leader (or
 *  none), a wire that delays, loses and doubles by a seed. The leader's append queue is the real
 *  one. */

import type { Address } from "../../../src/base/hosts.ts";
import { seededRandom } from "../../../src/base/random.ts";
import type { Rejection } from "../../../src/client/call.ts";
import { RaftClient } from "../../../src/client/client.ts";
import type {
  ClientNetwork,
  ClientEnvironment,
  NetworkListener,
} from "../../../src/client/environment.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { Beacon } from "../../../src/discovery/beacon.ts";
import type { DiscoveredNode } from "../../../src/discovery/discovered-nodes.ts";
import { AppendQueue } from "../../../src/node/replica/append-queue.ts";
import type { Frame } from "../../../src/protocol/frames.ts";
import type { NodeHello } from "../../../src/protocol/hello.ts";
import {
  encodePayloads,
  encodeRecord,
  payloadsOf,
  RECORD_KIND,
} from "../../../src/protocol/record.ts";
import { decodeRequest, encodeResponse } from "../../../src/protocol/request-codec.ts";
import type { AppendRequest, ReadRequest, Request } from "../../../src/protocol/requests.ts";
import type { LeaderHint, RejectionCode, Response } from "../../../src/protocol/responses.ts";
import type { NodeReport, PeerReport } from "../../../src/protocol/status-report.ts";
import type { Member } from "../../../src/raft/types.ts";
import { keyTagOf, unauthenticatedKey } from "../../../src/transport/key.ts";
import { type Connection, isNode } from "../../../src/transport/types.ts";
import { beaconOf } from "../discovery/discovery-fixture.ts";
import { REPORT } from "../fuzz/sample-frames.ts";
import { FakeLeader } from "../node/fake-leader.ts";
import { helloOf as helloOfNode } from "../transport/sample-hellos.ts";
import { VirtualTime } from "./fake-clock.ts";

export const KEY = unauthenticatedKey("raft");

interface FakeNode {
  readonly id: number;
  readonly address: Address;
  alive: boolean;
  /** What the client sends to it arrives, what it sends arrives. */
  hearsClient: boolean;
  heardByClient: boolean;
  boot: number;
  clusterId: string | null;
  /** Fields that replace those of its default hello. */
  hello?: Partial<NodeHello>;
  /** What it believes; null: nothing. */
  leader: LeaderHint | null;
  /** Answers in place of the normal ones. */
  script: Script | null;
  /** So many committed entries are not known to be committed here. */
  behind: number;
}

type Script<R = Request> = (request: R, hops: number) => Response | "silence" | undefined;

export class FakeCluster {
  readonly time = new VirtualTime();
  readonly host = new FakeLeader();
  readonly nodes = new Map<number, FakeNode>();
  readonly requests: {
    readonly node: number;
    readonly request: Request;
    readonly hops: number;
    readonly atMs: number;
  }[] = [];
  #queue = new AppendQueue(this.host.deps);
  leader: number | null = null;
  #hint: LeaderHint | null = null;
  commitMs = 2;
  latencyMs = 1;
  loss = 0;
  doubling = 0;
  /** Which large requests have not arrived whole. */
  isSending: (requestId: number) => boolean = () => false;
  #random: () => number;
  #listener: NetworkListener | null = null;
  met: Connection[] = [];

  constructor(size: number, seed = 1) {
    this.#random = seededRandom(seed);
    for (let id = 1; id <= size; id++) {
      this.nodes.set(id, {
        id,
        address: addressOf(id),
        alive: true,
        hearsClient: true,
        heardByClient: true,
        boot: 1,
        clusterId: "5f".repeat(16),
        leader: null,
        script: null,
        behind: 0,
      });
    }
  }

  node(id: number): FakeNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  /** A new term under `id`; what is not committed beyond `keep` entries is lost. */
  elect(id: number, keep = Infinity): void {
    if (this.leader !== null) this.#queue.handleLeadershipLost();
    this.host.truncate(this.host.commitIndex + 1 + keep);
    this.host.term++;
    this.host.appendNoop();
    this.leader = id;
    const hint: LeaderHint = { id, term: this.host.term, address: this.node(id).address };
    this.#hint = hint;
    // A new leader's memory of its own waiters is empty.
    this.#queue = new AppendQueue(this.host.deps);
    for (const node of this.nodes.values()) node.leader = hint;
    this.#commitSoon();
  }

  /** So many others have sent something since that this client's row is gone. */
  forget(clientId: string, evictedUpTo: number): void {
    for (let at = 0; at < 20; at++) this.host.appendNoop();
    this.host.commitIndex = this.host.lastIndex;
    this.host.evictedSessions.add(clientId);
    this.host.evictedUpTo = evictedUpTo;
  }

  /** Whoever reads before that entry is told that it is gone. */
  trim(first: number): void {
    this.answer("read", ({ from }) =>
      from < first ? refusal("trimmed", "", { number: first }) : undefined,
    );
  }

  /** Such requests are answered so from now on, by that node or by all; undefined: as before. */
  answer<T extends Request["type"]>(
    type: T,
    how: Script<Extract<Request, { type: T }>>,
    id = 0,
  ): void {
    for (const node of id === 0 ? this.nodes.values() : [this.node(id)]) {
      const before = node.script;
      const isMeant = (request: Request): request is Extract<Request, { type: T }> =>
        request.type === type;
      node.script = (request, hops) =>
        (isMeant(request) ? how(request, hops) : undefined) ?? before?.(request, hops);
    }
  }

  /** Another client's entries, committed at once, in one record. */
  commit(texts: readonly string[]): void {
    const { firstIndex } = this.host.appendRecord(
      "0c".repeat(16),
      this.host.lastIndex + 1,
      texts.length,
    );
    this.host.payloads[firstIndex] = encodePayloads(
      texts.map((text) => new TextEncoder().encode(text)),
    );
    this.host.commitIndex = this.host.lastIndex;
  }

  /** Node `id` tells the client unasked who leads. */
  tell(id: number): void {
    const node = this.node(id);
    const connection = this.#connectionTo(id);
    if (connection === undefined) throw new Error(`node ${id} is not met`);
    const body = encodeResponse(this.#leaderOf(node));
    const frame = { type: "response", requestId: 0, body } as const;
    this.#listener?.onFrame(connection, frame, this.time.nowMs);
  }

  /** Stops node `id` as `raft stop` does: it says goodbye to the client first. */
  stop(id: number): void {
    const connection = this.#connectionTo(id);
    if (connection !== undefined)
      this.#listener?.onFrame(connection, { type: "shutdown", reason: "stopped" }, this.time.nowMs);
    this.kill(id);
  }

  /** Delivers the beacon that node `id` sends when it starts. */
  announce(id: number): void {
    this.#listener?.onDiscovered(this.hintOf(id));
  }

  noLeader(): void {
    this.leader = null;
    this.#hint = null;
    for (const node of this.nodes.values()) node.leader = null;
  }

  kill(id: number): void {
    this.node(id).alive = false;
    this.node(id).boot++;
    if (this.leader === id) this.leader = null;
    for (const node of this.nodes.values()) if (node.leader?.id === id) node.leader = null;
  }

  get world(): ClientEnvironment {
    const random = seededRandom(99);
    return {
      clock: this.time.clock,
      entropy: (count) => Uint8Array.from({ length: count }, () => Math.floor(random() * 256)),
      openNetwork: (_, listener) => {
        this.#listener = listener;
        return Promise.resolve(this.#wire());
      },
    };
  }

  /** The entries of users that are committed, as text. */
  committed(): string[] {
    const decoder = new TextDecoder();
    return this.host.headers
      .filter((head) => head.kind === RECORD_KIND.user && head.lastIndex <= this.host.commitIndex)
      .flatMap((head) => payloadsOf(this.#record(head, 0), 0) ?? [])
      .map((bytes) => decoder.decode(bytes));
  }

  #wire(): ClientNetwork {
    return {
      nodes: () => this.met.filter(isNode),
      dial: (address) => {
        const node = [...this.nodes.values()].find(
          (one) => one.address.host === address.host && one.address.port === address.port,
        );
        if (node !== undefined) this.time.after(2 * this.latencyMs, () => this.#meet(node));
      },
      reconnect: (connection) => {
        this.met = this.met.filter((other) => other !== connection);
        this.#wire().dial(connection.remote.address);
      },
      send: (to, frame) => {
        Object.assign(to, { unansweredSinceMs: Math.min(to.unansweredSinceMs, this.time.nowMs) });
        // Like the real wire, this copies the body: the client frees it when the call ends.
        const sent = frame.type === "request" ? { ...frame, body: frame.body.slice() } : frame;
        this.#deliver(() => this.#arrive(to, sent));
      },
      isSending: (_, requestId) => this.isSending(requestId),
      query: () => {
        for (const node of this.nodes.values()) {
          if (node.alive && node.heardByClient)
            this.time.after(this.latencyMs, () =>
              this.#listener?.onDiscovered(this.hintOf(node.id)),
            );
        }
      },
      report: () => ({
        interfaces: ["127.0.0.1"],
        methods: ["multicast"],
        discovered: [...this.nodes.values()]
          .filter((node) => node.heardByClient && node.alive)
          .map(({ id }) => this.hintOf(id)),
        multicastBlocked: [],
        problems: [],
      }),
      close: () => Promise.resolve(),
    };
  }

  hintOf(id: number): DiscoveredNode {
    return hintOf(id, { clusterId: this.node(id).clusterId });
  }

  #connectionTo(id: number): Connection | undefined {
    return this.met.find(({ remote }) => remote.kind === "node" && remote.identity.id === id);
  }

  #meet(node: FakeNode): void {
    if (!node.alive || !node.hearsClient || !node.heardByClient) return;
    const known = this.#connectionTo(node.id);
    if (known?.remote.kind === "node" && known.remote.identity.bootId === bootOf(node)) return;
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
    this.met = [...this.met.filter((other) => other !== known), connection];
    this.#listener?.onConnected(connection);
  }

  #deliver(run: () => void): void {
    if (this.#random() < this.loss) return;
    this.time.after(this.latencyMs * (1 + this.#random()), run);
  }

  #arrive(connection: Connection, frame: Frame): void {
    if (frame.type !== "request" || connection.remote.kind !== "node") return;
    const node = this.node(connection.remote.identity.id);
    if (!node.alive || !node.hearsClient || connection.remote.identity.bootId !== bootOf(node))
      return;
    const request = decodeRequest(frame.body);
    if (typeof request === "string") throw new Error(request);
    // It only names the sender for the log of the node, and has no response.
    if (request.type === "caller") return;
    this.requests.push({ node: node.id, request, hops: frame.hops, atMs: this.time.nowMs });
    // A node answers whatever reaches it, with nothing if need be.
    this.time.after(50, () => {
      if (node.alive && node.heardByClient)
        Object.assign(connection, { lastContactMs: this.time.nowMs, unansweredSinceMs: Infinity });
    });
    // Another client may have connected when the answer arrives; its requests have the same ids.
    const listener = this.#listener;
    const answer = (response: Response): void => {
      const body = encodeResponse(response);
      for (let copy = this.#random() < this.doubling ? 2 : 1; copy > 0; copy--) {
        this.#deliver(() => {
          if (!node.alive || !node.heardByClient) return;
          Object.assign(connection, {
            lastContactMs: this.time.nowMs,
            unansweredSinceMs: Infinity,
          });
          const response = { type: "response", requestId: frame.requestId, body } as const;
          listener?.onFrame(connection, response, this.time.nowMs);
        });
      }
    };
    const scripted = node.script?.(request, frame.hops);
    if (scripted === "silence") return;
    if (scripted !== undefined) return answer(scripted);
    this.#serve(node, request, frame.hops, answer);
  }

  #serve(
    node: FakeNode,
    request: Request,
    hops: number,
    answer: (response: Response) => void,
  ): void {
    const leads = this.leader === node.id;
    switch (request.type) {
      case "leader":
        return answer(this.#leaderOf(node));
      case "status":
        return answer({ type: "status", report: this.report(node) });
      case "append":
        if (leads) return this.#append(request, answer);
        if (hops > 0 && this.leader !== null) {
          const leader = this.leader;
          return void this.time.after(
            this.latencyMs,
            () => this.leader === leader && this.#append(request, answer),
          );
        }
        return answer(refusal(node.leader === null ? "no leader" : "not leader", "", node));
      case "read":
        return this.#read(node, request, answer);
      case "stop":
        if (request.bootId !== bootOf(node))
          return answer(refusal("outdated", "that process has ended already"));
        answer({ type: "done", text: "stopping", configuration: null });
        return void this.time.after(2, () => this.kill(node.id));
      default:
        return answer(refusal("bad request", "not scripted"));
    }
  }

  #leaderOf(node: FakeNode): Response {
    return {
      type: "leader",
      leader: node.leader,
      commitIndex: this.host.commitIndex,
      bootId: bootOf(node),
      configurationIndex: 0,
    };
  }

  #append(request: AppendRequest, answer: (response: Response) => void): void {
    const told = (response: Response): void =>
      answer(response.type === "rejected" ? { ...response, leader: this.#hint } : response);
    this.#queue.handleRequest(request, told, this.time.nowMs);
    this.#commitSoon();
    const dueMs = this.#queue.nextDeadlineMs();
    if (dueMs < Infinity)
      this.time.after(dueMs - this.time.nowMs, () => this.#queue.tick(this.time.nowMs));
  }

  #commitSoon(): void {
    const { term, lastIndex } = this.host;
    this.time.after(this.commitMs, () => {
      if (this.leader === null || this.host.term !== term) return;
      this.host.commitIndex = Math.max(this.host.commitIndex, lastIndex);
      this.#queue.handleCommit(this.host.commitIndex, this.time.nowMs);
      this.#queue.releaseHeldRequests(this.time.nowMs);
      this.host.respondToReadIndexes(this.host.commitIndex, this.time.nowMs);
    });
  }

  #read(
    node: FakeNode,
    request: ReadRequest,
    answer: (response: Response) => void,
    untilMs = this.time.nowMs + request.waitMs,
  ): void {
    if (!node.alive) return;
    if (this.leader === null && request.consistency === "linearizable") {
      return answer(refusal("no leader"));
    }
    const behind = request.consistency === "stale" ? node.behind : 0;
    const commitIndex = Math.max(0, this.host.commitIndex - behind);
    const { from } = request;
    if (from > commitIndex && this.time.nowMs < untilMs) {
      return void this.time.after(5, () => this.#read(node, request, answer, untilMs));
    }
    const heads = this.host.headers
      .filter((head) => head.lastIndex >= from && head.lastIndex <= commitIndex)
      .slice(0, 5);
    const records: Uint8Array[] = [];
    const prevChecksum = this.#chainBefore(heads[0]?.firstIndex ?? 0);
    let chain = prevChecksum;
    for (const head of heads) {
      const record = this.#record(head, chain);
      chain = new DataView(record.buffer).getUint32(0);
      records.push(record);
    }
    const bytes = Uint8Array.from(records.flatMap((record) => [...record]));
    answer({
      type: "records",
      bytes,
      firstIndex: heads[0]?.firstIndex ?? from,
      lastIndex: heads.at(-1)?.lastIndex ?? from - 1,
      prevChecksum,
      commitIndex,
      staleMs: 0,
    });
  }

  #record(head: FakeLeader["headers"][number], chain: number): Uint8Array {
    return encodeRecord(
      head,
      this.host.payloads[head.firstIndex] ?? encodePayloads([new Uint8Array(0)]),
      chain,
    );
  }

  #chainBefore(index: number): number {
    let chain = 7;
    for (const head of this.host.headers) {
      if (head.firstIndex >= index) break;
      chain = new DataView(this.#record(head, chain).buffer).getUint32(0);
    }
    return chain;
  }

  report(node: FakeNode): NodeReport {
    const { term, lastIndex, commitIndex } = this.host;
    const others = [...this.nodes.values()].filter((other) => other !== node);
    const members = [...this.nodes.keys()].map((id) => memberOf(id));
    return reportOf(node.id, {
      clusterId: node.clusterId,
      bootId: bootOf(node),
      role: this.leader === node.id ? "leader" : "follower",
      leader: node.leader?.id ?? null,
      ...{ term, lastIndex, commitIndex },
      retention: { index: 3, policy: { bytes: null, ageMs: null } },
      configuration: { index: 0, members },
      initialVoters: members.map(({ id }) => id),
      peers: others.map(({ id, alive }) =>
        peerOf(id, { lastContactMs: alive ? 3 : 60_000, matchIndex: commitIndex, term }),
      ),
    });
  }
}

/** A client, and a cluster in which node `leader` leads; null: nobody does. */
export async function connected(
  size = 3,
  leader: number | null = 1,
  seed = 1,
): Promise<{ readonly cluster: FakeCluster; readonly client: RaftClient }> {
  const cluster = new FakeCluster(size, seed);
  if (leader !== null) cluster.elect(leader);
  return { cluster, client: await connect(cluster) };
}

/** Three nodes, and a client that knows its leader: this entry of it is acknowledged. */
export async function connectedWith(entry: string): ReturnType<typeof connected> {
  const { cluster, client } = await connected();
  await cluster.time.settled(client.send(entry));
  return { cluster, client };
}

/** The same with the entries e0, e1, ... from 2 on, whose requests are not remembered. */
export async function connectedWithMany(count: number): ReturnType<typeof connected> {
  const { cluster, client } = await connected();
  for (let at = 0; at < count; at++) await cluster.time.settled(client.send(`e${at}`));
  cluster.requests.length = 0;
  return { cluster, client };
}

export function connect({ world }: FakeCluster): Promise<RaftClient> {
  return RaftClient.connect({ key: KEY, userHost: "ana@lab-07" }, world);
}

/** How a call fails, however long it takes. */
export async function failure(cluster: FakeCluster, promise: Promise<unknown>): Promise<RaftError> {
  const error = await cluster.time.settled(promise.catch((reason: unknown) => reason));
  if (!(error instanceof RaftError)) throw new Error(`expected a RaftError, got ${String(error)}`);
  return error;
}

// ---------------------------------------------------------------------------------------------
// What scripted nodes say of themselves, and entropy with a seed.

function bootOf(node: FakeNode): string {
  return (node.id * 1_000 + node.boot).toString(16).padStart(32, "0");
}

export function incarnationOf(id: number): string {
  return id.toString(16).padStart(32, "0");
}

export function memberOf(id: number, role: Member["role"] = "voter"): Member {
  return { id, incarnation: incarnationOf(id), role };
}

/** A follower of node 1 that is well, and whom it hears. */
export function reportOf(id: number, fields: Partial<NodeReport> = {}): NodeReport {
  return {
    ...REPORT,
    cluster: "raft",
    clusterId: "5f".repeat(16),
    id,
    incarnation: incarnationOf(id),
    bootId: incarnationOf(id + 100),
    role: "follower",
    term: 2,
    leaderSinceMs: null,
    lastIndex: 57,
    commitIndex: 57,
    retention: { index: 0, policy: { bytes: null, ageMs: null } },
    configuration: { index: 0, members: [1, 2, 3].map((member) => memberOf(member)) },
    address: addressOf(id),
    userHost: `ana@lab-0${id}`,
    warnings: [],
    peers: [],
    ...fields,
  };
}

export function peerOf(id: number, fields: Partial<PeerReport> = {}): PeerReport {
  return {
    id,
    incarnation: incarnationOf(id),
    userHost: `ana@lab-0${id}`,
    address: addressOf(id),
    rttMs: 0.3,
    lastContactMs: 12,
    lastContactWallMs: 5,
    stopped: false,
    dataDir: null,
    matchIndex: 57,
    term: 2,
    member: true,
    successor: undefined,
    ...fields,
  };
}

function addressOf(id: number): Address {
  return { host: `10.0.0.${id}`, port: 7400 + id };
}

function helloOf(node: FakeNode): NodeHello {
  const identity = { id: node.id, incarnation: incarnationOf(node.id), bootId: bootOf(node) };
  return {
    ...helloOfNode(identity, { bootCount: node.boot, clusterId: node.clusterId }, 1 << 20),
    timings: { heartbeatMs: 50, electionMinMs: 300, electionMaxMs: 600 },
    addresses: [node.address],
    userHost: `ana@lab-0${node.id}`,
    ...node.hello,
  };
}

export function hintOf(id: number, fields: Partial<Beacon> = {}): DiscoveredNode {
  const state = { type: "member", term: 1, leader: null } as const;
  const beacon = beaconOf(id, { keyTag: keyTagOf(KEY), state, ...fields });
  return { beacon, address: addressOf(id), receivedMs: 0 };
}

export function refusal(
  code: RejectionCode,
  text = "",
  { leader = null, number = null }: Partial<Pick<Rejection, "leader" | "number">> = {},
): Rejection {
  return { type: "rejected", code, text, leader, number };
}
