/**
 * Defines what a node needs from the outside world (time, randomness, disk and network), and
 * implements it for this machine. The simulator runs the same node code in its own environment.
 */

import type { Address } from "../base/hosts.ts";
import type { Random } from "../base/random.ts";
import type { CallbackRunner } from "../base/types.ts";
import { type DiscoveryEnvironment, systemDiscovery } from "../discovery/discovery.ts";
import { type Clock, systemClock } from "../os/clock.ts";
import { queryDiskSpace } from "../os/disk-space.ts";
import { isNetworkDisk } from "../os/file-system.ts";
import {
  datagramSizeLimits,
  localHosts,
  cpuTimeMs,
  userAtHost,
  machineBootId,
} from "../os/host.ts";
import { hasFullSync, openRealDisk } from "../os/real-disk.ts";
import { acquireLock } from "../storage/directory/lock.ts";
import { LOG_LIMITS } from "../storage/types.ts";
import {
  type OpenUdpResult,
  openUdpSocket,
  type UdpSocketOptions,
} from "../transport/udp-socket.ts";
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
  /** Returns the IP addresses of this machine, the most useful one first. */
  readonly localHosts: (loopbackOnly: boolean) => readonly string[];
  /**
   * Returns a function that gives the maximum datagram size for an address, given the `mtuBytes`
   * option.
   */
  readonly datagramSizeLimits: (mtuBytes: number | null) => (address: Address) => number;
  /** Returns the CPU time that this process has used so far. */
  readonly cpuTimeMs: () => number;
  readonly openUdpSocket: (options: UdpSocketOptions) => Promise<OpenUdpResult>;
  readonly storage: StorageEnvironment;
}

const NO_FULL_SYNC_TEXT =
  "this system does not support F_FULLFSYNC, so the disk may lose acknowledged entries in a power failure";

/**
 * Returns the environment of this machine.
 *
 * @param enter - Runs every timer, network and disk callback, so that the node can catch its
 *   errors.
 */
export function systemEnvironment(enter: CallbackRunner): NodeEnvironment {
  return {
    clock: {
      ...systemClock,
      after: (delayMs, run) => systemClock.after(delayMs, () => enter(run)),
      defer: (run) => systemClock.defer(() => enter(run)),
    },
    discovery: {
      ...systemDiscovery,
      openLan: (options) =>
        systemDiscovery.openLan({
          ...options,
          onDatagram: (...args) => enter(() => options.onDatagram(...args)),
        }),
    },
    userHost: userAtHost(),
    localHosts,
    datagramSizeLimits,
    cpuTimeMs,
    openUdpSocket: (options) =>
      openUdpSocket({
        ...options,
        onDatagram: (...args) => enter(() => options.onDatagram(...args)),
      }),
    storage: {
      lock: (path, holder) =>
        acquireLock(path, { ...holder, pid: process.pid, machineBootId: machineBootId() }),
      openDisk: (path) => openRealDisk(path, true, enter),
      isNetworkDisk,
      queryDiskSpace: (path, done) => queryDiskSpace(path, (space) => enter(() => done(space))),
      limits: LOG_LIMITS,
      syncProblem: hasFullSync() ? null : NO_FULL_SYNC_TEXT,
    },
  };
}
