/** Keeps the clients with revoked certificates away from one TLS port. */

import type { Socket } from "node:net";
import type { X509Certificate } from "node:crypto";
import type { MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import {
  type CertificateSummary,
  type LogPoint,
  findRevocation,
  isUpToDate,
  type RevocationList,
  type RevocationReport,
} from "../../formats/revocations.ts";
import { ReportLimiter } from "../report-limiter.ts";
import { summarizeCertificate } from "./serials.ts";

/** The interval at which a port asks for the list. */
export const POLL_INTERVAL_MS = 500;
/** The same interval until the port has its first list, for which clients may be waiting. */
const FIRST_POLL_INTERVAL_MS = 100;
/**
 * The time after its start for which a port accepts only a leader's list. A node that was down may
 * have missed a revocation, and needs a moment to find the leader.
 */
export const LEADER_WAIT_MS = 2_000;
/** The longest time for which a client waits for the port's first list. */
export const MAX_HOLD_MS = 5_000;
/** The maximum number of clients that wait for the first list. */
const MAX_HELD_CONNECTIONS = 256;

/**
 * Fetches the list of revoked certificates. Resolves with null if it is not available now, and
 * never rejects.
 *
 * @param known - The version of the list that the caller has, if any.
 */
export type RevocationSource = (known: LogPoint | null) => Promise<RevocationReport | null>;

/** One or more connections that a {@link RevocationFilter} has closed. */
export interface RevocationEvent {
  readonly type: "revocation";
  /**
   * - "closed": The connections were open when their certificate was revoked.
   * - "revoked": New connections had a revoked certificate.
   * - "unchecked": The port had no list against which to check new connections.
   */
  readonly reason: "closed" | "revoked" | "unchecked";
  /** The IP address and the certificate of the last of the clients. */
  readonly client: string;
  readonly certificate: CertificateSummary;
  readonly count: number;
}

interface Connection {
  readonly socket: Socket;
  readonly client: string;
  /** The client's certificate, and those above it. */
  readonly chain: readonly CertificateSummary[];
}

/** Follows the cluster's list, and checks new and open connections against it. */
export class RevocationFilter {
  readonly #source: RevocationSource;
  readonly #clock: Clock;
  readonly #onEvent: (event: RevocationEvent) => void;
  readonly #limiter: ReportLimiter;
  readonly #startedMs: MonotonicMs;
  readonly #admitted = new Set<Connection>();
  /** The connections that wait for the first list. */
  readonly #held = new Map<Connection, { admit: () => void; untilMs: MonotonicMs }>();
  #current: { readonly list: RevocationList; readonly logEnd: LogPoint } | null = null;
  #isPolling = false;
  #cancelTimer = (): void => {};

  /** Starts to poll `source`. */
  constructor(source: RevocationSource, clock: Clock, onEvent: (event: RevocationEvent) => void) {
    this.#source = source;
    this.#clock = clock;
    this.#onEvent = onEvent;
    this.#limiter = new ReportLimiter(clock);
    this.#startedMs = clock.monotonicMs();
    this.#tick();
  }

  /** The end of the log whose list is in effect, or undefined until the port has a list. */
  get logEnd(): LogPoint | undefined {
    return this.#current?.logEnd;
  }

  /**
   * Calls `admit` if the certificate of an authenticated client is not revoked, and otherwise
   * closes the connection. Until the port has a list, the client has to wait.
   *
   * @param chain - The client's certificate, and those above it. They all count, because the holder
   *   of a revoked certificate that is marked as a CA could otherwise sign a new one.
   */
  check(socket: Socket, chain: readonly X509Certificate[], admit: () => void): void {
    const client = socket.remoteAddress ?? "";
    this.#decide({ socket, client, chain: chain.map(summarizeCertificate) }, admit);
  }

  /** Stops polling, and closes the connections that wait. */
  close(): void {
    this.#cancelTimer();
    for (const { socket } of this.#held.keys()) socket.destroy();
    this.#held.clear();
  }

  #decide(connection: Connection, admit: () => void): void {
    const { socket, chain } = connection;
    if (socket.destroyed) return;
    if (this.#current === null) {
      if (this.#held.size >= MAX_HELD_CONNECTIONS) return this.#reject(connection, "unchecked");
      this.#held.set(connection, { admit, untilMs: this.#clock.monotonicMs() + MAX_HOLD_MS });
      return;
    }
    const revoked = findRevoked(this.#current.list, chain);
    if (revoked !== undefined) return this.#reject(connection, "revoked", revoked);
    this.#admitted.add(connection);
    socket.on("close", () => this.#admitted.delete(connection));
    admit();
  }

  #reject(
    { socket, client, chain }: Connection,
    reason: "revoked" | "unchecked",
    certificate = chain[0]!,
  ): void {
    socket.destroy();
    // Limit each certificate by itself, so that a busy client cannot keep another out of the log.
    this.#limiter.add(reason === "revoked" ? certificate.serial : reason, (count) =>
      this.#onEvent({ type: "revocation", reason, client, certificate, count }),
    );
  }

  #tick(): void {
    const intervalMs = this.#current === null ? FIRST_POLL_INTERVAL_MS : POLL_INTERVAL_MS;
    this.#cancelTimer = this.#clock.after(intervalMs, () => this.#tick());
    for (const [connection, { untilMs }] of this.#held) {
      if (this.#clock.monotonicMs() < untilMs) break;
      this.#held.delete(connection);
      this.#reject(connection, "unchecked");
    }
    this.#limiter.flush();
    if (this.#isPolling) return;
    this.#isPolling = true;
    void this.#source(this.#current?.list.version ?? null).then((report) => {
      this.#isPolling = false;
      if (report !== null) this.#handleReport(report);
    });
  }

  #handleReport({ list, logEnd, isFromLeader }: RevocationReport): void {
    const current = this.#current;
    // Never go back to an older log, such as that of a lagging node or of a deposed leader.
    const isAcceptable =
      current === null
        ? isFromLeader || this.#clock.monotonicMs() - this.#startedMs >= LEADER_WAIT_MS
        : isUpToDate(logEnd, current.logEnd);
    if (!isAcceptable) return;
    // The source omits only the list that this filter has.
    this.#current = { list: list ?? current!.list, logEnd };
    if (list !== null) this.#closeRevoked(list);
    const held = [...this.#held];
    this.#held.clear();
    for (const [connection, { admit }] of held) this.#decide(connection, admit);
  }

  #closeRevoked(list: RevocationList): void {
    const keyOf = ({ chain }: Connection) =>
      chain.map(({ issuer, serial }) => `${issuer} ${serial}`).join();
    for (const connections of Map.groupBy(this.#admitted, keyOf).values()) {
      const { client, chain } = connections.at(-1)!;
      const certificate = findRevoked(list, chain);
      if (certificate === undefined) continue;
      for (const { socket } of connections) socket.destroy();
      const count = connections.length;
      this.#onEvent({ type: "revocation", reason: "closed", client, certificate, count });
    }
  }
}

/**
 * Returns the first revoked certificate of a chain. The trusted CA at its end does not count, so
 * that a serial number which a CA happens to share cannot lock all clients out.
 */
function findRevoked(
  list: RevocationList,
  chain: readonly CertificateSummary[],
): CertificateSummary | undefined {
  return chain
    .slice(0, Math.max(1, chain.length - 1))
    .find((each) => findRevocation(list, each) !== undefined);
}
