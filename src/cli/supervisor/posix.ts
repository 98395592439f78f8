/**
 * System calls for running a command exactly as a shell would, and for stopping all of its
 * processes.
 *
 * The runtime's own `spawn` resets signal dispositions and the signal mask, closes inherited
 * descriptors, replaces bytes that are not UTF-8, and cannot run a script without `#!`. Commands
 * are therefore started with posix_spawn(3).
 *
 * Arguments, environment entries and paths are byte strings here: one Latin-1 character per byte.
 *
 * Only Linux can adopt orphans and list descendants. Elsewhere those functions do nothing.
 */

import { dlopen, ptr } from "bun:ffi";
import { accessSync, constants as fsConstants, readdirSync, readFileSync } from "node:fs";
import { readlinkSync, statSync, writeFile } from "node:fs";
import { constants } from "node:os";
import { processStat } from "../../os/file-system.ts";
import { LIBC, wasIgnoredAtStartup } from "../../os/signals.ts";
import { CommandError } from "../exit-codes.ts";

/** Whether orphans can be adopted and descendants listed. */
export const IS_LINUX = process.platform === "linux";

/** CLOCK_BOOTTIME on Linux, CLOCK_MONOTONIC on macOS. Both advance while the machine sleeps. */
const BOOT_CLOCK = IS_LINUX ? 7 : 6;
const FIOCLEX = IS_LINUX ? 0x5451 : 0x20006601;
const [F_GETFD, F_SETFL, F_SETOWN, F_SETSIG, O_ASYNC] = [1, 4, 8, 10, 0x2000];
const [PR_SET_PDEATHSIG, PR_SET_NAME, PR_SET_CHILD_SUBREAPER] = [1, 15, 36];
const [POSIX_SPAWN_SETSIGDEF, POSIX_SPAWN_SETSIGMASK] = [4, 8];
const SIG_BLOCK = IS_LINUX ? 0 : 1;
const SIG_IGN = 1;
const WNOHANG = 1;
/** A size that is large enough for every opaque C structure that is used here. */
const STRUCT_BYTES = 512;
/** The search path of execvp(3) if PATH is not set. */
const DEFAULT_PATH = "/bin:/usr/bin";

const ALL_SIGNALS = Array.from({ length: IS_LINUX ? 64 : 31 }, (_, at) => at + 1);
/** Linux signals for which the runtime has no handlers: SIGSTKFLT and the real-time signals. */
const UNHANDLED_SIGNALS = IS_LINUX ? ALL_SIGNALS.filter((n) => n === 16 || n >= 34) : [];

/** What a command inherits, apart from what the kernel passes on by itself. */
export interface Launch {
  /** The path of the executable, as a byte string. */
  readonly path: string;
  /** The arguments as byte strings, starting with the command's name. */
  readonly argv: readonly string[];
  /** `NAME=value` entries, as byte strings. */
  readonly environment: readonly string[];
  /** The descriptors that the command gets: `source` here becomes `target` there. */
  readonly descriptors: readonly { readonly source: number; readonly target: number }[];
  readonly ignoredSignals: readonly number[];
  /** The blocked signals: bit 0 is signal 1. */
  readonly signalMask: bigint;
}

function openLibc() {
  const [int, pointer] = ["i32", "ptr"] as const;
  return dlopen(LIBC, {
    clock_gettime: { args: [int, pointer], returns: int },
    close: { args: [int], returns: int },
    dup: { args: [int], returns: int },
    // These two are variadic. A third argument is only passed on Linux, where that is safe.
    fcntl: { args: [int, int, "i64"], returns: int },
    ioctl: { args: [int, "usize"], returns: int },
    getpgid: { args: [int], returns: int },
    kill: { args: [int, int], returns: int },
    pipe: { args: [pointer], returns: int },
    posix_spawn: { args: [pointer, pointer, pointer, pointer, pointer, pointer], returns: int },
    posix_spawn_file_actions_addclose: { args: [pointer, int], returns: int },
    posix_spawn_file_actions_adddup2: { args: [pointer, int, int], returns: int },
    posix_spawn_file_actions_destroy: { args: [pointer], returns: int },
    posix_spawn_file_actions_init: { args: [pointer], returns: int },
    posix_spawnattr_destroy: { args: [pointer], returns: int },
    posix_spawnattr_init: { args: [pointer], returns: int },
    posix_spawnattr_setflags: { args: [pointer, "i16"], returns: int },
    posix_spawnattr_setsigdefault: { args: [pointer, pointer], returns: int },
    posix_spawnattr_setsigmask: { args: [pointer, pointer], returns: int },
    pthread_sigmask: { args: [int, pointer, pointer], returns: int },
    sigaction: { args: [int, pointer, pointer], returns: int },
    signal: { args: [int, "usize"], returns: "usize" },
    strerror: { args: [int], returns: "cstring" },
    waitpid: { args: [int, pointer, int], returns: int },
  }).symbols;
}

let symbols: ReturnType<typeof openLibc> | undefined;

/** Opens the C library on first use, because Windows has none and must still show the help. */
function libc(): ReturnType<typeof openLibc> {
  return (symbols ??= openLibc());
}

let linuxSymbols: ReturnType<typeof openLinuxLibc> | undefined;

function openLinuxLibc() {
  const args = ["i32", "usize", "usize", "usize", "usize"] as const;
  return dlopen(LIBC, { prctl: { args, returns: "i32" } }).symbols;
}

function prctl(option: number, value: number): void {
  if (IS_LINUX) (linuxSymbols ??= openLinuxLibc()).prctl(option, value, 0, 0, 0);
}

/** Returns the milliseconds since boot, including the time that the machine has slept. */
export function sinceBootMs(): number {
  const timespec = new BigInt64Array(2);
  libc().clock_gettime(BOOT_CLOCK, timespec);
  return Number(timespec[0]) * 1_000 + Number(timespec[1]) / 1e6;
}

/** Returns the UTF-8 encoding of `text` as a byte string. */
export function toByteString(text: string): string {
  return Buffer.from(text).toString("latin1");
}

// ---------------------------------------------------------------------------------------------
// What this process inherited.

/**
 * Describes how to start `command` with the state that this process inherited. Call it before this
 * process opens a file or a socket, and before `catchSignals`.
 *
 * @param command - The last arguments of this process.
 * @throws {CommandError} 127 if the command does not exist, 126 if it cannot be executed.
 */
export function prepareLaunch(command: readonly string[]): Launch {
  const argv = readOwnStrings("cmdline")?.slice(-command.length) ?? command.map(toByteString);
  const environment =
    readOwnStrings("environ") ??
    Object.entries(process.env).map(([name, value]) => toByteString(`${name}=${value}`));
  const searchPath = environment.find((entry) => entry.startsWith("PATH="))?.slice("PATH=".length);
  const path = findExecutable(argv[0] ?? "", searchPath ?? DEFAULT_PATH);
  // The copies reach the watchdog without becoming its own standard streams, and no copy has the
  // number of an original.
  const descriptors = inheritedDescriptors().map((target) => ({
    source: libc().dup(target),
    target,
  }));
  const mask = signalSet([]);
  libc().pthread_sigmask(SIG_BLOCK, null, mask);
  // The runtime always ignores SIGPIPE and SIGXFSZ. flock(1) and timeout(1) reset SIGCHLD too.
  const { SIGPIPE, SIGXFSZ, SIGCHLD } = constants.signals;
  const ignoredSignals = ALL_SIGNALS.filter(
    (signal) => ![SIGPIPE, SIGXFSZ, SIGCHLD].includes(signal) && wasIgnoredAtStartup(signal),
  );
  return { path, argv, environment, descriptors, ignoredSignals, signalMask: mask[0] ?? 0n };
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
  if (!isDenied) throw new CommandError(`cannot run ${name}: command not found`, 127);
  throw new CommandError(
    `cannot run ${name}: it is a directory or is not executable\nIf it is a script, make it executable with chmod +x.`,
    126,
  );
}

/**
 * Lists the descriptors that were open when this process started.
 *
 * The runtime opens /dev/null, with close-on-exec, in place of a closed standard stream. It also
 * sets close-on-exec on all higher descriptors, so its own can only be recognized by what they
 * refer to.
 */
function inheritedDescriptors(): number[] {
  const standard = [0, 1, 2].filter((fd) => libc().fcntl(fd, F_GETFD, 0) === 0);
  if (!IS_LINUX) return standard;
  const isInherited = (fd: number): boolean => {
    try {
      const target = readlinkSync(`/proc/self/fd/${fd}`);
      return !target.startsWith("anon_inode:") && !target.startsWith(`/proc/${process.pid}/`);
    } catch {
      // This was the descriptor with which the directory was read.
      return false;
    }
  };
  const open = readdirSync("/proc/self/fd").map(Number);
  return [...standard, ...open.filter((fd) => fd > 2 && isInherited(fd))];
}

// ---------------------------------------------------------------------------------------------
// Starting a command.

/** The process ID of a started command, or why it could not start and the matching exit code. */
export type Spawned =
  | { readonly pid: number }
  | { readonly error: string; readonly exit: 126 | 127 };

/**
 * Starts a command. A file that the kernel cannot execute is run by /bin/sh, as in execvp(3).
 *
 * @param input - Bytes for a pipe that replaces the command's standard input, or null.
 */
export function spawnCommand(launch: Launch, input: Uint8Array | null): Spawned {
  const { path, argv } = launch;
  // The copies and the IPC channel, which takes the first free number, must not leak into the
  // command. The runtime sets close-on-exec only from descriptor 4 on, and only on Linux 5.11+.
  const highest = Math.max(2, ...launch.descriptors.map(({ source }) => source));
  for (let fd = 3; fd <= highest + 1; fd++) closeOnExec(fd);
  const pipe = input === null ? null : openPipe();
  const others = launch.descriptors.filter(({ target }) => target !== 0);
  const descriptors =
    pipe === null ? launch.descriptors : [{ source: pipe.readEnd, target: 0 }, ...others];
  let { errno, pid } = posixSpawn({ ...launch, descriptors });
  if (errno === constants.errno.ENOEXEC) {
    const script = { path: "/bin/sh", argv: ["/bin/sh", path, ...argv.slice(1)] };
    ({ errno, pid } = posixSpawn({ ...launch, descriptors, ...script }));
  }
  if (pipe !== null && input !== null) {
    libc().close(pipe.readEnd);
    // The write blocks a pool thread at most. It fails if the command does not read its input,
    // which a command is free to do.
    writeFile(pipe.writeEnd, input, () => void libc().close(pipe.writeEnd));
  }
  if (errno === 0) return { pid };
  const isMissing = errno === constants.errno.ENOENT;
  const hint = isMissing ? " (check the interpreter in its #! line)" : "";
  return { error: `${String(libc().strerror(errno))}${hint}`, exit: isMissing ? 127 : 126 };
}

function posixSpawn(launch: Launch): { readonly errno: number; readonly pid: number } {
  const c = libc();
  const { descriptors, ignoredSignals } = launch;
  const actions = new Uint8Array(STRUCT_BYTES);
  c.posix_spawn_file_actions_init(actions);
  for (const { source, target } of descriptors)
    c.posix_spawn_file_actions_adddup2(actions, source, target);
  for (const fd of [0, 1, 2]) {
    const isOpen = descriptors.some(({ target }) => target === fd);
    if (!isOpen) c.posix_spawn_file_actions_addclose(actions, fd);
  }

  const attributes = new Uint8Array(STRUCT_BYTES);
  const mask = signalSet([]).fill(launch.signalMask, 0, 1);
  const defaults = signalSet(ALL_SIGNALS.filter((signal) => !ignoredSignals.includes(signal)));
  c.posix_spawnattr_init(attributes);
  c.posix_spawnattr_setflags(attributes, POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK);
  c.posix_spawnattr_setsigmask(attributes, mask);
  c.posix_spawnattr_setsigdefault(attributes, defaults);

  // A child can only inherit an ignored signal, so this process ignores it for the moment.
  const saved = ignoredSignals.map((signal) => {
    const action = new Uint8Array(STRUCT_BYTES);
    c.sigaction(signal, null, action);
    c.signal(signal, SIG_IGN);
    return { signal, action };
  });
  const pid = new Int32Array(1);
  const path = Buffer.from(`${launch.path}\0`, "latin1");
  const [argv, envp] = [stringArray(launch.argv), stringArray(launch.environment)];
  const errno = c.posix_spawn(pid, path, actions, attributes, argv, envp);
  for (const { signal, action } of saved) c.sigaction(signal, action, null);
  c.posix_spawnattr_destroy(attributes);
  c.posix_spawn_file_actions_destroy(actions);
  return { errno, pid: pid[0] ?? 0 };
}

/** Builds a C `char *[]`. The strings follow the pointers in one buffer, which keeps them alive. */
function stringArray(strings: readonly string[]): Buffer {
  let offset = (strings.length + 1) * 8;
  const bytes = strings.reduce((sum, { length }) => sum + length + 1, offset);
  const buffer = Buffer.from(new ArrayBuffer(bytes));
  for (const [at, text] of strings.entries()) {
    buffer.writeBigUInt64LE(BigInt(ptr(buffer) + offset), at * 8);
    offset += buffer.write(text, offset, "latin1") + 1;
  }
  return buffer;
}

function openPipe(): { readonly readEnd: number; readonly writeEnd: number } {
  const ends = new Int32Array(2);
  if (libc().pipe(ends) !== 0) throw new Error("cannot create a pipe");
  const [readEnd = -1, writeEnd = -1] = ends;
  for (const fd of ends) closeOnExec(fd);
  return { readEnd, writeEnd };
}

/** Keeps the runtime from resetting the terminal on exit, which would undo a command's changes. */
export function keepTerminalSettingsOnExit(): void {
  process.once("exit", () => [0, 1, 2].forEach((fd) => libc().close(fd)));
}

/** Keeps commands from inheriting a descriptor. */
function closeOnExec(fd: number): void {
  libc().ioctl(fd, FIOCLEX);
}

let deathPipe: ReturnType<typeof openPipe> | undefined;

/**
 * Makes the kernel kill `pid` when this process dies, in place of the process of an earlier call.
 *
 * posix_spawn(3) cannot set PR_SET_PDEATHSIG. Instead, this process holds both ends of a pipe with
 * signal-driven I/O: when the kernel closes either end, it sends SIGKILL to the owner of the other.
 */
export function killWhenThisProcessDies(pid: number): void {
  if (!IS_LINUX) return;
  deathPipe ??= openPipe();
  for (const fd of [deathPipe.readEnd, deathPipe.writeEnd]) {
    libc().fcntl(fd, F_SETOWN, pid);
    libc().fcntl(fd, F_SETSIG, constants.signals.SIGKILL);
    libc().fcntl(fd, F_SETFL, O_ASYNC);
  }
}

// ---------------------------------------------------------------------------------------------
// Signals.

/**
 * The named signals that are forwarded to a command. Job control acts on the whole process group.
 * The runtime needs the other signals for itself: PIPE, XFSZ, PWR, CHLD and those that report
 * crashes.
 */
const FORWARDED_SIGNALS = [
  ...["SIGHUP", "SIGINT", "SIGQUIT", "SIGABRT", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGTERM"],
  ...["SIGCONT", "SIGURG", "SIGXCPU", "SIGVTALRM", "SIGPROF", "SIGWINCH", "SIGIO"],
] as readonly NodeJS.Signals[];

/**
 * Calls `handle` for every signal that can be forwarded, instead of its default action. Signals
 * that the runtime cannot handle are ignored, so that only the command reacts if its group gets
 * one.
 */
export function catchSignals(handle: (signal: number) => void): void {
  for (const name of FORWARDED_SIGNALS) process.on(name, () => handle(constants.signals[name]));
  ignoreSignals(UNHANDLED_SIGNALS);
}

/** Makes this process ignore these signals. */
export function ignoreSignals(signals: readonly number[]): void {
  for (const signal of signals) libc().signal(signal, SIG_IGN);
}

/** Sends a signal. Does nothing if the process is gone or belongs to another user. */
export function sendSignal(pid: number, signal: number): void {
  libc().kill(pid, signal);
}

/** Reports whether a signal to this process's group also reaches `pid`. */
export function isInOwnProcessGroup(pid: number): boolean {
  return libc().getpgid(pid) === libc().getpgid(0);
}

/** Builds a C `sigset_t`. */
function signalSet(signals: readonly number[]): BigUint64Array {
  const set = new BigUint64Array(STRUCT_BYTES / 8);
  set[0] = signals.reduce((bits, signal) => bits | (1n << BigInt(signal - 1)), 0n);
  return set;
}

// ---------------------------------------------------------------------------------------------
// The process tree.

/** Makes this process the parent of every descendant whose own parent exits. */
export function adoptOrphans(): void {
  prctl(PR_SET_CHILD_SUBREAPER, 1);
}

/** Asks Linux to kill this process when its parent exits. Does nothing on other systems. */
export function dieWithParent(): void {
  prctl(PR_SET_PDEATHSIG, constants.signals.SIGKILL);
}

/** Sets the name that ps(1), pkill(1) and killall(1) see, of at most 15 bytes. */
export function setProcessName(name: string): void {
  prctl(PR_SET_NAME, ptr(Buffer.from(`${name}\0`)));
}

/**
 * Reaps all children that have exited, without waiting. Do not call it while a child that the
 * runtime has spawned is alive.
 *
 * @returns Their exit codes by process ID (128 + N for signal N), and whether children remain.
 */
export function reapChildren(): {
  readonly exits: ReadonlyMap<number, number>;
  readonly hasChildren: boolean;
} {
  const exits = new Map<number, number>();
  const status = new Int32Array(1);
  for (;;) {
    const pid = libc().waitpid(-1, status, WNOHANG);
    if (pid <= 0) return { exits, hasChildren: pid === 0 };
    const [bits = 0] = status;
    exits.set(pid, (bits & 0x7f) === 0 ? (bits >> 8) & 0xff : 128 + (bits & 0x7f));
  }
}

/** Lists the children of this process. */
export function children(): readonly number[] {
  return childrenByParent().get(process.pid) ?? [];
}

/** Lists the descendants of this process, without the processes in `except` and theirs. */
export function descendants(except: readonly number[] = []): readonly number[] {
  const tree = childrenByParent();
  const below = (parent: number): number[] =>
    (tree.get(parent) ?? []).flatMap((pid) => (except.includes(pid) ? [] : [pid, ...below(pid)]));
  return below(process.pid);
}

function childrenByParent(): ReadonlyMap<number, readonly number[]> {
  const pids = IS_LINUX ? readdirSync("/proc").map(Number).filter(Number.isInteger) : [];
  return Map.groupBy(pids, (pid) => Number(processStat(pid)?.[1]));
}
