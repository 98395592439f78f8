/** Runs a node on this machine's clock, disk and network. The simulator never loads this file. */

import type { CallbackRunner } from "../base/types.ts";
import { formatDirectoryLocked, formatOtherMachine } from "../diagnostics/lock-errors.ts";
import { systemDiscovery } from "../network/discovery/system.ts";
import { systemClock } from "../base/os/clock.ts";
import { queryDiskSpace } from "../base/os/disk-space.ts";
import { isNetworkDisk } from "../base/os/file-system.ts";
import {
  datagramSizeLimits,
  describeMissingNetwork,
  forgetLocalHosts,
  localHosts,
  localNetworks,
  cpuTimeMs,
  userAtHost,
  machineBootId,
} from "../base/os/host.ts";
import { findSocketOwner, toLocalUser } from "../base/os/posix/socket-owner.ts";
import { openRealDisk } from "../base/os/real-disk.ts";
import { hasFullSync } from "../base/os/sync.ts";
import { acquireLock } from "../storage/directory/lock.ts";
import { unsupportedReasonOf } from "../storage/offline/real-directory.ts";
import { LOG_LIMITS } from "../storage/types.ts";
import { openUdpSocket } from "../network/transport/udp-socket.ts";
import { lockedError } from "./data-directory.ts";
import type { NodeEnvironment } from "./environment.ts";
import { findRemoteHolder } from "./remote-holder.ts";
import { startNodeIn } from "./start.ts";
import type { NodeOptions, NodeHandle } from "./types.ts";

const NO_FULL_SYNC_TEXT =
  "this system does not support F_FULLFSYNC, so the disk may lose acknowledged entries in a power failure";

/**
 * Starts a node in this process. The node runs until it is stopped or killed, or until it fails.
 *
 * @throws {StartError} If the data directory or the UDP port cannot be used.
 */
export async function startSystemNode(options: NodeOptions): Promise<NodeHandle> {
  const { dataDir: path } = options;
  const holder = await findRemoteHolder(path);
  if (holder !== null) throw lockedError(path, formatOtherMachine(holder, path));
  return startNodeIn(systemEnvironment, options);
}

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
    localNetworks,
    describeMissingNetwork,
    forgetLocalHosts,
    datagramSizeLimits,
    findLocalUser: (peer, own) => toLocalUser(findSocketOwner("udp", peer, own), { hasKey: false }),
    cpuTimeMs,
    openUdpSocket: (options) =>
      openUdpSocket({
        ...options,
        onDatagram: (...args) => enter(() => options.onDatagram(...args)),
      }),
    storage: {
      unsupportedReasonOf,
      lock: (path, holder) => {
        const attempt = acquireLock(path, {
          ...holder,
          pid: process.pid,
          machineBootId: machineBootId(),
        });
        if (attempt.ok) return attempt;
        return {
          ok: false,
          explain: (request, owner) => formatDirectoryLocked(attempt.holder, request, owner),
        };
      },
      openDisk: (path) => openRealDisk(path, true, enter),
      isNetworkDisk,
      queryDiskSpace: (path, done) => queryDiskSpace(path, (space) => enter(() => done(space))),
      limits: LOG_LIMITS,
      syncProblem: hasFullSync() ? null : NO_FULL_SYNC_TEXT,
    },
  };
}
