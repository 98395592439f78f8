/** Computes the default locations of data, configuration and key files for each platform. */

import { posix, win32 } from "node:path";
import type { NodeId } from "../../base/types.ts";
import { orNull } from "../../base/os/disk.ts";
import { homeDirectoryOf } from "../../base/os/host.ts";
import { quoted } from "../../base/text.ts";
import { LookupError } from "./lookup-error.ts";

const RENAME_ADVICE = "If data already exists under the wrong name, rename it too.";

/** The properties of the machine and the process that determine the default paths. */
export interface HostEnvironment {
  readonly platform: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** The `raft.env` whose defaults `environment` includes, if any. */
  readonly envFile?: EnvFile;
  /**
   * Returns the home directory of `user`, or of the current user. Throws if the user has none, for
   * example without both HOME and a passwd entry.
   */
  readonly homeDirectory: (user?: string) => string;
  /**
   * The first directory to search for `raft.key` and `raft.env`, or null. For a command, it is the
   * directory of the compiled executable.
   */
  readonly executableDirectory: string | null;
  readonly workingDirectory: string;
  /**
   * The directory below which /etc/raft and /var/lib/raft are searched for installed services. If
   * it is undefined, none are searched for.
   */
  readonly serviceRoot?: string | undefined;
}

/** A `raft.env` that has been read. */
export interface EnvFile {
  readonly path: string;
  /** The variables that have their values from the file, because the environment lacks them. */
  readonly names: readonly string[];
}

/** Describes this machine and process. */
export function currentHost(executableDirectory: string | null): HostEnvironment {
  return {
    platform: process.platform,
    environment: process.env,
    homeDirectory: homeDirectoryOf,
    executableDirectory,
    workingDirectory: process.cwd(),
    // Tests set RAFT_SERVICE_ROOT, so that they never touch a real service.
    serviceRoot:
      process.platform === "linux" ? (process.env["RAFT_SERVICE_ROOT"] ?? "/") : undefined,
  };
}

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

/**
 * Returns the directory for the current user's data of all clusters, such as ~/.local/state/raft,
 * or null if the user has no home directory.
 */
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

/** Returns the paths at which `raft.key` or `raft.env` is searched for, in search order. */
export function searchPaths(machine: HostEnvironment, fileName: string): readonly string[] {
  return [machine.executableDirectory, configurationDirectory(machine)]
    .filter((directory) => directory !== null)
    .map((directory) => platformPath(machine).join(directory, fileName));
}

/**
 * Refuses a path that differs from the one that the user meant, because it comes from a script with
 * Windows line ends or in another encoding. The path is not corrected, because a node may already
 * have data under it, and would then start empty.
 *
 * @throws {LookupError} If a name in the path ends with CR, or had bytes that are not UTF-8.
 */
export function checkPath(path: string): void {
  const subject = `the path ${quoted(path)}`;
  checkNoLineEnd(path, subject);
  if (path.includes("\uFFFD"))
    throw new LookupError(
      `cannot use ${subject}, because it is not valid UTF-8\nSave the script or file that sets it as UTF-8. ${RENAME_ADVICE}`,
    );
}

/**
 * Checks the variables from which the default directories are derived.
 *
 * @throws {LookupError} If a name in one of them ends with CR.
 */
export function checkDirectoryVariables({ environment }: HostEnvironment): void {
  for (const name of ["HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME", "APPDATA", "LOCALAPPDATA"]) {
    const path = environment[name] ?? "";
    checkNoLineEnd(path, `the path ${quoted(path)} in ${name}`);
  }
}

function checkNoLineEnd(path: string, subject: string): void {
  if (/\r([/\\]|$)/.test(path))
    throw new LookupError(
      `cannot use ${subject}, because a name in it ends with a carriage return\nSave the script or file that sets it with Unix line ends (LF). ${RENAME_ADVICE}`,
    );
}

/**
 * Resolves a path that the user specified against the working directory.
 *
 * @throws {LookupError} In the same cases as {@link checkPath}.
 */
export function absolutePath(machine: HostEnvironment, path: string): string {
  checkPath(path);
  return platformPath(machine).resolve(machine.workingDirectory, path);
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

/** Returns the current user's home directory, which HOME overrides, or null if there is none. */
export function findHomeDirectory(machine: HostEnvironment): string | null {
  const home = orNull(() => machine.homeDirectory());
  return home !== null && platformPath(machine).isAbsolute(home) ? home : null;
}
