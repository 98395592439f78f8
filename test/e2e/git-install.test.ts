/**
 * Installs the repository from a Git address into empty projects, with and without scripts. The
 * build tools come from npm's cache, which `npm ci` has filled, or else from the registry.
 */

import { execFileSync, spawn } from "node:child_process";
import { cpSync, existsSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { orNull } from "../../src/base/os/disk.ts";
import * as library from "../../src/index.ts";
import * as testing from "../../src/testing.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { readDocument, root } from "../support/guides.ts";
import { samplesInDocument } from "../support/package/code-samples.ts";
import { outputOf, PATH, ProjectFixture, runTool } from "../support/package/project-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

/** An installation compiles the executable. The limit only ends one that hangs. */
const INSTALL_TIMEOUT_MS = 600_000;
const SLOW = { timeout: 2 * INSTALL_TIMEOUT_MS };
const ADVICE = /installed without its build step[^]*without --ignore-scripts[^]*allow-git=root/;

const repository = temporaryDirectory("git", afterAll);

function git(cwd: string, ...args: string[]): string {
  return execFileSync("git", args, { cwd, encoding: "utf8" });
}

/** Commits the project's files as they are now, including uncommitted changes. */
function createRepository(): void {
  const files = git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard");
  for (const file of files.split("\0").filter((name) => name && existsSync(join(root, name))))
    cpSync(join(root, file), join(repository, file));
  const settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"];
  git(repository, "init", "--quiet");
  git(repository, "add", "--all");
  git(repository, ...settings.flatMap((each) => ["-c", each]), "commit", "--quiet", "-m", "test");
}

function installFromGit(...flags: string[]): ProjectFixture {
  const project = new ProjectFixture(temporaryDirectory("git-project"));
  project.write(".", { "package.json": JSON.stringify({ private: true, type: "module" }) });
  project.write(".", { ".npmrc": "allow-git=root\n" });
  const args = ["install", "--prefer-offline", ...flags, `git+${pathToFileURL(repository).href}`];
  runTool("npm", args, project.directory, {}, INSTALL_TIMEOUT_MS);
  return project;
}

/** Starts a shell command in the project, in a process group of its own. */
function start(project: ProjectFixture, env: object, line: string): RunningProcess {
  const npm = { npm_config_offline: "true", npm_config_update_notifier: "false" };
  const options = { cwd: project.directory, env: { ...env, ...npm, PATH }, detached: true };
  const running = new RunningProcess(spawn("sh", ["-c", `exec ${line}`], options));
  onTestFinished(() => void orNull(() => process.kill(-running.pid, "SIGKILL")));
  return running;
}

describe.skipIf(process.platform !== "linux")("an installation from Git", () => {
  beforeAll(createRepository);

  it("gives the library, its types and a working command", SLOW, async () => {
    const project = installFromGit();
    project.copy("test/support/package/programs/inferred-types.ts", "typed/inferred-types.ts");
    project.compile("typed");

    project.write(".", { "counter.ts": samplesInDocument(readDocument("README.md"))[0]! });
    const env = { ...createFixture().env, RAFT_CLUSTER: "" };
    const cluster = start(project, env, "npx raft up --local 3");
    await cluster.ready();
    expect(await outputOf(start(project, env, "node counter.ts"))).toBe("blue\n5");
    expect(await outputOf(start(project, env, "node counter.ts"))).toBe("blue\n10");

    // npx would download the package of the server, which this project does not have.
    const [, suggestion] = /(\S+ status)\b/.exec(cluster.lines.join("\n"))!;
    expect(cluster.lines.join("\n")).not.toContain("raft-lan-server");
    expect(await outputOf(start(project, env, suggestion!))).toContain("3 of 3 voters");
    process.kill(-cluster.pid, "SIGINT");
    await cluster.exited;
  });

  it("says what to do if scripts were not allowed", SLOW, async () => {
    const project = installFromGit("--ignore-scripts");
    const lines = Object.entries({ "raft-lan": library, "raft-lan/testing": testing }).flatMap(
      ([name, exports]) => [
        `node --input-type=module -e 'import { ${Object.keys(exports).join()} } from "${name}"'`,
        `node --input-type=commonjs -e 'require("${name}")'`,
      ],
    );
    for (const line of [...lines, "npx raft status"]) {
      const program = start(project, createFixture().env, line);
      expect((await program.exited).code).toBe(1);
      expect(program.stderrLines.join("\n")).toMatch(ADVICE);
    }
  });

  it("is the only case in which the script prepare builds", () => {
    runTool("npm", ["run", "prepare"], repository);
    expect(git(repository, "status", "--porcelain", "--ignored")).toBe("");
  });
});
