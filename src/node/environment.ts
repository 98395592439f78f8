/**
 * Defines what a node needs from the outside world (time, randomness, disk and network). system.ts
 * implements it for this machine. The simulator runs the same node code in its own environment.
 */

import type { LocalUser } from "../base/access.ts";
import type { Address, IpFamily, LocalNetwork } from "../base/hosts.ts";
import type { Random } from "../base/random.ts";
import type { DiscoveryEnvironment } from "../network/discovery/discovery.ts";
import type { Clock } from "../base/os/clock.ts";
import type { OpenUdpResult, UdpSocketOptions } from "../network/transport/udp-socket.ts";
import type { StorageEnvironment } from "./data-directory.ts";

/** The clock, network and file system on which a node runs. */
export interface NodeEnvironment {
  readonly clock: Clock;
  /**
   * The sockets for discovery. Its `entropy` is also the source of randomness for the whole node.
   */
  readonly discovery: DiscoveryEnvironment;
  /**
   * The source of the random election timeouts, if they should not come from `discovery.entropy`.
   * The simulator's scenarios use it to decide which node times out first.
   */
  readonly electionRandom?: Random | undefined;
  /** The user and host name of this process, such as "ana@lab-07". */
  readonly userHost: string;
  /** Returns the addresses of this machine in one family, the most useful one first. */
  readonly localHosts: (family: IpFamily) => readonly string[];
  /** Returns the networks of this machine's interfaces, if it can have containers. */
  readonly localNetworks?: () => readonly LocalNetwork[];
  /** Empties the cache of `localHosts`, if it has one. */
  readonly forgetLocalHosts?: () => void;
  /** Says why `localHosts` has no address that other machines can reach, if that is known. */
  readonly describeMissingNetwork?: (family: IpFamily) => string;
  /**
   * Returns a function that gives the maximum datagram size for an address, given the `mtuBytes`
   * option.
   */
  readonly datagramSizeLimits: (mtuBytes: number | null) => (address: Address) => number;
  /** Returns the account of the UDP socket at `peer` on this machine, if the system can tell. */
  readonly findLocalUser?: (peer: Address, own: Address) => LocalUser;
  /** Returns the CPU time that this process has used so far. */
  readonly cpuTimeMs: () => number;
  readonly openUdpSocket: (options: UdpSocketOptions) => Promise<OpenUdpResult>;
  readonly storage: StorageEnvironment;
}
