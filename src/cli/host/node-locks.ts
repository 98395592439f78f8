/** Locks a data directory for a command that changes it. */

import { splitUserHost } from "../../base/hosts.ts";
import { formatOtherMachine } from "../../diagnostics/lock-errors.ts";
import { findRemoteHolder } from "../../node/remote-holder.ts";
import { type Clock, formatHourAndMinute } from "../../base/os/clock.ts";
import { userAtHost, machineBootId } from "../../base/os/host.ts";
import { acquireLock, type DirectoryLock } from "../../storage/directory/lock.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/**
 * Refuses data directories whose nodes run on other machines, even if the file system does not show
 * their locks. Queries all nodes concurrently, and takes up to 2 s.
 *
 * @param action - Completes "cannot ...", for example "recover". Omit it for starting a node.
 * @throws {CommandError} With exit code 8 if one of the nodes replies.
 */
export async function checkNoRemoteHolder(
  directories: readonly string[],
  action?: string,
): Promise<void> {
  const holders = await Promise.all(directories.map(findRemoteHolder));
  for (const [index, holder] of holders.entries())
    if (holder !== null)
      throw new CommandError(
        formatOtherMachine(holder, directories[index]!, action),
        EXIT.rejected,
      );
}

/**
 * Locks a data directory, so that no node can start while this command changes the directory. Call
 * {@link checkNoRemoteHolder} immediately before.
 *
 * @throws {CommandError} With exit code 8 if another process holds the lock.
 * @throws {DiskFailure} If the lock file cannot be written.
 */
export function lockDataDirectory(directory: string, clock: Clock): DirectoryLock {
  const self = { ...splitUserHost(userAtHost()), pid: process.pid, address: "" };
  const now = { machineBootId: machineBootId(), sinceMs: clock.wallMs() };
  const result = acquireLock(directory, { ...self, ...now });
  if (result.ok) return result.lock;
  const { holder } = result;
  const pid = holder?.pid ?? null;
  const holderName = pid === null ? "another process" : `PID ${pid}`;
  const holderDetails =
    holder === null ? "" : ` on ${holder.host}, since ${formatHourAndMinute(holder.sinceMs)}`;
  throw new CommandError(
    `data directory ${directory} is in use by ${holderName}${holderDetails}\nStop that process, or wait until it has exited, and try again.`,
    EXIT.rejected,
  );
}
