/**
 * Installs the npm packages with the executable in an empty project, on a machine that has only
 * Node.js and no registry, and uses the `raft` command and `startNode` as a user would.
 */

import { spawn } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { readlinkSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { version } from "../../package.json";
import { orNull } from "../../src/base/os/disk.ts";
import { hostTarget, platformPackageOf, TARGETS } from "../../src/base/os/npm.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { RunningProcess } from "../support/e2e/running-process.ts";
import { readDocument } from "../support/guides.ts";
import { samplesInDocument } from "../support/package/code-samples.ts";
import {
  noConsumerToolsReason,
  runInCommonJsProject,
} from "../support/package/commonjs-project.ts";
import { outputOf, PATH, ProjectFixture, RUNTIMES } from "../support/package/project-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const SETUP_TIMEOUT_MS = 300_000;
const PLATFORM_PACKAGE = platformPackageOf(hostTarget());

/** CommonJS code that defines `start`, which starts a node and makes it run its store service. */
const START_NODE = `
  const { RaftClient, unauthenticatedKey } = require("raft-lan");
  const multicastPort = Number(process.env.RAFT_MULTICAST_PORT);
  const network = { key: unauthenticatedKey("demo"), loopbackOnly: true, multicastPort };
  async function start() {
    const options = { id: 1, initialVoters: [1], dataDir: process.env.HOME + "/data", port: 0 };
    const node = await require("raft-lan-server").startNode({ ...network, ...options });
    const client = await RaftClient.connect({ ...network, timeoutMs: 60_000 });
    await client.kv.put("color", "blue");
    await client.close();
    return node;
  }`;

const project = new ProjectFixture(temporaryDirectory("server-package", afterAll));
const modules = join(project.directory, "node_modules");
const executable = join(modules, PLATFORM_PACKAGE, "raft");
const launcher = join(modules, ".bin", "raft");
const programs = join(project.directory, "only-node");

/** Returns the IDs of the processes that run the installed executable. */
function listProcesses(): number[] {
  const isOurs = (pid: string) => orNull(() => readlinkSync(`/proc/${pid}/exe`)) === executable;
  return readdirSync("/proc").filter(isOurs).map(Number);
}

/** Returns a new machine, on which each command line runs in a process group of its own. */
function createMachine() {
  const offline = { npm_config_offline: "true", npm_config_update_notifier: "false" };
  const env: Record<string, string> = {
    ...createFixture().env,
    ...offline,
    PATH: programs,
    RAFT_CLUSTER: "",
  };
  const start = (line: string): RunningProcess => {
    const options = { cwd: project.directory, env: { ...env, RAFT_TIMEOUT: "60s" } };
    const child = spawn("sh", ["-c", `exec ${line}`], { ...options, detached: true });
    const running = new RunningProcess(child);
    onTestFinished(() => void orNull(() => process.kill(-running.pid, "SIGKILL")));
    return running;
  };
  const run = async (line: string) => {
    const running = start(line);
    return { ...(await running.exited), output: running.lines.join("\n") };
  };
  return { env, start, run };
}

const expectNoProcess = () =>
  until("all processes have exited", () => listProcesses().length === 0);

describe.skipIf(process.platform !== "linux")("the package raft-lan-server", () => {
  beforeAll(() => {
    project.install({ withServer: true });
    mkdirSync(programs);
    for (const name of ["node", "npm", "npx", "sh"])
      symlinkSync(Bun.which(name, { PATH })!, join(programs, name));
    project.copy("test/support/package/server-programs", "programs");
    project.compile("programs");
  }, SETUP_TIMEOUT_MS);

  afterEach(async () => {
    try {
      await expectNoProcess();
    } finally {
      for (const pid of listProcesses()) process.kill(pid, "SIGKILL");
    }
  });

  it.each(["raft-lan", "raft-lan-server"])(
    "has a page that installs %s only from files",
    (name) => {
      const page = readFileSync(join(modules, name, "README.md"), "utf8");
      expect(page.match(/npm install \S+/g)).toEqual([
        expect.stringMatching(/ \.\/raft-lan-[\d.]+tgz$/),
      ]);
    },
  );

  it("installs three packages, each with its own README and without a script", () => {
    const names = readdirSync(modules).filter((name) => !name.startsWith("."));
    expect(names.toSorted()).toEqual(["raft-lan", PLATFORM_PACKAGE, "raft-lan-server"]);
    const read = (name: string, file: string) => readFileSync(join(modules, name, file), "utf8");
    for (const name of names) {
      expect(read(name, "README.md").split("\n")[0]).toBe(`# ${name}`);
      expect(JSON.parse(read(name, "package.json"))).not.toHaveProperty("scripts");
    }
    const platform = JSON.parse(read(PLATFORM_PACKAGE, "package.json")) as object;
    expect(platform).toMatchObject({ version, os: ["linux"], cpu: [process.arch] });
  });

  it("names every platform, and still leaves a lock file that npm ci accepts", async () => {
    const server = readFileSync(join(modules, "raft-lan-server/package.json"), "utf8");
    for (const target of TARGETS) expect(server).toContain(`"raft-lan-${target}": "${version}"`);
    expect(await createMachine().run("npm ci --dry-run")).toMatchObject({ code: 0 });
  });

  it("passes publint and @arethetypeswrong/cli", () => {
    project.runDevelopmentTool("publint", "--strict", project.tarballOf("raft-lan-server"));
    project.runDevelopmentTool("attw", project.tarballOf("raft-lan-server"));
  });

  describe("the raft command", () => {
    it("starts a cluster with npx, suggests commands that run, and stops at Ctrl-C", async () => {
      const { start, run } = createMachine();
      const cluster = start("npx raft up --local 3");
      await cluster.ready();
      const [suggestion] = await cluster.waitForLine(/npx raft-lan-server (send|kv put) .*/);
      expect(await run(suggestion)).toMatchObject({ code: 0 });
      process.kill(-cluster.pid, "SIGINT");
      await cluster.exited;
      await expectNoProcess();
      // A second Ctrl-C would have ended the nodes without a clean shutdown.
      const next = start("npx raft-lan-server up --local 3");
      await next.ready();
      expect(next.lines.join("\n")).not.toContain("unclean");
      // npx passes this signal only to its shell.
      next.signal("SIGTERM");
    });

    it.each([
      ["SIGINT", "its group", { code: null, signal: "SIGINT" }],
      ["SIGTERM", "its group", { code: 0, signal: null }],
      ["SIGTERM", "the launcher", { code: 0, signal: null }],
    ] as const)("stops a node gracefully after %s to %s", async (signal, receiver, status) => {
      const node = createMachine().start(`${launcher} up --id 1 --size 1 --etcd 0`);
      await node.ready();
      process.kill(receiver === "its group" ? -node.pid : node.pid, signal);
      expect(await node.exited).toEqual(status);
      expect(node.lines.join("\n")).toContain("[node.stopp");
    });

    it("takes its node with it if it is killed, but not a background node", async () => {
      const { start, run } = createMachine();
      const up = `${launcher} up --id 1 --size 1`;
      const node = start(up);
      await node.ready();
      node.signal("SIGKILL");
      await expectNoProcess();
      expect(await run(`${up} -d`)).toMatchObject({ code: 0 });
      expect(await run(`${launcher} lock job -- sh -c 'exit 42'`)).toMatchObject({ code: 42 });
      expect(await run(`${launcher} stop 1`)).toMatchObject({ code: 0 });
    });

    it.each(["its group", "the launcher"])(
      "passes one SIGINT to the command of a lock if it is sent to %s",
      async (receiver) => {
        project.write("signals", {
          "count.cjs": `
            let count = 0;
            process.on("SIGINT", () => count++ || setTimeout(() => process.exit(40 + count), 500));
            process.stdin.resume();
            console.log("waiting");`,
        });
        const { start } = createMachine();
        const node = start(`${launcher} up --id 1 --size 1`);
        await node.ready();
        const lock = start(`${launcher} lock job -- node signals/count.cjs`);
        await lock.waitForLine(/^waiting$/);
        process.kill(receiver === "its group" ? -lock.pid : lock.pid, "SIGINT");
        expect(await lock.exited).toMatchObject({ code: 41 });
        await node.stop();
      },
    );

    it("names itself in a way that works outside npx", async () => {
      const { run } = createMachine();
      expect((await run(launcher)).output).toContain(`Usage: ${executable} <command>`);
      symlinkSync(launcher, join(programs, "raft"));
      onTestFinished(() => renameSync(join(programs, "raft"), join(programs, "unused")));
      expect((await run("raft")).output).toContain("Usage: raft <command>");
    });

    it("keeps a new key outside node_modules", async () => {
      const { env, run } = createMachine();
      expect(await run(`${launcher} key new`)).toMatchObject({ code: 0 });
      expect(existsSync(join(env["XDG_CONFIG_HOME"]!, "raft", "raft.key"))).toBe(true);
    });
  });

  describe.each(RUNTIMES)("startNode on %s", (runtime) => {
    it("serves the store, and reports its events, its errors and its end", async () => {
      const program = project.start(runtime, ["programs/life-cycle.js"], createFixture().env);
      expect(await outputOf(program)).toBe("done");
    });

    it.each([
      ["exits", "process.exit()"],
      ["is killed", 'process.kill(process.pid, "SIGKILL")'],
      [
        "is killed while its node is suspended",
        'process.kill(pid, "SIGSTOP"), process.kill(process.pid, 9)',
      ],
    ])("leaves no process if a CommonJS program %s", async (_, end) => {
      project.write("ends", {
        "main.cjs": `${START_NODE}
          start().then(({ pid }) => {
            console.log("started");
            process.stdin.on("data", () => (${end}));
          });`,
      });
      const program = project.start(runtime, ["ends/main.cjs"], createFixture().env);
      await program.waitForLine(/^started$/, 60_000);
      expect(listProcesses()).toHaveLength(2);
      program.write("\n");
      await program.exited;
    });
  });

  it("runs the program of the project's README on Node.js, with the README's commands", async () => {
    const readme = readDocument("README.md");
    const sentences = /`(npm pkg .*?)`.*`(npx .*?)`\. Save .* as `(.*?)`, and run `(node .*?)`/;
    const steps = sentences.exec(readme.replaceAll("\n", " "));
    expect(steps).not.toBeNull();
    const [, setType = "", up = "", file = "", command = ""] = steps ?? [];
    project.write(".", { [file]: samplesInDocument(readme)[0] ?? "" });
    const { start, run } = createMachine();
    // `npm init` creates a project of this type, in which the program would not run.
    expect(await run("npm pkg set type=commonjs")).toMatchObject({ code: 0 });
    expect(await run(setType)).toMatchObject({ code: 0 });
    const cluster = start(up);
    await cluster.ready();
    expect(await run(command)).toMatchObject({ code: 0, output: "blue\n5" });
    expect(await run(command)).toMatchObject({ code: 0, output: "blue\n10" });
    process.kill(-cluster.pid, "SIGINT");
    await cluster.exited;
  });

  it("runs the program of its README", async () => {
    const { env } = createFixture();
    const [example = ""] = samplesInDocument(readDocument("build/npm/server.md"));
    const options = `multicastPort: ${env["RAFT_MULTICAST_PORT"]}, loopbackOnly`;
    const patient = example.replace("connect(local)", "connect({ ...local, timeoutMs: 60_000 })");
    project.write("readme", { "main.ts": patient.replace("loopbackOnly", options) });
    expect(await outputOf(project.start("node", ["readme/main.ts"], env))).toBe("");
  });

  it.each(["threads", "forks"])("leaves no process behind a Vitest worker (%s)", (pool) => {
    const require = `const require = process.getBuiltinModule("module").createRequire(import.meta.url);`;
    const { env } = createFixture();
    const setup = `${require} Object.assign(process.env, ${JSON.stringify(env)});`;
    project.write(pool, { "node.test.js": `${setup} ${START_NODE} test("starts", start);` });
    const flags = ["--globals", "--testTimeout=60000", `--pool=${pool}`, `--dir=${pool}`];
    project.runDevelopmentTool("vitest", "run", ...flags);
  });

  it.skipIf(noConsumerToolsReason !== null)("lets Jest exit after stop", () => {
    const test = `test("stops", async () => {
      const node = await start();
      expect(await node.report()).toBeInstanceOf(Object);
      await node.stop();
    });`;
    const files = { "node.test.js": START_NODE + test };
    runInCommonJsProject(project, ["jest", "--testTimeout=60000"], files, createFixture().env);
  });

  const manifest = join(modules, PLATFORM_PACKAGE, "package.json");
  const bothRemedies = `[^]*registry[^]*${PLATFORM_PACKAGE}@\\d[^]*${PLATFORM_PACKAGE}-.*tgz`;
  it.each([
    ["missing", () => renameSync(manifest, `${manifest}.old`), `is not installed${bothRemedies}`],
    [
      "older",
      () => writeFileSync(manifest, '{"version":"1.0.0"}'),
      `has version 1.0.0, but${bothRemedies}`,
    ],
    ["not executable", () => chmodSync(executable, 0o644), "failed with EACCES"],
  ])("explains that the platform's package is %s", async (_, damage, reason) => {
    const original = readFileSync(manifest);
    onTestFinished(() => {
      writeFileSync(manifest, original);
      chmodSync(executable, 0o755);
    });
    damage();
    const { env, run } = createMachine();
    const output = expect.stringMatching(`^error: cannot run the raft executable: .*${reason}`);
    expect(await run(`${launcher} version`)).toMatchObject({ code: 127, output });
    project.write("errors", {
      "main.cjs": `${START_NODE} start().catch((error) => console.log(error.code, error.message));`,
    });
    for (const runtime of RUNTIMES)
      expect(await outputOf(project.start(runtime, ["errors/main.cjs"], env))).toMatch(
        RegExp(`^EXECUTABLE_UNAVAILABLE .*${reason}`),
      );
  });
});
