/**
 * Serves etcd's API over gRPC and JSON on one port. The first bytes of a connection select
 * the protocol.
 */

import type { AddressInfo, Server, Socket } from "node:net";
import { MAX_PORT_CONNECTIONS } from "../../../base/limits.ts";
import { type Clock, sleep, systemClock } from "../../../base/os/clock.ts";
import { allowOnlyPrograms } from "../../../service/access.ts";
import {
  connectionBudget,
  findExhaustedDescriptors,
  RAISE_LIMIT_ADVICE,
} from "../../../service/descriptors.ts";
import { type ListenError, listenTcp } from "../../../service/listen.ts";
import type { LocalUsers } from "../../../service/local-users.ts";
import { ReportLimiter } from "../../../service/report-limiter.ts";
import type { Finding } from "../../../service/service.ts";
import type { TlsTerminator } from "../../../service/tls/terminator.ts";
import type { EtcdApi } from "../api.ts";
import { RequestMeter } from "../../request-meter.ts";
import { CallRegistry, type Limits } from "./call.ts";
import { Connections, type Crowding } from "./connections.ts";
import { describeOverload, kindOf, type Overload, type ReportOverload } from "./overload.ts";
import { ResetGuard } from "./reset-guard.ts";

const DEFAULT_LIMITS: Limits = {
  maxConnections: MAX_PORT_CONNECTIONS,
  maxCalls: 20_000,
  // A real client may cancel all of its 10,000 streams at once.
  maxResets: 15_000,
  maxBufferedBytes: 256 << 20,
  maxAdmittedBytes: 256 << 20,
};

const TOO_MANY_CALLS: Finding = {
  isFailure: true,
  text: "its port refuses new requests, because too many calls are open\nCheck for a program that leaks watch streams. The node's log names it.",
};

const EXPIRY_INTERVAL_MS = 1_000;
/** The time that pending calls have to finish when the listener closes. */
const DRAIN_TIMEOUT_MS = 1_000;
const DRAIN_POLL_INTERVAL_MS = 10;
/** The number of free IPv4 ports to try, if the same port turns out to be in use on IPv6. */
const MAX_PORT_ATTEMPTS = 10;

/** The settings of {@link listenEtcd}. */
export interface ListenOptions {
  /** The TCP port, or 0 for any free port. */
  readonly port: number;
  /** The IP address to listen on. The default is 127.0.0.1. */
  readonly host?: string;
  /** The terminator that each connection must pass first. Without one, the port is plain. */
  readonly tls?: TlsTerminator | null;
  /** The check of each client's account. Without one, the account does not matter. */
  readonly users?: LocalUsers | null;
  readonly api: EtcdApi;
  /** Counts the unary calls. */
  readonly meter?: RequestMeter;
  /** Receives errors that `api` should not have thrown. The client gets the status "internal". */
  readonly onInternalError?: (error: unknown) => void;
  /** Receives reports of clients that exceed a limit, at most one in 10 s for each reason. */
  readonly onOverload?: (overload: Overload) => void;
  /** The source of the timeouts. The default is the system's clock. */
  readonly clock?: Clock;
  /** Replacements for the default limits. */
  readonly limits?: Partial<Limits>;
}

/** An open port, as returned by {@link listenEtcd}. */
export interface EtcdListener {
  readonly port: number;
  /** Returns a finding for each limit that the clients have reached or nearly reached. */
  findings(): readonly Finding[];
  /** Closes all connections immediately, and continues to accept new ones. */
  closeConnections(): void;
  /** Stops listening, ends the streams, and gives pending calls up to 1 s to finish. */
  close(): Promise<void>;
}

/**
 * Opens the port. For 127.0.0.1, also listens on ::1 if this machine has that address, because
 * `localhost` can resolve to either.
 *
 * @throws {ListenError} If the port is not permitted, or is in use on one of the two addresses.
 */
export async function listenEtcd(options: ListenOptions): Promise<EtcdListener> {
  const {
    api,
    host = "127.0.0.1",
    port,
    tls,
    clock = systemClock,
    onInternalError = ignore,
  } = options;
  const budget = connectionBudget() - (tls?.maxHandshakes ?? 0);
  const maxConnections = Math.min(DEFAULT_LIMITS.maxConnections, budget);
  const limits = { ...DEFAULT_LIMITS, maxConnections, ...options.limits };
  const meter = options.meter ?? new RequestMeter(clock);
  const limiter = new ReportLimiter(clock);
  const report: ReportOverload = (cause, client) =>
    limiter.add(kindOf(cause), (count) =>
      options.onOverload?.(describeOverload(cause, client, count)),
    );
  const registry = new CallRegistry(api, meter, clock, limits, onInternalError, report);
  const resets = new ResetGuard(clock, limits.maxResets, report);
  const connections = new Connections(
    registry,
    limits.maxConnections,
    resets,
    allowOnlyPrograms(host),
    options.users ?? null,
  );
  let isClosed = false;
  // A TLS handshake can end after the listener has closed. Its client would then keep a connection
  // on which every call fails.
  const serve: Connections["accept"] = (socket, client) =>
    isClosed ? void socket.destroy() : connections.accept(socket, client);
  const accept = (socket: Socket): void => (tls ? tls.accept(socket, serve) : serve(socket, null));
  const servers =
    host === "127.0.0.1"
      ? await listenOnLoopback(port, accept)
      : [await listen(host, port, accept)];
  const expire = (): void => {
    registry.expireCalls();
    registry.endDeniedCalls();
    registry.turns.expire();
    resets.expire();
    limiter.flush();
    cancelExpiry = clock.after(EXPIRY_INTERVAL_MS, expire);
  };
  let cancelExpiry = clock.after(EXPIRY_INTERVAL_MS, expire);
  return {
    port: portOf(servers[0]!),
    findings: () => [
      ...findExhaustedDescriptors(),
      ...findCrowding(connections.crowding(), limits.maxConnections),
      ...(registry.calls.size < limits.maxCalls ? [] : [TOO_MANY_CALLS]),
    ],
    closeConnections: () => connections.destroyAll(),
    async close() {
      isClosed = true;
      cancelExpiry();
      for (const server of servers) server.close();
      registry.stop();
      connections.announceShutdown();
      const deadlineMs = clock.monotonicMs() + DRAIN_TIMEOUT_MS;
      while (registry.calls.size > 0 && clock.monotonicMs() < deadlineMs)
        await sleep(clock, DRAIN_POLL_INTERVAL_MS);
      connections.destroyAll();
    },
  };
}

function findCrowding(crowding: Crowding | null, maxConnections: number): readonly Finding[] {
  if (crowding === null) return [];
  const { isFull, busiestClient } = crowding;
  const problem = isFull
    ? `its port refuses new clients, because all of its ${maxConnections} connections are in use`
    : `its port is close to its limit of ${maxConnections} connections, at which it closes idle ones`;
  const remedy = `The address with the most connections is ${busiestClient}. Check it for a program that leaks them.`;
  const more = maxConnections < DEFAULT_LIMITS.maxConnections ? `\n${RAISE_LIMIT_ADVICE}` : "";
  return [{ isFailure: isFull, text: `${problem}\n${remedy}${more}` }];
}

async function listenOnLoopback(port: number, accept: (socket: Socket) => void): Promise<Server[]> {
  for (let attempt = 1; ; attempt++) {
    const ipv4 = await listen("127.0.0.1", port, accept);
    try {
      return [ipv4, await listen("::1", portOf(ipv4), accept)];
    } catch (error) {
      // Any other error means that this machine has no IPv6.
      if ((error as ListenError).code !== "EADDRINUSE") return [ipv4];
      // Clients of `localhost` could reach the other program instead of this server.
      ipv4.close();
      if (port !== 0 || attempt === MAX_PORT_ATTEMPTS) throw error;
    }
  }
}

function listen(host: string, port: number, accept: (socket: Socket) => void): Promise<Server> {
  return listenTcp("the etcd server", { host, port }, accept);
}

function portOf(server: Server): number {
  return (server.address() as AddressInfo).port;
}

function ignore(): void {}
