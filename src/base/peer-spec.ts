/** Purpose. */

import { defaultPort, isIpv4 } from "./hosts.ts";
import { MAX_NODE_ID } from "./limits.ts";
import type { NodeId } from "./types.ts";

// ---------------------------------------------------------------------------------------------
// Peers as a person types them.

/** A `--peers` element: HOST, HOST:PORT or ID=HOST:PORT. */
export interface PeerSpec {
  readonly id: NodeId | null;
  readonly host: string;
  /** null: 7401 to 7409. */
  readonly port: number | null;
}

/** What one may be. */
export const PEER_SYNTAX =
  "HOST, HOST:PORT or ID=HOST:PORT (where HOST is an IPv4 address or a host name)";
const PEER_PATTERN = /^(?:(\d+)=)?([a-z0-9_](?:[a-z0-9_.-]{0,251}[a-z0-9_.])?)(?::(\d+))?$/i;

/** Reads one; ID=HOST stands for the id's own port. null: it is none. */
export function parsePeer(text: string): PeerSpec | null {
  const [, idText, host = "", portText] = PEER_PATTERN.exec(text.trim()) ?? [];
  const id = idText === undefined ? null : Number(idText);
  const port = portText === undefined ? null : Number(portText);
  const isHost = /^[\d.]*$/.test(host) ? isIpv4(host) : true;
  if (!isHost || !isNullOrInRange(id, MAX_NODE_ID) || !isNullOrInRange(port, 65_535)) return null;
  return { id, host, port: port ?? (id === null ? null : defaultPort(id)) };
}

function isNullOrInRange(value: number | null, max: number): boolean {
  return value === null || (value >= 1 && value <= max);
}
