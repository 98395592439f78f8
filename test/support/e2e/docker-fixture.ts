/**
 * Starts a real Docker engine in namespaces of its own. It has no route to any network, and shares
 * no images, ports or firewall rules with the host.
 */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { temporaryDirectory } from "../temporary-directory.ts";
import { bootContainer, checkContainerSupport } from "./boot-container.ts";

const COMMAND_TIMEOUT_MS = 150_000;

/** The reason why this machine cannot start a Docker engine, or null if it can. */
export const noDockerReason = checkDockerSupport();
if (noDockerReason !== null) console.warn(`skipped: containers in Docker (${noDockerReason})`);

function checkDockerSupport(): string | null {
  for (const tool of ["dockerd", "containerd", "docker", "ip", "nsenter"])
    if (Bun.which(tool) === null) return `there is no ${tool}`;
  return checkContainerSupport();
}

/** A running Docker engine. */
export interface DockerFixture {
  /**
   * Runs a shell script that can reach the engine and its published ports, with `args` as `$1` and
   * so on. Returns the trimmed standard output, or rejects with all output if a command fails.
   */
  readonly run: (script: string, ...args: string[]) => Promise<string>;
  /** Creates an image from programs of the host. Its containers run `programs[0]` as `uid`. */
  readonly createImage: (name: string, programs: readonly string[], uid?: number) => Promise<void>;
}

/**
 * Starts an engine that is removed, with all its data, when the current test ends.
 *
 * @param cwd - The working directory of the scripts that the fixture runs.
 */
export async function startDocker(cwd: string): Promise<DockerFixture> {
  const directory = temporaryDirectory("docker");
  const socket = join(directory, "docker.sock");
  const bootScript = join(import.meta.dirname, "boot-docker.sh");
  const pid = await bootContainer([bootScript, directory], () => existsSync(socket));
  const env = {
    PATH: process.env["PATH"],
    HOME: directory,
    DOCKER_HOST: `unix://${socket}`,
    // Compose needs the buildx plugin for BuildKit, and Debian 12 does not have it.
    DOCKER_BUILDKIT: "0",
  };
  const run: DockerFixture["run"] = (script, ...args) =>
    new Promise((resolve, reject) => {
      const command = ["--target", pid, "--net", "sh", "-ec", script, "sh", ...args];
      execFile(
        "nsenter",
        command,
        { cwd, env, timeout: COMMAND_TIMEOUT_MS },
        (error, stdout, stderr) =>
          error === null
            ? resolve(stdout.trim())
            : reject(new Error(`${script} failed:\n${stdout}${stderr}`)),
      );
    });
  const createImage: DockerFixture["createImage"] = async (name, programs, uid = 0) => {
    const changes = `-c 'USER ${uid}' -c 'ENTRYPOINT ["${programs[0]}"]'`;
    const script = join(import.meta.dirname, "stand-in-image.sh");
    await run(`sh "$@" | docker import ${changes} - ${name}`, script, ...programs);
  };
  return { run, createImage };
}
