/** Puts mutual TLS in front of a server, and keeps its credentials up to date. */

import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { messageOf } from "../../base/text.ts";
import type { Clock } from "../../base/os/clock.ts";
import { MAX_NAMED_CLIENTS, type TlsReport } from "../../formats/status-report.ts";
import { type Finding, FINDING_MEMORY_MS } from "../service.ts";
import { CallLog, type CallReport, type CertifiedClient, clientNameOf } from "./clients.ts";
import {
  type Credentials,
  CredentialsError,
  type CredentialSource,
  type ServerCredentials,
} from "./credentials.ts";
import { quoteName } from "./diagnosis.ts";
import {
  type ClientCertificate,
  ExpiringClients,
  type ExpiryWarning,
  toClientCertificate,
} from "./expiring-clients.ts";
import { CertificateDates } from "./expiry.ts";
import { parseCertificates } from "./files.ts";
import { HandshakeBudget } from "./handshake-budget.ts";
import { Handshakes, maxHandshakes } from "./handshakes.ts";
import { type TlsRejection, RejectionLog } from "./rejections.ts";
import {
  type RevocationEvent,
  RevocationFilter,
  type RevocationSource,
} from "./revocation-filter.ts";

/** The interval at which the terminator asks its source for the current credentials. */
const REFRESH_INTERVAL_MS = 1_000;
/** The time for which the report names a client of the previous key after it has disconnected. */
const RECENT_CLIENT_MS = 60_000;

/** What a {@link TlsTerminator} reports. */
export type TlsEvent =
  /** New connections use new credentials. */
  | {
      readonly type: "loaded";
      readonly certificate: X509Certificate;
      readonly authorities: readonly X509Certificate[];
      /** The number of open connections that were closed, because they are no longer trusted. */
      readonly closedConnections: number;
    }
  /** There are no usable new credentials. Reported once for each cause. */
  | { readonly type: "load failed"; readonly message: string; readonly isServing: boolean }
  | RevocationEvent
  | ({ readonly type: "rejected" } & TlsRejection)
  | ({ readonly type: "client expiring" } & ExpiryWarning)
  | ({ readonly type: "call" } & CallReport);

/** The credentials in use. */
interface Loaded {
  readonly credentials: Credentials;
  readonly certificate: X509Certificate;
  readonly authorities: readonly X509Certificate[];
  readonly handshakes: Handshakes;
}

/**
 * Terminates mutual TLS for one port. It authenticates each client, passes the decrypted connection
 * to the server, and checks for new credentials once a second.
 */
export class TlsTerminator {
  readonly #source: CredentialSource;
  readonly #clock: Clock;
  readonly #onEvent: (event: TlsEvent) => void;
  readonly #rejections: RejectionLog;
  readonly #calls: CallLog;
  readonly #expiring: ExpiringClients;
  readonly #budget: HandshakeBudget;
  /** The admitted connections with their clients' certificates. A plain one has none. */
  readonly #connections = new Map<Socket, ClientCertificate | undefined>();
  /** The time at which each client of the previous key has last disconnected, the latest last. */
  readonly #previousKeyUses = new Map<string, number>();
  #revocations: RevocationFilter | null = null;
  #protocols = ["http/1.1", "h2"];
  #loaded: Loaded | null = null;
  /** The dates of the operator's files that are in use, or else of those that were refused. */
  #dates: CertificateDates | null = null;
  /** The last rejection of a client for the dates of its certificate. */
  #dateRejection: {
    readonly reason: "expired" | "premature";
    readonly client: string;
    readonly atMs: number;
    readonly wallMs: number;
  } | null = null;
  #isPlain = false;
  /** The message of the last refresh if it failed, or else null. */
  #failure: string | null = null;
  #isClosed = false;

  private constructor(source: CredentialSource, clock: Clock, onEvent: (event: TlsEvent) => void) {
    this.#source = source;
    this.#clock = clock;
    this.#onEvent = onEvent;
    this.#budget = new HandshakeBudget(clock);
    this.#calls = new CallLog(clock, (report) => onEvent({ type: "call", ...report }));
    this.#expiring = new ExpiringClients((warning) =>
      onEvent({ type: "client expiring", ...warning }),
    );
    this.#rejections = new RejectionLog(clock, (rejection) => {
      const { reason, client } = rejection;
      if (reason === "expired" || reason === "premature")
        this.#dateRejection = { reason, client, atMs: clock.monotonicMs(), wallMs: clock.wallMs() };
      onEvent({ type: "rejected", ...rejection });
    });
  }

  /**
   * Loads the first credentials. If that fails, the result has a `problem` and keeps trying.
   *
   * @param revocations - The source of the revoked certificates, if the port belongs to a cluster.
   * @param prefersHttp2 - True if a client that offers both versions of HTTP should get HTTP/2.
   */
  static async start(
    source: CredentialSource,
    clock: Clock,
    onEvent: (event: TlsEvent) => void,
    revocations?: RevocationSource,
    { prefersHttp2 = false } = {},
  ): Promise<TlsTerminator> {
    const terminator = new TlsTerminator(source, clock, onEvent);
    if (revocations) terminator.#revocations = new RevocationFilter(revocations, clock, onEvent);
    if (prefersHttp2) terminator.#protocols = ["h2", "http/1.1"];
    await terminator.#refresh();
    return terminator;
  }

  /** Whether the source currently allows plain text without authentication. */
  get isPlain(): boolean {
    return this.#isPlain;
  }

  /** The certificate that the port presents if it is from the operator's files, or else null. */
  get operatorCertificate(): X509Certificate | null {
    return this.#dates === null ? null : (this.#loaded?.certificate ?? null);
  }

  /** The number of descriptors that the connections in their handshake can use. */
  get maxHandshakes(): number {
    return maxHandshakes();
  }

  /** The reason why no client can connect, or null if clients can. */
  get problem(): string | null {
    return this.#loaded === null ? this.#failure : this.#checkDates(this.#loaded);
  }

  /** Returns the problems of the port that are evident without a correct clock. */
  findings(): readonly Finding[] {
    const { problem } = this;
    if (problem !== null) return [{ isFailure: true, text: problem }];
    const texts: string[] = [];
    if (this.#failure !== null)
      texts.push(`${this.#failure}\nUntil then, the port keeps its previous certificates.`);
    const rejection = this.#recentDateRejection;
    if (rejection !== null) {
      const defect = rejection.reason === "expired" ? "has expired" : "is not valid yet";
      const date = new Date(rejection.wallMs).toISOString().slice(0, 10);
      texts.push(
        `it has rejected a client at ${rejection.client}, because the client's certificate or its CA ${defect}\nThe server's clock shows the date ${date}. Correct that clock if it is wrong, and otherwise replace the certificate.`,
      );
    }
    const expiring = this.#expiring.describe();
    if (expiring !== null) texts.push(expiring);
    return texts.map((text) => ({ isFailure: false, text }));
  }

  /** Returns the facts that `raft status` judges by its own clock, or null if the port is plain. */
  report(): TlsReport | null {
    if (this.#isPlain) return null;
    return {
      certificates: this.#dates?.report(this.#clock.wallMs()) ?? [],
      dateRejection: this.#recentDateRejection?.reason ?? null,
      revocationsAt: this.#revocations?.logEnd,
      previousKeyClients: this.#listPreviousKeyClients(),
    };
  }

  /** The CA of the previous cluster key, or undefined unless a key rotation is running. */
  get #previousAuthority(): X509Certificate | undefined {
    return this.#dates === null ? this.#loaded?.authorities[1] : undefined;
  }

  /** Returns the names of some recent clients, or undefined unless a key rotation is running. */
  #listPreviousKeyClients(): readonly string[] | undefined {
    const previous = this.#previousAuthority;
    if (previous === undefined) return undefined;
    const connected = [...this.#connections.values()].flatMap((client) =>
      client?.certificate.issuer === previous.subject ? clientNameOf(client.certificate) : [],
    );
    const sinceMs = this.#clock.monotonicMs() - RECENT_CLIENT_MS;
    const gone = [...this.#previousKeyUses].flatMap(([name, atMs]) => (atMs > sinceMs ? name : []));
    return [...new Set([...connected, ...gone])].slice(0, MAX_NAMED_CLIENTS);
  }

  /** Remembers a client that has disconnected, if its certificate is from the previous key. */
  #maybeRememberUse(certificate: X509Certificate): void {
    const previous = this.#previousAuthority;
    if (previous === undefined || certificate.issuer !== previous.subject) return;
    const [uses, name] = [this.#previousKeyUses, clientNameOf(certificate)];
    uses.delete(name);
    uses.set(name, this.#clock.monotonicMs());
    if (uses.size > MAX_NAMED_CLIENTS) uses.delete(uses.keys().next().value!);
  }

  /**
   * Calls `serve` with the decrypted connection if its client is allowed, or else closes it. The
   * `client` is null if the port is plain.
   */
  accept(socket: Socket, serve: (socket: Socket, client: CertifiedClient | null) => void): void {
    socket.on("error", () => undefined);
    const admit = (connection: Socket, certificate?: X509Certificate): void => {
      const client = certificate && toClientCertificate(certificate);
      // A resumed TLS session has no new check of the dates.
      if (this.#closeIfExpired(connection, client)) return;
      this.#connections.set(connection, client);
      // A client that connects again may have a new certificate.
      if (certificate && this.#previousKeyUses.size > 0)
        this.#previousKeyUses.delete(clientNameOf(certificate));
      connection.on("close", () => {
        this.#connections.delete(connection);
        if (certificate) this.#maybeRememberUse(certificate);
      });
      const address = connection.remoteAddress ?? "an unknown address";
      if (client) this.#expiring.handleConnection(client, address, this.#clock.wallMs());
      serve(connection, certificate ? this.#calls.identify(certificate, address) : null);
    };
    if (this.#isPlain) return admit(socket);
    const loaded = this.#loaded;
    if (loaded === null) return void socket.destroy();
    loaded.handshakes.accept(socket, (secure, chain, onAdmitted) => {
      const certificate = chain[0]!;
      // The trusted CAs may change during the handshake, and while the client waits for the check.
      const admitIfTrusted = (): void => {
        const isTrusted = loaded === this.#loaded || this.#isSignedByTrustedCa(certificate);
        if (isTrusted && !this.#isClosed) admit(secure, certificate);
        else secure.destroy();
        if (!secure.destroyed) onAdmitted();
      };
      if (this.#revocations === null) admitIfTrusted();
      else this.#revocations.check(secure, chain, admitIfTrusted);
    });
  }

  /** Stops refreshing and ends the handshakes. The server closes the admitted connections. */
  close(): void {
    this.#isClosed = true;
    this.#calls.flush(true);
    this.#revocations?.close();
    this.#loaded?.handshakes.close();
  }

  /** The last rejection for dates, unless it is old or the clock has been set since. */
  get #recentDateRejection() {
    const rejection = this.#dateRejection;
    if (rejection === null) return null;
    const agesMs = [
      this.#clock.monotonicMs() - rejection.atMs,
      Math.abs(this.#clock.wallMs() - rejection.wallMs),
    ];
    return Math.max(...agesMs) < FINDING_MEMORY_MS ? rejection : null;
  }

  async #refresh(): Promise<void> {
    if (this.#isClosed) return;
    try {
      const credentials = await this.#source();
      if (credentials === null) this.#isPlain = true;
      else this.#load(credentials);
      this.#failure = null;
    } catch (error) {
      this.#handleFailure(error);
    }
    const nowMs = this.#clock.wallMs();
    for (const [socket, client] of this.#connections)
      if (!this.#closeIfExpired(socket, client) && client !== undefined)
        this.#expiring.handleUse(client, socket.remoteAddress ?? "an unknown address", nowMs);
    this.#expiring.prune(nowMs);
    this.#rejections.flush();
    this.#calls.flush();
    this.#clock.after(REFRESH_INTERVAL_MS, () => void this.#refresh());
  }

  /** Closes a connection that has outlived its certificate, and returns true if it has. */
  #closeIfExpired(socket: Socket, client: ClientCertificate | undefined): boolean {
    if (client === undefined || this.#clock.wallMs() <= client.expiresMs) return false;
    const detail = `its certificate ${quoteName(client.certificate.subject)}`;
    this.#rejections.add("expired", socket.remoteAddress ?? "an unknown address", detail);
    socket.destroy();
    return true;
  }

  #load(credentials: ServerCredentials): void {
    const unchanged = Bun.deepEquals(credentials, this.#loaded?.credentials) ? this.#loaded : null;
    const certificate = unchanged?.certificate ?? parseCertificates(credentials.cert)[0];
    const authorities = unchanged?.authorities ?? parseCertificates(credentials.ca);
    const problem = this.#checkDates({ certificate, authorities });
    if (unchanged === null && (problem === null || this.#loaded === null) && !credentials.isIssued)
      this.#dates = new CertificateDates(parseCertificates(credentials.cert), authorities);
    if (problem !== null) throw new CredentialsError(problem);
    if (unchanged !== null) return;
    // Pass `node:tls` only the CA certificates that were parsed above. Given the original text, its
    // own parser might find additional ones, or none. It uses the first version of a renewed CA
    // that it finds, so the versions that are valid now come first.
    const nowMs = this.#clock.wallMs();
    const rank = (authority: X509Certificate): number =>
      nowMs < authority.validFromDate.getTime() ? 0 : authority.validToDate.getTime();
    const ca = authorities.toSorted((a, b) => rank(b) - rank(a)).join("\n");
    const { cert, key } = credentials;
    const handshakes = new Handshakes(
      { cert, key, ca },
      this.#protocols,
      this.#clock,
      this.#rejections,
      this.#budget,
    );
    const closedConnections = this.#replace({ credentials, certificate, authorities, handshakes });
    this.#onEvent({ type: "loaded", certificate, authorities, closedConnections });
  }

  #handleFailure(error: unknown): void {
    const isExplained = error instanceof CredentialsError;
    if (this.#isPlain || (isExplained && error.revokes)) this.#replace(null);
    const message = isExplained ? error.message : `cannot set up TLS: ${messageOf(error)}`;
    if (message === this.#failure) return;
    this.#failure = message;
    this.#onEvent({ type: "load failed", message, isServing: this.problem === null });
  }

  /**
   * Switches to other credentials. TLS checks a certificate only in the handshake, so the
   * connections of a removed CA must be closed here. Returns their number.
   */
  #replace(next: Loaded | null): number {
    const previous = this.#loaded;
    this.#loaded = next;
    this.#isPlain = false;
    this.#dateRejection = null;
    if (this.#previousAuthority === undefined) this.#previousKeyUses.clear();
    const authorities = next?.authorities ?? [];
    const isStillTrusted = ({ publicKey }: X509Certificate): boolean =>
      authorities.some((authority) => authority.publicKey.equals(publicKey));
    if (previous?.authorities.every(isStillTrusted) === true) return 0;
    // Keep only the connections whose certificate is signed directly by a trusted CA. A client with
    // an intermediate CA must reconnect, so that a new handshake verifies its whole chain.
    const untrusted = [...this.#connections].filter(
      ([, client]) => !this.#isSignedByTrustedCa(client?.certificate),
    );
    for (const [socket] of untrusted) socket.destroy();
    return untrusted.length;
  }

  #isSignedByTrustedCa(certificate: X509Certificate | undefined): boolean {
    const authorities = this.#loaded?.authorities ?? [];
    return authorities.some(({ publicKey }) => certificate?.verify(publicKey));
  }

  #checkDates({
    certificate,
    authorities,
  }: Pick<Loaded, "certificate" | "authorities">): string | null {
    const { validFromDate, validToDate } = certificate;
    const nowMs = this.#clock.wallMs();
    const remedy = "Replace the file of --tls-cert, or correct the server's clock.";
    if (nowMs > validToDate.getTime())
      return `the server's TLS certificate expired at ${validToDate.toISOString()}\n${remedy}`;
    if (nowMs < validFromDate.getTime())
      return `the server's TLS certificate is not valid before ${validFromDate.toISOString()}\n${remedy}`;
    if (authorities.every((authority) => nowMs > authority.validToDate.getTime()))
      return "every CA certificate in the file of --tls-ca has expired\nReplace that file, or correct the server's clock.";
    if (authorities.every((authority) => nowMs < authority.validFromDate.getTime()))
      return "no CA certificate in the file of --tls-ca is valid yet\nReplace that file, or correct the server's clock.";
    return null;
  }
}
