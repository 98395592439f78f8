/** Opens the TCP port of a service, and explains a failure. */

import type { AddressInfo, Server, Socket } from "node:net";
import {
  type Address,
  familyOf,
  formatAddress,
  formatUrlHost,
  unmapIpv4,
  WILDCARD_HOST,
} from "../base/hosts.ts";
import { orNull } from "../base/os/disk.ts";
import { tellsSocketOwners, testOwnerLookup } from "../base/os/posix/socket-owner.ts";

/**
 * The number of connections that may wait in the kernel until the service accepts them. Bun 1.5.0
 * ignores this request and allows 512, so the rest of a larger burst must wait for TCP to retry.
 */
const BACKLOG = 4_096;
/**
 * The idle time after which the kernel sends TCP keep-alive probes. A client that loses power never
 * closes its connection. Without probes, such connections would use up the connection limit.
 */
const KEEPALIVE_DELAY_MS = 300_000;

/** Returns the cause of each common failure to listen on `host`, and what to do about it. */
const reasonsFor = (host: string): Readonly<Record<string, string>> => ({
  EADDRINUSE:
    "the port is already in use (EADDRINUSE)\nStop the program that uses the port, or choose another port.",
  EADDRNOTAVAIL: `this machine does not have that IP address (EADDRNOTAVAIL)\nUse one of this machine's addresses, or ${formatUrlHost(WILDCARD_HOST[familyOf(host)])} for all of them.`,
  EAFNOSUPPORT: `${familyOf(host)} is switched off on this machine, or for this process (EAFNOSUPPORT)\nSwitch it on, or use an address of the other IP version.`,
  EACCES:
    "permission denied (EACCES)\nPorts below 1024 usually require root. Choose a higher port.",
});

/** The failure to listen on a port. Its message is for the user, and ends with the remedy. */
export class ListenError extends Error {
  override readonly name = "ListenError";
  /** The operating system's code, such as `EADDRINUSE` or `EACCES`. */
  readonly code: string;

  /** @param title - The name of the server in the message, such as "the HTTP gateway". */
  constructor(title: string, address: Address, code: string) {
    super(
      `cannot start ${title} on ${formatAddress(address)}: ${reasonsFor(address.host)[code] ?? code}`,
    );
    this.code = code;
  }
}

/**
 * Listens on `address`, and calls `accept` for each connection. A port on :: also accepts IPv4,
 * and the socket of such a connection has plain IPv4 addresses.
 *
 * @throws {ListenError} If the operating system refuses the address.
 */
export function listenTcp(
  title: string,
  { host, port }: Address,
  accept: (socket: Socket) => void,
): Promise<Server> {
  // Load lazily, because every command imports this file for `ListenError`.
  const { createServer } = process.getBuiltinModule("node:net");
  return new Promise((resolve, reject) => {
    // Nagle's algorithm would delay a response until the previous one has been acknowledged.
    const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_DELAY_MS };
    const server = createServer(options, (socket) => {
      if (host === WILDCARD_HOST.IPv6)
        for (const name of ["remoteAddress", "localAddress"] as const)
          Object.defineProperty(socket, name, { value: socket[name] && unmapIpv4(socket[name]) });
      accept(socket);
    });
    server.on("error", (error: NodeJS.ErrnoException) =>
      reject(new ListenError(title, { host, port }, error.code ?? error.message)),
    );
    server.listen({ host, port, backlog: BACKLOG }, () => resolve(server));
  });
}

/**
 * Returns a TCP port that is free now. It is not reserved.
 *
 * @throws {ListenError} If the operating system refuses the host.
 */
export async function findFreePort(title: string, host: string): Promise<number> {
  const server = await listenTcp(title, { host, port: 0 }, (socket) => socket.destroy());
  const { port } = server.address() as AddressInfo;
  server.close();
  return port;
}

/**
 * Calls `open`, which starts a server on `address`, and returns its result. If that fails, replaces
 * the system's error with one that tells the user what to do.
 *
 * @param title - The name of the server in that error, such as "the HTTP gateway".
 * @throws {ListenError} If the operating system refuses the address.
 */
export function listen<Result>(title: string, address: Address, open: () => Result): Result {
  try {
    return open();
  } catch (error) {
    if (!(error instanceof Error && "code" in error)) throw error;
    throw new ListenError(title, address, String(error.code));
  }
}

/**
 * Runs {@link testOwnerLookup} on a temporary loopback port. Call it before a port that checks
 * users opens, because its clients can use up the descriptors that the test needs. If the test
 * cannot run, the ports keep checking their users.
 */
export function testSocketOwners(): void {
  if (!tellsSocketOwners()) return;
  const host = "127.0.0.1";
  const server = orNull(() => Bun.listen({ hostname: host, port: 0, socket: { data() {} } }));
  if (server === null) return;
  testOwnerLookup({ host, port: server.port });
  server.stop(true);
}
