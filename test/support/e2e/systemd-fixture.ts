/**
 * Boots a real systemd as PID 1 of new PID, mount, network, IPC, UTS and cgroup namespaces.
 *
 * The container sees the host's files read-only, with overlays on /etc and /usr and empty file
 * systems wherever a service is installed. It loads no units of the host, so it starts nothing but
 * what a test installs.
 */
import { execFile, execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { temporaryDirectory } from "../temporary-directory.ts";
import { bootContainer, checkContainerSupport, NAMESPACES } from "./boot-container.ts";
import { executable } from "./process-fixture.ts";

const SYSTEMD = "/lib/systemd/systemd";
const BOOT_SCRIPT = fileURLToPath(new URL("boot-systemd.sh", import.meta.url));

/** The reason why this machine cannot boot systemd in a container, or null if it can. */
export const noSystemdReason = checkSystemdSupport();
if (noSystemdReason !== null) console.warn(`skipped: services under systemd (${noSystemdReason})`);

function checkSystemdSupport(): string | null {
  if (!existsSync(SYSTEMD)) return "systemd is not installed";
  for (const tool of ["ip", "nsenter", "setpriv", "curl"])
    if (Bun.which(tool) === null) return `there is no ${tool}`;
  return checkContainerSupport();
}

/** Runs shell scripts in the container as the user "ana", whose home directory contains ./raft. */
export interface SystemdFixture {
  /** The ID that the container's first process has on the host. */
  readonly initPid: string;
  /** Runs a script with `sh -e`. Returns its exit code, and stdout followed by stderr. */
  readonly run: (script: string) => Promise<{ readonly code: number; readonly output: string }>;
  /** Runs a script that must succeed, and returns its output. */
  readonly mustRun: (script: string) => Promise<string>;
}

/** Boots a container that is removed when the current test ends. Copies `files` to /home/ana. */
export async function bootSystemd(...files: readonly string[]): Promise<SystemdFixture> {
  const directory = temporaryDirectory("systemd");
  const initPid = await bootContainer(
    [BOOT_SCRIPT, directory, executable, ...files],
    (pid) => existsSync(join("/proc", pid, "root", "run/systemd/private")) && isSystemd(pid),
  );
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
  return { initPid, run, mustRun };
}

/** Connects containers to one network. Its bridge is in the first of them, and ends with it. */
export function connectContainers(containers: readonly SystemdFixture[]): void {
  const ip = ({ initPid }: SystemdFixture, command: string): void =>
    void execFileSync("nsenter", ["--target", initPid, "--net", "ip", ...command.split(" ")]);
  const first = containers[0]!;
  ip(first, "link add br0 up type bridge mcast_snooping 0");
  for (const [index, container] of containers.entries()) {
    ip(first, `link add p${index} type veth peer name eth0 netns ${container.initPid}`);
    ip(first, `link set p${index} master br0 up`);
    ip(container, `addr add 10.0.0.${index + 1}/24 brd + dev eth0`);
    ip(container, "link set eth0 up");
  }
}

function isSystemd(pid: string): boolean {
  return readFileSync(`/proc/${pid}/comm`, "utf8") === "systemd\n";
}
