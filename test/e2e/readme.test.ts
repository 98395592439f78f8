/** Compares the terminal sessions in the README and in "Getting started" with the real output. */

import { existsSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createFixture, withoutLogPrefix } from "../support/e2e/cluster-fixture.ts";
import { GatewayClient } from "../support/e2e/http-fixture.ts";
import { DEFAULT_TIMEOUT_MS } from "../support/e2e/wait.ts";
import { partsOf, raftCommandsIn, readDocument, root, sectionOf } from "../support/guides.ts";

const readme = readDocument("README.md");
const manifest: { scripts: Record<string, string> } = JSON.parse(readDocument("package.json"));
const { codeBlocks, codeSpans } = partsOf(readme);

/** Returns the commands of a document's terminal sessions, each with the output that it shows. */
function sessionOf(markdown: string): { args: string[]; documented: string[] }[] {
  return partsOf(markdown)
    .codeBlocks.filter(({ language }) => language === "console")
    .flatMap(({ lines }) => lines.join("\n").split(/^\$ /m).slice(1))
    .map((text) => {
      const [command = "", ...documented] = text.trimEnd().split("\n");
      return { args: raftCommandsIn(command)[0] ?? [], documented };
    });
}

/** Replaces what varies between runs and releases with placeholders, and collapses whitespace. */
function normalize(text: string): string {
  return text
    .trim()
    .replace(/[ \t]+/g, " ")
    .replace(/\d+\.\d+\.\d+\.\d+:\d+ \S+/g, "ADDRESS")
    .replace(/\b\d+\.\d+\.\d+\S*/g, "VERSION")
    .replace(/\bcluster "\S+"/g, "cluster C")
    .replace(/ \(elected by .*\)/g, "")
    .replace(/\belected \d+ \w+ ago/g, "elected TIME ago")
    .replace(/\d+(\.\d+)?(ms|s|m|h|d)(\d+s)?\b/g, "TIME")
    .replace(/\d+/g, "N")
    .replace(/\bnodes? N(, N)*( and N)?/g, "NODES");
}

describe("the README", () => {
  it("starts with the command that runs a cluster and the command that runs the tests", () => {
    const firstBlocks = codeBlocks.slice(0, 2).map(({ lines }) => lines);
    expect(firstBlocks).toEqual([["npm ci && npm run demo"], ["npm ci && npm test"]]);
  });

  it("shows the real output of up, send, status, stop and log", async () => {
    const session = sessionOf(readme);
    expect(session.map(({ args }) => args[0])).toEqual(["up", "send", "status", "stop", "log"]);
    const [up, send, status] = [session[0]!, session[1]!, session[2]!];
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const node = fixture.start([...up.args, "--cluster", fixture.cluster]);
    for (const id of [2, 3]) fixture.up(id, "--cluster", fixture.cluster);
    await fixture.ready();

    // The README shows only some lines of the node's log, with dots in place of their prefix.
    const logged = node.lines.map((line) => normalize(`... ${withoutLogPrefix(line)}`));
    expect(logged).toEqual(expect.arrayContaining(up.documented.map(normalize)));

    expect(normalize(await fixture.mustRun(send.args))).toBe(normalize(send.documented.join("\n")));

    // Any node can be the leader, so the rows are sorted. A new follower may lack a measurement.
    const readStatus = async () => (await fixture.mustRun(status.args)).trimEnd().split("\n");
    await expect
      .poll(async () => (await readStatus()).map(normalize).toSorted(), {
        timeout: DEFAULT_TIMEOUT_MS,
      })
      .toEqual(status.documented.map(normalize).toSorted());

    for (const { args, documented } of session.slice(3)) {
      const { code, stdout, stderr } = await fixture.run(args);
      expect(code, stderr).toBe(0);
      // `raft stop` reports on standard error.
      expect(normalize(stdout || stderr)).toBe(normalize(documented.join("\n")));
    }
  });

  it("registers a service, runs a job under a lock and syncs settings on the demo", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "", RAFT_TIMEOUT: "30s" } });
    await fixture.start(["up", "--local", "3", "--cluster", fixture.cluster]).ready();
    symlinkSync(fixture.executable, join(fixture.directory, "raft"));
    const shell = { program: "sh", cwd: fixture.directory };
    const run = (line: string) => fixture.mustRun(["-c", line], shell);
    const [register = "", find = "", job = "", ...settings] = codeBlocks[2]!.lines;

    const registration = fixture.start(["-c", `exec ${register}`], shell);
    const findServices = () => run(find);
    await expect.poll(findServices, { timeout: 60_000 }).toBe("web/lab-5\t10.0.0.5:80\n");
    await registration.stop("SIGINT");
    expect(await findServices()).toBe("");

    // The job itself lists the locks, and so shows that it holds one.
    expect(await run(job.replace(/ -- .*/, " -- ./raft lock"))).toContain("report");
    await run(job);

    for (const line of settings) await run(line);
    expect(await fixture.mustRun(["kv", "list", "app/"])).toBe("app/color\tblue\n");
  });

  it("shows only pictures that exist", () => {
    const paths = readme.match(/(?<= src(set)?=")[^"]+/g) ?? [];
    expect(paths).not.toEqual([]);
    expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([]);
  });

  it("names npm scripts that exist", () => {
    const code = [...codeBlocks.flatMap(({ lines }) => lines), ...codeSpans].join("\n");
    const names = [...code.matchAll(/npm (?:run )?([\w:]+)/g)].map((match) => match[1]);
    expect(["ci", "install", "pack", "pkg", ...Object.keys(manifest.scripts)]).toEqual(
      expect.arrayContaining(names),
    );
  });

  it("has a demo whose output is the one that the first guide shows", async () => {
    const script = manifest.scripts["demo"] ?? "";
    // The path must be quoted, because Windows would otherwise treat its first slash as an option.
    const demo = /"build\/out\/raft" (.*)$/.exec(script)?.[1] ?? "";
    expect(demo).toBe("up --local 3 --cluster local --ui");
    // A reader of the README sets no cluster name, so the commands must work without one.
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    // Only the nodes get a name, which keeps them apart from a demo that the reader has started.
    const nodes = fixture.start(
      demo.split(" ").map((arg) => (arg === "local" ? fixture.cluster : arg)),
    );
    await nodes.waitForLine(/node\.ready.* send .*"hello"/, 90_000);
    await nodes.waitForLine(/node\.ready.* http:\/\/127\.0\.0\.1:\d+\/#token=\w+$/);
    const session = sessionOf(readDocument("src/docs/getting-started.md"));
    expect(session.map(({ args }) => args[0])).toEqual(["send", "log", "status", "kv", "kv"]);

    for (const { args, documented } of session.slice(0, 2))
      expect(normalize(await fixture.mustRun(args))).toBe(normalize(documented.join("\n")));

    const { args = [], documented = [] } = session[2] ?? {};
    const lines = (await fixture.mustRun(args)).trimEnd().split("\n");
    expect(lines[0]?.split(/\s+/)).toEqual(documented[0]?.split(/\s+/));
    expect(rolesOf(lines)).toEqual(rolesOf(documented));
    expect(lines.slice(-2).map(normalize)).toEqual(documented.slice(-2).map(normalize));

    for (const { args, documented } of session.slice(3))
      expect(normalize(await fixture.mustRun(args))).toBe(normalize(documented.join("\n")));

    const code = await nodes.stop("SIGINT");
    expect(code, nodes.lines.slice(-5).join("\n")).toBe(130);

    // The first step toward three machines deletes the stopped demo.
    const [step = ""] = partsOf(sectionOf(readme, "Run it on three machines")).codeSpans;
    const [program, ...wipe] = step.replace(/\blocal$/, fixture.cluster).split(" ");
    expect(program).toBe("build/out/raft");
    expect((await fixture.run([...wipe, "--yes"])).stderr.match(/^Wiped/gm)).toHaveLength(3);
  });

  it("has a table of tasks that works after the demo, and leaves the demo as it was", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const rows = sectionOf(readme, "For students").match(/^\|.*/gm) ?? [];
    const spans = rows.flatMap((row) => partsOf(row).codeSpans);
    // A prefix keeps each cluster apart from one that the reader has started.
    const commands = spans
      .map((span) => span.replace("--cluster ", `--cluster ${fixture.cluster}-`))
      .flatMap(raftCommandsIn);
    expect(commands.map(([name]) => name).join(" ")).toBe("up leader send stop wipe up wipe");
    const next = () => commands.shift()!;
    const demoName = `${fixture.cluster}-local`;
    const startLocal = async (args: string[]) => {
      const name = args.includes("--cluster") ? [] : ["--cluster", demoName];
      const nodes = fixture.start([...args, ...name]);
      await nodes.ready();
      return nodes;
    };
    const demo = await startLocal(["up", "--local", "3"]);
    await fixture.mustRun(["send", "hello"]);

    const four = await startLocal(next());
    const findLeader = next();
    const [leader] = (await fixture.mustRun(findLeader)).split(" ");
    expect(await fixture.mustRun(next())).toContain("committed");
    expect((await fixture.run(next())).stderr).toContain(`Killed node ${leader} (the leader).`);
    await fixture.runUntil(findLeader, new RegExp(`^(?!${leader})[1-4] `));
    await four.stop("SIGINT");
    expect((await fixture.run([...next(), "--yes"])).stderr.match(/^Wiped/gm)).toHaveLength(4);

    // This machine plays all four. The tests in four-servers.test.ts use separate ones.
    const up = next().map((arg) => arg.replaceAll(/HOST\d/g, "127.0.0.1"));
    const [httpOption = ""] = spans.find((span) => span.startsWith("--http "))?.split(" ") ?? [];
    const gateway = await GatewayClient.onFreePort();
    fixture.start([...up, httpOption, String(gateway.port)]);
    for (const id of ["2", "3", "4"]) fixture.start(up.with(up.indexOf("--id") + 1, id));
    await fixture.ready();
    await gateway.ready();
    const { pathname } = new URL(spans.find((span) => span.startsWith("http:")) ?? "");
    expect(await (await gateway.fetch(pathname)).json()).toMatchObject({ id: 1 });
    await Promise.all(fixture.nodes.map((node) => node.stop("SIGINT")));
    await fixture.mustRun([...next(), "--yes"]);

    // Commands without a cluster name address the demo again, whether it runs or not.
    expect(await fixture.mustRun(["log"])).toMatch(/^\d+ {2}hello\n$/);
    await demo.stop("SIGINT");
    const { code, stdout, stderr } = await fixture.run(["status", "--timeout", "1s"]);
    expect([code, stdout + stderr]).toEqual([3, expect.stringContaining(demoName)]);
  });
});

function rolesOf(lines: string[]): string[] {
  const rows = lines.filter((line) => /^\s*\d+ {2}\w/.test(line));
  return rows.map((line) => line.trim().split(/\s+/)[1] ?? "").toSorted();
}
