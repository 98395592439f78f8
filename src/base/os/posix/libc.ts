/**
 * Binds the functions of the C library that the other files in this folder call. Each must be in
 * libc.so.6 of glibc 2.17. The `pthread_*` functions, for example, moved there only in 2.32 to
 * 2.34.
 */

import { dlopen } from "bun:ffi";
import { orNull } from "../disk.ts";
import { LIBC } from "../signals.ts";

/** True on Linux, the only system on which raft can adopt orphans and list descendants. */
export const IS_LINUX = process.platform === "linux";

/** A buffer size that is large enough for every opaque C structure that this folder uses. */
export const STRUCT_BYTES = 512;

function openLibc() {
  const [int, pointer] = ["i32", "ptr"] as const;
  return dlopen(LIBC, {
    clock_gettime: { args: [int, pointer], returns: int },
    close: { args: [int], returns: int },
    dup: { args: [int], returns: int },
    // fcntl and ioctl are variadic. Their third argument matters only on Linux, where it is passed
    // like a fixed argument.
    fcntl: { args: [int, int, "i64"], returns: int },
    ioctl: { args: [int, "usize"], returns: int },
    getpgid: { args: [int], returns: int },
    getsockname: { args: [int, pointer, pointer], returns: int },
    getsockopt: { args: [int, int, int, pointer, pointer], returns: int },
    kill: { args: [int, int], returns: int },
    pipe: { args: [pointer], returns: int },
    poll: { args: [pointer, "usize", int], returns: int },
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
    recv: { args: [int, pointer, "usize", int], returns: int },
    send: { args: [int, pointer, "usize", int], returns: int },
    shutdown: { args: [int, int], returns: int },
    sigaction: { args: [int, pointer, pointer], returns: int },
    signal: { args: [int, "usize"], returns: "usize" },
    sigprocmask: { args: [int, pointer, pointer], returns: int },
    socket: { args: [int, int, int], returns: int },
    strerror: { args: [int], returns: "cstring" },
    tcflush: { args: [int, int], returns: int },
    waitpid: { args: [int, pointer, int], returns: int },
  }).symbols;
}

let symbols: ReturnType<typeof openLibc> | undefined;

/**
 * Returns the functions of the C library. The library is opened on first use, because Windows has
 * none and must still be able to show the help.
 */
export function libc(): ReturnType<typeof openLibc> {
  return (symbols ??= openLibc());
}

/**
 * Returns the reason why the C library cannot be called, or null if it can. Unless raft was
 * compiled ahead of time, `bun:ffi` needs the JIT compiler, which the runtime turns off if it
 * cannot reserve executable memory (oven-sh/bun#41900).
 */
export function libcProblem(): string | null {
  try {
    libc();
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** Reports whether the C library is a glibc older than version 2.`minor`. */
export function isGlibcBefore(minor: number): boolean {
  const signature = { gnu_get_libc_version: { args: [], returns: "cstring" } } as const;
  const version = orNull(() => dlopen(LIBC, signature).symbols.gnu_get_libc_version());
  return version !== null && Number(version.split(".")[1]) < minor;
}

let linuxSymbols: ReturnType<typeof openLinuxLibc> | undefined;

function openLinuxLibc() {
  const args = ["i32", "usize", "usize", "usize", "usize"] as const;
  return dlopen(LIBC, { prctl: { args, returns: "i32" } }).symbols;
}

/** Calls prctl(2) with one argument. Does nothing on systems other than Linux. */
export function prctl(option: number, value: number): void {
  if (IS_LINUX) (linuxSymbols ??= openLinuxLibc()).prctl(option, value, 0, 0, 0);
}
