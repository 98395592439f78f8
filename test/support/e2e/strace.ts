/**
 * Simulates disk faults by using strace to inject errors and delays into the system calls of a
 * running node.
 */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import type { RunningProcess } from "./running-process.ts";
import { until } from "./wait.ts";

/** True if this process is root and strace is installed. Tests that inject faults need both. */
export const canTrace = process.getuid?.() === 0 && Bun.which("strace") !== null;

const DETACH_TIMEOUT_MS = 5_000;

/**
 * Attaches strace to every thread of a node, and injects a fault into the given system calls.
 *
 * @param calls - The names of the system calls, separated by commas.
 * @param fault - The fault in strace's syntax, such as `error=EIO:when=3` or `delay_enter=2000000`.
 * @returns A function that detaches strace, which removes the fault and leaves the node running.
 */
export async function injectSyscallFault(
  node: Pick<RunningProcess, "pid" | "isRunning">,
  calls: string,
  fault: string,
) {
  const tracer = spawn(
    "strace",
    [
      ...["-f", "-qq", "-o", "/dev/null"],
      ...["-e", `trace=${calls}`, "-e", `inject=${calls}:${fault}`, "-p", String(node.pid)],
    ],
    { stdio: "ignore" },
  );
  const exited = new Promise<void>((resolve) => tracer.once("close", () => resolve()));
  const detach = async () => {
    tracer.kill("SIGTERM");
    // strace hangs if a thread of the node exited while strace was attaching to it.
    const timer = setTimeout(() => tracer.kill("SIGKILL"), DETACH_TIMEOUT_MS);
    await exited;
    clearTimeout(timer);
  };
  try {
    await until("strace is attached", () => !node.isRunning || isTraced(node.pid));
  } catch (error) {
    await detach();
    throw error;
  }
  return detach;
}

/** Returns true if a tracer is attached to every thread of the process. */
function isTraced(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).every((thread) =>
      /^TracerPid:\s*[1-9]/m.test(readFileSync(`/proc/${pid}/task/${thread}/status`, "utf8")),
    );
  } catch {
    // A thread, or the whole process, has just ended.
    return false;
  }
}
