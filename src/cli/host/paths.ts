/**
 * Computes the default locations of data, configuration and key files for each platform. Performs
 * no I/O.
 */

import { shellQuote } from "../../base/text.ts";
import { posix, win32 } from "node:path";
import type { NodeId } from "../../base/types.ts";
import { orNull } from "../../os/disk.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/** The properties of the machine and the process that determine the default paths. */
export interface HostEnvironment {
  readonly platform: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /**
   * Returns the home directory of `user`, or of the current user. Throws if the user has none, for
   * example without both HOME and a passwd entry.
   */
  readonly homeDirectory: (user?: string) => string;
  /** The directory of the compiled executable, or null if raft runs from source. */
  readonly executableDirectory: string | null;
  readonly workingDirectory: string;
  /** The directory below which /etc/raft and /var/lib/raft are searched for installed services.
   *  If it is undefined, none are searched for. */
  readonly serviceRoot?: string | undefined;
}

/** The user and group under which a node runs as a systemd service. */
export const SERVICE_USER = "raft";

/**
 * Returns /var/lib/raft/CLUSTER/ID, or a parent of that path if arguments are omitted. If a service
 * keeps its data elsewhere, the path is a symbolic link.
 */
export function serviceDataDirectory(machine: HostEnvironment, cluster = "", id?: NodeId): string {
  return posix.join(machine.serviceRoot ?? "/", "var/lib/raft", cluster, String(id ?? ""));
}

/**
 * Returns /etc/raft/CLUSTER, or /etc/raft if `cluster` is omitted. A cluster's directory exists if
 * the cluster has a service on this machine, and contains the service's key.
 */
export function serviceConfigDirectory(machine: HostEnvironment, cluster = ""): string {
  return posix.join(machine.serviceRoot ?? "/", "etc/raft", cluster);
}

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

/** Returns the current user's {@link stateDirectory}, or null if the user has no home directory. */
export function findStateDirectory(machine: HostEnvironment): string | null {
  const { join } = platformPath(machine);
  if (machine.platform === "win32")
    return raftDirectoryIn(machine, machine.environment["LOCALAPPDATA"], ["AppData", "Local"]);
  if (machine.platform === "darwin") {
    const home = findHomeDirectory(machine);
    return home === null ? null : join(home, "Library", "Application Support", "raft");
  }
  return raftDirectoryIn(machine, machine.environment["XDG_STATE_HOME"], [".local", "state"]);
}

/** Returns the directory for the user's `raft.key`, or null if the user has no home directory. */
export function configurationDirectory(machine: HostEnvironment): string | null {
  if (machine.platform === "win32")
    return raftDirectoryIn(machine, machine.environment["APPDATA"], ["AppData", "Roaming"]);
  if (machine.platform === "darwin") return findStateDirectory(machine);
  return raftDirectoryIn(machine, machine.environment["XDG_CONFIG_HOME"], [".config"]);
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
  const user = machine.environment[SUDO_VARIABLE] ?? "";
  const homeDirectory = (): string => machine.homeDirectory(user);
  const sudoUserHost = { ...machine, environment: {}, homeDirectory };
  if (user === "" || findStateDirectory(sudoUserHost) === null) return null;
  return { user, directory: userDataDirectory(sudoUserHost, cluster, id) };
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

/** Resolves a path from the command line against the working directory. */
export function absolutePath(machine: HostEnvironment, path: string): string {
  return platformPath(machine).resolve(machine.workingDirectory, path);
}

/**
 * Returns the executable's name in a form that the user can enter in a shell.
 *
 * On Windows, cmd does not accept forward slashes in a command name, and PowerShell passes the full
 * path in `argv0` even if the user entered a relative one.
 */
export function formatExecutable(machine: HostEnvironment, argv0: string): string {
  if (machine.platform !== "win32") return shellQuote(argv0);
  const { basename, dirname, isAbsolute } = platformPath(machine);
  const isInWorkingDirectory = isAbsolute(argv0) && dirname(argv0) === machine.workingDirectory;
  const command = isInWorkingDirectory ? `.\\${basename(argv0)}` : argv0.replaceAll("/", "\\");
  return shellQuote(command, machine.platform);
}

/** Returns the variant of `node:path` for the machine's platform. */
export function platformPath(machine: HostEnvironment): typeof posix {
  return machine.platform === "win32" ? win32 : posix;
}

function raftDirectoryIn(
  machine: HostEnvironment,
  variable: string | undefined,
  fallback: readonly string[],
): string | null {
  const { isAbsolute, join } = platformPath(machine);
  if (variable !== undefined && isAbsolute(variable)) return join(variable, "raft");
  const home = findHomeDirectory(machine);
  return home === null ? null : join(home, ...fallback, "raft");
}

function findHomeDirectory(machine: HostEnvironment): string | null {
  const home = orNull(() => machine.homeDirectory());
  return home !== null && platformPath(machine).isAbsolute(home) ? home : null;
}
