/**
 * Records the arguments, environment, descriptors and signal settings that this process inherited,
 * so that a command can be started with exactly the same state.
 *
 * Arguments, environment entries and paths are byte strings, with one Latin-1 character per byte,
 * because they need not be valid UTF-8.
 */

import {
  accessSync,
  constants as fsConstants,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
} from "node:fs";
import { constants } from "node:os";
import { wasIgnoredAtStartup } from "../signals.ts";
import { IS_LINUX, libc } from "./libc.ts";
import { ALL_SIGNALS, signalSet } from "./signals.ts";

const F_GETFD = 1;
const SIG_BLOCK = IS_LINUX ? 0 : 1;
/** The search path of execvp(3) if PATH is not set. */
const DEFAULT_PATH = "/bin:/usr/bin";

/** The state with which a command is started, apart from what the kernel passes on by itself. */
export interface Launch {
  /** The path of the executable, as a byte string. */
  readonly path: string;
  /** The arguments as byte strings, starting with the command's name. */
  readonly argv: readonly string[];
  /** `NAME=value` entries, as byte strings. */
  readonly environment: readonly string[];
  /** The command's descriptors. Descriptor `source` of this process becomes its `target`. */
  readonly descriptors: readonly { readonly source: number; readonly target: number }[];
  /** The numbers of the signals that the command starts with ignored. */
  readonly ignoredSignals: readonly number[];
  /** The blocked signals, as a bit mask in which bit 0 stands for signal 1. */
  readonly signalMask: bigint;
}

/** Reports that a command does not exist, or that it is a directory or is not executable. */
export class ExecutableLookupError extends Error {
  override readonly name = "ExecutableLookupError";
  /** The name of the command, as the user specified it. */
  readonly file: string;
  readonly code: "NOT_FOUND" | "NOT_EXECUTABLE";

  constructor(file: string, code: ExecutableLookupError["code"]) {
    super(`cannot run ${file} (${code})`);
    this.file = file;
    this.code = code;
  }
}

/**
 * Describes how to start `command` with the state that this process inherited. Call it before this
 * process opens a file or a socket, and before `catchSignals`.
 *
 * @param command - The command and its arguments, which must end this process's command line.
 * @throws {ExecutableLookupError} If the command does not exist or cannot be executed.
 */
export function prepareLaunch(command: readonly string[]): Launch {
  const argv = readOwnStrings("cmdline")?.slice(-command.length) ?? command.map(toByteString);
  const environment =
    readOwnStrings("environ") ??
    Object.entries(process.env).map(([name, value]) => toByteString(`${name}=${value}`));
  const searchPath = environment.find((entry) => entry.startsWith("PATH="))?.slice("PATH=".length);
  const path = findExecutable(argv[0] ?? "", searchPath ?? DEFAULT_PATH);
  // Duplicate the descriptors, so that the watchdog can receive them without having them as its own
  // standard streams. No duplicate has the number of an original.
  const descriptors = inheritedDescriptors().map((target) => ({
    source: libc().dup(target),
    target,
  }));
  const mask = signalSet([]);
  libc().sigprocmask(SIG_BLOCK, null, mask);
  // Reset SIGPIPE and SIGXFSZ for the command, because the runtime always ignores them. Reset
  // SIGCHLD too, as flock(1) and timeout(1) do.
  const { SIGPIPE, SIGXFSZ, SIGCHLD } = constants.signals;
  const ignoredSignals = ALL_SIGNALS.filter(
    (signal) => ![SIGPIPE, SIGXFSZ, SIGCHLD].includes(signal) && wasIgnoredAtStartup(signal),
  );
  return { path, argv, environment, descriptors, ignoredSignals, signalMask: mask[0] ?? 0n };
}

/** Returns the UTF-8 encoding of `text` as a byte string. */
export function toByteString(text: string): string {
  return Buffer.from(text).toString("latin1");
}

/** Returns the original bytes of the arguments or the environment, or null without /proc. */
function readOwnStrings(file: "cmdline" | "environ"): string[] | null {
  try {
    return readFileSync(`/proc/self/${file}`, "latin1").split("\0").slice(0, -1);
  } catch {
    return null;
  }
}

/** Searches for a command as execvp(3) does. */
function findExecutable(file: string, searchPath: string): string {
  const candidates = file.includes("/")
    ? [file]
    : searchPath.split(":").map((directory) => `${directory || "."}/${file}`);
  let isDenied = false;
  for (const candidate of file === "" ? [] : candidates) {
    const path = Buffer.from(candidate, "latin1");
    try {
      accessSync(path, fsConstants.X_OK);
      if (statSync(path).isFile()) return candidate;
      isDenied = true;
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      isDenied ||= file.includes("/") ? code !== "ENOENT" : code === "EACCES";
    }
  }
  const name = Buffer.from(file, "latin1").toString();
  throw new ExecutableLookupError(name, isDenied ? "NOT_EXECUTABLE" : "NOT_FOUND");
}

/**
 * Lists the descriptors that were open when this process started.
 *
 * The runtime opens /dev/null, with close-on-exec, in place of a closed standard stream. It also
 * sets close-on-exec on all higher descriptors, so the runtime's own descriptors can only be
 * recognized by the files that they refer to.
 */
function inheritedDescriptors(): number[] {
  const standard = [0, 1, 2].filter((fd) => libc().fcntl(fd, F_GETFD, 0) === 0);
  if (!IS_LINUX) return standard;
  const isInherited = (fd: number): boolean => {
    try {
      const target = readlinkSync(`/proc/self/fd/${fd}`);
      return !target.startsWith("anon_inode:") && !target.startsWith(`/proc/${process.pid}/`);
    } catch {
      // The descriptor that was used to list /proc/self/fd has been closed since.
      return false;
    }
  };
  const open = readdirSync("/proc/self/fd").map(Number);
  return [...standard, ...open.filter((fd) => fd > 2 && isInherited(fd))];
}
