/**
 * Delivers requests over a network that can lose, duplicate and reorder datagrams.
 *
 * A call sends its request repeatedly until a response arrives or the deadline passes. Each
 * transmission is an attempt:
 *
 *                   route found                     response
 *     start --> waiting -----------> in flight ----------------> done
 *                ^   |                 |   |       final rejection
 *                |   | no route        |   |
 *                +---+                 |   +--> no response in time: retransmit
 *                |      backoff        |
 *                +---------------------+ other rejection
 *
 * Every attempt has its own ID in the request frame, so the client knows which attempts were
 * rejected. Nodes also announce a new leader without being asked, in a response with ID 0.
 *
 * `Router` decides where an attempt goes, and `RetryPolicy` decides when.
 */

import { onAbort } from "../base/abort.ts";
import { assert } from "../base/assert.ts";
import { seededRandom } from "../base/random.ts";
import { isError } from "../base/realm.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import { readU32 } from "../formats/bytes.ts";
import { MAX_DATAGRAM_BYTES, type Frame } from "../formats/frames.ts";
import { isAdminRequest } from "../formats/permissions.ts";
import { decodeResponse, encodeRequest } from "../formats/request-codec.ts";
import type { ReadRequest, Request } from "../formats/requests.ts";
import type { Rejection } from "../formats/responses.ts";
import { freeMemory, acquireBuffer } from "../network/transport/buffer-pool.ts";
import { MAX_INITIAL_WINDOW_BYTES } from "../network/transport/flow-control.ts";
import { type Connection, isNode, type NodeConnection } from "../network/transport/types.ts";
import { ClusterBinding } from "./binding.ts";
import { CallTimer } from "../base/os/call-timer.ts";
import {
  type Attempt,
  type ResponseTo,
  Call,
  REJECTION_ACTIONS,
  type CallTarget,
  type CallTraits,
  type TimeLimit,
} from "./call.ts";
import { ClusterMonitor } from "./cluster-monitor.ts";
import { Downloads } from "./downloads.ts";
import type { ClientNetwork, ClientEnvironment } from "./environment.ts";
import { RaftError } from "./errors.ts";
import { FailureDetector, SUSPICION_MS } from "./failure-detector.ts";
import { requestError, isMutating, timeoutError, type FailureContext } from "./failures.ts";
import { LeaderTracker } from "./leader-tracker.ts";
import { MachineRefusals } from "./machine-refusals.ts";
import type { ClientOptions } from "./options.ts";
import { longPollMs, RetryPolicy } from "./retry-policy.ts";
import { type RequestRoute, Router } from "./router.ts";

/** The longest time before its deadline at which a call can withhold a final attempt. */
const MAX_DEADLINE_MARGIN_MS = 50;
/** The longest time for which a large request that has been delivered is not retransmitted. */
const MAX_COMMIT_WAIT_MS = 10_000;
/** The interval at which a call checks that its response is still arriving. */
export const DOWNLOAD_POLL_MS = 25;

/** The options of {@link RpcClient.request}. */
export interface RpcOptions {
  readonly traits?: CallTraits;
  /**
   * Cancels the request, in place of the signal of its time limit. The promise then rejects with
   * the signal's reason, and not with a `RaftError`.
   */
  readonly signal?: AbortSignal;
}

/** Runs all calls of one client: sends their attempts, matches responses and enforces deadlines. */
export class RpcClient {
  readonly clock: Clock;
  readonly tracker: LeaderTracker;
  readonly #network: ClientNetwork;
  readonly #binding: ClusterBinding;
  readonly #detector = new FailureDetector();
  readonly #downloads: Downloads;
  readonly #refusals: MachineRefusals;
  readonly #router: Router;
  readonly #retryPolicy: RetryPolicy;
  readonly #monitor: ClusterMonitor;
  readonly #timer: CallTimer;
  /** The `user@host` name under which nodes log this client's administrative requests. */
  readonly #userHost: string | null;
  /**
   * The unfinished calls, oldest first. This order ensures that the requests of a session are
   * retransmitted in the order of their sequence numbers.
   */
  readonly #calls = new Set<Call>();
  /** The attempts that may still receive a response, by attempt ID. */
  readonly #attempts = new Map<number, Attempt>();
  /** The connections that were sent a probe in place of a write, and have not responded since. */
  readonly #probed = new WeakSet<NodeConnection>();
  readonly #closeHandlers = new Set<() => void>();
  #nextAttemptId = 1;
  #isClosed = false;

  constructor(
    { clock, entropy }: ClientEnvironment,
    network: ClientNetwork,
    options: ClientOptions,
  ) {
    const { key, clusterId = null } = options;
    this.clock = clock;
    // Use the entropy only as a seed, because each read of entropy is a system call.
    this.#retryPolicy = new RetryPolicy(seededRandom(readU32(entropy(4), 0)));
    this.#network = network;
    this.#downloads = new Downloads(network);
    this.#userHost = options.userHost ?? null;
    this.#binding = new ClusterBinding(network, key.cluster, clusterId);
    this.tracker = new LeaderTracker(network, key, this.#binding, () => this.#handleRouteChange());
    this.#refusals = new MachineRefusals(options.ownNodeIds);
    this.#router = new Router(this.tracker, this.#detector, this.#refusals);
    this.#timer = new CallTimer(clock, (firedMs) => this.#handleTimer(firedMs));
    this.#monitor = new ClusterMonitor(clock, this.tracker, (nodes, query) =>
      this.#sendQuery(nodes, query),
    );
  }

  /** Whether `close` has been called. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Sends a request, with retries, and returns its response.
   *
   * @param limit - The deadline, or the time limit of the operation that the request belongs to.
   * @throws {RaftError} If a node rejects the request permanently, or the limit ends.
   */
  request<R extends Request>(
    request: R,
    target: CallTarget,
    limit: MonotonicMs | TimeLimit,
    { traits, signal }: RpcOptions = {},
  ): Promise<ResponseTo<R>> {
    return new Promise((resolve, reject) => {
      this.throwIfUnusable();
      signal?.throwIfAborted();
      const timeLimit = typeof limit === "number" ? null : limit;
      if (timeLimit !== null) this.throwIfAborted(timeLimit);
      const finish = (response: ResponseTo<R> | null): void => {
        removeAbortHandler();
        if (response !== null) return resolve(response);
        const { startedMs } = timeLimit ?? call;
        reject(requestError(call, this.failureContext(startedMs, timeLimit?.signal)));
      };
      const deadlineMs = typeof limit === "number" ? limit : limit.deadlineMs;
      const call: CallbackCall<R> = new CallbackCall(request, target, deadlineMs, finish);
      if (traits !== undefined) call.traits = traits;
      const removeAbortHandler = onAbort(signal ?? timeLimit?.signal, () => {
        this.cancel(call);
        if (signal === undefined) return finish(null);
        removeAbortHandler();
        reject(isError(signal.reason) ? signal.reason : new Error("aborted"));
      });
      this.start(call);
    });
  }

  /**
   * Checks that the client may send requests.
   *
   * @throws {RaftError} If the client is closed, two clusters with the same name respond, or the
   *   client's cluster has been replaced.
   */
  throwIfUnusable(): void {
    this.throwIfClosed();
    if (!this.#binding.isContested) return;
    const nowMs = this.clock.monotonicMs();
    const conflict = this.#binding.conflict(nowMs);
    if (conflict === null) return;
    // Keep searching, because the client's own cluster may come back.
    this.tracker.discover(nowMs);
    throw conflict;
  }

  /** Throws a `RaftError` with the code `CLOSED` if the client has been closed. */
  throwIfClosed(): void {
    if (this.#isClosed)
      throw new RaftError("CLOSED", "this client is closed", {
        advice: "Nothing was changed. It is safe to retry with a new client.",
      });
  }

  /** Throws a `RaftError` with the code `ABORTED` if the signal of `limit` has been aborted. */
  throwIfAborted(limit: TimeLimit): void {
    if (limit.signal?.aborted === true) throw this.limitError(limit);
  }

  /** Returns the error for a call that has had no effect by the time its limit ends. */
  limitError({ startedMs, signal }: TimeLimit): RaftError {
    return timeoutError(null, "leader", this.failureContext(startedMs, signal));
  }

  /** Returns the information from which an error explains the failure of a call. */
  failureContext(startedMs: MonotonicMs, signal?: AbortSignal): FailureContext {
    const nowMs = this.clock.monotonicMs();
    const closing = this.#isClosed ? "the client was closed" : null;
    const interruption = signal?.aborted === true ? "the call was aborted" : closing;
    const refusal = this.#refusals.reasonSince(startedMs);
    return { tracker: this.tracker, nowMs, waitedMs: nowMs - startedMs, interruption, refusal };
  }

  /** Reruns discovery and asks every node for its status, so that a message can explain a delay. */
  requestStatusReports(): void {
    this.#monitor.requestStatusReports();
  }

  /** Starts a call. The result is delivered to `call.handleResult`. */
  start(call: Call): void {
    assert(!call.isDone && !this.#calls.has(call), "a call was started twice");
    call.startedMs = this.clock.monotonicMs();
    this.#calls.add(call);
    this.#timer.fireBy(call.deadlineMs);
    this.#attempt(call);
  }

  /** Stops a call without delivering a result. */
  cancel(call: Call): void {
    call.isDone = true;
    for (const attemptId of call.openAttemptIds) this.#attempts.delete(attemptId);
    this.#calls.delete(call);
    // A body larger than a datagram can be freed, because the transport sends from its own copy.
    if (call.body !== null && call.body.length > MAX_DATAGRAM_BYTES) freeMemory(call.body);
  }

  /** Changes the time at which a running call times out. */
  setDeadline(call: Call, deadlineMs: MonotonicMs): void {
    call.deadlineMs = deadlineMs;
    this.#timer.fireBy(deadlineMs);
  }

  /** Reports whether a large response to a pending request may be arriving. */
  isDownloading(request: Request, nowMs: MonotonicMs): boolean {
    for (const call of this.#calls)
      if (call.request === request) return this.#mayBeDownloading(call, nowMs);
    return false;
  }

  /** Ends the backoff of a call early. Does nothing if the call is waiting for a response. */
  retryNow(call: Call): void {
    if (call.isBackingOff && !call.isDone) this.#attempt(call);
  }

  /** Calls `handler` when the client closes. Returns a function that removes the handler. */
  onClose(handler: () => void): () => void {
    this.#closeHandlers.add(handler);
    return () => void this.#closeHandlers.delete(handler);
  }

  /** Fails every unfinished call, and stops all timers. */
  close(): void {
    this.#isClosed = true;
    for (const handler of this.#closeHandlers) handler();
    this.#monitor.close();
    const nowMs = this.clock.monotonicMs();
    for (const call of this.#calls) {
      this.cancel(call);
      call.handleResult(null, nowMs);
    }
    this.#timer.cancel();
  }

  /** Handles a completed handshake, or a node that is now reached at another address. */
  handleConnected(): void {
    const wasContested = this.#binding.isContested;
    this.tracker.handleConnected(this.clock.monotonicMs());
    if (this.#binding.isContested && !wasContested && !this.#isClosed) this.#monitor.pollAllNodes();
  }

  /** Handles a response or a shutdown notice from any node, and ignores other frames. */
  handleFrame(from: Connection, frame: Frame, nowMs: MonotonicMs): void {
    if (!isNode(from)) return;
    if (frame.type === "shutdown") return this.#handleShutdown(from, frame.reason, nowMs);
    if (frame.type !== "response") return;
    const response = decodeResponse(frame.body);
    if (typeof response === "string" || !this.#binding.accept(from, response, nowMs)) return;
    this.tracker.handleResponse(from, response, this.clock);
    const isOwnReport =
      response.type === "status" && response.report.id === from.remote.identity.id;
    if (isOwnReport && this.tracker.isOwn(from))
      for (const address of this.#refusals.handleReport(response.report, from, nowMs))
        this.tracker.dial(address);
    this.#downloads.handleResponse(from, frame.attemptId, frame.body.length);
    if (this.#probed.delete(from))
      for (const call of this.#calls) if (isUnsentWrite(call)) this.retryNow(call);

    const attempt = this.#attempts.get(frame.attemptId);
    if (attempt === undefined) return;
    const { call } = attempt;
    assert(!call.isDone, "a finished call still has an open attempt");
    call.unansweredAttempts = 0;
    if (response.type === "rejected") {
      this.#attempts.delete(frame.attemptId);
      const candidates = () => this.#router.candidatesFor(call, nowMs);
      const rejection = this.#refusals.handleRejection(response, from, call, candidates, nowMs);
      const toQuery = this.#refusals.takeNodesToQuery();
      if (toQuery.length > 0) this.#sendQuery(toQuery, { type: "status", targetId: null });
      return this.#handleRejection(attempt, frame.attemptId, rejection, nowMs);
    }
    if (!call.isAnsweredBy(response)) return;
    this.#refusals.handleSuccess(call.request);
    this.#retryPolicy.recordResponseTime(call.request, nowMs - attempt.sentMs);
    if (call.target === "any") this.#router.preferredNode = attempt.to;
    this.cancel(call);
    call.handleResult(response.type === "records" ? copyPage(response) : response, nowMs);
  }

  /**
   * Handles a node's shutdown notice. The notice also completes any stop request for that process,
   * because the process can no longer repeat a response that was lost.
   */
  #handleShutdown(from: NodeConnection, reason: string, nowMs: MonotonicMs): void {
    const { bootId } = from.remote.identity;
    this.#detector.handleShutdown(from);
    for (const call of this.#calls) {
      if (call.request.type !== "stop" || call.request.bootId !== bootId) continue;
      this.cancel(call);
      call.handleResult({ type: "done", text: reason, configuration: null }, nowMs);
    }
  }

  /** Fails the call, follows a redirect to a new leader, or retries after a backoff. */
  #handleRejection(
    { call, to }: Attempt,
    attemptId: number,
    rejection: Rejection,
    nowMs: MonotonicMs,
  ): void {
    const { tracker } = this;
    const nodeId = to.remote.identity.id;
    call.recordRejection(attemptId, rejection);
    const oldestOpenAttempt = this.#attempts.get(call.openAttemptIds[0] ?? 0);
    call.nodeId = oldestOpenAttempt?.to.remote.identity.id ?? call.nodeId;
    if (REJECTION_ACTIONS[rejection.code] === "redirect") tracker.handleNotLeader(nodeId, nowMs);
    // The status reports let the error message name the nodes whose disks are full.
    if (rejection.code === "disk full") this.requestStatusReports();
    if (tracker.isOwn(to)) tracker.handleLeaderHint(rejection.leader, nowMs);
    if (call.isDone) return;
    if (call.isFinalRejection(rejection)) {
      this.cancel(call);
      call.finalRejection = rejection;
      call.nodeId = nodeId;
      call.handleResult(null, nowMs);
      return;
    }
    const isStillBusy =
      rejection.code === "busy" && nowMs >= (call.traits.busyDeadlineMs ?? Infinity);
    if (isStillBusy && call.outcome === "not applied") return this.setDeadline(call, nowMs);
    // If an older attempt was rejected, keep waiting for the response to the latest attempt.
    if (attemptId !== call.lastAttemptId) return;
    const { leader } = tracker;
    if (leader !== null && leader.term > call.attemptedTerm && leader.id !== nodeId)
      return this.#attempt(call, nowMs);
    this.#backOff(call, nowMs, call.rejections++);
  }

  /**
   * Retries the calls that can make progress because the client has connected to a node, has
   * learned of a new leader, or has learned a commit index at which a session can start.
   */
  #handleRouteChange(): void {
    const { leader } = this.tracker;
    let hasStalledCall = false;
    for (const call of this.#calls) {
      const hasNewLeader =
        call.target === "leader" && leader !== null && leader.term > call.attemptedTerm;
      const hasNewRoute = hasNewLeader || this.#hasReceiverChanged(call);
      // Attempts that went unanswered on the old route are no evidence against the new route.
      if (hasNewRoute) call.unansweredAttempts = 0;
      if (hasNewRoute || call.nodeId === null) this.#attempt(call);
      hasStalledCall ||= call.unansweredAttempts > 1;
    }
    // A newly connected node may know of a newer leader than the one that is not responding.
    if (hasStalledCall) this.#monitor.queryLeader(this.clock.monotonicMs());
  }

  /** Reports whether the node that was sent the latest attempt has restarted or changed address. */
  #hasReceiverChanged(call: Call): boolean {
    const attempt = this.#attempts.get(call.lastAttemptId);
    if (attempt === undefined) return false;
    const current = this.tracker.connection(attempt.to.remote.identity.id);
    return current !== undefined && !wasSentTo(attempt, current);
  }

  /**
   * Expires and retransmits the calls that were due at `firedMs`.
   *
   * The socket has been read since `firedMs`, but not necessarily since any later time, because the
   * program that uses this client can block the event loop at any point. A call that became due
   * after `firedMs` may have its response waiting in the socket, so it is left for the next timer.
   */
  #handleTimer(firedMs: MonotonicMs): void {
    const nowMs = Math.max(firedMs, this.clock.monotonicMs());
    let nextMs = Infinity;
    for (const call of this.#calls) {
      if (call.deadlineMs <= firedMs) this.#handleTimeout(call, firedMs);
      if (call.nextAttemptMs <= firedMs && nowMs < call.deadlineMs) this.#attempt(call, nowMs);
      if (!call.isDone) nextMs = Math.min(nextMs, call.deadlineMs, call.nextAttemptMs);
    }
    this.#timer.fireBy(nextMs);
  }

  #handleTimeout(call: Call, nowMs: MonotonicMs): void {
    if (this.#mayBeDownloading(call, nowMs)) {
      // Make no further attempt, because each one could prolong the call again.
      call.nextAttemptMs = Infinity;
      return this.setDeadline(call, nowMs + DOWNLOAD_POLL_MS);
    }
    const newDeadlineMs = call.handleResult(null, nowMs);
    if (call.isDone) return;
    if (typeof newDeadlineMs === "number") this.setDeadline(call, newDeadlineMs);
    else this.cancel(call);
  }

  /** Sends the request of `call` if that is possible and useful, and schedules the next attempt. */
  #attempt(call: Call, nowMs: MonotonicMs = this.clock.monotonicMs()): void {
    if (call.isDone) return;
    // While two clusters have the same name, send to neither, even for calls that started earlier.
    const conflict = this.#binding.conflict(nowMs);
    if (conflict?.code === "CLUSTER_REPLACED") {
      // Fail the call now, however long its timeout is, because waiting cannot help.
      call.expire(nowMs);
      this.#timer.fireBy(nowMs);
    }
    if (this.#mayBeDownloading(call, nowMs))
      return this.#scheduleAttempt(call, nowMs + DOWNLOAD_POLL_MS);
    const route = conflict === null ? this.#router.route(call, nowMs) : null;
    if (route !== null) call.body ??= call.encode(this.tracker.sessionStartIndex);
    this.#monitor.locateTarget(call, call.body === null ? undefined : route?.to, nowMs);
    if (route === null || call.body === null || this.#isTooLateToRetry(call, nowMs))
      return this.#backOff(call, nowMs);

    const { to } = route;
    // Withhold a write from a node that is down, so that a timeout can be reported as "not applied"
    // instead of "outcome unknown".
    if (isUnsentWrite(call) && this.#detector.isDown(to, nowMs))
      return this.#probe(call, to, nowMs);
    if (this.#pollUpload(call, to, nowMs))
      return this.#scheduleAttempt(call, nowMs + this.#retransmitDelayMs(call, to, nowMs));
    const committing = this.#attempts.get(call.lastAttemptId);
    if (committing !== undefined && this.#mayBeCommitting(committing, nowMs)) {
      // The query reveals a failure or a new leader, as a retransmission would.
      this.#sendQuery([committing.to], { type: "leader" });
      return this.#scheduleAttempt(call, nowMs + SUSPICION_MS.suspect);
    }
    const longPollEndMs = this.#longPollEndMs(call, to);
    if (nowMs < longPollEndMs) return this.#scheduleAttempt(call, longPollEndMs);
    this.#transmit(call, call.body, route, nowMs);
  }

  #transmit(call: Call, body: Uint8Array, { to, hops }: RequestRoute, nowMs: MonotonicMs): void {
    const network = this.#network;
    const attemptId = this.#nextAttemptId++;
    call.attemptedTerm = Math.max(call.attemptedTerm, this.tracker.leader?.term ?? 0);
    call.recordAttempt(attemptId, to.remote.identity.id);
    call.unansweredAttempts++;
    this.#attempts.set(attemptId, { call, sentMs: nowMs, to, remote: to.remote, uploadMs: 0 });
    const caller = isAdminRequest(call.request)
      ? { userHost: this.#userHost, address: null }
      : null;
    network.send(to, { type: "request", attemptId, hops, caller, body });
    call.isUploading = body.length > MAX_INITIAL_WINDOW_BYTES && network.isSending(to, attemptId);
    // A long poll gets no prompt response, so wait for the node to acknowledge the datagram.
    const acknowledgmentMs = Math.min(SUSPICION_MS.suspect, longPollMs(call.request));
    this.#scheduleAttempt(
      call,
      nowMs + this.#retransmitDelayMs(call, to, nowMs) + acknowledgmentMs,
    );
  }

  /**
   * Reports whether all attempts were rejected and no response could arrive before the deadline.
   * Another attempt would then only change the outcome from "not applied" to "unknown".
   */
  #isTooLateToRetry(call: Call, nowMs: MonotonicMs): boolean {
    const responseTimeoutMs = this.#retryPolicy.responseTimeoutMs(call.request) ?? Infinity;
    const marginMs = Math.min(MAX_DEADLINE_MARGIN_MS, responseTimeoutMs);
    return (
      call.nodeId !== null && call.outcome === "not applied" && call.deadlineMs - nowMs < marginMs
    );
  }

  /**
   * Sends a harmless query in place of the call's request. The call continues as soon as the node
   * responds.
   */
  #probe(call: Call, to: NodeConnection, nowMs: MonotonicMs): void {
    if (!this.#detector.hasStopped(to)) this.#probed.add(to);
    this.#sendQuery([to], { type: "leader" });
    this.#backOff(call, nowMs);
  }

  /**
   * Updates `call.isUploading`, and reports whether a retransmission must wait for a large request.
   *
   * Also returns true once after the upload has finished, because the node needs time to respond.
   */
  #pollUpload(call: Call, nextHop: NodeConnection, nowMs: MonotonicMs): boolean {
    const attempt = this.#attempts.get(call.lastAttemptId);
    const lastReceiver = attempt?.to;
    // Continue with the same node, because a brief change of route should not restart the upload.
    const to = (call.unansweredAttempts > 0 ? lastReceiver : undefined) ?? nextHop;
    const wasUploading = call.isUploading;
    const isReceiving = lastReceiver === to && nowMs - to.lastContactMs < SUSPICION_MS.down;
    call.isUploading = isReceiving && this.#network.isSending(to, call.lastAttemptId);
    if (call.isUploading) attempt!.uploadMs = nowMs - attempt!.sentMs;
    return isReceiving && (call.isUploading || wasUploading);
  }

  /**
   * Reports whether a large request that has been delivered probably still waits for its commit.
   *
   * The client cannot tell that from a lost response, so it waits for the longest of three times:
   * the usual response time, the time to send the request to every node at the speed of its upload,
   * and the time that earlier attempts have waited. It leaves half of the timeout for a retry.
   */
  #mayBeCommitting({ call, to, sentMs, uploadMs }: Attempt, nowMs: MonotonicMs): boolean {
    if (!call.isLarge || call.target !== "leader" || call.unansweredAttempts === 0) return false;
    if (this.#detector.isDown(to, nowMs)) return false;
    const expectedMs = Math.max(
      this.#retryPolicy.responseTimeoutMs(call.request) ?? 0,
      // The upload was last checked some time before it ended, so allow twice as long.
      2 * uploadMs * this.tracker.nodes().length,
      call.unansweredAttempts > 1 ? sentMs - call.startedMs : 0,
    );
    const waitedMs = nowMs - sentMs - uploadMs;
    return waitedMs < Math.min(expectedMs, MAX_COMMIT_WAIT_MS, call.deadlineMs - nowMs);
  }

  #mayBeDownloading({ traits, openAttemptIds }: Call, nowMs: MonotonicMs): boolean {
    if (traits.hasLargeResponse !== true) return false;
    return openAttemptIds.some((id) => {
      const attempt = this.#attempts.get(id);
      return (
        attempt !== undefined && this.#downloads.mayBeArriving(attempt, this.#nextAttemptId, nowMs)
      );
    });
  }

  /**
   * Returns the time by which a node must have responded to a long poll that it has received.
   * Returns -Infinity if the call is not a long poll, or if the request may have been lost.
   */
  #longPollEndMs({ request, traits, lastAttemptId }: Call, nextHop: NodeConnection): MonotonicMs {
    const waitMs = longPollMs(request);
    const attempt = this.#attempts.get(lastAttemptId);
    if (waitMs === 0 || attempt === undefined) return -Infinity;
    const to =
      traits.waitsAtReceiver === true
        ? this.tracker.connection(attempt.to.remote.identity.id)
        : nextHop;
    if (to === undefined || !wasSentTo(attempt, to)) return -Infinity;
    if (to.lastContactMs <= attempt.sentMs) return -Infinity;
    return attempt.sentMs + waitMs + SUSPICION_MS.suspect;
  }

  #retransmitDelayMs(call: Call, { rttMs }: NodeConnection, nowMs: MonotonicMs): number {
    const retries = call.unansweredAttempts - 1;
    const ageMs = nowMs - call.startedMs;
    const bodyBytes = call.body?.length ?? 0;
    return this.#retryPolicy.retransmitDelayMs(call.request, retries, ageMs, bodyBytes, rttMs);
  }

  /**
   * Schedules the next attempt of a call that was rejected or could not be sent.
   *
   * @param retries - The number of times to double the delay. A call that could not be sent uses
   *   the default, so its delay grows only with its age and it notices a new leader quickly.
   */
  #backOff(call: Call, nowMs: MonotonicMs, retries = 1): void {
    const delayMs = this.#retryPolicy.backoffMs(call.request, retries, nowMs - call.startedMs);
    this.#scheduleAttempt(call, nowMs + delayMs);
    call.isBackingOff = true;
  }

  #scheduleAttempt(call: Call, attemptMs: MonotonicMs): void {
    call.isBackingOff = false;
    call.nextAttemptMs = attemptMs;
    this.#timer.fireBy(attemptMs);
  }

  /** Sends a request once to each of the nodes, outside of any call. */
  #sendQuery(nodes: readonly Connection[], query: Request): void {
    const body = encodeRequest(query);
    for (const to of nodes)
      this.#network.send(to, {
        type: "request",
        attemptId: this.#nextAttemptId++,
        hops: 0,
        caller: null,
        body,
      });
  }
}

/** A call that passes its result to a callback and never extends its deadline. */
class CallbackCall<R extends Request> extends Call<R> {
  readonly #onResult: (response: ResponseTo<R> | null) => void;

  constructor(
    request: R,
    target: CallTarget,
    deadlineMs: MonotonicMs,
    onResult: (response: ResponseTo<R> | null) => void,
  ) {
    super(request, target, deadlineMs);
    this.#onResult = onResult;
  }

  handleResult(response: ResponseTo<R> | null): void {
    this.#onResult(response);
  }
}

/**
 * Copies the records of a read response, because the frame's buffer is reused after the handler
 * returns.
 */
function copyPage(page: ResponseTo<ReadRequest>): ResponseTo<ReadRequest> {
  const bytes = acquireBuffer(page.bytes.length);
  bytes.set(page.bytes);
  return { ...page, bytes };
}

/** Reports whether a call asks the leader for a change and has no attempt in flight. */
function isUnsentWrite({ request, target, openAttemptIds }: Call): boolean {
  const isWrite = "payloads" in request || isMutating(request);
  return target === "leader" && openAttemptIds.length === 0 && isWrite;
}

/**
 * Reports whether an attempt was sent to the current process and address of a node. If the address
 * has changed, the node may have received the attempt, but its response may not reach the client.
 */
function wasSentTo(attempt: Attempt, node: NodeConnection): boolean {
  return attempt.remote === node.remote;
}
