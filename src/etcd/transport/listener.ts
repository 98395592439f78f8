/**
 * Serves etcd's API over gRPC and JSON on one port. The first bytes of a connection select
 * the protocol.
 */

import type { Server as HttpServer } from "node:http";
import type { Http2Server, ServerHttp2Session } from "node:http2";
import type { AddressInfo, Server, Socket } from "node:net";
import { type Clock, sleep, systemClock } from "../../os/clock.ts";
import { type AccessCheck, allowOnlyPrograms } from "../../service/access.ts";
import { type ListenError, listenTcp } from "../../service/listen.ts";
import type { TlsTerminator } from "../../service/tls/terminator.ts";
import type { EtcdApi } from "../api.ts";
import { RequestMeter } from "../request-meter.ts";
import { CallRegistry, type Limits, REQUEST_TIMEOUT_MS } from "./call.ts";
import { createGrpcServer } from "./grpc.ts";
import { createJsonServer } from "./json.ts";
import { repairUrlAuthority } from "./url-authority.ts";

const DEFAULT_LIMITS: Limits = {
  maxConnections: 4_096,
  maxCalls: 20_000,
  maxBufferedBytes: 256 << 20,
  maxAdmittedBytes: 256 << 20,
};

/** The start of every HTTP/2 connection (RFC 9113 §3.4). No method of HTTP/1.1 has this name. */
const HTTP2_PREFIX = "PRI ";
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
  /** The IPv4 address to listen on. The default is 127.0.0.1. */
  readonly host?: string;
  /** The terminator that each connection must pass first. Without one, the port is plain. */
  readonly tls?: TlsTerminator | null;
  readonly api: EtcdApi;
  /** Counts the unary calls. */
  readonly meter?: RequestMeter;
  /** Receives errors that `api` should not have thrown. The client gets the status "internal". */
  readonly onInternalError?: (error: unknown) => void;
  /** The source of the timeouts. The default is the system's clock. */
  readonly clock?: Clock;
  /** Replacements for the default limits. */
  readonly limits?: Partial<Limits>;
}

/** An open port, as returned by {@link listenEtcd}. */
export interface EtcdListener {
  readonly port: number;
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
  const limits = { ...DEFAULT_LIMITS, ...options.limits };
  const meter = options.meter ?? new RequestMeter(clock);
  const registry = new CallRegistry(api, meter, clock, limits, onInternalError);
  const connections = new Connections(registry, limits.maxConnections, allowOnlyPrograms(host));
  const serve = (socket: Socket): void => connections.accept(socket);
  const accept = (socket: Socket): void => (tls ? tls.accept(socket, serve) : serve(socket));
  const servers =
    host === "127.0.0.1"
      ? await listenOnLoopback(port, accept)
      : [await listen(host, port, accept)];
  const expire = (): void => {
    registry.expireCalls();
    cancelExpiry = clock.after(EXPIRY_INTERVAL_MS, expire);
  };
  let cancelExpiry = clock.after(EXPIRY_INTERVAL_MS, expire);
  return {
    port: portOf(servers[0]!),
    closeConnections: () => connections.destroyAll(),
    async close() {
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

/** The open connections of a listener. */
class Connections {
  readonly #clock: Clock;
  readonly #maxConnections: number;
  readonly #grpc: Http2Server;
  readonly #json: HttpServer;
  readonly #sockets = new Set<Socket>();
  readonly #sessions = new Set<ServerHttp2Session>();
  /** The connections that have not shown a valid request yet, oldest first, and their timers. */
  readonly #unproven = new Map<Socket, () => void>();

  constructor(registry: CallRegistry, maxConnections: number, checkAccess: AccessCheck) {
    this.#clock = registry.clock;
    this.#maxConnections = maxConnections;
    this.#grpc = createGrpcServer(registry, checkAccess);
    this.#json = createJsonServer(registry, checkAccess);
    this.#json.on("request", (request) => this.#stopTimer(request.socket));
    this.#grpc.on("session", (session) => {
      this.#sessions.add(session);
      session.on("close", () => this.#sessions.delete(session));
    });
  }

  accept(socket: Socket): void {
    socket.on("error", ignore);
    if (this.#sockets.size >= this.#maxConnections) {
      // Silent connections must not lock out real clients.
      const [oldest] = this.#unproven.keys();
      if (oldest === undefined) return void socket.destroy();
      this.#destroy(oldest);
    }
    this.#sockets.add(socket);
    this.#unproven.set(
      socket,
      this.#clock.after(REQUEST_TIMEOUT_MS, () => this.#destroy(socket)),
    );
    socket.on("close", () => this.#destroy(socket));
    this.#selectProtocol(socket, Buffer.alloc(0));
  }

  /** Tells the gRPC clients to start no further calls on their connections. */
  announceShutdown(): void {
    for (const session of this.#sessions) session.close();
  }

  destroyAll(): void {
    for (const socket of this.#sockets) this.#destroy(socket);
  }

  #selectProtocol(socket: Socket, received: Buffer): void {
    socket.once("data", (chunk: Buffer) => {
      const bytes = Buffer.concat([received, chunk]);
      const start = bytes.toString("latin1", 0, HTTP2_PREFIX.length);
      if (start !== HTTP2_PREFIX && HTTP2_PREFIX.startsWith(start))
        return this.#selectProtocol(socket, bytes);
      if (start === HTTP2_PREFIX) {
        // A gRPC client may connect long before its first call.
        this.#stopTimer(socket);
        repairUrlAuthority(socket, bytes, this.#clock, () => this.#grpc.emit("connection", socket));
      } else {
        socket.unshift(bytes);
        this.#json.emit("connection", socket);
      }
    });
  }

  #stopTimer(socket: Socket): void {
    this.#unproven.get(socket)?.();
    this.#unproven.delete(socket);
  }

  #destroy(socket: Socket): void {
    this.#stopTimer(socket);
    this.#sockets.delete(socket);
    socket.destroy();
  }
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
