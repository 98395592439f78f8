/**
 * Serves mutual TLS for a server that cannot be given a socket, such as `Bun.serve`. That server
 * listens on a loopback port, and the relay copies the decrypted bytes to it.
 */

import { connect, type Socket } from "node:net";
import type { Address } from "../../base/hosts.ts";
import { connectionBudget } from "../descriptors.ts";
import { listenTcp } from "../listen.ts";
import { describeShortage, Pool, poolUserOf } from "../pool.ts";
import type { CertifiedClient } from "./clients.ts";
import type { TlsTerminator } from "./terminator.ts";

/** The number of connections that all limited certificates together may have. */
const MAX_LIMITED_CONNECTIONS = 4_096;
/** The descriptors of a relayed connection: the client's, and both ends of the inner one. */
const DESCRIPTORS_PER_CONNECTION = 3;

/** An open TLS port, as returned by {@link openRelay}. */
export interface Relay {
  /**
   * Returns the client behind a connection to the server, or null if the connection does not come
   * from this relay. The server must reject those, because every user of this machine can reach its
   * loopback port.
   */
  clientOf(peer: Address): CertifiedClient | null;
  /** Stops listening. An open connection ends when the server closes it. */
  close(): void;
}

/**
 * Listens on `address`, and connects each authenticated client to `target`.
 *
 * @param title - The name of the server in an error message.
 * @param makeRoom - Reports whether the process has descriptors for another connection.
 * @throws {ListenError} If the operating system refuses the address.
 */
export async function openRelay(
  title: string,
  address: Address,
  tls: TlsTerminator,
  target: Address,
  makeRoom: () => boolean,
): Promise<Relay> {
  const byLocalPort = new Map<number, { upstream: Socket; certified: CertifiedClient | null }>();
  const budget = Math.floor(connectionBudget() / DESCRIPTORS_PER_CONNECTION);
  // Only the descriptors limit the other clients.
  const limited = new Pool(Math.min(MAX_LIMITED_CONNECTIONS, budget), "limited connections");
  const relay = (client: Socket, certified: CertifiedClient | null): void => {
    if (certified?.limits) {
      const user = poolUserOf(certified, "", (shortage) =>
        certified.report("refused", "connection", () => describeShortage(shortage)),
      );
      if (client.destroyed || !limited.hasRoom(user, 1)) return void client.destroy();
      limited.add(user, 1);
      client.once("close", () => limited.remove(user, 1));
    }
    if (!makeRoom()) return void client.destroy();
    const upstream = connect({ ...target, noDelay: true }, () => {
      const port = upstream.localPort!;
      byLocalPort.set(port, { upstream, certified });
      upstream.on(
        "close",
        () => byLocalPort.get(port)?.upstream === upstream && byLocalPort.delete(port),
      );
      client.pipe(upstream).pipe(client);
    });
    upstream.on("error", () => undefined).on("close", () => client.destroySoon());
    client.on("close", () => upstream.destroy());
  };
  const server = await listenTcp(title, address, (socket) =>
    makeRoom() ? tls.accept(socket, relay) : socket.destroy(),
  );
  return {
    clientOf({ host, port }) {
      const relayed = byLocalPort.get(port);
      return relayed?.upstream.localAddress === host ? relayed.certified : null;
    },
    close: () => void server.close(),
  };
}
