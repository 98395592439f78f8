/** The signals that end a command, as shells expect it: whoever was ended by one dies by it, so
 *  that Ctrl-C also ends the loop or the script around the command; and a hang-up of the terminal
 *  that was ignored when the command began (`nohup`) stays ignored. */

import { dlopen } from "bun:ffi";
import { constants } from "node:os";

export type EndingSignal = "SIGINT" | "SIGTERM" | "SIGHUP";

/** The C library; musl answers to this name too. Windows has none. */
export const LIBC = process.platform === "darwin" ? "libSystem.B.dylib" : "libc.so.6";

/** Set for what runs in the background: nobody can type Ctrl-C there, and no terminal hangs up. */
export const DETACHED_VARIABLE = "RAFT_DETACHED";

let survivesHangUp = false;

/** Calls `end` for each of them that comes. */
export function onEndingSignal(end: (signal: EndingSignal) => void): void {
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => end(signal));
  survivesHangUp = process.env[DETACHED_VARIABLE] !== undefined || isHangUpIgnored();
  process.on("SIGHUP", () => {
    if (!survivesHangUp) end("SIGHUP");
  });
}

/** Whether this command goes on when its terminal is closed: so should what it starts. */
export function outlivesTerminal(): boolean {
  return survivesHangUp;
}

/** Returns only where a process cannot do that: as the first one of a container, and on Windows,
 *  where no shell asks. */
export function dieBy(signal: EndingSignal): void {
  if (process.platform === "win32") return;
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}

/** Asks Linux to kill this process when its parent exits. Does nothing on other systems. */
export function dieWithParent(): void {
  if (process.platform !== "linux") return;
  const PR_SET_PDEATHSIG = 1;
  const prctl = { args: ["i32", "usize", "usize", "usize", "usize"], returns: "i32" } as const;
  dlopen(LIBC, { prctl }).symbols.prctl(PR_SET_PDEATHSIG, constants.signals.SIGKILL, 0, 0, 0);
}

/** Asked of the C library, because macOS has no /proc. It tells how a signal was handled only when
 *  that is changed. */
function isHangUpIgnored(): boolean {
  const { SIGHUP } = constants.signals;
  const [byDefault, ignored] = [0, 1];
  try {
    const { symbols } = dlopen(LIBC, { signal: { args: ["i32", "usize"], returns: "usize" } });
    const before = Number(symbols.signal(SIGHUP, ignored));
    if (before !== ignored) symbols.signal(SIGHUP, byDefault);
    return before === ignored;
  } catch {
    // Windows: nothing is ignored there.
    return false;
  }
}
