/**
 * Takes a new connection through the TLS handshake. Anyone on the network can reach this code, so
 * it limits the number, the size and the duration of handshakes, and their share of the event loop.
 */

import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { createServer, type Server, type TLSSocket } from "node:tls";
import { MAX_HANDSHAKE_BYTES, MAX_PORT_CONNECTIONS } from "../../base/limits.ts";
import type { Clock } from "../../base/os/clock.ts";
import { connectionBudget } from "../descriptors.ts";
import type { Credentials } from "./credentials.ts";
import { diagnoseHandshake, quoteName, readTrustedChain } from "./diagnosis.ts";
import { EvictionOrder } from "./eviction-order.ts";
import { parseCertificates } from "./files.ts";
import type { HandshakeAttempt, HandshakeBudget } from "./handshake-budget.ts";
import { parseLimits } from "./limits.ts";
import type { RejectionLog, RejectionReason } from "./rejections.ts";
import { DecryptedStream, EncryptedStream } from "./streams.ts";

/** The time that a connection may wait for its turn, and the time that its handshake then has. */
export const HANDSHAKE_TIMEOUT_MS = 10_000;
/** The first byte of every TLS connection (RFC 8446 §5.1). */
const HANDSHAKE_RECORD = 22;

const PLAINTEXT_RESPONSE =
  "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\nThis port requires TLS. Use an https:// URL and a client certificate.\n";

/**
 * Returns the limit on a port's handshakes. It lets all clients reconnect at the same time, but
 * leaves most descriptors to the admitted connections.
 */
export function maxHandshakes(): number {
  return Math.min(MAX_PORT_CONNECTIONS, Math.floor(connectionBudget() / 4));
}

/**
 * Receives a decrypted connection and the certificates of its client, from its own up to a trusted
 * CA. The handshake counts as failed unless the receiver calls `onAdmitted`.
 */
type OnAuthenticated = (
  socket: Socket,
  chain: readonly X509Certificate[],
  onAdmitted: () => void,
) => void;

interface Handshake {
  readonly socket: Socket;
  readonly stream: EncryptedStream;
  readonly attempt: HandshakeAttempt;
  readonly onAuthenticated: OnAuthenticated;
  cancelTimeout: () => void;
  /** The number of bytes that were read from the client. */
  receivedBytes: number;
}

/** The handshakes of one port that use one set of credentials. */
export class Handshakes {
  readonly #server: Server;
  readonly #clock: Clock;
  readonly #rejections: RejectionLog;
  readonly #authorities: readonly X509Certificate[];
  readonly #budget: HandshakeBudget;
  /** The handshakes in progress by their `stream`. */
  readonly #pending = new Map<Socket, Handshake>();
  readonly #evictionOrder = new EvictionOrder<Handshake>();

  /**
   * @param protocols - The protocols that a client may choose by ALPN, the preferred one first.
   * @throws {Error} If the runtime cannot use the credentials.
   */
  constructor(
    credentials: Credentials,
    protocols: readonly string[],
    clock: Clock,
    rejections: RejectionLog,
    budget: HandshakeBudget,
  ) {
    this.#budget = budget;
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
      ALPNProtocols: [...protocols],
    });
    this.#server.on("secureConnection", (socket) => this.#handleSecure(socket));
    this.#server.on("tlsClientError", (error: NodeJS.ErrnoException, socket) =>
      this.#handleFailure(socket, `${error.code}: ${error.message}`),
    );
  }

  /** Starts a handshake. Calls `onAuthenticated` if the client shows a valid certificate. */
  accept(socket: Socket, onAuthenticated: OnAuthenticated): void {
    const host = socket.remoteAddress;
    if (host === undefined) return void socket.destroy();
    const stream = new EncryptedStream(socket);
    const attempt = this.#budget.open(host);
    const cancelTimeout = this.#startTimeout(stream, attempt);
    const handshake = { socket, stream, attempt, onAuthenticated, cancelTimeout, receivedBytes: 0 };
    this.#pending.set(stream, handshake);
    this.#evictionOrder.add(host, handshake);
    this.#awaitTurn(handshake);
    if (this.#pending.size > maxHandshakes())
      this.#reject(this.#evictionOrder.victim().stream, "flood");
  }

  /** Closes the connections that have not completed their handshake. */
  close(): void {
    for (const stream of this.#pending.keys()) this.#take(stream)?.socket.destroy();
  }

  /**
   * Collects the client's first bytes, and starts TLS when the budget allows it. The socket is read
   * in the meantime, so that a client that gives up leaves the queue without a charge.
   */
  #awaitTurn(handshake: Handshake): void {
    const { socket, stream, attempt } = handshake;
    let received = Buffer.alloc(0);
    let hasData = false;
    const collect = (chunk: Buffer): void => {
      if (!hasData && chunk[0] !== HANDSHAKE_RECORD) {
        socket.write(PLAINTEXT_RESPONSE);
        return this.#reject(stream, "plaintext");
      }
      // These bytes cannot include a request, because the server has not responded yet.
      if (received.length + chunk.length > MAX_HANDSHAKE_BYTES)
        return this.#reject(stream, "too large");
      received = Buffer.concat([received, chunk]);
      if (!hasData) this.#budget.enqueue(attempt, 0, start);
      hasData = true;
    };
    const start = (): void => {
      // The client has given up, and the socket is about to close.
      if (!socket.readable) return;
      // If the wait counted, a long queue would start each handshake just before its timeout. The
      // handshake would then fail, and its charge would slow down the queue even more.
      handshake.cancelTimeout();
      handshake.cancelTimeout = this.#startTimeout(stream, attempt);
      socket.off("data", collect).pause().unshift(received);
      // The listener for "close" would retain the bytes for as long as the connection is open.
      received = Buffer.alloc(0);
      this.#server.emit("connection", stream);
      // The runtime starts TLS in a task of its own. It would hold earlier bytes back until then,
      // and their time would not be charged.
      this.#clock.defer(() => this.#readNext(handshake));
    };
    socket.on("data", collect).on("close", () => {
      // A load balancer's TCP probe sends nothing, and is not worth a line in the log.
      if (hasData) this.#reject(stream, "aborted");
      else this.#take(stream);
    });
  }

  /** Returns the function that cancels the timeout. */
  #startTimeout(stream: Socket, attempt: HandshakeAttempt): () => void {
    // The runtime's own `handshakeTimeout` would leave the socket open.
    return this.#clock.after(HANDSHAKE_TIMEOUT_MS, () =>
      this.#reject(stream, this.#budget.cancel(attempt) ? "budget" : "timeout"),
    );
  }

  /** Passes the client's next bytes to TLS when the budget allows it, until the handshake ends. */
  #readNext(handshake: Handshake): void {
    const { socket, stream, attempt } = handshake;
    if (!this.#pending.has(stream)) return;
    const allowedBytes = MAX_HANDSHAKE_BYTES - handshake.receivedBytes;
    socket.once("data", (chunk: Buffer) => {
      if (!this.#pending.has(stream)) return;
      if (allowedBytes === 0) return this.#reject(stream, "too large");
      // The bytes stay in the socket, so that it does not end before they are handled. Those beyond
      // the limit are not an error yet, because a request may follow the handshake immediately.
      socket.pause().unshift(chunk);
      const bytes = Math.min(chunk.length, allowedBytes);
      handshake.receivedBytes += bytes;
      this.#budget.enqueue(attempt, handshake.receivedBytes, () => {
        if (socket.destroyed) return;
        stream.push(socket.read(bytes));
        this.#readNext(handshake);
      });
    });
    socket.resume();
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
      this.#reject(streamOf(socket), chain === null ? "foreign" : "limited issuer", detail);
      return void socket.destroy();
    }
    const handshake = this.#take(streamOf(socket));
    if (handshake === undefined) return void socket.destroy();
    handshake.stream.open();
    const decrypted = new DecryptedStream(handshake.socket, socket, this.#clock);
    handshake.onAuthenticated(decrypted, chain, () => this.#budget.refund(handshake.attempt));
  }

  #handleFailure(socket: TLSSocket, error: string): void {
    if (!this.#pending.has(streamOf(socket))) return void socket.destroy();
    const nowMs = this.#clock.wallMs();
    const { reason, detail } = diagnoseHandshake(socket, error, this.#authorities, nowMs);
    this.#reject(streamOf(socket), reason, detail);
    socket.destroy();
  }

  #reject(stream: Socket, reason: RejectionReason, detail?: string): void {
    const handshake = this.#take(stream);
    if (handshake === undefined) return;
    handshake.socket.destroy();
    this.#rejections.add(reason, handshake.attempt.host, detail);
  }

  #take(stream: Socket): Handshake | undefined {
    const handshake = this.#pending.get(stream);
    if (handshake === undefined) return undefined;
    handshake.cancelTimeout();
    this.#pending.delete(stream);
    this.#budget.cancel(handshake.attempt);
    this.#evictionOrder.remove(handshake.attempt.host, handshake);
    return handshake;
  }
}

/** Returns the stream that a TLS socket wraps. */
function streamOf(socket: TLSSocket): Socket {
  const { _parent: stream } = socket as TLSSocket & { _parent: Socket };
  return stream;
}
