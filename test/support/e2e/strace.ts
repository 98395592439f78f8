/** Faults of the disk under a running node, injected into its system calls by strace. Needs root
 *  and strace; whoever uses it skips without. */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { until, type RunningProcess } from "./process-fixture.ts";

export const canTrace = process.getuid?.() === 0 && Bun.which("strace") !== null;

const DETACH_TIMEOUT_MS = 5_000;

/** Attaches to every thread of a node. `calls`: the calls that are traced; `fault`: what happens to
 *  them, as strace writes it (`error=EIO:when=3`, `delay_enter=2000000`). It lasts until it is
 *  ended, or the node is. What comes back takes the fault away; the node goes on. */
export async function injectSyscallFault(node: RunningProcess, calls: string, fault: string) {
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
    // It waits for ever when a thread of the node ended while it was being attached.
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

/** True once every thread is followed. */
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
