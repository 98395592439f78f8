/**
 * Opens the listening sockets of a gateway's port.
 *
 * To identify a local client, the gateway must know the address to which that client has connected.
 * `Bun.serve` does not tell, so a port on all addresses has to examine all of its connections (see
 * `listAcceptedHosts`). Such a port therefore gets additional sockets at 127.0.0.1 and ::1, which
 * nearly all local clients use. Linux prefers the socket with the specific address.
 */

import { type Address, isWildcard, WILDCARD_HOST } from "../base/hosts.ts";
import type { Clock } from "../base/os/clock.ts";
import { orNull } from "../base/os/disk.ts";
import { ClientOwners } from "./client-owners.ts";
import { toProblem } from "./problem.ts";
import { createSegmentRoutes } from "./raw-path.ts";
import { IDLE_TIMEOUT_S } from "./transfer-budget.ts";

type Server = Bun.Server<undefined>;

/** A request from `Bun.serve`. It has `params` if it has matched one of the `routes`. */
type RoutedRequest = Request & { readonly params?: Readonly<Record<string, string>> };

/** A function that responds to a request. `owners` looks up the clients of `server`. */
export type Serve = (
  request: RoutedRequest,
  server: Server,
  owners: ClientOwners,
) => Promise<Response>;

/** The servers of one port. The methods apply those of `Bun.serve` to all of them. */
export interface Listeners {
  readonly port: number;
  closeIdleConnections(): void;
  stop(closesBusyConnections: boolean): Promise<unknown>;
}

/**
 * Listens on `address`.
 *
 * @param checksUsers - True if the port may have to identify local clients, which needs Linux.
 * @throws If the operating system refuses `address`.
 */
export function openListeners(
  address: Address,
  checksUsers: boolean,
  serve: Serve,
  clock: Clock,
): Listeners {
  // This fails if the port is in use. With only shared sockets, two gateways of different clusters
  // could both start, and each would receive half of the requests.
  const exclusive = startServer(address, false, serve, clock);
  const port = exclusive.port!;
  let servers = [exclusive];
  if (checksUsers && isWildcard(address.host)) {
    void exclusive.stop(true);
    const share = (host: string): Server => startServer({ host, port }, true, serve, clock);
    const loopbacks = address.host === WILDCARD_HOST.IPv6 ? ["127.0.0.1", "::1"] : ["127.0.0.1"];
    // If the machine lacks a loopback address, the first server is enough.
    servers = [
      share(address.host),
      ...loopbacks.flatMap((host) => orNull(() => share(host)) ?? []),
    ];
  }
  return {
    port,
    closeIdleConnections() {
      for (const server of servers) server.closeIdleConnections();
    },
    stop: (closesBusy) => Promise.all(servers.map((server) => server.stop(closesBusy))),
  };
}

/** @param isShared - True to share the port with other sockets of this user (SO_REUSEPORT). */
function startServer(
  { host, port }: Address,
  isShared: boolean,
  serve: Serve,
  clock: Clock,
): Server {
  const respond = (request: RoutedRequest): Promise<Response> => serve(request, server, owners);
  const server: Server = Bun.serve({
    hostname: host,
    port,
    development: false,
    reusePort: isShared,
    idleTimeout: IDLE_TIMEOUT_S,
    // Bun would reject a large body without an explanation, so body.ts enforces the limit.
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    routes: createSegmentRoutes(respond),
    fetch: respond,
    // Without this handler, Bun prints a stack trace.
    error: (error) => toProblem(error).response(),
  });
  const owners = new ClientOwners(server, { host, port: server.port! }, clock);
  return server;
}
