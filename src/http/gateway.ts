/**
 * Runs the HTTP gateway's server. It accepts requests, applies the rules that all paths share, and
 * drains pending responses at shutdown.
 */

import { hostname } from "node:os";
import { type Address, isLoopback, unmapIpv4 } from "../base/hosts.ts";
import type { RaftClient } from "../client/client.ts";
import { type Clock, sleep } from "../base/os/clock.ts";
import { orNull } from "../base/os/disk.ts";
import { localHosts } from "../base/os/host.ts";
import { type SocketOwner, tellsSocketOwners } from "../base/os/posix/socket-owner.ts";
import { DescriptorGuard } from "../service/descriptors.ts";
import { findAddressProblems } from "../service/endpoint.ts";
import { listen } from "../service/listen.ts";
import type { LocalUsers } from "../service/local-users.ts";
import type { Finding } from "../service/service.ts";
import { openRelay, type Relay } from "../service/tls/relay.ts";
import {
  type GatewayPolicy,
  checkAccess,
  checkCertificate,
  checkUser,
  PUBLIC_PATHS,
} from "./access.ts";
import { coalesce } from "./concurrency.ts";
import { openListeners, type Serve } from "./listeners.ts";
import { Problem, toProblem } from "./problem.ts";
import { checkRawPath } from "./raw-path.ts";
import { RequestCounter } from "./request-counter.ts";
import type { RouteDependencies } from "./route-context.ts";
import { createRouter, pathOf } from "./routes.ts";
import { type HttpExchange, TransferBudget } from "./transfer-budget.ts";

const TITLE = "the HTTP gateway";
const CLUSTER_ID_HEADER = "raft-cluster-id";
const TOO_MANY_CONNECTIONS =
  "The HTTP gateway is overloaded, because it has too many connections. This request had no effect, so it is safe to retry.";

/** The time that pending requests have to finish normally when the gateway shuts down. */
const DRAIN_TIMEOUT_MS = 1_000;
/**
 * The time allowed at shutdown for sending error responses to the requests that did not finish
 * within `DRAIN_TIMEOUT_MS`.
 */
const FLUSH_TIMEOUT_MS = 250;

/**
 * The limit on the resident memory of this process. Only the limit on open files bounds the
 * number of connections, so this is the only bound on the memory that they occupy.
 */
export const MAX_MEMORY_BYTES = 1 << 30;
const MEMORY_CHECK_INTERVAL_MS = 500;

/** The dependencies and settings of a gateway. */
export interface GatewayOptions extends RouteDependencies {
  readonly client: RouteDependencies["client"] & Pick<RaftClient, "clusterId" | "close">;
  /**
   * The bearer token that clients must send. If null, the gateway needs no token, but serves the
   * data only to programs on this machine or with a client certificate.
   */
  readonly token: string | null;
  /** The check of the clients that need neither a token nor a certificate. */
  readonly users: LocalUsers;
}

/** A running HTTP gateway, as returned by `openGateway`. */
export interface Gateway {
  /**
   * A promise that resolves if this process exceeds `MAX_MEMORY_BYTES`. The caller should then
   * close the gateway and exit.
   */
  readonly outOfMemory: Promise<void>;
  /** Returns the current problems of the port. */
  findings(): readonly Finding[];
  /** Stops listening, responds to the pending requests and closes the client, within 1.25 s. */
  close(): Promise<void>;
}

/**
 * Starts an HTTP gateway that listens on the given host and port.
 *
 * @throws {ListenError} If the gateway cannot listen on that address.
 */
export async function openGateway(address: Address, options: GatewayOptions): Promise<Gateway> {
  const { client, clock, tls, token, users } = options;
  const { host, port } = tls ? { host: "127.0.0.1", port: 0 } : address;
  let relay: Relay | null = null;
  const budget = new TransferBudget();
  const stopping = new AbortController();
  const requests = new RequestCounter();
  const handle = createHandler({ ...options, requests }, budget, stopping.signal);
  const hasCredential = Boolean(tls) || token !== null;
  const serve = withCounting(requests, (request, server, clientOwners) => {
    const path = pathOf(request);
    const peer = tls && server.requestIP(request);
    const certified = peer && relay?.clientOf({ host: peer.address, port: peer.port });
    if (tls) {
      if (!certified)
        throw new Problem(403, `This port is internal. Use TLS on port ${address.port}.`);
      const denial = checkCertificate(path, certified);
      if (denial !== null) throw denial;
    }
    const rewritten = checkRawPath(path, request.params);
    if (rewritten !== null) throw rewritten;
    // The monitoring paths respond promptly, so their connections are soon idle again.
    if (!guard.makeRoomForRequest() && !PUBLIC_PATHS.includes(path))
      throw new Problem(503, TOO_MANY_CONNECTIONS, {}, { connection: "close" });
    // Skip the address lookup on a loopback socket, because all its clients are local.
    const remoteHost = isLoopback(host)
      ? host
      : unmapIpv4(server.requestIP(request)?.address ?? "");
    let owners: Promise<readonly SocketOwner[]> | undefined;
    const findOwners = () => (owners ??= clientOwners.find(request));
    return handle(request, remoteHost, {
      isActive: () => server.requestIP(request) !== null,
      setIdleTimeout: (seconds) => server.timeout(request, seconds),
      remoteHost: isLoopback(remoteHost) ? undefined : remoteHost,
      certified: certified ?? undefined,
      checkUser: hasCredential
        ? undefined
        : () => checkUser(request.method, path, users, findOwners),
    });
  });
  const listeners = listen(TITLE, { host, port }, () =>
    openListeners({ host, port }, !hasCredential && tellsSocketOwners(), serve, clock),
  );
  const guard: DescriptorGuard = new DescriptorGuard(listeners, clock);
  try {
    const target = { host, port: listeners.port };
    if (tls) relay = await openRelay(TITLE, address, tls, target, () => guard.makeRoom());
  } catch (error) {
    guard.close();
    void listeners.stop(true);
    throw error;
  }
  const memory = monitorMemory(budget, clock);
  return {
    outOfMemory: memory.exceeded,
    findings: () => [
      ...findAddressProblems(address.host, localHosts("both")),
      ...(tls?.findings() ?? []),
      ...guard.findings(),
    ],
    async close() {
      memory.stop();
      guard.close();
      relay?.close();
      tls?.close();
      // Stop listening. Bun closes idle connections now, and each busy connection after its
      // response.
      const drained = listeners.stop(false);
      stopping.abort();
      await Promise.race([drained, sleep(clock, DRAIN_TIMEOUT_MS)]);
      // Closing the Raft client fails the remaining calls, so that their HTTP clients get 503 or
      // 504.
      await client.close();
      await Promise.race([drained, sleep(clock, FLUSH_TIMEOUT_MS)]);
      void listeners.stop(true);
    },
  };
}

/** Returns a function that calls `serve`, converts its errors to responses, and counts them all. */
function withCounting(requests: RequestCounter, serve: Serve): Serve {
  return async (request, server, clientOwners) => {
    let response: Response;
    try {
      response = await serve(request, server, clientOwners);
    } catch (error) {
      response = toProblem(error).response();
    }
    requests.add(request, pathOf(request), response.status);
    return response;
  };
}

/** Periodically reclaims the budget. `exceeded` resolves if the process uses too much memory. */
function monitorMemory(
  budget: TransferBudget,
  clock: Clock,
): { readonly exceeded: Promise<void>; readonly stop: () => void } {
  const exceeded = Promise.withResolvers<void>();
  const check = (): void => {
    budget.reclaim();
    // The query fails if connections have used up all file descriptors.
    if ((orNull(() => process.memoryUsage.rss()) ?? 0) > MAX_MEMORY_BYTES) exceeded.resolve();
    cancelCheck = clock.after(MEMORY_CHECK_INTERVAL_MS, check);
  };
  let cancelCheck = clock.after(MEMORY_CHECK_INTERVAL_MS, check);
  return { exceeded: exceeded.promise, stop: () => cancelCheck() };
}

/**
 * A function that responds to one request from the IP address `remoteHost`. It converts every error
 * to a response, so it never rejects.
 */
type RequestHandler = (
  request: Request,
  remoteHost: string,
  exchange: HttpExchange,
) => Promise<Response>;

/**
 * Creates the function that checks each request's authorization and cluster ID, and then routes the
 * request. When `stopping` is aborted, requests that wait for new entries get an error.
 */
export function createHandler(
  options: Omit<GatewayOptions, "users">,
  budget: TransferBudget,
  stopping: AbortSignal,
): RequestHandler {
  const { client, token, clock } = options;
  const router = createRouter(options, budget, stopping);
  const policy: GatewayPolicy = { token, hostname: hostname(), hasTls: Boolean(options.tls) };
  const contactCluster = coalesce(clock, () => client.leader());
  const checkClusterId = async (expected: string): Promise<void> => {
    // Any node tells the ID, even if the leader has just died.
    if (client.clusterId === null)
      await contactCluster().catch((error: unknown) => {
        if (client.clusterId === null) throw error;
      });
    const { clusterId } = client;
    // The value of RAFT_CLUSTER_ID has the cluster's name and a colon before the ID.
    if (expected.replace(/^.*:/, "").toLowerCase() === clusterId) return;
    throw new Problem(
      409,
      `The request was rejected, because its Raft-Cluster-Id header is ${expected}, but this HTTP gateway serves the cluster with ID ${clusterId}. A restored or recovered cluster has a new ID and may lack entries of the old cluster. If this is the cluster that you want, send its ID in the header, but use no fencing token or revision of the other one.`,
      { clusterId },
    );
  };
  return async (request, remoteHost, exchange) => {
    let response: Response;
    try {
      const rejection = checkAccess(pathOf(request), request.headers, remoteHost, policy);
      if (rejection !== null) throw rejection;
      await exchange.checkUser?.();
      const expected = request.headers.get(CLUSTER_ID_HEADER);
      if (expected !== null) await checkClusterId(expected);
      response = await router.fetch(request, exchange);
    } catch (error) {
      response = toProblem(error).response();
    }
    if (client.clusterId !== null) response.headers.set(CLUSTER_ID_HEADER, client.clusterId);
    response.headers.set("cache-control", "no-store");
    return response;
  };
}
