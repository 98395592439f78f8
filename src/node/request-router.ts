/**
 * Routes each request to the local component that handles it, or forwards it to the leader. A
 * request is forwarded at most once.
 */

import { assert } from "../base/assert.ts";
import type { ClusterId, MonotonicMs, NodeId, NodeIdentity } from "../base/types.ts";
import { shortId } from "../diagnostics/format.ts";
import type { Clock } from "../base/os/clock.ts";
import { crc32 } from "../formats/bytes.ts";
import type { Frame } from "../formats/frames.ts";
import { isAdminRequest } from "../formats/permissions.ts";
import { decodeRequest, encodeResponse } from "../formats/request-codec.ts";
import { type AppendRequest, isAppendRequest, type Request } from "../formats/requests.ts";
import type { RejectionCode, Response } from "../formats/responses.ts";
import type { LogPoint } from "../formats/revocations.ts";
import { memberOf } from "../raft/membership.ts";
import type { Member, MembershipChange } from "../raft/types.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import type { Connection } from "../network/transport/types.ts";
import { AdminAudit, callerOf } from "./admin-audit.ts";
import { incarnationIn } from "./bootstrap/bootstrap-record.ts";
import type { BootstrapState } from "./bootstrap/bootstrap-state.ts";
import type { Bootstrapper } from "./bootstrap/bootstrapper.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { Caller, Emit } from "./events.ts";
import type { Gatekeeper } from "./gatekeeper.ts";
import type { ResponseHandler, OutgoingRequests } from "./outgoing-requests.ts";
import type { Peers } from "./peers.ts";
import type { Reader } from "./replica/read-queue.ts";
import type { Replica } from "./replica/replica.ts";
import { reportOwnRevocations } from "./replica/revocations.ts";
import { type Respond, rejection } from "./responses.ts";
import type { SelfDescription } from "./self-description.ts";
import type { Shutdown } from "./shutdown.ts";
import type { ServiceRequest } from "./store/link.ts";
import type { StoreRelay } from "./store/relay.ts";

/** The time for which a node waits for a status report that it requested on behalf of a client. */
const PEER_STATUS_TIMEOUT_MS = 1_000;

/** The time for which a node waits for the leader's revocations before it uses its own log. */
const REVOCATIONS_TIMEOUT_MS = 500;

/**
 * The maximum number of clients that are notified of a new leader. The remaining clients find the
 * leader by querying.
 */
const MAX_NOTIFIED_CLIENTS = 1_000;

/** The requests that a node serves by itself, even without a replica or during its shutdown. */
const NODE_REQUESTS = ["status", "leader", "trace", "stop", "resume"] as const;
/** A request that only a member can serve, because it needs the log. */
type ReplicaRequest = Exclude<Request, { type: (typeof NODE_REQUESTS)[number] | "revocations" }>;

/**
 * The attempt ID of a response that no client has requested. Clients number their requests from 1.
 */
const UNSOLICITED_ATTEMPT_ID = 0;

/** The dependencies of `RequestRouter`. */
export interface RequestRouterDependencies {
  readonly self: NodeIdentity;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly endpoint: Pick<Endpoint, "send" | "connections" | "helloChanged">;
  readonly peers: Peers;
  readonly gatekeeper: Pick<Gatekeeper, "check" | "isAdmin" | "absentMemberOf">;
  readonly outgoing: Pick<OutgoingRequests, "send" | "forward">;
  readonly directory: Pick<DataDirectory, "identity">;
  readonly bootstrapState: Pick<BootstrapState, "phase">;
  readonly bootstrapper: Pick<Bootstrapper, "resume" | "exclusion">;
  readonly description: Pick<SelfDescription, "report">;
  readonly shutdown: Pick<Shutdown, "isShuttingDown" | "handleStopRequest">;
  readonly storeRelay: StoreRelay;
  /** Returns the replica, or null until this node has bootstrapped or joined a cluster. */
  readonly replica: () => Replica | null;
  readonly emit: Emit;
}

/** Decodes requests, checks their permissions, and passes them to the replica or to the leader. */
export class RequestRouter {
  /**
   * The number of rejections of clients' append requests, by error code. The rejection of a
   * forwarded request is counted only on the node that the client sent it to.
   */
  readonly rejectedAppends: Partial<Record<RejectionCode, number>> = {};
  readonly #deps: RequestRouterDependencies;
  readonly #audit: AdminAudit;

  constructor(deps: RequestRouterDependencies) {
    this.#deps = deps;
    this.#audit = new AdminAudit(deps.emit, () => deps.clock.monotonicMs());
  }

  /**
   * Logs the rejected administrative requests that their clients no longer retry. Call this method
   * periodically.
   */
  tick(): void {
    this.#audit.tick();
  }

  /** Handles one request frame. Sends at most one response, either immediately or later. */
  handleRequest(
    from: Connection,
    frame: Extract<Frame, { type: "request" }>,
    nowMs: MonotonicMs,
  ): void {
    const replica = this.#deps.replica();
    const { attemptId, hops } = frame;
    const request = decodeRequest(frame.body);
    const isClientAppend =
      from.remote.kind === "client" && typeof request !== "string" && isAppendRequest(request);
    let hasResponded = false;
    const sendResponse = (result: Response): void => {
      assert(!hasResponded, "a request got two responses");
      hasResponded = true;
      const { peers, endpoint } = this.#deps;
      if (isClientAppend && result.type === "rejected")
        this.rejectedAppends[result.code] = (this.rejectedAppends[result.code] ?? 0) + 1;
      const needsLeaderHint = result.type === "rejected" && result.leader === null;
      const response = needsLeaderHint ? { ...result, leader: peers.leaderHint() } : result;
      const body = encodeResponse(response);
      endpoint.send(from, { type: "response", attemptId, body });
    };
    if (typeof request === "string") {
      const text = `the request cannot be decoded (${request}); check that the client and the node run the same version`;
      return sendResponse(rejection("bad request", text));
    }
    const caller = isAdminRequest(request) ? callerOf(from, frame.caller) : undefined;
    const policy = request.type === "retention" ? replica?.log.state.summary.retention : undefined;
    // If an earlier attempt of this request has taken effect, the previous retention policy is no
    // longer known.
    const isPrevious = request.type === "retention" && policy?.index === request.replacesIndex;
    const previousPolicy = isPrevious ? policy.policy : undefined;
    const respond = this.#audit.observe(from, caller, request, sendResponse, previousPolicy);
    const refusal =
      this.#checkAvailability(replica, request) ?? this.#deps.gatekeeper.check(from, request);
    if (refusal !== null) return respond(refusal);
    switch (request.type) {
      case "status":
        if (request.targetId !== null)
          return this.#forwardStatusRequest(request.targetId, respond, nowMs);
        return respond(this.#statusResponse(from));
      case "leader":
        return respond(this.#leaderResponse());
      case "trace":
        return respond(this.#traceResponse(from, request, nowMs));
      case "stop":
        return this.#handleStop(from, request, respond);
      case "resume":
        return respond(this.#handleResume(request.successors, nowMs));
      case "revocations": {
        const { known, consistency } = request;
        if (consistency === "stale") return this.fetchRevocations(known, hops, respond, nowMs);
        const read = (): Response => reportOwnRevocations(replica!, known);
        return replica!.reads.respondWhenCurrent(read, respond, nowMs, from);
      }
      default: {
        // Bypass the audit log when forwarding, because the leader logs the outcome of the request.
        const forward = (): void => this.#forward(request, caller, hops, sendResponse, nowMs);
        return this.#routeToReplica(replica!, from, request, forward, respond, nowMs);
      }
    }
  }

  /** Handles a request of this node's store service, which has every permission. */
  handleServiceRequest(request: ServiceRequest, respond: Respond, nowMs: MonotonicMs): void {
    const replica = this.#deps.replica();
    const refusal = this.#checkAvailability(replica, request);
    if (refusal !== null) return respond(refusal);
    const onForwarded: Respond = (response) => {
      // The service gets its result by applying the entries, which need not wait for a heartbeat.
      if (response.type === "appended")
        replica!.core.reportCommitted(response.index + response.count - 1, response.term);
      respond(response);
    };
    const forward = (): void => this.#forward(request, undefined, 1, onForwarded, nowMs);
    this.#routeToReplica(replica!, null, request, forward, respond, nowMs);
  }

  /**
   * Responds with the leader's list of revoked certificates, so that a node that lags behind admits
   * none of them. Without a leader, responds according to this node's own log.
   *
   * @param known - The version of the list that the sender has, if any.
   * @param hops - 0 if the request has already been forwarded.
   */
  fetchRevocations(
    known: LogPoint | null,
    hops: number,
    respond: Respond,
    nowMs: MonotonicMs,
  ): void {
    const { peers, outgoing } = this.#deps;
    const replica = this.#deps.replica();
    if (replica === null) return respond(rejection("not bootstrapped"));
    const onResponse: ResponseHandler = (response) =>
      respond(response?.type === "revocations" ? response : reportOwnRevocations(replica, known));
    const leader =
      hops < 1 || replica.core.role === "leader" ? undefined : peers.leaderConnection();
    const request = { type: "revocations", known, consistency: "stale" } as const;
    const deadlineMs = nowMs + REVOCATIONS_TIMEOUT_MS;
    if (leader === undefined || !outgoing.send(leader, request, onResponse, deadlineMs))
      onResponse(null, nowMs);
  }

  /**
   * Sends the identity of the current leader to the connected clients, so that a client that is
   * waiting for a failed leader can continue immediately. If this notification is lost, the client
   * finds the leader by querying.
   */
  notifyClientsOfLeader(): void {
    const body = encodeResponse(this.#leaderResponse());
    const clients = this.#deps.endpoint
      .connections()
      .filter(({ remote }) => remote.kind === "client");
    for (const client of clients.slice(0, MAX_NOTIFIED_CLIENTS))
      this.#deps.endpoint.send(client, {
        type: "response",
        attemptId: UNSOLICITED_ATTEMPT_ID,
        body,
      });
  }

  /** Returns a rejection if a request needs the log, and this node cannot serve it now. */
  #checkAvailability(replica: Replica | null, { type }: Request): Response | null {
    if ((NODE_REQUESTS as readonly string[]).includes(type)) return null;
    const { exclusion } = this.#deps.bootstrapper;
    if (exclusion !== null) return rejection("not member", exclusion);
    if (replica === null) {
      const isNonMember = this.#deps.bootstrapState.phase === "non-member";
      return rejection(isNonMember ? "not member" : "not bootstrapped");
    }
    if (!this.#deps.shutdown.isShuttingDown) return null;
    return rejection("stopping", "the node is shutting down");
  }

  /**
   * Handles a request that needs the log. Any member serves reads, but only the leader serves
   * writes.
   */
  #routeToReplica(
    replica: Replica,
    from: Reader,
    request: ReplicaRequest,
    forward: () => void,
    respond: Respond,
    nowMs: MonotonicMs,
  ): void {
    if (request.type === "read") return replica.reads.handleRequest(request, respond, nowMs, from);
    if (request.type === "readEntries")
      return replica.reads.handleEntriesRequest(request.indexes, respond, nowMs, from);
    if (request.type === "readIndex") {
      if (replica.core.role !== "leader") return forward();
      return replica.reads.handleRequest(null, respond, nowMs, from);
    }
    if (request.type === "sessions")
      return replica.reads.handleSessionsRequest(respond, nowMs, from);
    const { storeRelay } = this.#deps;
    const needsLeader = request.type !== "store" || request.consistency === "leader";
    if (needsLeader && replica.core.role !== "leader") return forward();
    switch (request.type) {
      case "store":
        return storeRelay.handleQueries(replica, request, respond, nowMs, from);
      case "storeAppend":
        return storeRelay.handleAppend(replica, request, respond, nowMs);
      case "append":
      case "serviceAppend":
        return replica.appends.handleRequest(request, respond, nowMs);
      case "storeState":
        return replica.handleStoreStateRequest(respond, nowMs);
      case "clearStore":
        return replica.handleClearRequest(request, respond);
      case "transfer":
        return respond(this.#handleTransfer(replica, request.term, request.to, nowMs));
      case "members":
        return this.#handleMembershipChange(
          replica,
          request.change,
          request.configurationIndex,
          respond,
          nowMs,
        );
      case "changeRevocations":
        return replica.handleRevocationChange(request.change, respond);
      case "reportBackup":
        return replica.handleBackupReport(request.lastIndex, respond);
      case "retention":
      case "trim":
        return replica.handleRetentionRequest(request, respond);
    }
  }

  /**
   * Forwards a request to the leader on behalf of a client. If the leader does not respond, the
   * client gets no response either, because the outcome is unknown.
   */
  #forward(
    request: Request,
    caller: Caller | undefined,
    hops: number,
    respond: Respond,
    nowMs: MonotonicMs,
  ): void {
    const { peers, outgoing } = this.#deps;
    if (peers.leaderHint() === null) return respond(rejection("no leader"));
    const leader = peers.leaderConnection();
    if (hops < 1 || leader === undefined) return respond(rejection("not leader"));
    const awaitsRecord = isAppendRequest(request) ? this.#watchRecord(request) : () => false;
    const forwarding = { caller, key: retryKeyOf(request), awaitsRecord };
    const outcome = outgoing.forward(leader, request, forwarding, relayTo(respond), nowMs);
    // A rejection concerns only this attempt, so the sender keeps waiting for the earlier one.
    if (outcome === "in transit")
      respond(rejection("busy", "the node is still forwarding an earlier attempt to the leader"));
    else if (outcome === "too many")
      respond(rejection("busy", "the node is already forwarding too many requests to the leader"));
  }

  /** Returns a function that reports whether this node's log still lacks a request's record. */
  #watchRecord({ clientId, firstSequence }: AppendRequest): () => boolean {
    const { log } = this.#deps.replica()!;
    return () => (log.state.sessions.get(clientId)?.lastSequence ?? 0) < firstSequence;
  }

  /**
   * Requests the status report of another node on behalf of a client that cannot reach that node.
   */
  #forwardStatusRequest(id: NodeId, respond: Respond, nowMs: MonotonicMs): void {
    const { peers, outgoing } = this.#deps;
    const node = peers.connectionOf(id);
    if (node === undefined)
      return respond(rejection("bad request", `it is not connected to node ${id}`));
    const request = { type: "status", targetId: null } as const;
    outgoing.send(node, request, relayTo(respond), nowMs + PEER_STATUS_TIMEOUT_MS);
  }

  #statusResponse(from: Connection): Response {
    const { description, gatekeeper } = this.#deps;
    const report = { ...description.report(), absentMemberId: gatekeeper.absentMemberOf(from) };
    return { type: "status", report };
  }

  #leaderResponse(): Response {
    const core = this.#deps.replica()?.core;
    return {
      type: "leader",
      leader: this.#deps.peers.leaderHint(),
      commitIndex: core?.commitIndex ?? 0,
      bootId: this.#deps.self.bootId,
      configurationIndex: core?.configuration.index ?? 0,
    };
  }

  /** Returns this node's recent events. Every client that may read the log may read them. */
  #traceResponse(
    from: Connection,
    request: Extract<Request, { type: "trace" }>,
    nowMs: MonotonicMs,
  ): Response {
    const { id: node, bootId } = this.#deps.self;
    const fromSequence = request.bootId === bootId ? request.fromSequence : 0;
    const recorder = this.#deps.replica()?.recorder;
    if (recorder?.admitReport(fromSequence, nowMs) === false)
      return rejection("busy", "the node is serving too many requests for its events");
    const recorded = recorder?.report(fromSequence);
    const empty = { nowMs, state: null, tail: [], firstSequence: 0, events: [], hasMore: false };
    const isAdmin = this.#deps.gatekeeper.isAdmin(from);
    return { type: "trace", report: { node, bootId, ...(recorded ?? empty), isAdmin } };
  }

  #handleStop(
    from: Connection,
    request: Extract<Request, { type: "stop" }>,
    respond: Respond,
  ): void {
    if (request.bootId !== this.#deps.self.bootId) {
      return respond(rejection("outdated", "the node's process has already exited"));
    }
    respond({ type: "done", text: request.kill ? "killed" : "stopping", configuration: null });
    this.#deps.shutdown.handleStopRequest(request, from.remote.address);
  }

  #handleResume(successors: readonly ClusterId[], nowMs: MonotonicMs): Response {
    const running = this.#deps.bootstrapper.resume(successors, nowMs);
    if (running === null) return { type: "done", text: "", configuration: null };
    return rejection("busy", `it is still in contact with cluster ${shortId(running)}`);
  }

  #handleTransfer(replica: Replica, term: number, to: NodeId | null, nowMs: MonotonicMs): Response {
    if (term !== replica.core.term)
      return rejection("outdated", "the leader changed while the request was in flight");
    if (to !== null && replica.wouldHandBack(to))
      return rejection(
        "bad request",
        `the store service of node ${to} is down or loading, so that node would pass leadership on`,
      );
    const transfer = replica.core.transferLeadership(to, nowMs);
    // Also report success if an earlier attempt of this request has already started the transfer.
    const isRequestedTarget = transfer.to !== null && (to === null || to === transfer.to);
    if (!isRequestedTarget) return rejection("bad request", transfer.reason);
    return {
      type: "done",
      text: `transferring leadership to node ${transfer.to}`,
      configuration: null,
    };
  }

  /**
   * Proposes a membership change, unless the change has already been made. If the request has no
   * incarnation, uses the incarnation of the running node with the requested ID.
   */
  #handleMembershipChange(
    replica: Replica,
    requested: MembershipChange,
    configurationIndex: number,
    respond: Respond,
    nowMs: MonotonicMs,
  ): void {
    const { self, peers, endpoint, directory } = this.#deps;
    const { configuration } = replica.core;
    const { id } = requested;
    const current = memberOf(configuration, id);
    let change = requested;
    if ("incarnation" in change && change.incarnation === "") {
      const isSelf = id === self.id;
      const incarnation = isSelf ? self.incarnation : peers.liveIncarnation(id, nowMs);
      if (incarnation === null) {
        // Send a hello to all peers. A running node acknowledges it in time for the client's retry.
        endpoint.helloChanged(nowMs);
        const remote = peers.connectionTo(id, null)?.remote;
        const isForeign = remote?.kind === "node" && peers.isForeign(remote.hello);
        const reason = isForeign
          ? "belongs to a different cluster; the log output of that node explains how to make it join this one"
          : "is not connected to the leader; start the node first. If it is already running, it needs the same cluster key, cluster name and IP family as the other nodes; its log output says more";
        return respond(rejection("busy", `node ${id} ${reason}`));
      }
      change = { ...change, incarnation };
    }
    const isSame = !("incarnation" in change) || change.incarnation === current?.incarnation;
    // The request is a repetition if the member is already a voter or will become one
    // automatically.
    if (isSame && isVoterOrJoining(change.type, current?.role))
      return respond({ type: "done", text: "", configuration });
    // A request for an older configuration skips this check and is rejected as outdated, because an
    // earlier attempt may have replaced the member already.
    if (change.type === "replace" && isSame && configurationIndex === configuration.index) {
      const record = directory.identity.bootstrapRecord;
      const isInitialMember = record !== null && incarnationIn(record, id) === current?.incarnation;
      const isRunning = id === self.id || peers.hasJustResponded(id, nowMs);
      if (!isInitialMember && isRunning) return respond({ type: "done", text: "", configuration });
      // Let the client retry, because the replacement node may be about to connect.
      const text = `there is nothing to replace: node ${id} is already a member with its current data directory`;
      return respond(rejection("busy", text));
    }
    replica.handleMembershipChange(change, configurationIndex, respond);
  }
}

/**
 * Reports whether a change asks for a vote that a member in `role` already has or will get
 * automatically.
 */
function isVoterOrJoining(
  type: MembershipChange["type"],
  role: Member["role"] | undefined,
): boolean {
  if (type === "replace") return role === "joining";
  return (type === "add" || type === "promote") && (role === "joining" || role === "voter");
}

/**
 * Returns a key that all attempts of a request share, or null if the request is never large. If two
 * different requests have the same key, the second is only delayed.
 */
function retryKeyOf(request: Request): string | null {
  if (isAppendRequest(request)) return `${request.clientId} ${request.firstSequence}`;
  return request.type === "store" ? `store ${crc32(request.body)}` : null;
}

/**
 * Returns a handler that relays the response to a forwarded request. It drops a response that
 * contains records, because reads are never forwarded and the records' buffer is about to be
 * reused.
 */
function relayTo(respond: Respond): ResponseHandler {
  return (response) => {
    if (response !== null && response.type !== "records") respond(response);
  };
}
