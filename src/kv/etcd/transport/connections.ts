/** Selects the protocol of each connection, and keeps floods from locking out other clients. */

import type { Server as HttpServer } from "node:http";
import type { Http2Server, ServerHttp2Session, ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import type { Clock } from "../../../base/os/clock.ts";
import { findSocketOwner } from "../../../base/os/posix/socket-owner.ts";
import type { AccessCheck } from "../../../service/access.ts";
import { ConnectionCounts } from "../../../service/connection-counts.ts";
import type { LocalUsers } from "../../../service/local-users.ts";
import { Pool, type PoolUser, poolUserOf } from "../../../service/pool.ts";
import type { CertifiedClient } from "../../../service/tls/clients.ts";
import { type CallRegistry, REQUEST_TIMEOUT_MS } from "./call.ts";
import { createGrpcServer } from "./grpc.ts";
import { createJsonServer } from "./json.ts";
import type { ReportOverload } from "./overload.ts";
import type { ResetGuard } from "./reset-guard.ts";
import { repairUrlAuthority } from "./url-authority.ts";

/** The start of every HTTP/2 connection (RFC 9113 §3.4). No method of HTTP/1.1 has this name. */
const HTTP2_PREFIX = "PRI ";
/**
 * The share of the connection limit that is closed at once to make room for new connections. They
 * are closed in batches, because choosing them requires a scan of all connections.
 */
const EVICTED_SHARE = 1 / 128;
/** The share of the connection limit from which the port counts as crowded. */
const CROWDED_SHARE = 0.8;

const USER_ADVICE =
  "To serve another user, start the node with --etcd 0.0.0.0:PORT, and give that user a certificate from 'raft key cert' (see 'raft help etcd security').";

/** The state of a port that is close to its connection limit. */
export interface Crowding {
  /** The IP address that has the most connections. */
  readonly busiestClient: string;
  /** True if a new connection from that address is refused, because no other one is idle. */
  readonly isFull: boolean;
}

interface Connection {
  readonly socket: Socket;
  /** The IP address of the client. */
  readonly client: string;
  readonly user: PoolUser;
  /** Cancels the timer that closes the connection if it stays silent. */
  readonly cancelTimer: () => void;
  session: ServerHttp2Session | null;
  openCalls: number;
  /** The position of the connection's latest call among all calls, or 0 before its first. */
  lastCall: number;
}

/** The open connections of a listener. */
export class Connections {
  readonly #clock: Clock;
  readonly #clients: CallRegistry["clients"];
  readonly #turns: CallRegistry["turns"];
  readonly #maxConnections: number;
  readonly #resets: ResetGuard;
  readonly #report: ReportOverload;
  readonly #users: LocalUsers | null;
  readonly #grpc: Http2Server;
  readonly #json: HttpServer;
  /** The connections, oldest first. */
  readonly #open = new Map<Socket, Connection>();
  readonly #counts = new ConnectionCounts();
  readonly #places: Pool;
  #callCount = 0;

  constructor(
    registry: CallRegistry,
    maxConnections: number,
    resets: ResetGuard,
    checkAccess: AccessCheck,
    users: LocalUsers | null,
  ) {
    this.#users = users;
    this.#clock = registry.clock;
    this.#clients = registry.clients;
    this.#turns = registry.turns;
    this.#maxConnections = maxConnections;
    this.#places = new Pool(maxConnections, "connections");
    this.#resets = resets;
    this.#report = registry.reportOverload;
    this.#grpc = createGrpcServer(registry, checkAccess);
    this.#json = createJsonServer(registry, checkAccess);
    this.#json.on("request", (request, response) => {
      const connection = this.#open.get(request.socket);
      if (connection === undefined) return;
      connection.cancelTimer();
      this.#countCall(connection);
      response.on("close", () => connection.openCalls--);
    });
  }

  /**
   * Serves a new connection. If there are too many, it closes some others, or else the new one.
   *
   * @param certified - The client, or null if the port is plain.
   */
  accept(socket: Socket, certified: CertifiedClient | null): void {
    socket.on("error", () => {});
    const client = socket.remoteAddress ?? "an unknown address";
    const user = poolUserOf(certified, client, (shortage) => this.#report(shortage, client));
    this.#clients.set(socket, {
      certified,
      user,
      findDenial: createUserCheck(socket, this.#users),
    });
    if (!this.#places.hasRoom(user, 1) && !this.#makeRoom(user, client))
      return void socket.destroy();
    const cancelTimer = this.#clock.after(REQUEST_TIMEOUT_MS, () => {
      this.#report("silent", client);
      this.#destroy(connection);
    });
    const connection: Connection = {
      socket,
      client,
      user,
      cancelTimer,
      session: null,
      openCalls: 0,
      lastCall: 0,
    };
    this.#open.set(socket, connection);
    this.#counts.add(client);
    this.#places.add(user, 1);
    socket.on("close", () => this.#destroy(connection));
    this.#selectProtocol(connection, Buffer.alloc(0));
  }

  /** Describes the port if it is close to its connection limit, and otherwise returns null. */
  crowding(): Crowding | null {
    if (this.#open.size < CROWDED_SHARE * this.#maxConnections) return null;
    const [busiestClient] = [...this.#counts.byHost].reduce((a, b) => (b[1] > a[1] ? b : a));
    const isFull =
      this.#open.size >= this.#maxConnections && this.#rankVictims(busiestClient).length === 0;
    return { busiestClient, isFull };
  }

  /** Tells the HTTP/2 clients to start no further calls on their connections. */
  announceShutdown(): void {
    for (const { session } of this.#open.values()) session?.close();
  }

  /** Closes all connections immediately. */
  destroyAll(): void {
    for (const connection of this.#open.values()) this.#destroy(connection);
  }

  /**
   * Closes some connections for a new one from the address `client`, or else returns false.
   * A user whose share is full loses only idle connections of its own.
   */
  #makeRoom(user: PoolUser, client: string): boolean {
    const isShareFull = this.#places.findExceeded(user, 1) === "share";
    const victims = isShareFull
      ? rankIdle([...this.#open.values()].filter((each) => each.user.label === user.label))
      : this.#rankVictims(client);
    const closed = victims.slice(0, Math.ceil(this.#places.limitOf(user) * EVICTED_SHARE));
    for (const victim of closed) this.#destroy(victim);
    if (!isShareFull)
      for (const loser of closed.length > 0 ? closed : [{ client }])
        this.#report("connections", loser.client);
    return closed.length > 0;
  }

  /**
   * Returns the connections that can make room for one from `newClient`, in order. If one
   * address has most of the connections, only its own are closed, if necessary even with open
   * calls.
   */
  #rankVictims(newClient: string): Connection[] {
    const dominant = this.#counts.byHost
      .entries()
      .find(([, count]) => count > this.#open.size / 2)?.[0];
    const candidates = [...this.#open.values()].filter(
      ({ client }) => client === (dominant ?? client),
    );
    const idle = rankIdle(candidates);
    const sparesBusy = idle.length > 0 || dominant === undefined || dominant === newClient;
    return sparesBusy ? idle : candidates.slice(-1);
  }

  #selectProtocol(connection: Connection, received: Buffer): void {
    const { socket } = connection;
    socket.once("data", (chunk: Buffer) => {
      const bytes = Buffer.concat([received, chunk]);
      const start = bytes.toString("latin1", 0, HTTP2_PREFIX.length);
      if (start !== HTTP2_PREFIX && HTTP2_PREFIX.startsWith(start))
        return this.#selectProtocol(connection, bytes);
      if (start === HTTP2_PREFIX) {
        // A gRPC client may connect long before its first call.
        connection.cancelTimer();
        repairUrlAuthority(socket, bytes, this.#clock, () => this.#startHttp2(connection));
      } else {
        socket.unshift(bytes);
        this.#json.emit("connection", socket);
      }
    });
  }

  #startHttp2(connection: Connection): void {
    const countReset = this.#resets.createCounter(connection.client);
    const handleReset = (): void => {
      if (connection.socket.destroyed || !countReset()) return;
      this.#destroy(connection);
      // The session would otherwise handle the thousands of frames that it has already received.
      connection.session!.destroy();
    };
    const handleStream = (stream: ServerHttp2Stream): void => {
      this.#countCall(connection);
      // Count a reset stream on `aborted`, which fires before the next HTTP/2 frame is handled.
      // That event does not fire once the response has ended, so check on `close` too.
      stream.on("aborted", handleReset).on("close", () => {
        connection.openCalls--;
        if (!stream.aborted && (!stream.headersSent || stream.rstCode)) handleReset();
      });
    };
    const handleSession = (session: ServerHttp2Session): void => {
      const { socket, user } = connection;
      this.#clients.set(session, this.#clients.get(socket)!);
      // Opening a call takes time too, so the frames also wait for their turn.
      if (!isReadNatively(socket)) this.#turns.pace(user.label, session, socket);
      connection.session = session.on("stream", handleStream);
    };
    // The server creates the session within `emit`, and offers no other way to find its socket.
    this.#grpc.on("session", handleSession).emit("connection", connection.socket);
    this.#grpc.off("session", handleSession);
  }

  #countCall(connection: Connection): void {
    connection.openCalls++;
    connection.lastCall = ++this.#callCount;
  }

  #destroy({ socket, client, user, cancelTimer }: Connection): void {
    if (!this.#open.delete(socket)) return;
    this.#counts.remove(client);
    this.#places.remove(user, 1);
    cancelTimer();
    socket.destroy();
  }
}

/**
 * Looks up the account behind a new connection, and returns its `PortClient.findDenial`. It does so
 * without a key too, because the cluster may get one while the connection is open.
 */
function createUserCheck(socket: Socket, users: LocalUsers | null): () => string | null {
  if (users === null) return () => null;
  // A connection that is already closed has no addresses, and then matches no socket.
  const peer = { host: socket.remoteAddress ?? "0.0.0.0", port: socket.remotePort ?? 0 };
  const own = { host: socket.localAddress ?? "0.0.0.0", port: socket.localPort ?? 0 };
  const owner = findSocketOwner("tcp", peer, own);
  return () => (users.isRestricted ? users.findDenial(owner, USER_ADVICE) : null);
}

/**
 * Reports whether Bun's HTTP/2 reads a socket without its stream, as it does for plain TCP. New
 * bytes would then overtake those that wait in the stream.
 */
function isReadNatively(socket: Socket): boolean {
  return Boolean(Reflect.get(socket, "_handle"));
}

/** Returns connections without open calls, in the order in which they should be closed. */
function rankIdle(candidates: readonly Connection[]): Connection[] {
  const unused = candidates.filter(({ lastCall }) => lastCall === 0);
  const idle = candidates.filter(({ lastCall, openCalls }) => lastCall > 0 && openCalls === 0);
  // Close either idle connections or those that have never made a call, whichever are more
  // numerous, because a flood of connections most likely forms the larger group.
  return idle.length > unused.length ? idle.sort((a, b) => a.lastCall - b.lastCall) : unused;
}
