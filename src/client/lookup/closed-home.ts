/**
 * Recognizes a process that has inherited the home directory of another user. For example,
 * supervisord changes the user of a service, but keeps HOME=/root.
 */

import { isAbsolute, join } from "node:path";
import { nearestExistingPath } from "../../base/os/disk-space.ts";
import type { DiskFailure } from "../../base/os/disk.ts";
import { mayEnter } from "../../base/os/file-errors.ts";
import {
  configurationDirectory,
  findHomeDirectory,
  findStateDirectory,
  type HostEnvironment,
} from "./paths.ts";

/**
 * Returns the advice to change the variable that has led to a default directory of another user.
 * Returns null if the failure has another cause.
 */
export function closedHomeAdvice(
  { path, owner }: DiskFailure,
  machine: HostEnvironment,
): string | null {
  if (owner === null) return null;
  const isIn = (directory: string | null | undefined): boolean =>
    !!directory && isAbsolute(directory) && `${path}/`.startsWith(join(directory, "/"));
  const isConfiguration = path === configurationDirectory(machine);
  if (!isConfiguration && !isIn(findStateDirectory(machine))) return null;
  const xdgVariable = isConfiguration ? "XDG_CONFIG_HOME" : "XDG_STATE_HOME";
  const variable = isIn(machine.environment[xdgVariable]) ? xdgVariable : "HOME";
  const directory =
    variable === "HOME" ? findHomeDirectory(machine) : machine.environment[variable];
  // If this user may enter that directory, the data in it probably comes from a run with sudo.
  if (!isConfiguration && mayEnter(nearestExistingPath(directory!))) return null;
  const contents = isConfiguration ? "raft.env and raft.key" : "the data of nodes";
  return `Set ${variable} to a directory of the user who runs this process, because raft looks there for ${contents}.`;
}
