/** Converts the values of `--peers` into addresses to query. */

import { type Address, defaultPort, familyOf } from "../../base/hosts.ts";
import { parsePeer, PEER_SYNTAX, type PeerSpec } from "../../base/peer-spec.ts";

/** The node IDs whose default ports are tried if a `--peers` value has no port. */
const BARE_HOST_IDS = [1, 2, 3, 4, 5, 6, 7, 8, 9] as const;
/**
 * The maximum number of `--peers` values, and of the addresses of one name. The option is meant for
 * a few hosts, not for scanning a network.
 */
export const MAX_PEERS = 64;

/**
 * Parses the values of `--peers`. Returns the valid peers, and a message for each value that is
 * invalid or may lack brackets.
 */
export function parsePeers(texts: readonly string[]): {
  readonly peers: readonly PeerSpec[];
  readonly problems: readonly string[];
} {
  const peers = texts.flatMap((text) => parsePeer(text) ?? []);
  const invalid = texts.filter((text) => parsePeer(text) === null);
  const problems = invalid.map((text) => `invalid peer "${text}": expected ${PEER_SYNTAX}`);
  // Problems are shown only if nodes are missing, so a real address of this form does no harm.
  for (const text of texts) {
    const [, host, port] = /^(?:\d+=)?([\da-f:]+):(\d{4})$/i.exec(text) ?? [];
    if (host !== undefined && familyOf(host) === "IPv6" && parsePeer(`[${host}]`) !== null)
      problems.push(
        `the peer "${text}" was read as an IPv6 address without a port\nIf ${port} is the port, write [${host}]:${port}.`,
      );
  }
  if (peers.length > MAX_PEERS)
    problems.push(`${peers.length} peers are specified, but only the first ${MAX_PEERS} are used`);
  return { peers: peers.slice(0, MAX_PEERS), problems };
}

/**
 * Returns the addresses to try for a peer, given the IP address `host` that its name resolved to.
 */
export function expandPeer(peer: PeerSpec, host: string): readonly Address[] {
  const ports = peer.port === null ? BARE_HOST_IDS.map((id) => defaultPort(id)) : [peer.port];
  return ports.map((port) => ({ host, port }));
}
