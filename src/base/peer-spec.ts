/** Parses the peer addresses that the user specifies with `--peers`. */

import { defaultPort, familyOf, isLinkLocal, parseIp } from "./hosts.ts";
import { MAX_MEMBERS, MAX_NODE_ID } from "./limits.ts";
import { type Parsed, parseFailure } from "./parse.ts";
import { quoted } from "./text.ts";
import type { NodeId } from "./types.ts";

/** One element of `--peers`, written as HOST, HOST:PORT or ID=HOST:PORT. */
export interface PeerSpec {
  /** The peer's node ID, or null if the user did not specify it. */
  readonly id: NodeId | null;
  /** An IP address as {@link parseIp} spells it, or a host name. */
  readonly host: string;
  /** The peer's port. If it is null, discovery tries the ports 7401 to 7409. */
  readonly port: number | null;
}

/** The number of voters in a new cluster if the options imply no other. */
export const DEFAULT_VOTER_COUNT = 3;

/** A description of the accepted forms of a peer, for error messages. */
export const PEER_SYNTAX =
  "HOST, HOST:PORT or ID=HOST:PORT (where HOST is a host name, an IPv4 address or an IPv6 address in brackets)";
const HOST_NAME = /^[a-z0-9_](?:[a-z0-9_.-]{0,251}[a-z0-9_.])?$/i;

/** The reason to refuse an IPv6 address that is link-local or has a zone, and the remedy. */
export const NO_ZONES =
  "raft uses no link-local IPv6 addresses and no zones\nUse a global or unique local address, such as one that starts with 2 or fd, without a zone.";

/** Reports whether the text is meant as an IPv6 address that is link-local or has a zone. */
export function needsZone(text: string): boolean {
  return isLinkLocal(text.replace(/^\d+=/, "")) || /:.*%/.test(text);
}

/**
 * Parses one element of `--peers`, and returns null if it is invalid. The form ID=HOST implies the
 * default port of that node ID. An IPv6 address needs brackets only if a port follows.
 */
export function parsePeer(text: string): PeerSpec | null {
  const [, idText, rest = ""] = /^(?:(\d+)=)?(.*)$/.exec(text.trim()) ?? [];
  const [, hostText = rest, portText] = /^([^:]*|\[.*\]):(\d+)$/.exec(rest) ?? [];
  const id = idText === undefined ? null : Number(idText);
  const port = portText === undefined ? null : Number(portText);
  const isName = HOST_NAME.test(hostText) && !/^[\d.]*$/.test(hostText);
  const host = isName ? hostText : parseIp(hostText);
  if (host === null || !isNullOrInRange(id, MAX_NODE_ID) || !isNullOrInRange(port, 65_535))
    return null;
  return { id, host, port: port ?? (id === null ? null : defaultPort(id)) };
}

/** Reports whether one of the elements of `--peers` is an IPv6 address. */
export function namesIpv6Address(peers: readonly string[]): boolean {
  return peers.some((peer) => familyOf(parsePeer(peer)?.host ?? "") === "IPv6");
}

function isNullOrInRange(value: number | null, max: number): boolean {
  return value === null || (value >= 1 && value <= max);
}

/** Parses a comma-separated list of peers, each written as HOST, HOST:PORT or ID=HOST:PORT. */
export function parsePeers(text: string): Parsed<readonly string[]> {
  const peers = text
    .split(",")
    .map((peer) => peer.trim())
    .filter((peer) => peer !== "");
  const invalidPeer = peers.find((peer) => parsePeer(peer) === null);
  if (invalidPeer === undefined) return { ok: true, value: peers };
  if (/\s/.test(invalidPeer)) return parseFailure("separate the peers with commas, not spaces");
  return parseFailure(
    needsZone(invalidPeer) ? NO_ZONES : `${quoted(invalidPeer)} is not ${PEER_SYNTAX}`,
  );
}

/**
 * Returns the sorted initial voters of node `id` for a user who has not specified them.
 *
 * If every peer has an ID, the voters are the peers and the node itself. Otherwise they are nodes 1
 * to 3. The same applies to a list of fewer than three nodes, which usually names only a first
 * contact, and would let a part of the cluster bootstrap by itself. Fails for more than 16 nodes.
 */
export function defaultVoters(id: NodeId, peers: readonly string[]): Parsed<readonly NodeId[]> {
  const peerIds = peers.flatMap((peer) => parsePeer(peer)?.id ?? []);
  const ids = [...new Set([id, ...peerIds])].toSorted((a, b) => a - b);
  if (peerIds.length < peers.length || ids.length < DEFAULT_VOTER_COUNT)
    return { ok: true, value: Array.from({ length: DEFAULT_VOTER_COUNT }, (_, at) => at + 1) };
  return ids.length <= MAX_MEMBERS
    ? { ok: true, value: ids }
    : parseFailure(`implies ${ids.length} voters, but a cluster can have at most ${MAX_MEMBERS}`);
}
