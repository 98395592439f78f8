/** Keeps the connections of a port from using the file descriptors that its process needs. */

import type { Clock } from "../base/os/clock.ts";
import { descriptorLimit, probeDescriptors } from "../base/os/descriptors.ts";
import { shutDownSilentSockets } from "../base/os/posix/silent-sockets.ts";
import type { Finding } from "./service.ts";

/** The descriptors for a service's pipes, key files, UDP sockets and runtime. */
const RESERVED_DESCRIPTORS = 64;
/** The free descriptors with which a new client passes every check, even through the TLS relay. */
const NEW_CLIENT_DESCRIPTORS = 4;
/** The number of requests after which a guard checks again. It must be well below the reserve. */
const REQUESTS_PER_CHECK = 16;
/** The time for which a guard reports that it had to close idle connections. */
const SHORTAGE_MEMORY_MS = 60_000;

/** The interval of a guard's checks, and the time that a client gets to send its first byte. */
const CHECK_INTERVAL_MS = 1_000;

type GuardedServer = Pick<Bun.Server<undefined>, "port"> & { closeIdleConnections(): void };

/** The advice for a port whose connections are limited by the descriptors of its process. */
export const RAISE_LIMIT_ADVICE =
  "If the clients need that many, raise the limit on open files (ulimit -n, LimitNOFILE=), and restart the node.";

/** Returns the number of descriptors that connections may use. It is Infinity if unknown. */
export function connectionBudget(): number {
  const limit = descriptorLimit();
  return Math.max(limit - RESERVED_DESCRIPTORS, Math.floor(limit / 2));
}

/** Returns a failure if this process can open no descriptor, and so can accept no connection. */
export function findExhaustedDescriptors(): readonly Finding[] {
  if (probeDescriptors(1) < Infinity) return [];
  const text =
    "its port accepts no connections, because the system refuses it more open files\nCheck the limits of the process (ulimit -n, LimitNOFILE=) and of the machine (fs.file-max).";
  return [{ isFailure: true, text }];
}

/**
 * Protects the reserved descriptors from the connections of `Bun.serve`, which can neither count
 * nor limit them. The guard checks during requests and once a second. A burst of connections
 * without a complete request can therefore use the reserve until they are closed.
 */
export class DescriptorGuard {
  readonly #server: GuardedServer;
  readonly #clock: Clock;
  readonly #budget = connectionBudget();
  #lastShortageMs = -Infinity;
  /** The number of requests that may still pass without a check. */
  #uncheckedRequests = 0;

  #cancelCheck = (): void => undefined;

  /** Starts the periodic check. */
  constructor(server: GuardedServer, clock: Clock) {
    this.#server = server;
    this.#clock = clock;
    this.#scheduleCheck();
  }

  /**
   * Closes the idle connections if only the reserve is left.
   *
   * @param needed - The number of descriptors that must be free beside the reserve.
   * @returns False if that has not freed enough descriptors.
   */
  makeRoom(needed = 1): boolean {
    if (probeDescriptors(needed) < this.#budget) return true;
    this.#lastShortageMs = this.#clock.monotonicMs();
    this.#server.closeIdleConnections();
    return probeDescriptors(needed) < this.#budget;
  }

  /** Acts like {@link makeRoom}, but is cheap enough to call for every request. */
  makeRoomForRequest(): boolean {
    if (this.#uncheckedRequests-- > 0) return true;
    const hasRoom = this.makeRoom();
    this.#uncheckedRequests = hasRoom ? REQUESTS_PER_CHECK : 0;
    return hasRoom;
  }

  /** Returns a failure if the port is full, or a warning if it was full recently. */
  findings(): readonly Finding[] {
    const isFailure = !this.makeRoom(NEW_CLIENT_DESCRIPTORS);
    if (this.#clock.monotonicMs() - this.#lastShortageMs > SHORTAGE_MEMORY_MS) return [];
    const effect = isFailure ? "refuses new clients" : "has closed its idle connections";
    const text = `its port ${effect}, because connections have used up the files that its process may open\nCheck for a program that leaks connections. ${RAISE_LIMIT_ADVICE}`;
    return [{ isFailure, text }];
  }

  /** Ends the periodic check. */
  close(): void {
    this.#cancelCheck();
  }

  #scheduleCheck(): void {
    this.#cancelCheck = this.#clock.after(CHECK_INTERVAL_MS, () => {
      // The server counts a connection as idle only after its first request.
      if (!this.makeRoom(NEW_CLIENT_DESCRIPTORS) && this.#budget < Infinity)
        shutDownSilentSockets(this.#server.port!, CHECK_INTERVAL_MS, descriptorLimit());
      this.#scheduleCheck();
    });
  }
}
