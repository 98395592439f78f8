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
const OWN_HOSTS_MS = 5_000;
/** What Linux says of each interface. */
const INTERFACES = "/sys/class/net";

interface Ipv4Interface {
  readonly entry: NetworkInterfaceInfo;
  /** True for a bridge that leads only to containers or virtual machines on this host. */
  readonly isInner: boolean;
}

let knownInterfaces: readonly Ipv4Interface[] = [];
let knownHosts: { readonly hosts: readonly string[]; readonly untilMs: MonotonicMs } | null = null;

/** IPv4 interfaces of this machine, the most useful for others first. Bridges that lead only to
 *  what runs here (docker0) stand behind loopback. Where the system refuses to tell, those that it
 *  told last: it needs a free descriptor for that, and a program around a node may have none
 *  left. */
export function ipv4Interfaces(ask = networkInterfaces): readonly NetworkInterfaceInfo[] {
  const rank = ({ entry, isInner }: Ipv4Interface): number =>
    entry.internal ? 1 : isInner ? 2 : 0;
  return listInterfaces(ask)
    .toSorted((a, b) => rank(a) - rank(b))
    .map(({ entry }) => entry);
}

/** Returns the IPv4 interfaces that can reach other machines: those that are up, have a link, and
 *  are neither loopback nor a bridge to local containers. Empty if this machine has no network. */
export function connectedInterfaces(ask = networkInterfaces): readonly NetworkInterfaceInfo[] {
  return listInterfaces(ask)
    .filter(({ entry, isInner }) => !entry.internal && !isInner)
    .map(({ entry }) => entry);
}

/** Lists the IPv4 interfaces. If the system call fails, returns the last successful result. */
function listInterfaces(ask: typeof networkInterfaces): readonly Ipv4Interface[] {
  try {
    knownInterfaces = Object.entries(ask()).flatMap(([name, entries = []]) =>
      entries
        .filter(({ family }) => family === "IPv4")
        .map((entry) => ({ entry, isInner: !entry.internal && isInnerBridge(name) })),
    );
  } catch {
    // The call needs a free file descriptor and a netlink socket, and may get neither.
  }
  return knownInterfaces;
}

/** The addresses of `ipv4Interfaces`; only loopback when asked for, or when there is nothing else.
 *  Each hello and each datagram's size asks for them, and Windows takes up to 100 ms to tell. */
export function localHosts(
  loopbackOnly: boolean,
  nowMs = systemClock.monotonicMs(),
  ask = networkInterfaces,
): readonly string[] {
  if (loopbackOnly) return ["127.0.0.1"];
  if (knownHosts === null || nowMs >= knownHosts.untilMs) {
    const hosts = ipv4Interfaces(ask).map(({ address }) => address);
    knownHosts = { hosts, untilMs: nowMs + OWN_HOSTS_MS };
  }
  return knownHosts.hosts;
}

/** True for a bridge that leads nowhere but to what runs on this machine (docker0, virbr0): neither
 *  wire nor radio is behind it. False when nobody can tell. */
function isInnerBridge(name: string): boolean {
  try {
    return existsSync(`${INTERFACES}/${name}/bridge`) && !hasHardware(name);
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
  const files = readdirSync(`${INTERFACES}/${name}`);
  const below = files.filter((file) => file.startsWith("lower_"));
  return files.includes("device") || below.some((file) => hasHardware(file.slice("lower_".length)));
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

/** How large a sealed datagram to an address may be: `typedBytes` to every address, else what
 *  passes everywhere on a network, and far more to addresses of this machine. */
export function datagramSizeLimits(
  typedBytes: number | null = null,
  hosts: () => readonly string[] = () => localHosts(false),
): (address: Address) => number {
  if (typedBytes !== null) return () => typedBytes;
  return ({ host }) =>
    isLoopback(host) || hosts().includes(host) ? LOOPBACK_DATAGRAM_BYTES : NETWORK_DATAGRAM_BYTES;
}

/** Processor time that this process has used. */
export function cpuTimeMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}
