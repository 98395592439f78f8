/**
 * Runs the README's first two commands as they are typed, on a fresh copy of the project and on a
 * machine unlike ours. This is the stage `first-commands` of `npm run test:full`.
 *
 *     bun test/runner/first-commands.ts [--json FILE]
 *
 * The machine has a proxy, forced colors, a locale that is not installed, NODE_ENV=production, and
 * its own npm settings. With root, its temporary directory is also mounted with noexec.
 *
 * `npm ci` needs the registry, so this script runs outside Vitest, with the user's variables.
 */
import { spawn, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import { parseArgs, stripVTControlCharacters } from "node:util";
import { messageOf } from "../../src/base/text.ts";
import { runScript } from "../support/command-line.ts";
import { onProcessExit, ProcessFixture } from "../support/e2e/process-fixture.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { until } from "../support/e2e/wait.ts";
import { root } from "../support/guides.ts";
import { testEnvironment } from "./environment.ts";
import { formatClosingLines, type Outcome } from "./results.ts";

/** The time that a command may take. It only ends a run that hangs. */
const TIMEOUT_MS = 30 * 60_000;

/** The variables of the machine. Each of them has once broken a command. */
const CONDITIONS = {
  // Without a real proxy, a closed port refuses every request. npm uses it only for plain HTTP.
  http_proxy: process.env["http_proxy"] ?? "http://127.0.0.1:9",
  FORCE_COLOR: "1",
  LC_ALL: "xx_XX.UTF-8",
  NODE_ENV: "production",
};

/**
 * The npm settings of the machine. They go into npm's global file, because a variable would outrank
 * the project's .npmrc, and because the user's own .npmrc may hold the credentials for the
 * registry.
 */
const NPM_SETTINGS = "legacy-peer-deps=true\n";

/**
 * Matches the variables of this run that a user would not have. Of npm's settings, only those for
 * the way to the registry stay, because `npm run` also exports the project's own.
 */
const OUR_VARIABLE = /^(CI$|NO_COLOR$|RAFT_|npm_(?!config_(registry|\w*proxy|cafile|userconfig)$))/;

/** Runs the shell command in `$1`, with a new file system at TMPDIR from which nothing can run. */
const WITH_NOEXEC = [
  ...["unshare", "--mount", "sh", "-c"],
  ...['mount -t tmpfs -o noexec tmpfs "$TMPDIR" && exec sh -c "$1"', "sh"],
];

/** A fresh copy of the project on the user's machine. */
class FreshCopy {
  /** Keeps the demo apart from the user's own clusters, and runs commands against it. */
  readonly fixture = new ProcessFixture({ executable: "/bin/sh", env: { RAFT_CLUSTER: "" } });
  readonly directory = join(this.fixture.directory, "raft-main (1)");
  readonly #env: NodeJS.ProcessEnv;
  readonly #shell: readonly string[];
  #command: RunningProcess | null = null;

  constructor() {
    const isSource = (path: string) =>
      ![".git", "node_modules"].includes(basename(path)) && path !== join(root, "build/out");
    cpSync(root, this.directory, { recursive: true, filter: isSource });
    const TMPDIR = join(this.fixture.directory, "tmp");
    mkdirSync(TMPDIR);
    const npmSettingsFile = join(this.fixture.directory, "npmrc");
    writeFileSync(npmSettingsFile, NPM_SETTINGS);
    // `npm run` adds our own node_modules to the path, which would hide a missing tool.
    const folders = (process.env["PATH"] ?? "").split(delimiter);
    const PATH = folders.filter((folder) => !folder.includes("node_modules"));
    const { XDG_STATE_HOME, XDG_CONFIG_HOME, RAFT_MULTICAST_PORT } = this.fixture.env;
    this.#env = {
      ...Object.fromEntries(Object.entries(process.env).filter(([n]) => !OUR_VARIABLE.test(n))),
      ...{ XDG_STATE_HOME, XDG_CONFIG_HOME, RAFT_MULTICAST_PORT },
      ...{ ...CONDITIONS, TMPDIR, PATH: PATH.join(delimiter) },
      npm_config_globalconfig: npmSettingsFile,
    };
    const probe = spawnSync(WITH_NOEXEC[0]!, [...WITH_NOEXEC.slice(1), "true"], { env: this.#env });
    if (probe.status !== 0) console.log("skipped: the mount with noexec (it needs root on Linux)");
    this.#shell = probe.status === 0 ? WITH_NOEXEC : ["sh", "-c"];
  }

  /** Starts a shell command in a process group of its own, as a terminal does. */
  start(line: string): RunningProcess {
    const [program, ...args] = [...this.#shell, line];
    const child = spawn(program, args, { cwd: this.directory, env: this.#env, detached: true });
    for (const stream of [child.stdout, child.stderr])
      stream.on("data", (text: string) => process.stdout.write(text));
    return (this.#command = new RunningProcess(child));
  }

  /** Sends a signal to every process of the running command, if there is one. */
  signal(signal: NodeJS.Signals): void {
    if (this.#command?.isRunning) process.kill(-this.#command.pid, signal);
  }

  /** Kills the command, and deletes the copy. */
  remove(): void {
    this.signal("SIGKILL");
    rmSync(this.fixture.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

/** Checks a running command. It rejects if the command does not do what the README says. */
type Check = (command: RunningProcess, copy: FreshCopy) => Promise<void>;

const COMMANDS: Record<string, Check> = {
  "npm ci && npm run demo": async (demo, copy) => {
    await demo.waitForLine(/ send .*"hello"/, TIMEOUT_MS);
    const warning = demo.lines.find((line) =>
      stripVTControlCharacters(line).startsWith("npm warn"),
    );
    if (warning !== undefined) throw new Error(`the installation has printed: ${warning}`);
    const options = { program: join(copy.directory, "build/out/raft"), env: CONDITIONS };
    await copy.fixture.mustRun(["send", "hello"], options);
    copy.signal("SIGINT");
    await until("Ctrl-C ends the demo", () => !demo.isRunning);
  },
  "npm ci && npm test": async (tests) => {
    await until("the tests end", () => !tests.isRunning, TIMEOUT_MS);
    const { code, signal } = await tests.exited;
    if (code !== 0) throw new Error(`the command exited with ${signal ?? code}`);
  },
};

async function tryCommand(line: string, check: Check): Promise<Outcome> {
  const name = `first-commands > ${line}`;
  console.log(`$ ${line}`);
  const copy = new FreshCopy();
  onProcessExit(() => copy.remove());
  try {
    await check(copy.start(line), copy);
    return { name, state: "passed" };
  } catch (error) {
    return { name, state: "failed", error: messageOf(error) };
  } finally {
    copy.remove();
  }
}

await runScript(import.meta.url, async () => {
  const { values } = parseArgs({ options: { json: { type: "string" } } });
  // The copy's TMPDIR is inside ours. If the tests ignored it, they would not meet noexec.
  process.env["TMPDIR"] = testEnvironment()["TMPDIR"] ?? "/tmp";
  const outcomes: Outcome[] = [];
  for (const [line, check] of Object.entries(COMMANDS))
    outcomes.push(await tryCommand(line, check));
  if (values.json === undefined) console.log(`\n${formatClosingLines(outcomes)}`);
  else writeFileSync(values.json, JSON.stringify(outcomes));
  return outcomes.some(({ state }) => state === "failed") ? 1 : 0;
});
