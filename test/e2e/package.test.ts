/** Packs the npm package, installs it in an empty project, and uses it as a user would. */

import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { packExecutable } from "../../build/tarballs.ts";
import manifest from "../../package.json";
import { TARGETS } from "../../src/base/os/npm.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import {
  bootstrapLan,
  createDualStackLan,
  createIpv6Lan,
  createLan,
  type LanHost,
  noLanReason,
  WITHOUT_IPV6_SOCKETS,
} from "../support/e2e/lan-fixture.ts";
import { waitForLeader } from "../support/e2e/process-fixture.ts";
import { readDocument, root } from "../support/guides.ts";
import {
  sampleModules,
  samplesInDeclarations,
  samplesInDocument,
} from "../support/package/code-samples.ts";
import {
  noConsumerToolsReason,
  runInCommonJsProject,
} from "../support/package/commonjs-project.ts";
import { exerciseTitles, runExercise } from "../support/package/lab-fixture.ts";
import { outputOf, ProjectFixture, RUNTIMES, runTool } from "../support/package/project-fixture.ts";
import { TutorialFixture } from "../support/package/tutorial-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const TUTORIAL = "src/docs/state-machines.md";
/** The documents whose TypeScript code blocks must compile. */
const DOCUMENTS = [
  "README.md",
  TUTORIAL,
  "src/docs/kv.md",
  "src/docs/library.md",
  "src/docs/locks.md",
  "build/npm/client.md",
  "build/npm/server.md",
];
/** The names by which a program imports the entry points, such as "raft-lan/testing". */
const ENTRY_POINTS = Object.keys(manifest.exports)
  .filter((path) => !path.endsWith(".json"))
  .map((path) => path.replace(".", manifest.name));
const EXPORT_EVERYTHING = ENTRY_POINTS.map((name) => `export * from "${name}";`).join("\n");
const SETUP_TIMEOUT_MS = 180_000;

const project = new ProjectFixture(temporaryDirectory("package", afterAll));
const installed = join(project.directory, "node_modules", "raft-lan");
const compiled = join(installed, "build", "npm", "library");

/** Runs the tests in a folder of the project with Vitest, and throws if one fails. */
function runVitest(folder: string, env: Record<string, string> = {}): void {
  const args = ["run", "--globals", "--testTimeout=60000", `--dir=${folder}`];
  runTool(join(root, "node_modules", ".bin", "vitest"), args, project.directory, env);
}

beforeAll(() => {
  project.install();
  project.copy("test/support/package/programs", "programs");
  project.compile("programs");
}, SETUP_TIMEOUT_MS);

describe("the npm package", () => {
  it("contains only compiled code, declarations and notices, and installs no other package", () => {
    const packages = readdirSync(join(project.directory, "node_modules"));
    expect(packages.filter((name) => !name.startsWith("."))).toEqual(["raft-lan"]);
    const otherFiles = readdirSync(installed, { recursive: true, withFileTypes: true })
      .filter((file) => file.isFile())
      .filter(
        ({ name, parentPath }) => parentPath !== compiled || !/\.([cm]?js|d\.[cm]ts)$/.test(name),
      )
      .map(({ name }) => name);
    expect(otherFiles.toSorted()).toEqual([
      "LICENSE",
      "README.md",
      "THIRD-PARTY-LICENSES.txt",
      "package.json",
    ]);
  });

  it("comes with a server for the registry that depends on each platform's executable", () => {
    const file = join(project.unpackServer("server"), "package.json");
    const { optionalDependencies } = JSON.parse(readFileSync(file, "utf8")) as Record<
      string,
      object
    >;
    const expected = TARGETS.map((target) => [`raft-lan-${target}`, manifest.version]);
    expect(Object.entries(optionalDependencies!)).toEqual(expected);
  });

  it.each(["raft-lan", "raft-lan-server"])(
    "has a page for the registry that installs %s by name",
    (name) => {
      const page = readPacked(project.tarballOf(name), "README.md");
      expect(page).toMatch(new RegExp(`^npm install (raft-lan )?${name}$`, "m"));
      expect(page).not.toContain(".tgz");
    },
  );

  it("names the repository of package.json in a manifest", () => {
    const repository = "github:example/raft";
    // The packer shares this imported object, so change it only for this test.
    const original = { repository: undefined, ...(manifest as object) };
    Object.assign(manifest, { repository });
    onTestFinished(() => void Object.assign(manifest, original));
    const contents = { target: "linux-x64", executable: join(root, "LICENSE"), licenses: "" };
    const tarball = packExecutable(contents, temporaryDirectory("repository"));
    const json = readPacked(tarball, "package.json");
    expect(JSON.parse(json)).toMatchObject({ repository });
  });

  it("passes publint", () => {
    project.runDevelopmentTool("publint", "--strict", project.tarball);
  });

  it("passes @arethetypeswrong/cli", () => {
    project.runDevelopmentTool("attw", project.tarball);
  });

  it.each([
    ["nodenext", "nodenext"],
    ["bundler", "preserve"],
  ])(
    "has declarations that need no other types (module resolution: %s)",
    (moduleResolution, module) => {
      project.unpackServer(moduleResolution);
      const server = { "server.ts": 'export * from "raft-lan-server";' };
      project.write(moduleResolution, { "main.ts": EXPORT_EVERYTHING, ...server });
      // The standard library declares `AbortSignal` only for browsers.
      const overrides = { moduleResolution, module, types: [], lib: ["es2022", "dom"] };
      project.compile(moduleResolution, overrides);
    },
  );

  it("compiles every example of its comments and documents", () => {
    const server = project.unpackServer("samples");
    const examples = [compiled, server].flatMap(samplesInDeclarations);
    expect(examples.length).toBeGreaterThan(40);
    const blocks = DOCUMENTS.map(readDocument).flatMap(samplesInDocument);
    project.write("samples", sampleModules([...examples, ...blocks], compiled, server));
    // The guides link to these programs instead of listing them.
    for (const name of ["service.ts", "main.ts"])
      project.write("samples", { [name]: readDocument(`src/docs/examples/${name}`) });
    project.compile("samples", { noEmit: true });
  });
});

describe("a CommonJS project", () => {
  beforeEach(({ skip }) => skip(noConsumerToolsReason !== null, noConsumerToolsReason ?? ""));

  const runJest = (files: Record<string, string>, env?: Record<string, string>) =>
    runInCommonJsProject(project, ["jest", "--testTimeout=60000"], files, env);
  /** The settings that `tsc --init` wrote up to TypeScript 5.8, but without `skipLibCheck`. */
  const compilerOptions = {
    target: "es2016",
    module: "commonjs",
    strict: true,
    esModuleInterop: true,
  };

  it("uses a real cluster under Jest, which then exits", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    runJest(
      { "client.spec.js": readDocument("test/support/consumer/client.spec.js") },
      fixture.env,
    );
  });

  it.each([
    ["cjs", "bundle.cjs"],
    ["esm", "bundle.mjs"],
  ])(
    "runs a bundle from esbuild with one copy of the library (format: %s)",
    async (format, name) => {
      const path = join(project.directory, name);
      const flags = ["--bundle", "--platform=node", `--format=${format}`, `--outfile=${path}`];
      runInCommonJsProject(project, ["esbuild", "main.js", ...flags], {
        "main.js": `
        import { RaftClient } from "raft-lan";
        const { RaftError } = require("raft-lan");
        RaftClient.connect({ timeoutMs: 100 })
          .then((client) => client.send("x").finally(() => client.close()))
          .catch((error) => console.log(error.code, error instanceof RaftError));`,
      });
      const program = project.start("node", [path], createFixture().env);
      expect(await outputOf(program)).toBe("UNREACHABLE true");
    },
  );

  it("loads every entry point with its types under ts-jest", () => {
    runJest({
      "package.json": JSON.stringify({ jest: { preset: "ts-jest" } }),
      "tsconfig.json": JSON.stringify({ compilerOptions }),
      "main.ts": EXPORT_EVERYTHING,
      "main.test.ts": `
        import { RaftError, unauthenticatedKey } from "./main";
        // @ts-expect-error
        test("rejects a number", () => expect(() => unauthenticatedKey(1)).toThrow(RaftError));`,
    });
  });

  it.each([
    ["node10", "commonjs"],
    ["node16", "node16"],
    ["bundler", "esnext"],
  ])("compiles with TypeScript 5 (module resolution: %s)", (moduleResolution, module) => {
    const overrides = { moduleResolution, module, types: [], skipDefaultLibCheck: true };
    runInCommonJsProject(project, ["tsc", "--noEmit"], {
      "tsconfig.json": JSON.stringify({ compilerOptions: { ...compilerOptions, ...overrides } }),
      "main.ts": EXPORT_EVERYTHING,
    });
  });
});

describe("the npm package on an older Node.js", () => {
  it("names the required version as soon as it is imported or required", async () => {
    project.write("older", {
      "main.cjs": `
        Object.defineProperty(process.versions, "node", { value: "24.0.0" });
        import("raft-lan").catch((error) => console.log(error.message));
        try { require("raft-lan"); } catch (error) { console.log(error.message); }`,
    });
    const output = await outputOf(project.start("node", ["older/main.cjs"], {}));
    expect(output.match(/^raft-lan needs Node\.js 26 or later, but this is v/gm)).toHaveLength(2);
  });
});

describe.each(RUNTIMES)("a program that uses the npm package on %s", (runtime) => {
  it("gets the same exports from import and require", async () => {
    project.write("both", {
      "main.cjs": `
        for (const name of process.argv.slice(2))
          import(name).then((imported) => {
            const required = Object.keys(require(name)).sort();
            require("node:assert").deepStrictEqual(Object.keys(imported).sort(), required);
            console.log(name);
          });`,
    });
    const output = await outputOf(project.start(runtime, ["both/main.cjs", ...ENTRY_POINTS], {}));
    expect(output.split("\n").toSorted()).toEqual(ENTRY_POINTS.toSorted());
  });

  it("can mix errors and the test cluster from import and require", async () => {
    project.write("mixed", {
      "main.mjs": `
        import { createRequire } from "node:module";
        const loaders = [createRequire(import.meta.url), (name) => import(name)];
        for (const [load, loadOtherCopy] of [loaders, loaders.toReversed()]) {
          const { withTestCluster } = await load("raft-lan/testing");
          const { RaftError, isRaftError } = await loadOtherCopy("raft-lan");
          await withTestCluster(async (cluster) => {
            const client = await cluster.connect();
            await client.kv.put("color", "red");
            await client.close();
            const error = await client.send("x").catch((error) => error);
            console.log(error instanceof RaftError, isRaftError(error, "CLOSED"));
          });
        }`,
    });
    const program = project.start(runtime, ["mixed/main.mjs"], {});
    expect(await outputOf(program)).toBe("true true\ntrue true");
  });

  it("finds the cluster and its key, loses no entry when the leader is killed, and exits", async () => {
    const fixture = createFixture();
    const keyFile = join(fixture.env["XDG_CONFIG_HOME"] ?? "", "raft", "raft.key");
    mkdirSync(dirname(keyFile), { recursive: true });
    await fixture.mustRun(["key", "new", "--key-file", keyFile]);
    await fixture.bootstrap(3);
    const env = { ...fixture.env, RAFT_CLUSTER: "" };
    const program = project.start(runtime, ["programs/failover.js"], env);
    await program.waitForLine(/^appending$/);
    await fixture.node((await fixture.leader()).id).kill();
    expect(await outputOf(program)).toBe(`appending\ndone on ${runtime}`);
  });

  it("connects after the user has followed the advice for a missing key", async () => {
    const fixture = createFixture();
    const keyDirectory = join(fixture.env["XDG_CONFIG_HOME"] ?? "", "raft");
    mkdirSync(keyDirectory, { recursive: true });
    await fixture.mustRun(["key", "new", "--key-file", join(keyDirectory, "raft.key")]);
    await fixture.bootstrap(1);
    project.write("keyless", {
      "main.mjs": `
        import { RaftClient } from "raft-lan";
        const client = await RaftClient.connect({ timeoutMs: Number(process.argv[2]) });
        console.log(await client.send("x").then(() => "appended", (error) => error.message));
        await client.close();`,
    });
    const env = { ...fixture.env, XDG_CONFIG_HOME: temporaryDirectory("config") };
    const message = await outputOf(project.start(runtime, ["keyless/main.mjs", "3000"], env));
    expect(message).toMatch(/client\.key.* RAFT_KEY_FILE/);
    const created = await fixture.run(/^ +raft (.*)$/m.exec(message)![1]!.split(" "));
    expect(created).toMatchObject({ code: 0, stderr: expect.stringContaining("RAFT_KEY_FILE") });
    const withKey = { ...env, RAFT_KEY_FILE: join(keyDirectory, "client.key") };
    const program = project.start(runtime, ["keyless/main.mjs", "30000"], withKey);
    expect(await outputOf(program)).toBe("appended");
  });

  it("runs the first example of the guide on the only local cluster, without multicast", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(3);
    const [example = ""] = samplesInDocument(readDocument("src/docs/library.md"));
    project.write("guide", { "hello.ts": example.replace('{ cluster: "local" }', "") });
    // On another discovery port, the program can only use the addresses that the nodes have saved.
    const RAFT_MULTICAST_PORT = String(createFixture().multicastPort);
    const env = { ...fixture.env, RAFT_CLUSTER: "", RAFT_MULTICAST_PORT };
    expect(await outputOf(project.start(runtime, ["guide/hello.ts"], env))).toMatch(/^\d+ hello$/);
  });

  it("replicates a counter whose types are all inferred", async () => {
    const fixture = createFixture({ cluster: "raft" });
    await fixture.bootstrap(3);
    const env = { ...fixture.env, RAFT_CLUSTER: "" };
    const run = () => outputOf(project.start(runtime, ["programs/inferred-types.js"], env));
    expect([await run(), await run()]).toEqual(["5", "10"]);
  });

  it("prints no warning if 1,000 concurrent calls share a signal or have none", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    const program = project.start(runtime, ["programs/shared-signal.js"], fixture.env);
    expect(await outputOf(program)).toBe("done");
  });

  it("exits after a failed connect, and after it closes a client with pending calls", async () => {
    const program = project.start(runtime, ["programs/no-cluster.js"], createFixture().env);
    expect(await outputOf(program)).toBe("done");
  });
});

describe("the npm package under frameworks and process managers", () => {
  it.each(ENTRY_POINTS)("gives Node.js the file of %s that a Nuxt build ships", async (name) => {
    project.write("resolved", { "main.mjs": `console.log(import.meta.resolve("${name}"));` });
    const resolve = (...flags: string[]) =>
      outputOf(project.start("node", [...flags, "resolved/main.mjs"], {}));
    expect(await resolve()).toBe(await resolve("--conditions=module"));
  });

  it("loads if its static fields are compiled into assignments, as by Next.js", async () => {
    const rewrite = (name: string) =>
      readFileSync(join(compiled, name), "utf8").replaceAll(
        /^\s*static (\w+) = (.*);$/gm,
        "static { this.$1 = $2; }",
      );
    const names = readdirSync(compiled).filter((name) => name.endsWith(".mjs"));
    project.write("assigned", {
      ...Object.fromEntries(names.map((name) => [name, rewrite(name)])),
      "main.mjs": 'import { RaftError } from "./index.mjs"; console.log(RaftError.name);',
    });
    expect(await outputOf(project.start("node", ["assigned/main.mjs"], {}))).toBe("RaftError");
  });

  it("reads raft.env in a worker thread and in the workers of node:cluster, as under pm2", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    project.write("managed", {
      "raft.env": `RAFT_MULTICAST_PORT=${fixture.multicastPort}\nRAFT_CLUSTER=${fixture.env["RAFT_CLUSTER"]}`,
      "main.mjs": `
        import { RaftClient } from "raft-lan";
        const client = await RaftClient.connect({ timeoutMs: 30_000 });
        await client.withLock("job", async () => console.log("locked"));
        await client.close();`,
    });
    project.write("manager", {
      "main.mjs": `
        import cluster from "node:cluster";
        import { Worker } from "node:worker_threads";
        const path = process.argv[2];
        if (cluster.isPrimary) {
          new Worker(path);
          cluster.fork({ pm_exec_path: path });
          cluster.fork({ pm_exec_path: path });
        } else {
          await import(path);
          cluster.worker.disconnect();
        }`,
    });
    const args = ["manager/main.mjs", join(project.directory, "managed/main.mjs")];
    const env = { HOME: temporaryDirectory("home"), RAFT_LOOPBACK: "1" };
    expect(await outputOf(project.start("node", args, env))).toBe("locked\nlocked\nlocked");
  });
});

describe.each([
  { moment: "after", isFakeAtImport: false },
  { moment: "before", isFakeAtImport: true },
])("a real client with timers that become fake $moment the import", ({ isFakeAtImport }) => {
  const testFile = (runner: string, load: string) => ({
    "timers.test.js": `const runner = ${runner};
      if (${isFakeAtImport}) runner.useFakeTimers().spyOn(globalThis, "setTimeout");
      const { RaftClient } = ${load}("raft-lan");
      runner.restoreAllMocks();
      ${readDocument("test/support/consumer/fake-timers.spec.js")}`,
  });
  let env: Record<string, string>;
  beforeEach(async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    ({ env } = fixture);
  });

  it("works under Vitest", () => {
    project.write("fake-timers", testFile("vi", "await import"));
    runVitest("fake-timers", env);
  });

  it("works under Jest", ({ skip }) => {
    skip(noConsumerToolsReason !== null, noConsumerToolsReason ?? "");
    const files = testFile("jest", "require");
    runInCommonJsProject(project, ["jest", "--testTimeout=30000"], files, env);
  });

  it("works after node:test has restored the timers", async () => {
    project.write("mock-timers", {
      "main.mjs": `
        import { mock } from "node:test";
        if (${isFakeAtImport}) mock.timers.enable();
        const { RaftClient } = await import("raft-lan");
        mock.timers.reset();
        const client = await RaftClient.connect({ timeoutMs: 30_000 });
        if (!${isFakeAtImport}) mock.timers.enable();
        await client.kv.put("color", "red");
        mock.timers.reset();
        console.log((await client.kv.get("color")).value);
        await client.close();`,
    });
    const program = project.start("node", ["--no-warnings", "mock-timers/main.mjs"], env);
    expect(await outputOf(program)).toBe("red");
  });
});

describe("a real client that was imported while setTimeout was a stub", () => {
  it("has working timers after Vitest has restored the original", () => {
    project.write("stubbed", {
      "stub.test.js": `
        vi.spyOn(globalThis, "setTimeout").mockImplementation(() => 0);
        const { RaftClient } = await import("raft-lan");
        vi.restoreAllMocks();
        test("times out", async () => {
          const client = await RaftClient.connect({ timeoutMs: 100 });
          await expect(client.send("x")).rejects.toMatchObject({ code: "UNREACHABLE" });
          await client.close();
        });`,
    });
    runVitest("stubbed", createFixture().env);
  });
});

describe("raft-lan/testing", () => {
  const guide = readDocument("src/docs/testing.md");
  const samples = samplesInDocument(guide).join("\n");
  const fakeTimerTests = readDocument("test/support/consumer/testing.spec.js");
  /** Returns the test files for a runner whose global object has the name `runner`. */
  const filesFor = (runner: string) => ({
    "guide.test.js": samples,
    "timers.test.js": `${fakeTimerTests} ${runner}.useFakeTimers();`,
  });

  it("runs its guide under Vitest, also with fake timers", () => {
    project.write("vitest", filesFor("vi"));
    runVitest("vitest");
  });

  it("runs its guide under Jest, also with fake timers, and lets Jest exit", ({ skip }) => {
    skip(noConsumerToolsReason !== null, noConsumerToolsReason ?? "");
    const files = Object.entries(filesFor("jest")).map(
      ([name, code]) =>
        [name, code.replaceAll(/^import (.*) from (.*);/gm, "const $1 = require($2);")] as const,
    );
    runInCommonJsProject(
      project,
      ["jest", "--runInBand", "--testTimeout=60000"],
      Object.fromEntries(files),
    );
  });

  it("is the only entry point that loads the simulator", async () => {
    project.write("loaded", {
      "main.cjs": `
        const hasSimulator = (path) => /SimNetwork\\b/.test(require("node:fs").readFileSync(path));
        for (const name of process.argv.slice(2)) {
          require(name);
          if (Object.keys(require.cache).slice(1).some(hasSimulator)) console.log(name);
        }`,
    });
    const program = project.start("node", ["loaded/main.cjs", ...ENTRY_POINTS], {});
    expect(await outputOf(program)).toBe("raft-lan/testing");
  });
});

describe.skipIf(noLanReason !== null)("a Node.js program on another machine", () => {
  const useIpv6OnlySockets = (machine: LanHost) => machine.setKernelOption("ipv6/bindv6only", 1);

  it.each([
    { network: "only IPv6", create: createIpv6Lan, listen: "::" },
    {
      network: "IPv6 and bindv6only",
      create: createDualStackLan,
      listen: "::",
      prepare: useIpv6OnlySockets,
    },
    { network: "IPv4 and bindv6only", create: createDualStackLan, prepare: useIpv6OnlySockets },
    {
      network: "disable_ipv6",
      prepare: (machine: LanHost) => machine.setKernelOption("ipv6/conf/all/disable_ipv6", 1),
    },
    { network: "a kernel without IPv6", wrapper: WITHOUT_IPV6_SOCKETS },
  ])(
    "finds the cluster and follows a change of leader with $network",
    async ({ create = createLan, listen = "0.0.0.0", prepare, wrapper = [] }) => {
      const machines = create(4);
      const user = machines.pop()!;
      prepare?.(user);
      const { leader } = await bootstrapLan(machines, "--listen", listen, "--insecure");
      const launcher = [...user.wrapper, ...wrapper];
      const program = project.start("node", ["programs/failover.js"], user.env, launcher);
      await program.waitForLine(/^appending$/);
      await leader.node(leader.id).kill();
      expect(await outputOf(program)).toBe("appending\ndone on node");
    },
  );
});

describe("the key-value store", () => {
  it("runs the program of its guide", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    const [example = ""] = samplesInDocument(readDocument("src/docs/kv.md"));
    const patient = example.replace('cluster: "local"', "timeoutMs: 30_000");
    project.write("guide", { "store.ts": patient });
    const program = project.start("node", ["guide/store.ts"], fixture.env);
    expect(await outputOf(program)).toBe("red\nworkers/ana ready");
  });

  it.skipIf(noLanReason !== null)(
    "serves raft kv and Node.js on a fourth machine while each machine fails in turn",
    async () => {
      const machines = createLan(4);
      for (const { env } of machines) env["RAFT_CLUSTER"] = "";
      const user = machines.pop()!;
      user.env["RAFT_TIMEOUT"] = "30s";
      await bootstrapLan(machines, "--insecure");
      const watch = user.start(["kv", "watch", "shell", "--from", "1", "--count", "5"]);
      const program = project.start("node", ["programs/store.js"], user.env, user.wrapper);
      const written: string[] = [];
      const writeAndRead = async (value: string) => {
        const [revision] = /\d+/.exec(await user.mustRun(["kv", "put", "shell", value]))!;
        written.push(`${revision}\tput\tshell\t${value}`);
        expect(await user.mustRun(["kv", "get", "shell"])).toBe(`${value}\n`);
        await watch.waitForLine(new RegExp(value));
        await program.waitForLine(/^round/, 60_000, program.lines.length);
      };
      await writeAndRead("first");

      // The leader fails first. Whichever machine serves a client is among the three.
      const { id } = await waitForLeader(machines);
      for (const machine of [...machines.slice(id - 1), ...machines.slice(0, id - 1)]) {
        // A machine that loses power does not even report that its ports are closed.
        machine.setLinkUp(false);
        await machine.node(machine.id).kill();
        await writeAndRead(`without machine ${machine.id}`);
        machine.setLinkUp(true);
        await machine.restart(machine.id).ready();
      }
      await writeAndRead("last");
      program.end();
      expect(await outputOf(program)).toMatch(/done on node$/);
      expect(await watch.exited).toMatchObject({ code: 0 });
      expect(watch.stdoutLines).toEqual(written);
    },
  );
});

describe("the state machine tutorial", () => {
  it("shows the real output of every step, on Node.js and with killed nodes", async () => {
    await new TutorialFixture(project, readDocument(TUTORIAL)).run();
  });
});

describe("the lab course", () => {
  it.for(exerciseTitles({ needsPackage: true }))(
    "shows the real output of %s",
    async (title, context) => {
      await runExercise(title, context, { project });
    },
  );
});

/** Returns the text of one file of a packed package. */
function readPacked(tarball: string, file: string): string {
  return execFileSync("tar", ["-xOf", tarball, `package/${file}`], { encoding: "utf8" });
}
