/** Installs the npm package in an empty project, and compiles and runs programs there. */

import { spawn, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { version } from "../../../package.json";
import { RunningProcess } from "../e2e/running-process.ts";
import { until } from "../e2e/wait.ts";
import { root } from "../guides.ts";

/** The runtimes on which the package works. */
export const RUNTIMES = ["node", "bun"] as const;
/** The name of a runtime. */
export type Runtime = (typeof RUNTIMES)[number];

/** How long npm, tsc or a checker may take. */
const TOOL_TIMEOUT_MS = 120_000;
const EXIT_TIMEOUT_MS = 60_000;

/** The search path of the tests, in which `node` is the real Node.js (see vitest.config.ts). */
export const PATH = process.env["PATH"] ?? "";

/** The settings of a strict project that has the types of Node.js, but not those of Bun. */
const COMPILER_OPTIONS = {
  strict: true,
  exactOptionalPropertyTypes: true,
  noUncheckedIndexedAccess: true,
  skipLibCheck: false,
  target: "es2023",
  lib: ["es2023"],
  module: "nodenext",
  rewriteRelativeImportExtensions: true,
  types: ["node"],
  typeRoots: [join(root, "node_modules", "@types")],
};

/** A user's project, whose only dependencies are our packages. */
export class ProjectFixture {
  readonly directory: string;

  /** @param directory - An empty directory outside the repository. */
  constructor(directory: string) {
    this.directory = directory;
  }

  /** The path of the client's tarball, once `install` has created it. */
  get tarball(): string {
    return this.tarballOf("raft-lan");
  }

  /** Returns the path of a package's tarball, once `install` has created it. */
  tarballOf(name: string): string {
    return join(this.directory, `${name}-${version}.tgz`);
  }

  /**
   * Packs the packages, and installs the client without using the network.
   *
   * @param options.withServer - Also installs `raft-lan-server` and the executable, which must
   *   have been built. Otherwise, the server is only packed, in its form for a registry.
   */
  install({ withServer = false } = {}): void {
    const flags = withServer ? [] : ["--no-executable", "--for-registry"];
    runTool(process.execPath, ["build/tarballs.ts", "--out", this.directory, ...flags], root);
    this.write(".", { "package.json": JSON.stringify({ private: true, type: "module" }) });
    const all = readdirSync(this.directory).filter((name) => name.endsWith(".tgz"));
    const tarballs = withServer ? all.map((name) => `./${name}`) : [this.tarball];
    // With an empty cache, the installation fails if a package has another dependency.
    const cache = join(this.directory, "npm-cache");
    runTool("npm", ["install", "--offline", "--cache", cache, ...tarballs], this.directory);
  }

  /** Makes `raft-lan-server`, without its executable, available to one folder. Returns its path. */
  unpackServer(folder: string): string {
    const directory = join(this.directory, folder, "node_modules", "raft-lan-server");
    mkdirSync(directory, { recursive: true });
    runTool("tar", ["-xf", this.tarballOf("raft-lan-server"), "--strip-components=1"], directory);
    return directory;
  }

  /** Copies a folder of the repository, such as `src/docs/examples`, to `folder` in the project. */
  copy(source: string, folder: string): void {
    cpSync(join(root, source), join(this.directory, folder), { recursive: true });
  }

  /** Writes files, given by name, into a folder of the project. */
  write(folder: string, files: Readonly<Record<string, string>>): void {
    mkdirSync(join(this.directory, folder), { recursive: true });
    for (const [name, text] of Object.entries(files))
      writeFileSync(join(this.directory, folder, name), text);
  }

  /**
   * Compiles the TypeScript files of a folder. Each JavaScript file is written next to its source.
   *
   * @throws If the compiler reports an error.
   */
  compile(folder: string, overrides: object = {}): void {
    const compilerOptions = { ...COMPILER_OPTIONS, ...overrides };
    this.write(folder, { "tsconfig.json": JSON.stringify({ compilerOptions }) });
    this.runDevelopmentTool("tsc", "--project", folder);
  }

  /**
   * Runs one of the repository's development tools in the project.
   *
   * @throws If the tool fails.
   */
  runDevelopmentTool(name: string, ...args: string[]): void {
    runTool(join(root, "node_modules", ".bin", name), args, this.directory);
  }

  /**
   * Starts a compiled program, and kills it at the end of the test if it is still running.
   *
   * @param args - The path of the program in the project, followed by its arguments.
   * @param env - The complete environment, usually that of a `ProcessFixture`.
   * @param wrapper - The command that runs the program on a simulated machine.
   */
  start(
    runtime: Runtime,
    args: readonly string[],
    env: Record<string, string>,
    wrapper: readonly string[] = [],
  ): RunningProcess {
    const options = { cwd: this.directory, env: { ...env, PATH } };
    const launcher =
      runtime === "bun" ? [process.execPath, "--no-install"] : ["node", "--no-addons"];
    const [command = "", ...commandArgs] = [...wrapper, ...launcher, ...args];
    const program = new RunningProcess(spawn(command, commandArgs, options));
    onTestFinished(() => program.kill());
    return program;
  }
}

/** Waits until a program exits by itself, checks that it succeeded, and returns its output. */
export async function outputOf(program: RunningProcess): Promise<string> {
  const description = () => `the program exits. It printed:\n${program.lines.join("\n")}`;
  await until(description, () => !program.isRunning, EXIT_TIMEOUT_MS);
  expect(program.stderrLines.join("\n")).toBe("");
  expect((await program.exited).code).toBe(0);
  return program.stdoutLines.join("\n");
}

/**
 * Runs a tool in `cwd` until it exits, with `variables` added to its environment.
 *
 * @throws If the tool fails or times out.
 */
export function runTool(
  command: string,
  args: readonly string[],
  cwd: string,
  variables: Readonly<Record<string, string>> = {},
  timeoutMs: number = TOOL_TIMEOUT_MS,
): void {
  // Remove the settings that `npm run` passes to its scripts, such as the project's directory.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("npm_"));
  const env = { ...Object.fromEntries(inherited), ...variables, PATH };
  const run = spawnSync(command, args, { cwd, env, encoding: "utf8", timeout: timeoutMs });
  if (run.status !== 0)
    throw new Error(
      `${command} ${args.join(" ")} failed:\n${run.error ?? run.stdout + run.stderr}`,
    );
}
