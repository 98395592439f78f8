/**
 * Opens and closes the etcd port of a store service.
 *
 * The port is closed while a full disk keeps current data from the service, because etcd's
 * clients leave a server only if they cannot connect to it. Refusing their calls is not enough.
 * etcd itself exits on a full disk.
 *
 * The nodes of `raft up --local` share one port, which must survive the loss of any of them. Only
 * the service that holds a lock listens. It releases the port if its node freezes or is removed
 * from the cluster, and the kernel does so if it exits. The lock also tells the other services from
 * a foreign program: if its holder cannot open the port, that is a problem to report.
 */

import { isLoopback } from "../../base/hosts.ts";
import { type Clock, sleep } from "../../base/os/clock.ts";
import { localHosts } from "../../base/os/host.ts";
import { type ServiceEndpoint, endpointUrls, findAddressProblems } from "../../service/endpoint.ts";
import { PROBE_INTERVAL_MS, UNRESPONSIVE_PROBES } from "../../service/hang-detector.ts";
import { ListenError } from "../../service/listen.ts";
import type { LocalUsers } from "../../service/local-users.ts";
import type { Finding, ServiceStatus } from "../../service/service.ts";
import type { TlsTerminator } from "../../service/tls/terminator.ts";
import type { RequestMeter } from "../request-meter.ts";
import type { EtcdApi } from "./api.ts";
import {
  chooseVerifiableUrls,
  type ClientUrls,
  type Machine,
  systemMachine,
} from "./client-urls.ts";
import type { EtcdListener, ListenOptions } from "./transport/listener.ts";
import type { Overload } from "./transport/overload.ts";

/** The interval at which a service tries again to open its port, or to take over a shared one. */
const RETRY_INTERVAL_MS = 200;
/** The interval at which a service checks its URLs, because addresses and certificates change. */
const URL_CHECK_INTERVAL_MS = 1_000;
/** The longest time for which a slow name server delays the start of the service. */
const LOOKUP_WAIT_MS = 1_000;

/** The state of a node that makes its service close the port. */
export type ReleaseCause = "unresponsive" | "non-member" | "disk full";

/** What an {@link EtcdPort} reports. */
export type PortEvent =
  /** The port is open. Calls wait until the store has been loaded. */
  | { readonly type: "listening"; readonly port: number; readonly urls: readonly string[] }
  /** The port cannot be opened. Reported once, although the attempts continue. */
  | { readonly type: "listen failed"; readonly error: ListenError }
  /** The service has left its clients to the other nodes, because of the state of its own. */
  | { readonly type: "port released"; readonly cause: ReleaseCause }
  /** Clients have exceeded a limit of the port. */
  | { readonly type: "overload"; readonly overload: Overload }
  /** A call has failed because of a bug. */
  | { readonly type: "internal error"; readonly error: unknown };

/** The means by which the services of several nodes share one port. */
export interface PortSharing {
  /** The lock for which the services compete. */
  readonly lock: { tryAcquire(): boolean; release(): void };
  /** Asks the node whether it is outside its cluster. Stays pending while the node is frozen. */
  readonly isNonMember: () => Promise<boolean>;
}

/** The settings of an {@link EtcdPort}. */
export interface PortOptions {
  /** The address for etcd's clients. Port 0 means any free port. */
  readonly endpoint: ServiceEndpoint;
  /** The TLS layer, or null if the port is plain. The port closes it. */
  readonly tls: TlsTerminator | null;
  /** The check of each client's account, or null if the account does not matter. */
  readonly users: LocalUsers | null;
  /** Null if the port belongs to this service alone. */
  readonly sharing: PortSharing | null;
  readonly api: EtcdApi;
  readonly meter: RequestMeter;
  readonly clock: Clock;
  /** Called before the port closes, while the connections are still open. */
  readonly beforeClose: () => void;
  /** Called as soon as the port has closed its connections. */
  readonly afterClose: () => void;
  readonly onEvent: (event: PortEvent) => void;
}

/** The TCP port on which a store service serves etcd's clients. */
export class EtcdPort {
  readonly #options: PortOptions;
  readonly #closing = new AbortController();
  readonly #machine: Machine;
  /** The latest choice of URLs for an operator's certificate, or null before the first. */
  #verifiable: ClientUrls | null = null;
  #running: Promise<void> = Promise.resolve();
  #listener: EtcdListener | null = null;
  #error: ListenError | null = null;
  /** The endpoint. Port 0 is replaced at the first opening, so that clients find the port again. */
  #endpoint: ServiceEndpoint;
  #isStaleOnFullDisk = false;
  #isNonMember = false;
  /** The number of probes since the node last responded. Only a shared port sends probes. */
  #missedProbes = 0;

  constructor(options: PortOptions) {
    this.#options = options;
    this.#endpoint = options.endpoint;
    this.#machine = systemMachine(options.clock, options.endpoint.host);
  }

  /** The URL that this service serves or fails to open. Null while another one has the port. */
  get address(): string | null {
    const isElsewhere = this.#options.sharing !== null && (this.#listener ?? this.#error) === null;
    return isElsewhere ? null : this.#shownUrls()[0]!;
  }

  /** Whether the port is closed, or closing, because the node's full disk keeps the store stale. */
  get isStaleOnFullDisk(): boolean {
    return this.#isStaleOnFullDisk;
  }

  /** Returns the current problems of the port. */
  findings(): readonly Finding[] {
    return [
      ...(this.#error === null ? [] : [{ isFailure: true, text: this.#error.message }]),
      ...findAddressProblems(this.#options.endpoint.host, localHosts("both")),
      ...(this.#options.tls?.findings() ?? []),
      ...(this.#listener?.findings() ?? []),
      ...(this.#verifiable?.findings ?? []),
    ];
  }

  /** The clients that the port admits now. `--etcd-insecure` can end while the port is open. */
  get access(): ServiceStatus["access"] {
    const { endpoint, tls } = this.#options;
    if (tls !== null && !tls.isPlain) return "certificate";
    return isLoopback(endpoint.host) ? "local" : "insecure";
  }

  /**
   * Returns the URLs for etcd's member list, or none if no client can use the port. All nodes list
   * a shared port, so that the list stays the same when another node takes the port over. A port
   * that is closed because of a full disk stays listed, like that of a stopped server.
   */
  clientUrls(): readonly string[] {
    const { sharing, endpoint, tls } = this.#options;
    if (sharing === null && this.#error !== null) return [];
    const problems = findAddressProblems(endpoint.host, localHosts("both"));
    if (problems.some(({ isFailure }) => isFailure)) return [];
    if (tls === null || tls.isPlain) return this.#urls();
    if (tls.problem !== null) return [];
    return tls.operatorCertificate === null ? this.#urls() : (this.#verifiable?.urls ?? []);
  }

  /** Makes the first attempt to open the port, and leaves any further ones to the background. */
  async open(): Promise<void> {
    const { sharing } = this.#options;
    await this.#update();
    this.#running = this.#run();
    if (this.#options.tls !== null) void this.#watchUrls();
    if (sharing !== null) void this.#watchNode(sharing);
  }

  /** Closes the port because a full disk keeps the store stale, or opens it again. */
  setStaleOnFullDisk(isStaleOnFullDisk: boolean): void {
    this.#isStaleOnFullDisk = isStaleOnFullDisk;
    // The loop of a shared port never ends, and notices the change by itself.
    if (this.#options.sharing === null) this.#running = this.#running.then(() => this.#run());
  }

  /** Closes all connections immediately, and continues to accept new ones. */
  closeConnections(): void {
    this.#listener?.closeConnections();
  }

  /** Closes the port permanently, and gives pending calls up to 1 s to finish. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#options.tls?.close();
    await this.#running;
    await this.#release();
  }

  /** The reason why the port must be closed now, or null if there is none. */
  get #releaseCause(): ReleaseCause | null {
    if (this.#isNonMember) return "non-member";
    if (this.#missedProbes > UNRESPONSIVE_PROBES) return "unresponsive";
    return this.#isStaleOnFullDisk ? "disk full" : null;
  }

  #urls(): readonly string[] {
    return endpointUrls(this.#endpoint, this.#options.tls?.isPlain === false, localHosts("both"));
  }

  /** Returns the URLs for messages. There is at least one, even if no client can verify it. */
  #shownUrls(): readonly string[] {
    return this.#verifiable?.urls.length ? this.#verifiable.urls : this.#urls();
  }

  async #watchUrls(): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      await this.#updateUrls();
      await sleep(this.#options.clock, URL_CHECK_INTERVAL_MS, signal);
    }
  }

  async #updateUrls(): Promise<void> {
    const certificate = this.#options.tls?.operatorCertificate ?? null;
    if (certificate === null) return;
    this.#verifiable = await chooseVerifiableUrls(this.#endpoint, certificate, this.#machine);
  }

  /**
   * Updates the port until it is open or closed as it should be, or indefinitely if it is shared.
   */
  async #run(): Promise<void> {
    const { clock, sharing } = this.#options;
    const { signal } = this.#closing;
    while (!signal.aborted) {
      await this.#update();
      if (sharing === null && this.#error === null) return;
      await sleep(clock, RETRY_INTERVAL_MS, signal);
    }
  }

  /** Counts probes instead of time, so that a frozen service does not blame its node. */
  async #watchNode({ isNonMember }: PortSharing): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      if (this.#missedProbes++ === 0)
        void isNonMember().then((result) => {
          this.#isNonMember = result;
          this.#missedProbes = 0;
        });
      await sleep(this.#options.clock, PROBE_INTERVAL_MS, signal);
    }
  }

  /** Opens or releases the port, according to the state of the node and the lock. */
  async #update(): Promise<void> {
    const { sharing, onEvent } = this.#options;
    // Import lazily, because a service without a port needs neither HTTP nor etcd's messages. Do so
    // before taking the lock, so that the port opens as soon as the lock has a holder.
    const { listenEtcd } = await import("./transport/listener.ts");
    const cause = this.#releaseCause;
    if (cause !== null) {
      const wasOpen = this.#listener !== null;
      await this.#release();
      if (wasOpen) onEvent({ type: "port released", cause });
    } else if (this.#listener === null && (sharing?.lock.tryAcquire() ?? true))
      await this.#listen(listenEtcd);
  }

  async #listen(listenEtcd: (options: ListenOptions) => Promise<EtcdListener>): Promise<void> {
    const { tls, users, api, meter, clock, onEvent } = this.#options;
    try {
      this.#listener = await listenEtcd({
        host: this.#endpoint.host,
        port: this.#endpoint.port,
        tls,
        users,
        api,
        meter,
        onInternalError: (error) => onEvent({ type: "internal error", error }),
        onOverload: (overload) => onEvent({ type: "overload", overload }),
      });
      this.#endpoint = { ...this.#endpoint, port: this.#listener.port };
      this.#error = null;
      await Promise.race([this.#updateUrls(), sleep(clock, LOOKUP_WAIT_MS, this.#closing.signal)]);
      onEvent({ type: "listening", port: this.#listener.port, urls: this.#shownUrls() });
    } catch (error) {
      if (!(error instanceof ListenError)) throw error;
      const isNew = this.#error === null;
      this.#error = error;
      if (isNew) onEvent({ type: "listen failed", error });
    }
  }

  async #release(): Promise<void> {
    const { sharing, beforeClose, afterClose } = this.#options;
    if (this.#listener !== null) {
      beforeClose();
      await this.#listener.close();
      afterClose();
    }
    this.#listener = null;
    // Keep the error of an unshared port, or the member list would name another program's port.
    if (sharing === null) return;
    this.#error = null;
    sharing.lock.release();
  }
}
