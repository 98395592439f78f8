/**
 * Starts a command exactly as a shell would, with posix_spawn(3).
 *
 * The runtime's own `spawn` is not suitable. It resets signal dispositions and the signal mask,
 * closes inherited descriptors, replaces bytes that are not UTF-8, and cannot run a script without
 * a `#!` line.
 */

import { ptr } from "bun:ffi";
import { constants } from "node:os";
import type { Launch } from "./launch.ts";
import { IS_LINUX, STRUCT_BYTES, isGlibcBefore, libc } from "./libc.ts";
import { SIG_IGN, ALL_SIGNALS, signalSet } from "./signals.ts";

const FIOCLEX = IS_LINUX ? 0x5451 : 0x20006601;
const [F_SETFL, F_SETOWN, F_SETSIG, O_ASYNC] = [4, 8, 10, 0x2000];
const [POSIX_SPAWN_SETSIGDEF, POSIX_SPAWN_SETSIGMASK] = [4, 8];
/** The signals that glibc does not let a program change: SIGKILL, SIGSTOP and two of its own. */
const FIXED_SIGNALS = [9, 19, 32, 33];

/** The process ID of a started command, or the reason and the exit code for a failed start. */
export type SpawnResult =
  | { readonly pid: number }
  | { readonly error: string; readonly exitCode: 126 | 127 };

/** Starts a command. A file that the kernel cannot execute is run by /bin/sh, as in execvp(3). */
export function spawnCommand(launch: Launch): SpawnResult {
  const { path, argv } = launch;
  // Neither the duplicated descriptors nor the IPC channel, which has the first free number, may
  // leak into the command.
  // The runtime sets close-on-exec only from descriptor 4 on, and only on Linux 5.11+.
  const highest = Math.max(2, ...launch.descriptors.map(({ source }) => source));
  for (let fd = 3; fd <= highest + 1; fd++) closeOnExec(fd);
  let { errno, pid } = posixSpawn(launch);
  if (errno === constants.errno.ENOEXEC) {
    const script = { path: "/bin/sh", argv: ["/bin/sh", path, ...argv.slice(1)] };
    ({ errno, pid } = posixSpawn({ ...launch, ...script }));
  }
  if (errno === 0) return { pid };
  const isMissing = errno === constants.errno.ENOENT;
  const hint = isMissing ? " (check the interpreter in its #! line)" : "";
  return { error: `${String(libc().strerror(errno))}${hint}`, exitCode: isMissing ? 127 : 126 };
}

/** The pipe whose closing kills the current command. See {@link killWhenThisProcessDies}. */
let deathPipe: ReturnType<typeof openPipe> | undefined;

/**
 * Makes the kernel kill process `pid` when this process dies. Each call replaces the previous one.
 *
 * posix_spawn(3) cannot set PR_SET_PDEATHSIG. Instead, this process holds both ends of a pipe with
 * signal-driven I/O. When the kernel closes one end, it sends SIGKILL to the owner of the other.
 * The process is already running by then, so it survives if this process dies before this call.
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

/** Keeps the runtime from resetting the terminal on exit, which would undo a command's changes. */
export function keepTerminalSettingsOnExit(): void {
  process.once("exit", () => [0, 1, 2].forEach((fd) => libc().close(fd)));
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
  // Before glibc 2.24, the child exits with code 127 if it is asked to reset a fixed signal. Later
  // versions must be asked, because they would otherwise start the command with their two ignored.
  const unchanged = [...ignoredSignals, ...(isGlibcBefore(24) ? FIXED_SIGNALS : [])];
  const defaults = signalSet(ALL_SIGNALS.filter((signal) => !unchanged.includes(signal)));
  c.posix_spawnattr_init(attributes);
  c.posix_spawnattr_setflags(attributes, POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK);
  c.posix_spawnattr_setsigmask(attributes, mask);
  c.posix_spawnattr_setsigdefault(attributes, defaults);

  // posix_spawn(3) has no option to ignore a signal in the child. The child can only inherit that
  // setting, so this process ignores the signals during the call.
  const saved = ignoredSignals.map((signal) => {
    const action = new Uint8Array(STRUCT_BYTES);
    c.sigaction(signal, null, action);
    c.signal(signal, SIG_IGN);
    return { signal, action };
  });
  const pid = new Int32Array(1);
  const path = Buffer.from(`${launch.path}\0`, "latin1");
  const [argv, envp] = [toCStringArray(launch.argv), toCStringArray(launch.environment)];
  const errno = c.posix_spawn(pid, path, actions, attributes, argv, envp);
  for (const { signal, action } of saved) c.sigaction(signal, action, null);
  c.posix_spawnattr_destroy(attributes);
  c.posix_spawn_file_actions_destroy(actions);
  return { errno, pid: pid[0] ?? 0 };
}

/** Builds a C `char *[]`. The strings follow the pointers in one buffer, which keeps them alive. */
function toCStringArray(strings: readonly string[]): Buffer {
  let offset = (strings.length + 1) * 8;
  const bytes = strings.reduce((sum, { length }) => sum + length + 1, offset);
  const buffer = Buffer.from(new ArrayBuffer(bytes));
  for (const [index, text] of strings.entries()) {
    buffer.writeBigUInt64LE(BigInt(ptr(buffer) + offset), index * 8);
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

/** Keeps commands from inheriting a descriptor. */
function closeOnExec(fd: number): void {
  libc().ioctl(fd, FIOCLEX);
}
