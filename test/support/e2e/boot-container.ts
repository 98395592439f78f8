/** Runs a shell script as PID 1 of new namespaces, in a cgroup of its own. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { runId } from "./process-fixture.ts";
import { until } from "./wait.ts";

/** The options of `unshare` and `nsenter` that select all namespaces of a container. */
export const NAMESPACES = ["--pid", "--mount", "--net", "--ipc", "--uts", "--cgroup"];
const SEARCH_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

let containerCount = 0;

/** The mount point of the unified cgroup hierarchy, if there is one. */
const cgroupRoot = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].find((path) =>
  existsSync(join(path, "cgroup.controllers")),
);

/** Returns the reason why `bootContainer` cannot work on this machine, or null if it can. */
export function checkContainerSupport(): string | null {
  if (spawnSync("unshare", [...NAMESPACES, "--fork", "true"]).status !== 0)
    return "namespaces cannot be created";
  if (!readFileSync("/proc/filesystems", "utf8").includes("overlay"))
    return "there is no overlayfs";
  const isWritable = spawnSync("test", ["-w", cgroupRoot ?? ""]).status === 0;
  return isWritable ? null : "there is no writable cgroup v2 hierarchy";
}

/**
 * Starts a container whose processes are killed when the current test ends.
 *
 * @param script - The path of the shell script that becomes PID 1, followed by its arguments.
 * @param hasBooted - Polled with the script's PID on the host until it returns true.
 * @returns The script's PID on the host, for `nsenter --target`.
 */
export function bootContainer(
  script: readonly string[],
  hasBooted: (pid: string) => boolean,
): Promise<string> {
  const [, currentCgroup = "/"] =
    /^0::(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8")) ?? [];
  const cgroup = join(cgroupRoot ?? "", currentCgroup, `raft-test-${runId}-${++containerCount}`);
  mkdirSync(cgroup);
  const unshare = ["unshare", ...NAMESPACES, "--fork", "--kill-child", "sh", ...script];
  const enterCgroup = ["-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', cgroup];
  const container = spawn("sh", [...enterCgroup, ...unshare], {
    env: { PATH: SEARCH_PATH },
  });
  let bootErrors = "";
  container.stderr.on("data", (chunk) => (bootErrors += String(chunk)));
  const exited = once(container, "exit");
  onTestFinished(async () => {
    container.kill("SIGKILL");
    await exited;
    const isEmpty = () => /populated 0/.test(readFileSync(join(cgroup, "cgroup.events"), "utf8"));
    await until("the container's processes have exited", isEmpty);
    removeCgroup(cgroup);
  });

  return until("the container has booted", () => {
    if (container.exitCode !== null) throw new Error(`the container did not boot: ${bootErrors}`);
    const children = `/proc/${container.pid}/task/${container.pid}/children`;
    const pid = readFileSync(children, "utf8").trim();
    return pid !== "" && hasBooted(pid) && pid;
  });
}

function removeCgroup(path: string): void {
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(path, entry.name));
  rmdirSync(path);
}
