/** Where things are on this machine: the data, the configuration folder, the folder of the
 *  executable. Pure. */

import { shellQuote } from "../../base/text.ts";
import { posix, win32 } from "node:path";
import type { NodeId } from "../../base/types.ts";
import { orNull } from "../../os/disk.ts";
import { CommandError } from "../exit-codes.ts";

/** What the rules ask of the machine. */
export interface HostEnvironment {
  readonly platform: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Of this account, or of the one that is named. May throw: an account without a passwd entry and
   *  without HOME has none. */
  readonly homeDirectory: (user?: string) => string;
  /** The folder of the compiled executable; null when run from source. */
  readonly executableDirectory: string | null;
  readonly workingDirectory: string;
  /** The directory below which /etc/raft and /var/lib/raft are searched for installed services.
   *  If it is undefined, none are searched for. */
  readonly serviceRoot?: string | undefined;
}

/** The user and group under which a node runs as a systemd service. */
export const SERVICE_USER = "raft";

/** Returns /var/lib/raft/CLUSTER/ID, or a parent of it if arguments are omitted. For a service that
 *  keeps its data elsewhere, this is a symbolic link. */
export function serviceDataDirectory(machine: HostEnvironment, cluster = "", id?: NodeId): string {
  return posix.join(machine.serviceRoot ?? "/", "var/lib/raft", cluster, String(id ?? ""));
}

/** Returns /etc/raft/CLUSTER, or /etc/raft. The former exists if a service of that cluster is
 *  installed, and holds its key. */
export function serviceConfigDirectory(machine: HostEnvironment, cluster = ""): string {
  return posix.join(machine.serviceRoot ?? "/", "etc/raft", cluster);
}

/** Set by sudo: who typed it. */
const SUDO_VARIABLE = "SUDO_USER";

const NO_HOME_MESSAGE =
  "there is no default data directory, because this user has no home directory\nChoose a directory with --data-dir DIR.";

/** The folder that holds every cluster's data: the platform's state directory, then `raft`.
 *  Throws a CommandError (exit 2) when the account has none. */
export function stateDirectory(machine: HostEnvironment): string {
  const directory = findStateDirectory(machine);
  if (directory === null) throw new CommandError(NO_HOME_MESSAGE, 2);
  return directory;
}

/** The same, or null. */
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

/** Where a user's own `raft.key` may lie, or null. */
export function configurationDirectory(machine: HostEnvironment): string | null {
  if (machine.platform === "win32")
    return raftDirectoryIn(machine, machine.environment["APPDATA"], ["AppData", "Roaming"]);
  if (machine.platform === "darwin") return findStateDirectory(machine);
  return raftDirectoryIn(machine, machine.environment["XDG_CONFIG_HOME"], [".config"]);
}

/** Where a node's data is, with null a whole cluster's, unless another place is named. Throws as
 *  `stateDirectory` does. */
export function userDataDirectory(
  machine: HostEnvironment,
  cluster: string,
  id: NodeId | null,
): string {
  const name = id === null ? "" : String(id);
  return platformPath(machine).join(stateDirectory(machine), cluster, name);
}

/** Where that node's data is for whoever typed sudo before the command, which itself goes by root's
 *  home; null: nobody did. */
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

/** Whether an absolute path is that place: then no command needs --data-dir to mean it. */
export function isUserDataDirectory(
  machine: HostEnvironment,
  directory: string,
  cluster: string,
  id: NodeId | null,
): boolean {
  if (findStateDirectory(machine) === null) return false;
  return userDataDirectory(machine, cluster, id) === directory;
}

/** A typed path, made absolute. */
export function absolutePath(machine: HostEnvironment, path: string): string {
  return platformPath(machine).resolve(machine.workingDirectory, path);
}

/** This executable as it is typed here. On Windows cmd knows no slash in it, and PowerShell hands
 *  over its whole path, whatever was typed. */
export function formatExecutable(machine: HostEnvironment, argv0: string): string {
  if (machine.platform !== "win32") return shellQuote(argv0);
  const { basename, dirname, isAbsolute } = platformPath(machine);
  const isInWorkingDirectory = isAbsolute(argv0) && dirname(argv0) === machine.workingDirectory;
  const command = isInWorkingDirectory ? `.\\${basename(argv0)}` : argv0.replaceAll("/", "\\");
  return shellQuote(command, machine.platform);
}

/** `node:path` for the platform. */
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
