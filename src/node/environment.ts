/**
 * What a node needs of its environment: time, entropy, a disk and a network. Here is this
 * machine's; a simulation brings its own, and everything above is the same code.
 */

import type { Address } from "../base/hosts.ts";
import type { CallbackRunner } from "../base/types.ts";
import { type DiscoveryEnvironment, systemDiscovery } from "../discovery/discovery.ts";
import { type Clock, systemClock } from "../os/clock.ts";
import { queryDiskSpace } from "../os/disk-space.ts";
import { isNetworkDisk } from "../os/file-system.ts";
import { datagramSizeLimits, localHosts, cpuTimeMs, userAtHost } from "../os/host.ts";
import { machineBootId } from "../os/process.ts";
import { hasFullSync, openRealDisk } from "../os/real-disk.ts";
import { acquireLock } from "../storage/directory/lock.ts";
import { LOG_LIMITS } from "../storage/types.ts";
import {
  type OpenUdpResult,
  openUdpSocket,
  type UdpSocketOptions,
} from "../transport/udp-socket.ts";
import type { StorageEnvironment } from "./data-directory.ts";

export interface NodeEnvironment {
  readonly clock: Clock;
  /** Discovery's entropy is the node's too. */
  readonly discovery: DiscoveryEnvironment;
  /** "ana@lab-07" */
  readonly userHost: string;
  /** This machine's addresses, the most useful first. */
  readonly localHosts: (loopbackOnly: boolean) => readonly string[];
  /** How large a sealed datagram to an address may be, given what was typed. */
  readonly datagramSizeLimits: (mtuBytes: number | null) => (address: Address) => number;
  /** Processor time that this process has used. */
  readonly cpuTimeMs: () => number;
  readonly openUdpSocket: (options: UdpSocketOptions) => Promise<OpenUdpResult>;
  readonly storage: StorageEnvironment;
}

const NO_FULL_SYNC_TEXT =
  "this system does not support F_FULLFSYNC, so the disk may lose acknowledged entries in a power failure";

/** This machine as a node's environment. Whatever happens here goes into the node through
 *  `enter`. */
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
