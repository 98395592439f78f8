/** Information about the local machine: its names, its network interfaces and its CPU time. */

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { spawnSync } from "node:child_process";
import { homedir, hostname, networkInterfaces, userInfo } from "node:os";
import type { NetworkInterfaceInfo } from "node:os";
import {
  type Address,
  familyOf,
  type IpFamily,
  ipv4Number,
  isIp,
  isLoopback,
  type LocalNetwork,
} from "../hosts.ts";
import { messageOf, printable } from "../text.ts";
import type { MonotonicMs } from "../types.ts";
import { systemClock } from "./clock.ts";
import { orNull } from "./disk.ts";

/** The environment variable that disables UDP segmentation offload if it is "off". */
export const OFFLOAD_VARIABLE = "RAFT_UDP_OFFLOAD";

/** The size limit for an encrypted datagram to this machine, where no network MTU applies. */
export const LOOPBACK_DATAGRAM_BYTES = 60_000;
/**
 * The size limit for an encrypted datagram that can cross any LAN without IP fragmentation. With
 * the 48 bytes of the IPv6 and UDP headers, it is below the smallest MTU of IPv6, which is 1,280.
 */
export const NETWORK_DATAGRAM_BYTES = 1_200;
/** How long the local addresses are cached. An address may later move to another machine. */
const LOCAL_HOSTS_CACHE_MS = 5_000;
/** The directory in which Linux describes each network interface. */
const INTERFACES_DIRECTORY = "/sys/class/net";
/** The time within which a program of macOS must print an ID of the machine. */
const QUERY_TIMEOUT_MS = 5_000;

/** One address of a network interface. An interface often has several, especially in IPv6. */
export type InterfaceAddress = NetworkInterfaceInfo & {
  /** The text after "%" that names the interface in IPv6: "eth0", or its number on Windows. */
  readonly zone: string;
  /** True for a bridge that leads only to containers or virtual machines on this host. */
  readonly isHostOnly: boolean;
};

let macBootId: string | null = null;
let macHardwareId: string | null = null;
let cachedInterfaces: readonly InterfaceAddress[] = [];
let cachedHosts: {
  readonly hosts: Readonly<Record<IpFamily | "both", readonly string[]>>;
  readonly untilMs: MonotonicMs;
} | null = null;

/**
 * Returns the addresses of this machine, with the most useful for other machines first. External
 * interfaces come first, then loopback, then bridges to local containers (docker0). Within each of
 * these groups, IPv4 comes first. Link-local IPv6 addresses are left out.
 *
 * If the system call fails, the result is that of the last successful call.
 */
export function interfaceAddresses(
  family: IpFamily | "both",
  query = networkInterfaces,
): readonly InterfaceAddress[] {
  const rank = ({ internal, isHostOnly }: InterfaceAddress): number =>
    internal ? 1 : isHostOnly ? 2 : 0;
  try {
    cachedInterfaces = Object.entries(query())
      .flatMap(([name, entries = []]) =>
        entries
          .filter(({ address }) => isIp(address))
          .map((entry) => ({
            ...entry,
            zone:
              process.platform === "win32"
                ? `${entries.find(({ scopeid }) => scopeid)?.scopeid}`
                : name,
            isHostOnly: !entry.internal && isHostOnlyBridge(name),
          })),
      )
      .toSorted((a, b) => rank(a) - rank(b) || Number(isIpv6(a)) - Number(isIpv6(b)));
  } catch {
    // The system call needs a free file descriptor and a netlink socket, and may get neither.
  }
  return cachedInterfaces.filter((entry) => family === "both" || entry.family === family);
}

function isIpv6({ family }: InterfaceAddress): boolean {
  return family === "IPv6";
}

/**
 * Returns the addresses that can reach other machines. Their interfaces are up, have a link, and
 * are neither loopback nor a bridge to local containers. The list is empty if there is no network.
 */
export function connectedInterfaces(
  family: IpFamily | "both",
  query = networkInterfaces,
): readonly InterfaceAddress[] {
  return interfaceAddresses(family, query).filter((entry) => !entry.internal && !entry.isHostOnly);
}

/** Says what this process observes if {@link connectedInterfaces} is empty, as a full clause. */
export function describeMissingNetwork(
  family: IpFamily | "both",
  query = networkInterfaces,
): string {
  try {
    query();
  } catch (error) {
    return `this process cannot list the network interfaces (${messageOf(error)})`;
  }
  const [other] = connectedInterfaces("both", query);
  const orLinkLocal = family === "IPv6" ? ", or only a link-local IPv6 address" : "";
  return other === undefined
    ? `this machine has no network connection${orLinkLocal}`
    : `this machine has an ${other.family} address, but no ${family} address on its network`;
}

/**
 * Returns the IP addresses of this machine in the order of {@link interfaceAddresses}. The result
 * is cached, because it is needed for every datagram and Windows takes up to 100 ms to provide it.
 */
export function localHosts(
  family: IpFamily | "both",
  nowMs = systemClock.monotonicMs(),
  query = networkInterfaces,
): readonly string[] {
  if (cachedHosts === null || nowMs >= cachedHosts.untilMs) {
    const both = interfaceAddresses("both", query).map(({ address }) => address);
    const only = (wanted: IpFamily) => both.filter((host) => familyOf(host) === wanted);
    const hosts = { both, IPv4: only("IPv4"), IPv6: only("IPv6") };
    cachedHosts = { hosts, untilMs: nowMs + LOCAL_HOSTS_CACHE_MS };
  }
  return cachedHosts.hosts[family];
}

/** Returns the networks of all interfaces. The result is cached. */
export function localNetworks(): readonly LocalNetwork[] {
  localHosts("both");
  return cachedInterfaces;
}

/** Makes the next call of {@link localHosts} ask the operating system. */
export function forgetLocalHosts(): void {
  cachedHosts = null;
}

/**
 * Reports whether an IPv4 address is in the network of a bridge to local containers. While no
 * container runs, such a bridge has no link. {@link localHosts} then omits its address, although it
 * works.
 *
 * @param routes - Linux's routing table, whose addresses are little-endian hex numbers.
 */
export function isOnHostOnlyBridge(
  host: string,
  routes = orNull(() => readFileSync("/proc/net/route", "utf8")) ?? "",
  isBridge = isHostOnlyBridge,
): boolean {
  const direct = routes.matchAll(/^(\S+)\t([0-9A-F]{8})\t0{8}(?:\t\w+){4}\t([0-9A-F]{8})/gm);
  const toNumber = (hex: string): number => Buffer.from(hex, "hex").readInt32LE();
  return direct.some(
    ([, name, network, mask]) =>
      (ipv4Number(host) & toNumber(mask!)) === toNumber(network!) && isBridge(name!),
  );
}

/**
 * Reports whether an interface is known to be a bridge without a physical device, such as docker0.
 * Such a bridge reaches only containers and virtual machines on this host.
 */
function isHostOnlyBridge(name: string): boolean {
  try {
    return existsSync(`${INTERFACES_DIRECTORY}/${name}/bridge`) && !hasHardware(name);
  } catch {
    return false;
  }
}

/**
 * Returns the home directory of `user`, by default the current user, or "" if the lookup fails. A
 * shell does the lookup, because it also finds accounts that are not listed in /etc/passwd.
 */
export function homeDirectoryOf(user?: string): string {
  if (user === undefined) return homedir();
  if (!/^[\w.@-]+$/.test(user)) return "";
  return spawnSync("sh", ["-c", `echo ~${user}`], { encoding: "utf8" }).stdout?.trim() ?? "";
}

/** Reports whether an interface, or any interface below it, is a physical device. */
function hasHardware(name: string): boolean {
  const files = readdirSync(`${INTERFACES_DIRECTORY}/${name}`);
  const lowerLinks = files.filter((file) => file.startsWith("lower_"));
  return (
    files.includes("device") || lowerLinks.some((file) => hasHardware(file.slice("lower_".length)))
  );
}

/**
 * Returns a name such as "ana@lab-07", or only the host name if the user is unknown. The user name
 * comes from the environment, or else from the system. Control characters are escaped, because
 * other machines print the name.
 */
export function userAtHost(): string {
  let user = process.env["USER"] ?? process.env["LOGNAME"] ?? "";
  try {
    if (user === "") user = userInfo().username;
  } catch {
    // The user ID has no passwd entry, so the user stays unknown.
  }
  return printable(user === "" || user === "unknown" ? hostname() : `${user}@${hostname()}`);
}

/**
 * Creates a function that returns the size limit in bytes for encrypted datagrams to an address. By
 * default, addresses of this machine get a much larger limit than remote addresses.
 *
 * @param configuredBytes - A limit for all addresses, or null to use the defaults.
 */
export function datagramSizeLimits(
  configuredBytes: number | null = null,
  hosts: () => readonly string[] = () => localHosts("both"),
): (address: Address) => number {
  if (configuredBytes !== null) return () => configuredBytes;
  return ({ host }) =>
    isLoopback(host) || hosts().includes(host) ? LOOPBACK_DATAGRAM_BYTES : NETWORK_DATAGRAM_BYTES;
}

/** Returns the user and system CPU time that this process has used, in milliseconds. */
export function cpuTimeMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/**
 * Returns the ID that Linux or macOS assigns to the current boot of this machine, or null on other
 * systems. The ID distinguishes cloned machines that have the same host name.
 */
export function machineBootId(): string | null {
  if (process.platform === "darwin")
    return (macBootId ??= queryUuid("/usr/sbin/sysctl", ["-n", "kern.bootsessionuuid"], ""));
  return orNull(() => readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim());
}

/**
 * Returns a name of this machine that lasts across restarts. It is the host name, except on a Mac,
 * which takes its host name from the network. There it is the UUID of the hardware.
 */
export function stableMachineName(): string {
  if (process.platform !== "darwin") return hostname();
  const args = ["-rd1", "-c", "IOPlatformExpertDevice"];
  macHardwareId ??= queryUuid("/usr/sbin/ioreg", args, '"IOPlatformUUID" = "');
  return macHardwareId ?? hostname();
}

/** Runs a program, and returns the UUID that follows `label` in its output, or else null. */
function queryUuid(program: string, args: readonly string[], label: string): string | null {
  const options = { encoding: "utf8", timeout: QUERY_TIMEOUT_MS } as const;
  const output = orNull(() => spawnSync(program, args, options).stdout) ?? "";
  return new RegExp(`${label}([0-9A-F-]{36})`).exec(output)?.[1] ?? null;
}
