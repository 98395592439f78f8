/**
 * Finds out whether a node on another machine uses a data directory. The lock cannot tell if the
 * file system keeps locks local to each machine, as NFS does with the option `nolock`.
 */

import { type Address, familyOf, isLoopback, parseAddress, WILDCARD_HOST } from "../base/hosts.ts";
import { decodeDiscovery, encodeQuery } from "../network/discovery/beacon.ts";
import { sleep, systemClock } from "../base/os/clock.ts";
import { randomId, systemEntropy } from "../base/os/entropy.ts";
import { localHosts, machineBootId } from "../base/os/host.ts";
import { type LockHolder, readStoredHolder } from "../storage/directory/lock-holder.ts";
import { openUdpSocket } from "../network/transport/udp-socket.ts";

/** The interval between the queries to the holder, which are repeated in case one is lost. */
const QUERY_INTERVAL_MS = 100;
/** The number of unanswered queries after which the holder counts as stopped. They take 2 s. */
const MAX_QUERIES = 20;

/**
 * Queries the node that the holder file of a data directory names, if it is on another machine.
 * Changes no file. Call it before locking the directory, because that replaces the holder file.
 *
 * @returns The holder if it has replied, or a process that has taken the directory in the meantime.
 *   Otherwise null.
 */
export async function findRemoteHolder(directory: string): Promise<LockHolder | null> {
  const holder = readRemoteHolder(directory);
  const address = parseAddress(holder?.address ?? "");
  if (holder?.node === undefined || address === null) return null;
  const addresses = [address.host, ...holder.node.otherHosts]
    .filter((host) => !isLoopback(host) && !localHosts("both").includes(host))
    .map((host) => ({ host, port: address.port }));
  if (addresses.length === 0) return null;
  if (await isReplying(holder.node.bootId, addresses)) return holder;
  // A third machine may have waited for the same silent holder, and finished first.
  const latest = readRemoteHolder(directory);
  return latest?.sinceMs === holder.sinceMs ? null : latest;
}

/** Returns the holder, unless it is on this machine, between whose processes the lock works. */
function readRemoteHolder(directory: string): LockHolder | null {
  const holder = readStoredHolder(directory);
  if (holder === null) return null;
  const isLocal = holder.machineBootId !== null && holder.machineBootId === machineBootId();
  return isLocal ? null : { ...holder, pid: null };
}

/**
 * Reports whether the node process with `bootId` replies to a discovery query at one of the
 * addresses. A node replies to such a query whatever the sender's cluster and key.
 */
async function isReplying(bootId: string, addresses: readonly Address[]): Promise<boolean> {
  const replied = new AbortController();
  const onDatagram = (datagram: Uint8Array): void => {
    const reply = decodeDiscovery(datagram);
    if (typeof reply !== "string" && reply.type === "beacon" && reply.beacon.bootId === bootId)
      replied.abort();
  };
  const opened = await openUdpSocket({
    host: WILDCARD_HOST[familyOf(addresses[0]!.host)],
    port: 0,
    onDatagram,
  });
  if (!opened.ok) return false;
  const senderId = randomId(systemEntropy);
  const query = encodeQuery({ senderId, interface: "0.0.0.0", method: "unicast", beacon: null });
  for (let sent = 0; sent < MAX_QUERIES && !replied.signal.aborted; sent++) {
    for (const address of addresses) opened.socket.send(query, address);
    await sleep(systemClock, QUERY_INTERVAL_MS, replied.signal);
  }
  await opened.socket.close();
  return replied.signal.aborted;
}
