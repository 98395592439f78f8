/**
 * Finds the account behind a request. `Bun.serve` does not tell which requests share a connection,
 * and another user may reuse a client's port at once, so each request needs its own lookup.
 */

import { type Address, isWildcard, unmapIpv4 } from "../base/hosts.ts";
import type { Clock } from "../base/os/clock.ts";
import {
  type AcceptedHosts,
  findSocketOwner,
  listAcceptedHosts,
  type SocketOwner,
  tellsSocketOwners,
} from "../base/os/posix/socket-owner.ts";

/** Looks up the clients of one server. */
export class ClientOwners {
  readonly #server: Pick<Bun.Server<undefined>, "requestIP">;
  readonly #address: Address;
  readonly #clock: Pick<Clock, "defer">;
  /** The next list of connections, which all requests of one event loop iteration share. */
  #nextList: Promise<AcceptedHosts> | null = null;

  /** @param address - The address on which `server` listens. */
  constructor(
    server: Pick<Bun.Server<undefined>, "requestIP">,
    address: Address,
    clock: Pick<Clock, "defer">,
  ) {
    this.#server = server;
    this.#address = address;
    this.#clock = clock;
  }

  /**
   * Resolves with the owner of each connection that may have carried a request. There is at least
   * one, and the request is allowed only if all of them are.
   */
  async find(request: Request): Promise<readonly SocketOwner[]> {
    if (!tellsSocketOwners()) return ["unknown"];
    const { host, port } = this.#address;
    const hostsOf = isWildcard(host) ? await this.#list() : () => [host];
    // Ask only now, because the result is null if the list lacks the request's closed connection.
    const client = this.#server.requestIP(request);
    if (client === null) return ["none"];
    const peer = { host: unmapIpv4(client.address), port: client.port };
    const owners = hostsOf(peer).map((own) => findSocketOwner("tcp", peer, { host: own, port }));
    return owners.length > 0 ? owners : ["none"];
  }

  #list(): Promise<AcceptedHosts> {
    return (this.#nextList ??= new Promise((resolve) =>
      this.#clock.defer(() => {
        this.#nextList = null;
        resolve(listAcceptedHosts(this.#address));
      }),
    ));
  }
}
