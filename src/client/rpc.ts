/** Requests and their answers over a wire that loses, doubles and reorders: a request goes out in
 *  copies until one of them is answered.
 *
 *      call ──route known──> copy sent ──answer──> done
 *       │ ^                    │ └──refused──> waits (full jitter) or follows a redirect ──┐
 *       │ └──time to resend────┘                                                          │
 *       └──no route: nodes are asked who leads <──────────────────────────────────────────┘
 *
 *  Every copy bears its own request id, so that the fate of each is known; nodes tell of a new
 *  leader unasked, under number 0. */

import { seededRandom } from "../base/random.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";
import { readU32 } from "../protocol/bytes.ts";
import { MAX_DATAGRAM_BYTES, type Frame } from "../protocol/frames.ts";
import {
  callerFrame,
  decodeResponse,
  isAdminRequest,
  encodeRequest,
  type ReadRequest,
  type Request,
} from "../protocol/requests.ts";
import { freeMemory, acquireBuffer } from "../transport/buffer-pool.ts";
import { MAX_INITIAL_WINDOW_BYTES } from "../transport/flow-control.ts";
import { type Connection, isNode, type NodeConnection, type Remote } from "../transport/types.ts";
import { ClusterBinding, isSuperseded } from "./binding.ts";
import {
  type ResponseTo,
  Call,
  type Rejection,
  REJECTION_ACTIONS,
  type CallTarget,
} from "./call.ts";
import { RaftError } from "./errors.ts";
import { requestError, isMutating, type FailureContext } from "./failures.ts";
import { isUnresponsive, FailureDetector, SUSPICION_MS } from "./failure-detector.ts";
import { LeaderTracker, type NodeFilter } from "./leader-tracker.ts";
import type { ClientNetwork, ClientEnvironment } from "./network.ts";
import type { ClientOptions } from "./options.ts";
import { longPollMs, MIN_RETRY_DELAY_MS, RetryPolicy } from "./retry-policy.ts";

/** No new copy leaves so shortly before the deadline when all earlier ones were refused. */
const LAST_COPY_MS = 50;
/** Unanswered copies to the leader before another node is asked to pass it on. */
const UNANSWERED_MAX = 3;
/** Nodes are asked what they know no more often, for the sake of error messages: twice before a
 *  call's time is over, and once when it has found no way for so long. */
const ASK_STATUS_MS = 750;
/** Nodes forget who was silent for a minute. */
const KEEP_MET_MS = 20_000;
/** How often all nodes are polled while the client is connected to more than one cluster. */
const CONTESTED_POLL_INTERVAL_MS = 500;

interface Copy {
  readonly call: Call;
  readonly sentMs: MonotonicMs;
  readonly to: NodeConnection;
  /** What that was then: it is another one when data takes another way. */
  readonly remote: Remote;
}

export interface RpcOptions {
  /** A copy follows after this, ms, however often there was no answer: for whoever must know soon.
   *  Without it copies become rarer. */
  readonly retryIntervalMs?: number;
  readonly signal?: AbortSignal;
}

export class RpcClient {
  readonly clock: Clock;
  readonly tracker: LeaderTracker;
  readonly #binding: ClusterBinding;
  readonly #isOwn: NodeFilter = (node) => this.#binding.isOwn(node);
  readonly #wire: ClientNetwork;
  /** The name under which nodes log administrative requests. */
  readonly #userHost: string | null;
  readonly #retryPolicy: RetryPolicy;
  /** In the order of the calls: those of one session are redelivered in the order of their
   *  sequences. */
  readonly #calls = new Set<Call>();
  readonly #copies = new Map<number, Copy>();
  readonly #detector = new FailureDetector();
  /** Connections that have been sent a probe in place of a write, and have not responded since. */
  readonly #probed = new WeakSet<NodeConnection>();
  /** Who answered last what any node may: whoever reads on finds it where it was. */
  #served: NodeConnection | null = null;
  #nextId = 1;
  #askedMs: MonotonicMs = -Infinity;
  /** Says whose turn it is to be asked who leads. */
  #questions = 0;
  #askedStatusMs: MonotonicMs = -Infinity;
  #cancelKeepMet: () => void = nothing;
  /** One timer for all calls: at the first time that any of them waits for, or before it. */
  #wakeMs: MonotonicMs = Infinity;
  #cancelWake: () => void = nothing;
  #closed = false;

  constructor({ clock, entropy }: ClientEnvironment, wire: ClientNetwork, options: ClientOptions) {
    const { key, clusterId = null } = options;
    this.clock = clock;
    // Each draw of entropy asks the system, so it gives the seed only.
    this.#retryPolicy = new RetryPolicy(seededRandom(readU32(entropy(4), 0)));
    this.#wire = wire;
    this.#userHost = options.userHost ?? null;
    this.#binding = new ClusterBinding(wire, key.cluster, clusterId);
    this.tracker = new LeaderTracker(wire, key, this.#binding, () => this.#routesChanged());
    this.#keepMet();
  }

  /** The answer to one request; rejects with a RaftError. */
  request<R extends Request>(
    request: R,
    target: CallTarget,
    deadlineMs: MonotonicMs,
    { retryIntervalMs: everyMs, signal }: RpcOptions = {},
  ): Promise<ResponseTo<R>> {
    return new Promise((resolve, reject) => {
      this.throwIfUnusable();
      signal?.throwIfAborted();
      const call: Question<R> = new Question(request, target, deadlineMs, (answer) => {
        signal?.removeEventListener("abort", abort);
        if (answer !== null) resolve(answer);
        else reject(requestError(call, this.failureContext(call.startedMs)));
      });
      call.retryIntervalMs = everyMs ?? null;
      const abort = (): void => {
        this.cancel(call);
        reject(signal?.reason instanceof Error ? signal.reason : new Error("aborted"));
      };
      signal?.addEventListener("abort", abort, { once: true });
      this.start(call);
    });
  }

  /** Throws if no request may be sent: the client is closed, two clusters respond to the name, or
   *  the client's cluster has been replaced. */
  throwIfUnusable(): void {
    if (this.#closed)
      throw new RaftError("CLOSED", "this client is closed", {
        advice: "Nothing was changed. It is safe to retry with a new client.",
      });
    if (!this.#binding.isContested) return;
    const nowMs = this.clock.monotonicMs();
    const conflict = this.#binding.conflict(nowMs);
    if (conflict === null) return;
    // The client's own cluster may come back.
    this.tracker.discover(nowMs);
    throw conflict;
  }

  /** Handles a completed handshake, or a node that is now reached at another address. */
  handleConnected(): void {
    const wasContested = this.#binding.isContested;
    this.tracker.handleConnected(this.clock.monotonicMs());
    if (this.#binding.isContested && !wasContested && !this.#closed) this.#pollNodes();
  }

  /** By what a failure now is explained. */
  failureContext(startedMs: MonotonicMs): FailureContext {
    const nowMs = this.clock.monotonicMs();
    return { finder: this.tracker, nowMs, waitedMs: nowMs - startedMs };
  }

  start(call: Call): void {
    call.startedMs = this.clock.monotonicMs();
    this.#calls.add(call);
    this.#wakeBy(call.deadlineMs);
    this.#attempt(call);
  }

  /** Ends a call without a result. */
  cancel(call: Call): void {
    call.isDone = true;
    for (const copy of call.openAttemptIds) this.#copies.delete(copy);
    this.#calls.delete(call);
    // What no datagram holds was copied for its way, each time.
    if (call.body !== null && call.body.length > MAX_DATAGRAM_BYTES) freeMemory(call.body);
  }

  /** Ends every call as if its time were over. */
  close(): void {
    this.#closed = true;
    this.#cancelKeepMet();
    const nowMs = this.clock.monotonicMs();
    for (const call of this.#calls) {
      this.cancel(call);
      call.handleResult(null, nowMs);
    }
    this.#cancelWake();
  }

  setDeadline(call: Call, deadlineMs: MonotonicMs): void {
    call.deadlineMs = deadlineMs;
    this.#wakeBy(deadlineMs);
  }

  /** What it waited for has happened: a call that rests after a refusal goes at once. */
  retryNow(call: Call): void {
    if (call.isBackingOff && !call.isDone) this.#attempt(call);
  }

  /** A node was met, another leader is believed, or a session can begin: whoever waits for that
   *  goes on, in order. */
  #routesChanged(): void {
    const { leader } = this.tracker;
    let silent = false;
    for (const call of this.#calls) {
      const moved = call.target === "leader" && leader !== null && leader.term > call.attemptedTerm;
      const isNew = moved || this.#isElsewhere(call);
      // The silence of the one before says nothing about this one.
      if (isNew) call.unansweredAttempts = 0;
      if (isNew || call.nodeId === null) this.#attempt(call);
      silent ||= call.unansweredAttempts > 1;
    }
    // Whoever was met just now may know who leads instead.
    if (silent) this.#askWhoLeads(this.clock.monotonicMs());
  }

  /** The node that the last copy went to is another process now, or is reached another way. */
  #isElsewhere(call: Call): boolean {
    const copy = this.#copies.get(call.lastAttemptId);
    const met = copy && this.tracker.connection(copy.to.remote.identity.id);
    return copy !== undefined && met !== undefined && !wentTo(copy, met);
  }

  /** A response, from whichever node. */
  handleFrame(from: Connection, frame: Frame, nowMs: MonotonicMs): void {
    if (!isNode(from)) return;
    if (frame.type === "shutdown") return this.#handleBye(from, frame.reason, nowMs);
    if (frame.type !== "response") return;
    const response = decodeResponse(frame.body);
    if (typeof response === "string" || !this.#binding.accept(from, response, nowMs)) return;
    this.tracker.handleResponse(from, response, nowMs);
    if (this.#probed.delete(from))
      for (const call of this.#calls) if (isUnsentWrite(call)) this.retryNow(call);
    const copy = this.#copies.get(frame.requestId);
    if (copy === undefined) return;
    const { call } = copy;
    call.unansweredAttempts = 0;
    if (response.type === "rejected") {
      this.#copies.delete(frame.requestId);
      return this.#refused(copy, frame.requestId, response, nowMs);
    }
    if (!call.isAnsweredBy(response)) return;
    this.#retryPolicy.recordResponseTime(call.request, nowMs - copy.sentMs);
    if (call.target === "any") this.#served = copy.to;
    this.cancel(call);
    call.handleResult(response.type === "records" ? ownPage(response) : response, nowMs);
  }

  /** A process that was told to stop is gone, and its answer may be lost. */
  #handleBye(from: NodeConnection, text: string, nowMs: MonotonicMs): void {
    const { bootId } = from.remote.identity;
    this.#detector.handleShutdown(from);
    for (const call of this.#calls) {
      if (call.request.type !== "stop" || call.request.bootId !== bootId) continue;
      this.cancel(call);
      call.handleResult({ type: "done", text, configuration: null }, nowMs);
    }
  }

  #refused({ call, to }: Copy, id: number, refusal: Rejection, nowMs: MonotonicMs): void {
    const { tracker: finder } = this;
    const from = to.remote.identity.id;
    call.recordRejection(id, refusal);
    call.nodeId =
      this.#copies.get(call.openAttemptIds[0] ?? 0)?.to.remote.identity.id ?? call.nodeId;
    const next = REJECTION_ACTIONS[refusal.code];
    if (next === "elsewhere") finder.handleNotLeader(from, nowMs);
    // Whose disks, and what would help, the nodes themselves know.
    if (refusal.code === "disk full") this.requestStatusReports();
    if (this.#isOwn(to)) finder.handleLeaderHint(refusal.leader, nowMs);
    if (call.isDone) return;
    if (call.isFinalRejection(refusal)) {
      this.cancel(call);
      call.finalRejection = refusal;
      call.nodeId = from;
      call.handleResult(null, nowMs);
      return;
    }
    // A refusal of an older copy says nothing about the one that is under way.
    if (id !== call.lastAttemptId) return;
    const { leader } = finder;
    if (leader !== null && leader.term > call.attemptedTerm && leader.id !== from)
      return this.#attempt(call, nowMs);
    this.#rest(call, nowMs, call.rejections++);
  }

  /** Sends a copy if there is a way, else asks for one. */
  #attempt(call: Call, nowMs: MonotonicMs = this.clock.monotonicMs()): void {
    if (call.isDone) return;
    const { tracker: finder } = this;
    // Of two clusters under one name neither is asked, not for what is under way either.
    const conflict = this.#binding.conflict(nowMs);
    if (conflict?.code === "CLUSTER_REPLACED") {
      // Waiting cannot help, so the call fails now, however long its timeout is.
      call.expire(nowMs);
      this.#wakeBy(nowMs);
    }
    const route = conflict === null ? this.#route(call, nowMs) : null;
    if (route !== null) call.body ??= call.encode(finder.sessionStartIndex);
    this.#search(call, call.body === null ? undefined : route?.to, nowMs);
    if (route === null || call.body === null) return this.#rest(call, nowMs);
    // A last copy that cannot be answered in time would only turn "safe to retry" into
    // "unknown".
    const responseTimeoutMs = Math.min(
      LAST_COPY_MS,
      this.#retryPolicy.responseTimeoutMs(call.request) ?? LAST_COPY_MS,
    );
    if (
      call.nodeId !== null &&
      call.outcome === "safe" &&
      call.deadlineMs - nowMs < responseTimeoutMs
    )
      return this.#rest(call, nowMs);
    const { to, hops } = route;
    // A write that is sent to a dead node has an unknown outcome; one that is withheld has none.
    if (isUnsentWrite(call) && this.#detector.isDown(to, nowMs))
      return this.#probe(call, to, nowMs);
    // A moment's silence changes the route, and is no reason to begin a large request anew.
    const last = call.unansweredAttempts > 0 ? this.#copies.get(call.lastAttemptId)?.to : undefined;
    if (this.#stillTravels(call, last ?? to, nowMs))
      return this.#arm(call, nowMs + this.#resendMs(call, to, nowMs));
    const heldUntilMs = this.#heldUntilMs(call, to);
    if (nowMs < heldUntilMs) return this.#arm(call, heldUntilMs);
    const requestId = this.#nextId++;
    call.attemptedTerm = Math.max(call.attemptedTerm, finder.leader?.term ?? 0);
    call.recordAttempt(requestId, to.remote.identity.id);
    call.unansweredAttempts++;
    this.#copies.set(requestId, { call, sentMs: nowMs, to, remote: to.remote });
    if (this.#userHost !== null && isAdminRequest(call.request))
      this.#wire.send(to, callerFrame({ requestId, userHost: this.#userHost, address: null }));
    this.#wire.send(to, { type: "request", requestId, hops, body: call.body });
    call.isUploading =
      call.body.length > MAX_INITIAL_WINDOW_BYTES && this.#wire.isSending(to, requestId);
    const arrivedMs = Math.min(SUSPICION_MS.suspect, longPollMs(call.request));
    this.#arm(call, nowMs + this.#resendMs(call, to, nowMs) + arrivedMs);
  }

  /** Sends a harmless request in place of the call, which continues when the node responds. */
  #probe(call: Call, to: NodeConnection, nowMs: MonotonicMs): void {
    if (!this.#detector.hasStopped(to)) this.#probed.add(to);
    this.#askAll([to], { type: "leader" });
    this.#rest(call, nowMs);
  }

  /** A long poll that has arrived may be held there. */
  #heldUntilMs({ request, lastAttemptId: lastCopy }: Call, to: NodeConnection): MonotonicMs {
    const holdMs = longPollMs(request);
    const copy = this.#copies.get(lastCopy);
    if (holdMs === 0 || copy === undefined || !wentTo(copy, to)) return -Infinity;
    if (to.lastContactMs <= copy.sentMs) return -Infinity;
    return copy.sentMs + holdMs + SUSPICION_MS.suspect;
  }

  /** Whether to wait instead of sending a copy: the last one waits for its turn, or came in since
   *  this was asked last, and the time for its answer begins then. */
  #stillTravels(call: Call, to: NodeConnection, nowMs: MonotonicMs): boolean {
    const before = call.isUploading;
    const isOpen =
      this.#copies.get(call.lastAttemptId)?.to === to &&
      nowMs - to.lastContactMs < SUSPICION_MS.down;
    call.isUploading = isOpen && this.#wire.isSending(to, call.lastAttemptId);
    return isOpen && (call.isUploading || before);
  }

  #resendMs(
    { request, body, retryIntervalMs: everyMs, startedMs, unansweredAttempts: unanswered }: Call,
    { rttMs }: NodeConnection,
    nowMs: MonotonicMs,
  ): number {
    return (
      everyMs ??
      this.#retryPolicy.retransmitDelayMs(
        request,
        unanswered - 1,
        nowMs - startedMs,
        body?.length ?? 0,
        rttMs,
      )
    );
  }

  #route(
    call: Call,
    nowMs: MonotonicMs,
  ): { readonly to: NodeConnection; readonly hops: number } | null {
    const { tracker: finder } = this;
    const { target } = call;
    if (typeof target === "number") {
      const to = finder.connection(target, this.#eligibleFor(call, nowMs));
      return to === undefined ? null : { to, hops: 0 };
    }
    if (target === "any") {
      const nodes = finder.nodes(this.#eligibleFor(call, nowMs));
      const last = nodes.findIndex((node) => node === this.#served);
      const turn = Math.max(0, last) + call.rejections + call.unansweredAttempts;
      const to = nodes[turn % Math.max(1, nodes.length)];
      return to === undefined ? null : { to, hops: 0 };
    }
    const { leader } = finder;
    if (leader === null) return null;
    const direct = finder.connection(leader.id, this.#isOwn);
    // One that falls silent under this call gets its copies: to pass them on burdens two nodes.
    const sinceMs = call.unansweredAttempts === 0 ? nowMs : call.startedMs;
    const isMissed = direct !== undefined && !this.#detector.isAvailable(direct, sinceMs);
    const silent =
      call.unansweredAttempts < UNANSWERED_MAX ? isMissed : call.unansweredAttempts % 2 === 1;
    if (direct !== undefined && !silent) return { to: direct, hops: 0 };
    if (leader.address !== null) finder.dial(leader.address);
    const others = finder
      .nodes(this.#isOwn)
      .filter((node) => node !== direct && this.#detector.isAvailable(node, nowMs));
    // One that refused or brings nothing does not reach the leader either: the next one may.
    const turn = call.rejections + ((call.unansweredAttempts + 1) >> 1);
    const other = others[turn % Math.max(1, others.length)];
    if (other === undefined) return direct === undefined ? null : { to: direct, hops: 0 };
    const lost =
      silent || leader.address === null || nowMs - finder.leaderSinceMs >= SUSPICION_MS.suspect;
    return lost ? { to: other, hops: 1 } : null;
  }

  /** Which nodes may receive a request that is not for the leader; undefined means all. A read
   *  binds an unbound client, so a superseded node gets one only if discovery finds no other. */
  #eligibleFor({ request, startedMs }: Call, nowMs: MonotonicMs): NodeFilter | undefined {
    if (request.type !== "read") return undefined;
    const isDiscovering =
      this.#binding.clusterId === null && nowMs - startedMs < SUSPICION_MS.missing;
    return (node) => !this.#binding.isForeign(node) && !(isDiscovering && isSuperseded(node));
  }

  /** A client talks to the leader, and the others would forget it: then none of them could tell it
   *  of the next one. */
  #keepMet(): void {
    const delayMs = this.#binding.isContested ? CONTESTED_POLL_INTERVAL_MS : KEEP_MET_MS;
    this.#cancelKeepMet = this.clock.after(delayMs, () => this.#pollNodes());
  }

  #pollNodes(): void {
    this.#cancelKeepMet();
    this.#binding.update(this.clock.monotonicMs());
    this.#askAll(this.tracker.connections(), { type: "leader" });
    this.#keepMet();
  }

  /** Since when the node that a call needs is silent, or not met. That outlasts calls: they may be
   *  short, or be served by a node that passes them on. Infinity: it answers. */
  #missedSinceMs({ target, startedMs }: Call, to: Connection | undefined): MonotonicMs {
    const { leader, leaderSinceMs } = this.tracker;
    if (target !== "leader") return to?.unansweredSinceMs ?? startedMs;
    if (leader === null) return Math.max(startedMs, leaderSinceMs);
    return this.tracker.connection(leader.id, this.#isOwn)?.unansweredSinceMs ?? leaderSinceMs;
  }

  /** Who is missed may have been started anew, have another address, or lead no more: the longer
   *  that lasts, the more is asked, and the more seldom where another node serves in its place.
   *  `to`: whom the next copy goes to; undefined: there is no way. */
  #search(call: Call, to: Connection | undefined, nowMs: MonotonicMs): void {
    const ageMs = nowMs - call.startedMs;
    const mayFail = call.deadlineMs - nowMs <= Math.min(2 * ASK_STATUS_MS, ageMs);
    // Its caller may give up at any time.
    const isStuck = to === undefined && ageMs >= ASK_STATUS_MS;
    if (mayFail || (isStuck && this.tracker.reportsSince(call.startedMs).length === 0))
      this.requestStatusReports();
    const missedMs = nowMs - this.#missedSinceMs(call, to);
    if (to !== undefined && missedMs < SUSPICION_MS.suspect) return;
    const isServed = to !== undefined && !isUnresponsive(to, nowMs) && call.rejections === 0;
    if (isServed && nowMs - this.#askedMs < missedMs / 4) return;
    if (missedMs >= SUSPICION_MS.missing || this.tracker.connections().length === 0)
      this.tracker.discover(nowMs);
    this.#askWhoLeads(nowMs);
  }

  /** One node each time, in turn, of those that answer. The finder learns it. */
  #askWhoLeads(nowMs: MonotonicMs): void {
    const heard = this.tracker.nodes().filter((node) => !isUnresponsive(node, nowMs));
    if (heard.length === 0 || nowMs - this.#askedMs < MIN_RETRY_DELAY_MS) return;
    this.#askedMs = nowMs;
    this.#askAll([heard[this.#questions++ % heard.length]!], { type: "leader" });
  }

  /** Asks the network, and all nodes what they know: somebody is about to be told why he waits. */
  requestStatusReports(): void {
    const nowMs = this.clock.monotonicMs();
    const nodes = this.tracker.nodes();
    this.tracker.discover(nowMs);
    if (nodes.length === 0 || nowMs - this.#askedStatusMs < ASK_STATUS_MS) return;
    this.#askedStatusMs = nowMs;
    this.#askAll(nodes, { type: "status", targetId: null });
  }

  #askAll(nodes: readonly Connection[], question: Request): void {
    const body = encodeRequest(question);
    for (const to of nodes)
      this.#wire.send(to, { type: "request", requestId: this.#nextId++, hops: 0, body });
  }

  /** Waits after a refusal or for a way. */
  #rest(call: Call, nowMs: MonotonicMs, retries = 1): void {
    const delayMs = this.#retryPolicy.backoffMs(call.request, retries, nowMs - call.startedMs);
    this.#arm(call, nowMs + Math.min(delayMs, call.retryIntervalMs ?? Infinity));
    call.isBackingOff = true;
  }

  #arm(call: Call, attemptMs: MonotonicMs): void {
    call.isBackingOff = false;
    call.nextAttemptMs = attemptMs;
    this.#wakeBy(attemptMs);
  }

  #wakeBy(ms: MonotonicMs): void {
    if (ms >= this.#wakeMs) return;
    this.#cancelWake();
    this.#wakeMs = ms;
    const delayMs = Math.max(0, ms - this.clock.monotonicMs());
    this.#cancelWake = this.clock.after(delayMs, () => {
      // A timer can fire a fraction of a millisecond early.
      const firedMs = Math.max(ms, this.clock.monotonicMs());
      // The runtime reads its sockets between two rounds of immediate callbacks.
      this.clock.defer(() => this.clock.defer(() => this.#wakeMs === ms && this.#wake(firedMs)));
    });
  }

  /**
   * Expires and retransmits the calls that were due at `firedMs`.
   *
   * The socket has been read since `firedMs`, but not necessarily since any later time, because the
   * program that uses this client can block the event loop at any point. A call that became due
   * after `firedMs` may have its response waiting in the socket, so it is left for the next timer.
   */
  #wake(firedMs: MonotonicMs): void {
    const nowMs = Math.max(firedMs, this.clock.monotonicMs());
    this.#wakeMs = Infinity;
    let nextMs = Infinity;
    for (const call of this.#calls) {
      if (call.deadlineMs <= firedMs) this.#late(call, firedMs);
      if (call.nextAttemptMs <= firedMs && nowMs < call.deadlineMs) this.#attempt(call, nowMs);
      if (!call.isDone) nextMs = Math.min(nextMs, call.deadlineMs, call.nextAttemptMs);
    }
    this.#wakeBy(nextMs);
  }

  #late(call: Call, nowMs: MonotonicMs): void {
    const deadlineMs = call.handleResult(null, nowMs);
    if (call.isDone) return;
    if (typeof deadlineMs === "number") this.setDeadline(call, deadlineMs);
    else this.cancel(call);
  }
}

/** One whose answer a promise waits for. */
class Question<R extends Request> extends Call<R> {
  readonly #ended: (answer: ResponseTo<R> | null) => void;

  constructor(
    request: R,
    target: CallTarget,
    deadlineMs: MonotonicMs,
    ended: (answer: ResponseTo<R> | null) => void,
  ) {
    super(request, target, deadlineMs);
    this.#ended = ended;
  }

  handleResult(answer: ResponseTo<R> | null): void {
    this.#ended(answer);
  }
}

/** Whoever asked for records looks at them later; a frame's bytes are lent for the call. */
function ownPage(page: ResponseTo<ReadRequest>): ResponseTo<ReadRequest> {
  const bytes = acquireBuffer(page.bytes.length);
  bytes.set(page.bytes);
  return { ...page, bytes };
}

/** Reports whether the call asks the leader for a change, and none of its copies is in flight. */
function isUnsentWrite({ request, target, openAttemptIds: open }: Call): boolean {
  return target === "leader" && open.length === 0 && ("payloads" in request || isMutating(request));
}

/** That process got it, as far as is known: one that has moved may have, and answers to nowhere. */
function wentTo({ remote }: Copy, met: NodeConnection): boolean {
  return remote === met.remote;
}

function nothing(): void {}
