/** Computes the paths that only commands need, such as the data directory of a new node. */

import { dirname as directoryOf, sep } from "node:path";
import { shellQuote } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { serviceName } from "../../diagnostics/command-suggestions.ts";
import {
  findStateDirectory,
  type HostEnvironment,
  platformPath,
  serviceConfigDirectory,
  serviceDataDirectory,
} from "../../client/lookup/paths.ts";
import { listDirectories, realPath } from "../../base/os/file-system.ts";
import { NPX_COMMAND } from "../../base/os/npm.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/** The user and group under which a node runs as a systemd service. */
export const SERVICE_USER = "raft";

/** The environment variable in which sudo stores the name of the user who invoked it. */
const SUDO_VARIABLE = "SUDO_USER";

const NO_HOME_MESSAGE =
  "there is no default data directory, because this user has no home directory\nChoose a directory with --data-dir DIR.";

/**
 * Returns the directory for the current user's data of all clusters, such as ~/.local/state/raft.
 *
 * @throws {CommandError} With exit code 2 if the user has no home directory.
 */
export function stateDirectory(machine: HostEnvironment): string {
  const directory = findStateDirectory(machine);
  if (directory === null) throw new CommandError(NO_HOME_MESSAGE, EXIT.usage);
  return directory;
}

/**
 * Returns the current user's default data directory for a node, or for all nodes of `cluster` if
 * `id` is null.
 *
 * @throws {CommandError} With exit code 2 if the user has no home directory.
 */
export function userDataDirectory(
  machine: HostEnvironment,
  cluster: string,
  id: NodeId | null,
): string {
  const name = id === null ? "" : String(id);
  return platformPath(machine).join(stateDirectory(machine), cluster, name);
}

/**
 * Returns the user who invoked sudo, and that user's default data directory for a node. The default
 * paths of the command itself are in root's home directory. Returns null if sudo was not used.
 */
export function sudoUserDataDirectory(
  machine: HostEnvironment,
  cluster: string,
  id: NodeId,
): { readonly user: string; readonly directory: string } | null {
  const host = sudoUserHost(machine);
  if (host === null) return null;
  const user = machine.environment[SUDO_VARIABLE]!;
  return { user, directory: userDataDirectory(host, cluster, id) };
}

/** Returns the machine as the user who invoked sudo sees it, or null if sudo was not used. */
export function sudoUserHost(machine: HostEnvironment): HostEnvironment | null {
  const user = machine.environment[SUDO_VARIABLE] ?? "";
  const host = { ...machine, environment: {}, homeDirectory: () => machine.homeDirectory(user) };
  return user === "" || findStateDirectory(host) === null ? null : host;
}

/**
 * Reports whether the absolute path `directory` is the node's default data directory, in which case
 * commands do not need --data-dir.
 */
export function isUserDataDirectory(
  machine: HostEnvironment,
  directory: string,
  cluster: string,
  id: NodeId | null,
): boolean {
  if (findStateDirectory(machine) === null) return false;
  return userDataDirectory(machine, cluster, id) === directory;
}

/**
 * Returns the only cluster that has a service on this machine, if `path` is in its directories for
 * keys or data. Otherwise returns null.
 */
export function onlyServiceClusterAt(machine: HostEnvironment, path: string): string | null {
  const [cluster, other] = listDirectories(serviceConfigDirectory(machine));
  if (cluster === undefined || other !== undefined) return null;
  const parents = [
    serviceConfigDirectory(machine, cluster),
    serviceDataDirectory(machine, cluster),
  ];
  return parents.some((parent) => `${path}/`.startsWith(`${parent}/`)) ? cluster : null;
}

/** Returns the name of a node's service if the Debian package has installed it, or else null. */
export function findPackagedService(
  machine: HostEnvironment,
  cluster: string,
  id: NodeId,
): string | null {
  if (machine.serviceRoot === undefined) return null;
  const name = serviceName(cluster, id);
  const unit = platformPath(machine).join(
    machine.serviceRoot,
    `lib/systemd/system/${name}.service`,
  );
  return realPath(unit) === null ? null : name;
}

/**
 * Returns the executable's own directory, which is the first default place for its key file.
 * Returns null if npm has installed the executable, because the next installation would delete the
 * key.
 */
export function keyDirectoryOf(executable: string): string | null {
  return executable.split(sep).includes("node_modules") ? null : directoryOf(executable);
}

/**
 * Returns the executable's name in a form that the user can enter in a shell.
 *
 * On Windows, cmd does not accept forward slashes in a command name, and PowerShell passes the full
 * path in `argv0` even if the user entered a relative one.
 */
export function formatExecutable(machine: HostEnvironment, argv0: string): string {
  if (argv0 === NPX_COMMAND) return argv0;
  if (machine.platform !== "win32") return shellQuote(argv0);
  const { basename, dirname, isAbsolute } = platformPath(machine);
  const isInWorkingDirectory = isAbsolute(argv0) && dirname(argv0) === machine.workingDirectory;
  const command = isInWorkingDirectory ? `.\\${basename(argv0)}` : argv0.replaceAll("/", "\\");
  return shellQuote(command, machine.platform);
}
