/**
 * Takes a new connection through the TLS handshake. Anyone on the network can reach this code, so
 * it limits the number of handshakes, their duration and their share of the event loop.
 */

import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { createServer, type Server, type TLSSocket } from "node:tls";
import type { Clock } from "../../os/clock.ts";
import { ConnectionCounts } from "../connection-counts.ts";
import { connectionBudget } from "../descriptors.ts";
import type { Credentials } from "./credentials.ts";
import { diagnoseHandshake, quoteName, readTrustedChain } from "./diagnosis.ts";
import { parseCertificates } from "./files.ts";
import { parseLimits } from "./limits.ts";
import type { RejectionLog, RejectionReason } from "./rejections.ts";

/** The maximum number of connections that have not completed their handshake. */
const MAX_HANDSHAKES = 1_024;
/** The time from the start of a connection within which its handshake must be complete. */
export const HANDSHAKE_TIMEOUT_MS = 10_000;
/** The number of handshakes that start in one iteration of the event loop. */
const HANDSHAKES_PER_ITERATION = 8;
/** The first byte of every TLS connection (RFC 8446 §5.1). */
const HANDSHAKE_RECORD = 22;

const PLAINTEXT_RESPONSE =
  "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\nThis port requires TLS. Use an https:// URL and a client certificate.\n";

/** Returns the limit on a port's handshakes, which leaves most descriptors to the clients. */
export function maxHandshakes(): number {
  return Math.min(MAX_HANDSHAKES, Math.floor(connectionBudget() / 4));
}

/** Receives a connection and the certificates of its client, from its own up to a trusted CA. */
type OnAuthenticated = (socket: TLSSocket, chain: readonly X509Certificate[]) => void;

interface Handshake {
  readonly socket: Socket;
  readonly host: string;
  readonly onAuthenticated: OnAuthenticated;
  readonly cancelTimeout: () => void;
}

/** The handshakes of one port that use one set of credentials. */
export class Handshakes {
  readonly #server: Server;
  readonly #clock: Clock;
  readonly #rejections: RejectionLog;
  readonly #authorities: readonly X509Certificate[];
  /** The handshakes in progress by `connectionId`, oldest first. */
  readonly #pending = new Map<string, Handshake>();
  readonly #counts = new ConnectionCounts();
  /** The connections whose first message waits to be handled. */
  readonly #queue = new Set<Socket>();
  #isScheduled = false;

  /** @throws {Error} If the runtime cannot use the credentials. */
  constructor(credentials: Credentials, clock: Clock, rejections: RejectionLog) {
    this.#clock = clock;
    this.#rejections = rejections;
    this.#authorities = parseCertificates(credentials.ca);
    this.#server = createServer({
      ...credentials,
      requestCert: true,
      // The default depends on NODE_TLS_REJECT_UNAUTHORIZED (oven-sh/bun#35240).
      rejectUnauthorized: true,
      // As in etcd, allow the operator to trust an intermediate CA without its root CA, because the
      // root may also sign certificates that should have no access.
      allowPartialTrustChain: true,
      minVersion: "TLSv1.2",
      // gRPC clients offer only h2. Clients that offer both, such as curl, want JSON on HTTP/1.1.
      ALPNProtocols: ["http/1.1", "h2"],
    });
    this.#server.on("secureConnection", (socket) => this.#handleSecure(socket));
    this.#server.on("tlsClientError", (error: NodeJS.ErrnoException, socket) =>
      this.#handleFailure(socket, `${error.code}: ${error.message}`),
    );
  }

  /** Starts a handshake. Calls `onAuthenticated` if the client shows a valid certificate. */
  accept(socket: Socket, onAuthenticated: OnAuthenticated): void {
    const id = connectionId(socket);
    const host = socket.remoteAddress;
    if (host === undefined || this.#pending.has(id)) return void socket.destroy();
    if (this.#pending.size >= maxHandshakes()) this.#evict();
    // The runtime's own `handshakeTimeout` would leave the socket open.
    const cancelTimeout = this.#clock.after(HANDSHAKE_TIMEOUT_MS, () =>
      this.#reject(id, "timeout"),
    );
    this.#pending.set(id, { socket, host, onAuthenticated, cancelTimeout });
    this.#counts.add(host);
    let hasData = false;
    socket.on("close", () => {
      if (this.#pending.get(id)?.socket !== socket) return;
      // A load balancer's TCP probe sends nothing, and is not worth a line in the log.
      if (hasData) this.#reject(id, "aborted");
      else this.#take(id);
    });
    socket.once("data", (chunk: Buffer) => {
      hasData = true;
      if (chunk[0] !== HANDSHAKE_RECORD) {
        socket.write(PLAINTEXT_RESPONSE);
        return this.#reject(id, "plaintext");
      }
      socket.pause().unshift(chunk);
      this.#queue.add(socket);
      this.#schedule();
    });
  }

  /** Closes the connections that have not completed their handshake. */
  close(): void {
    for (const id of this.#pending.keys()) this.#take(id)?.socket.destroy();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#queue.size === 0) return;
    this.#isScheduled = true;
    this.#clock.defer(() => {
      this.#isScheduled = false;
      for (const socket of [...this.#queue].slice(0, HANDSHAKES_PER_ITERATION)) {
        this.#queue.delete(socket);
        if (!socket.destroyed) this.#server.emit("connection", socket);
      }
      this.#schedule();
    });
  }

  #handleSecure(socket: TLSSocket): void {
    socket.on("error", () => undefined);
    // A forged certificate has a subject too, so only this flag counts.
    if (!socket.authorized) return this.#handleFailure(socket, String(socket.authorizationError));
    const chain = readTrustedChain(socket, this.#authorities);
    // OpenSSL marks a certificate as a CA by default. Its holder could then sign one without
    // limits.
    const limitedIssuer = chain?.slice(1).find((each) => parseLimits(each.subjectAltName) !== null);
    if (chain === null || limitedIssuer !== undefined) {
      const detail = limitedIssuer && `the certificate ${quoteName(limitedIssuer.subject)}`;
      this.#reject(connectionId(socket), chain === null ? "foreign" : "limited issuer", detail);
      return void socket.destroy();
    }
    const handshake = this.#take(connectionId(socket));
    if (handshake === undefined) socket.destroy();
    else handshake.onAuthenticated(socket, chain);
  }

  #handleFailure(socket: TLSSocket, error: string): void {
    const nowMs = this.#clock.wallMs();
    const { reason, detail } = diagnoseHandshake(socket, error, this.#authorities, nowMs);
    // If the client's first message is unacceptable, only the TCP socket still has the address.
    const { _parent: tcp } = socket as TLSSocket & { _parent?: Socket };
    this.#reject(connectionId(tcp ?? socket), reason, detail);
    socket.destroy();
  }

  /**
   * Makes room for a new TLS handshake by closing the oldest one of the host that has the most. A
   * host that floods the port thus loses its own connections first.
   */
  #evict(): void {
    const highest = Math.max(...this.#counts.byHost.values());
    for (const [id, { host }] of this.#pending)
      if (this.#counts.byHost.get(host) === highest) return this.#reject(id, "flood");
  }

  #reject(id: string, reason: RejectionReason, detail?: string): void {
    const handshake = this.#take(id);
    if (handshake === undefined) return;
    handshake.socket.destroy();
    this.#rejections.add(reason, handshake.host, detail);
  }

  #take(id: string): Handshake | undefined {
    const handshake = this.#pending.get(id);
    if (handshake === undefined) return undefined;
    const { socket, host, cancelTimeout } = handshake;
    cancelTimeout();
    this.#pending.delete(id);
    this.#queue.delete(socket);
    this.#counts.remove(host);
    return handshake;
  }
}

/** Returns a text that is the same for a TCP socket and for the TLS socket that wraps it. */
function connectionId({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`;
}
