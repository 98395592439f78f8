/**
 * Boots a real systemd as PID 1 of new PID, mount, network, IPC, UTS and cgroup namespaces.
 *
 * The container sees the host's files read-only, with a private overlay on /etc and empty file
 * systems wherever a service is installed. It loads no units of the host, so it starts nothing but
 * what a test installs.
 */
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { onTestFinished } from "vitest";
import { temporaryDirectory } from "../temporary-directory.ts";
import { executable, runId } from "./process-fixture.ts";
import { until } from "./wait.ts";

const SYSTEMD = "/lib/systemd/systemd";
const NAMESPACES = ["--pid", "--mount", "--net", "--ipc", "--uts", "--cgroup"];
const SEARCH_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const BOOT_SCRIPT = fileURLToPath(new URL("boot-systemd.sh", import.meta.url));

/** The mount point of the unified cgroup hierarchy, if there is one. */
const cgroupRoot = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].find((path) =>
  existsSync(join(path, "cgroup.controllers")),
);

/** The reason why this machine cannot boot systemd in a container, or null if it can. */
export const noSystemdReason = checkSystemdSupport();
if (noSystemdReason !== null) console.warn(`skipped: services under systemd (${noSystemdReason})`);

function checkSystemdSupport(): string | null {
  if (!existsSync(SYSTEMD)) return "systemd is not installed";
  for (const tool of ["ip", "nsenter", "setpriv", "curl"])
    if (Bun.which(tool) === null) return `there is no ${tool}`;
  if (spawnSync("unshare", [...NAMESPACES, "--fork", "true"]).status !== 0)
    return "namespaces cannot be created";
  if (!readFileSync("/proc/filesystems", "utf8").includes("overlay"))
    return "there is no overlayfs";
  const isWritable = spawnSync("test", ["-w", cgroupRoot ?? ""]).status === 0;
  return isWritable ? null : "there is no writable cgroup v2 hierarchy";
}

/** Runs shell scripts in the container as the user "ana", whose home directory contains ./raft. */
export interface SystemdFixture {
  /** Runs a script with `sh -e`. Returns its exit code, and stdout followed by stderr. */
  readonly run: (script: string) => Promise<{ readonly code: number; readonly output: string }>;
  /** Runs a script that must succeed, and returns its output. */
  readonly mustRun: (script: string) => Promise<string>;
}

/** Boots a container that is removed when the current test ends. */
export async function bootSystemd(): Promise<SystemdFixture> {
  const directory = temporaryDirectory("systemd");
  const [, currentCgroup = "/"] =
    /^0::(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8")) ?? [];
  const cgroup = join(cgroupRoot ?? "", currentCgroup, `raft-test-${runId}`);
  mkdirSync(cgroup);
  const unshare = ["unshare", ...NAMESPACES, "--fork", "--kill-child", "sh", BOOT_SCRIPT];
  const enterCgroup = ["-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', cgroup];
  const container = spawn("sh", [...enterCgroup, ...unshare, directory, executable], {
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

  const initPid = await until("systemd has started", () => {
    if (container.exitCode !== null) throw new Error(`the container did not boot: ${bootErrors}`);
    const pid = readFileSync(
      `/proc/${container.pid}/task/${container.pid}/children`,
      "utf8",
    ).trim();
    return existsSync(join("/proc", pid, "root", "run/systemd/private")) && isSystemd(pid) && pid;
  });
  const asAna = ["setpriv", "--reuid=4242", "--regid=4242", "--clear-groups", "--reset-env"];
  const run: SystemdFixture["run"] = (script) =>
    new Promise((resolve) => {
      const args = ["--target", initPid, ...NAMESPACES, ...asAna, "sh", "-ec", `cd\n${script}`];
      execFile("nsenter", args, { timeout: 60_000 }, (error, stdout, stderr) =>
        resolve({ code: error === null ? 0 : Number(error.code ?? 1), output: stdout + stderr }),
      );
    });
  const mustRun: SystemdFixture["mustRun"] = async (script) => {
    const { code, output } = await run(script);
    if (code === 0) return output;
    const log = await run("sudo cat /run/services.log; sudo systemctl status 'raft-*'");
    throw new Error(`${script}\nexited with ${code}:\n${output}\n${log.output}`);
  };
  return { run, mustRun };
}

function isSystemd(pid: string): boolean {
  return pid !== "" && readFileSync(`/proc/${pid}/comm`, "utf8") === "systemd\n";
}

function removeCgroup(path: string): void {
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(path, entry.name));
  rmdirSync(path);
}
