/** What this machine is called and where it can be reached. */

import { existsSync, readdirSync } from "node:fs";
import { spawnSync } from "node:child_process";
import { homedir, hostname, networkInterfaces, userInfo } from "node:os";
import type { NetworkInterfaceInfo } from "node:os";
import { type Address, isLoopback } from "../base/hosts.ts";
import { printable } from "../base/text.ts";
import type { MonotonicMs } from "../base/types.ts";
import { systemClock } from "./clock.ts";

/** Sealed bytes of a datagram to this very machine, where there is no path to fit. */
export const LOOPBACK_DATAGRAM_BYTES = 60_000;
/** Sealed bytes that pass every path of a LAN without fragments. */
export const NETWORK_DATAGRAM_BYTES = 1_200;
/** An address that was this machine's may be another one's after so long. */
const LOCAL_HOSTS_CACHE_MS = 5_000;
/** What Linux says of each interface. */
const INTERFACES_DIRECTORY = "/sys/class/net";

interface Ipv4Interface {
  readonly entry: NetworkInterfaceInfo;
  /** True for a bridge that leads only to containers or virtual machines on this host. */
  readonly isHostOnly: boolean;
}

let cachedInterfaces: readonly Ipv4Interface[] = [];
let cachedHosts: { readonly hosts: readonly string[]; readonly untilMs: MonotonicMs } | null = null;

/** IPv4 interfaces of this machine, the most useful for others first. Bridges that lead only to
 *  what runs here (docker0) stand behind loopback. Where the system refuses to tell, those that it
 *  told last: it needs a free descriptor for that, and a program around a node may have none
 *  left. */
export function ipv4Interfaces(query = networkInterfaces): readonly NetworkInterfaceInfo[] {
  const rank = ({ entry, isHostOnly: isInner }: Ipv4Interface): number =>
    entry.internal ? 1 : isInner ? 2 : 0;
  return listInterfaces(query)
    .toSorted((a, b) => rank(a) - rank(b))
    .map(({ entry }) => entry);
}

/** Returns the IPv4 interfaces that can reach other machines: those that are up, have a link, and
 *  are neither loopback nor a bridge to local containers. Empty if this machine has no network. */
export function connectedInterfaces(query = networkInterfaces): readonly NetworkInterfaceInfo[] {
  return listInterfaces(query)
    .filter(({ entry, isHostOnly: isInner }) => !entry.internal && !isInner)
    .map(({ entry }) => entry);
}

/** Lists the IPv4 interfaces. If the system call fails, returns the last successful result. */
function listInterfaces(query: typeof networkInterfaces): readonly Ipv4Interface[] {
  try {
    cachedInterfaces = Object.entries(query()).flatMap(([name, entries = []]) =>
      entries
        .filter(({ family }) => family === "IPv4")
        .map((entry) => ({ entry, isHostOnly: !entry.internal && isHostOnlyBridge(name) })),
    );
  } catch {
    // The call needs a free file descriptor and a netlink socket, and may get neither.
  }
  return cachedInterfaces;
}

/** The addresses of `ipv4Interfaces`; only loopback when asked for, or when there is nothing else.
 *  Each hello and each datagram's size asks for them, and Windows takes up to 100 ms to tell. */
export function localHosts(
  loopbackOnly: boolean,
  nowMs = systemClock.monotonicMs(),
  query = networkInterfaces,
): readonly string[] {
  if (loopbackOnly) return ["127.0.0.1"];
  if (cachedHosts === null || nowMs >= cachedHosts.untilMs) {
    const hosts = ipv4Interfaces(query).map(({ address }) => address);
    cachedHosts = { hosts, untilMs: nowMs + LOCAL_HOSTS_CACHE_MS };
  }
  return cachedHosts.hosts;
}

/** True for a bridge that leads nowhere but to what runs on this machine (docker0, virbr0): neither
 *  wire nor radio is behind it. False when nobody can tell. */
function isHostOnlyBridge(name: string): boolean {
  try {
    return existsSync(`${INTERFACES_DIRECTORY}/${name}/bridge`) && !hasHardware(name);
  } catch {
    return false;
  }
}

/** The home directory of this account, or of the one that is named; "" when there is none. A shell
 *  knows every account, wherever the system keeps them. */
export function homeDirectoryOf(user?: string): string {
  if (user === undefined) return homedir();
  if (!/^[\w.@-]+$/.test(user)) return "";
  return spawnSync("sh", ["-c", `echo ~${user}`], { encoding: "utf8" }).stdout?.trim() ?? "";
}

function hasHardware(name: string): boolean {
  const files = readdirSync(`${INTERFACES_DIRECTORY}/${name}`);
  const lowerLinks = files.filter((file) => file.startsWith("lower_"));
  return (
    files.includes("device") || lowerLinks.some((file) => hasHardware(file.slice("lower_".length)))
  );
}

/** "ana@lab-07", or "lab-07" where the user has no name; harmless for the terminals of others. */
export function userAtHost(): string {
  let user = process.env["USER"] ?? process.env["LOGNAME"] ?? "";
  try {
    user = userInfo().username === "unknown" && user !== "" ? user : userInfo().username;
  } catch {
    // A uid without a passwd entry: what the environment says stands.
  }
  return printable(user === "" || user === "unknown" ? hostname() : `${user}@${hostname()}`);
}

/** How large a sealed datagram to an address may be: `configuredBytes` to every address, else what
 *  passes everywhere on a network, and far more to addresses of this machine. */
export function datagramSizeLimits(
  configuredBytes: number | null = null,
  hosts: () => readonly string[] = () => localHosts(false),
): (address: Address) => number {
  if (configuredBytes !== null) return () => configuredBytes;
  return ({ host }) =>
    isLoopback(host) || hosts().includes(host) ? LOOPBACK_DATAGRAM_BYTES : NETWORK_DATAGRAM_BYTES;
}

/** Processor time that this process has used. */
export function cpuTimeMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}
