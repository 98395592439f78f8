/** Determines the URLs and host names by which clients reach a service. */

import { type Address, isLoopback } from "../../base/hosts.ts";
import { isOnHostOnlyBridge } from "../../base/os/host.ts";
import type { Finding } from "./service.ts";

/** The address with which a port listens on all addresses of its machine. */
export const ALL_ADDRESSES = "0.0.0.0";
/** Matches a name that a certificate can contain. A machine's own name may be any text. */
const HOST_NAME = /^[\w-]+(\.[\w-]+)*$/;

/** The address on which a service listens, and the URLs that the operator has chosen for it. */
export interface ServiceEndpoint extends Address {
  /** The URLs to give to clients instead of the address, such as `https://etcd:2379`. */
  readonly advertised: readonly string[];
}

/**
 * Returns the URLs to give to clients. There is at least one.
 *
 * @param machineHosts - The addresses of this machine, in the order of `localHosts`.
 */
export function endpointUrls(
  { host, port, advertised }: ServiceEndpoint,
  hasTls: boolean,
  machineHosts: readonly string[],
): readonly string[] {
  // A URL with the other scheme would be useless to clients. The node may have been given an
  // `http:` URL before the cluster had a key, when the port was still plain.
  const scheme = hasTls ? "https" : "http";
  if (advertised.length > 0) return advertised.map((url) => url.replace(/^https?/, scheme));
  const hosts = host === ALL_ADDRESSES ? mostReachableHosts(machineHosts) : [host];
  return hosts.map((name) => `${scheme}://${name}:${port}`);
}

/** Returns the names and addresses for a server's certificate, including those for SSH tunnels. */
export function certificateHosts(
  { host, advertised }: ServiceEndpoint,
  hostname: string,
  machineHosts: readonly string[],
): readonly string[] {
  const fullName = hostname.toLowerCase();
  const shortName = fullName.split(".")[0]!;
  const hosts = [
    ...advertised.map(hostOfUrl),
    ...(host === ALL_ADDRESSES ? machineHosts : [host]),
    ...[fullName, shortName, `${shortName}.local`].filter((name) => HOST_NAME.test(name)),
  ];
  return [...new Set([...hosts, "localhost", "127.0.0.1"])];
}

/** Returns the host name or the IP address in a URL, without the brackets of an IPv6 address. */
export function hostOfUrl(url: string): string {
  return new URL(url).hostname.replace(/^\[|\]$/g, "");
}

/** Returns a failure if a port listens on one address, which this machine no longer has. */
export function findLostAddress(host: string, machineHosts: readonly string[]): readonly Finding[] {
  if (host === ALL_ADDRESSES || isLoopback(host) || machineHosts.includes(host)) return [];
  if (isOnHostOnlyBridge(host)) return [];
  const text = `its port accepts no connections, because its machine no longer has the address ${host}\nRestore the address or its network link, or restart the node with the address 0.0.0.0 for this port.`;
  return [{ isFailure: true, text }];
}

/** Returns the addresses for other machines, or else those for containers, or else loopback. */
function mostReachableHosts(machineHosts: readonly string[]): readonly string[] {
  const firstLoopback = machineHosts.findIndex(isLoopback);
  if (firstLoopback > 0) return machineHosts.slice(0, firstLoopback);
  const others = machineHosts.filter((host) => !isLoopback(host));
  return others.length > 0 ? others : ["127.0.0.1"];
}
