/** Split from a larger file. */

import { type Address, parsePeer, PEER_SYNTAX, type PeerSpec, defaultPort } from "../base/hosts.ts";

/** A bare HOST is asked on the data ports of the ids 1 to 9. */
const BARE_HOST_IDS = [1, 2, 3, 4, 5, 6, 7, 8, 9] as const;
/** Typed peers beyond this are an error: it is a command line, not a list of a network. */
export const MAX_PEERS = 64;

/** All that are right, and a sentence for each that is not. */
export function parsePeers(texts: readonly string[]): {
  readonly peers: readonly PeerSpec[];
  readonly problems: readonly string[];
} {
  const peers = texts.flatMap((text) => parsePeer(text) ?? []);
  const invalid = texts.filter((text) => parsePeer(text) === null);
  const problems = invalid.map(
    (text) => `invalid --peers value "${text}": expected ${PEER_SYNTAX}`,
  );
  if (peers.length > MAX_PEERS)
    problems.push(`--peers lists ${peers.length} hosts, but only the first ${MAX_PEERS} are used`);
  return { peers: peers.slice(0, MAX_PEERS), problems };
}

/** The data ports of a peer on a host that is known by its address. */
export function expandPeer(peer: PeerSpec, host: string): readonly Address[] {
  const ports = peer.port === null ? BARE_HOST_IDS.map((id) => defaultPort(id)) : [peer.port];
  return ports.map((port) => ({ host, port }));
}
