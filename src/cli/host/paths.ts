/** Where things are on this machine: the data, the configuration folder, the folder of the
 *  executable. Pure. */

import { shellQuote } from "../../base/text.ts";
import { posix, win32 } from "node:path";
import type { NodeId } from "../../base/types.ts";
import { orNull } from "../../os/disk.ts";
import { CommandError } from "../exit-codes.ts";

/** What the rules ask of the machine. */
export interface Machine {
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
export function serviceDataDirectory(machine: Machine, cluster = "", id?: NodeId): string {
  return posix.join(machine.serviceRoot ?? "/", "var/lib/raft", cluster, String(id ?? ""));
}

/** Returns /etc/raft/CLUSTER, or /etc/raft. The former exists if a service of that cluster is
 *  installed, and holds its key. */
export function serviceConfigDirectory(machine: Machine, cluster = ""): string {
  return posix.join(machine.serviceRoot ?? "/", "etc/raft", cluster);
}

/** Set by sudo: who typed it. */
const SUDO_VARIABLE = "SUDO_USER";

const NO_HOME =
  "there is no default data directory, because this user has no home directory\nChoose a directory with --data-dir DIR.";

/** The folder that holds every cluster's data: the platform's state directory, then `raft`.
 *  Throws a CommandError (exit 2) when the account has none. */
export function stateDirectory(machine: Machine): string {
  const directory = maybeStateDirectory(machine);
  if (directory === null) throw new CommandError(NO_HOME, 2);
  return directory;
}

/** The same, or null. */
export function maybeStateDirectory(machine: Machine): string | null {
  const { join } = pathRules(machine);
  if (machine.platform === "win32")
    return under(machine, machine.environment["LOCALAPPDATA"], ["AppData", "Local"]);
  if (machine.platform === "darwin") {
    const home = maybeHome(machine);
    return home === null ? null : join(home, "Library", "Application Support", "raft");
  }
  return under(machine, machine.environment["XDG_STATE_HOME"], [".local", "state"]);
}

/** Where a user's own `raft.key` may lie, or null. */
export function configurationDirectory(machine: Machine): string | null {
  if (machine.platform === "win32")
    return under(machine, machine.environment["APPDATA"], ["AppData", "Roaming"]);
  if (machine.platform === "darwin") return maybeStateDirectory(machine);
  return under(machine, machine.environment["XDG_CONFIG_HOME"], [".config"]);
}

/** Where a node's data is, with null a whole cluster's, unless another place is named. Throws as
 *  `stateDirectory` does. */
export function usualDirectory(machine: Machine, cluster: string, id: NodeId | null): string {
  const name = id === null ? "" : String(id);
  return pathRules(machine).join(stateDirectory(machine), cluster, name);
}

/** Where that node's data is for whoever typed sudo before the command, which itself goes by root's
 *  home; null: nobody did. */
export function placeWithoutSudo(
  machine: Machine,
  cluster: string,
  id: NodeId,
): { readonly user: string; readonly directory: string } | null {
  const user = machine.environment[SUDO_VARIABLE] ?? "";
  const homeDirectory = (): string => machine.homeDirectory(user);
  const theirs = { ...machine, environment: {}, homeDirectory };
  if (user === "" || maybeStateDirectory(theirs) === null) return null;
  return { user, directory: usualDirectory(theirs, cluster, id) };
}

/** Whether an absolute path is that place: then no command needs --data-dir to mean it. */
export function isUsualDirectory(
  machine: Machine,
  directory: string,
  cluster: string,
  id: NodeId | null,
): boolean {
  if (maybeStateDirectory(machine) === null) return false;
  return usualDirectory(machine, cluster, id) === directory;
}

/** A typed path, made absolute. */
export function absolutePath(machine: Machine, path: string): string {
  return pathRules(machine).resolve(machine.workingDirectory, path);
}

/** This executable as it is typed here. On Windows cmd knows no slash in it, and PowerShell hands
 *  over its whole path, whatever was typed. */
export function typedExecutable(machine: Machine, argv0: string): string {
  if (machine.platform !== "win32") return shellQuote(argv0);
  const { basename, dirname, isAbsolute } = pathRules(machine);
  const isBeside = isAbsolute(argv0) && dirname(argv0) === machine.workingDirectory;
  const typed = isBeside ? `.\\${basename(argv0)}` : argv0.replaceAll("/", "\\");
  return shellQuote(typed, machine.platform);
}

/** `node:path` for the platform. */
export function pathRules(machine: Machine): typeof posix {
  return machine.platform === "win32" ? win32 : posix;
}

function under(
  machine: Machine,
  variable: string | undefined,
  fallback: readonly string[],
): string | null {
  const { isAbsolute, join } = pathRules(machine);
  if (variable !== undefined && isAbsolute(variable)) return join(variable, "raft");
  const home = maybeHome(machine);
  return home === null ? null : join(home, ...fallback, "raft");
}

function maybeHome(machine: Machine): string | null {
  const home = orNull(() => machine.homeDirectory());
  return home !== null && pathRules(machine).isAbsolute(home) ? home : null;
}
