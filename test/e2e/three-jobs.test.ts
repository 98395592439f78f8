/**
 * Runs the guides' own service registry, leader election and settings together on three nodes,
 * through the death of the cluster's leader and an outage. Only the addresses differ from the
 * guides.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import {
  createFixture,
  type ProcessFixture,
  type RunningProcess,
  sleep,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { ELECTION_SERVICE, saveElectionRecipe } from "../support/e2e/election-recipe.ts";
import { startGuideProxy } from "../support/e2e/guide-proxy.ts";
import { GatewayClient } from "../support/e2e/http-fixture.ts";
import { startInstance, UpstreamFixture } from "../support/e2e/upstream-fixture.ts";
import { listingOf } from "../support/guides.ts";
import { outputOf, ProjectFixture } from "../support/package/project-fixture.ts";
import { writeExecutable } from "../support/programs.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

/** The duration of the outage, which outlasts every TTL and timeout of the recipes. */
const OUTAGE_MS = 20_000;
/** The time after which a wait counts as hung. */
const HANG_MS = 90_000;
const TOKEN = "0123456789abcdef0123456789abcdef";
const CONNECT = `import { RaftClient } from "raft-lan";
await using client = await RaftClient.connect();\n`;

const hasPrograms = ["nginx", "python3"].every((program) => Bun.which(program) !== null);
if (!hasPrograms) console.warn("skipped: the guides' three jobs (needs nginx and python3)");

/** Starts a command line of a guide in a shell that passes its process ID on to the command. */
function startLine(fixture: ProcessFixture, line: string): RunningProcess {
  return fixture.start(["-c", `exec ${line}`], { program: "sh" });
}

/** Starts three nodes with gateways, and the guide's nginx in front of them. */
async function startNodes(fixture: ProcessFixture) {
  const tokenFile = join(fixture.directory, "http.token");
  writeFileSync(tokenFile, TOKEN, { mode: 0o600 });
  const gateways: GatewayClient[] = [];
  for (const id of [1, 2, 3]) {
    const gateway = await GatewayClient.onFreePort();
    fixture.up(id, "--http", String(gateway.port), "--http-kv", "--http-token-file", tokenFile);
    gateways.push(gateway);
  }
  await fixture.ready();
  const ports = gateways.map(({ port }) => port);
  return { gateways, tokenFile, proxy: await startGuideProxy(fixture, "nginx", ports) };
}

/** Starts nginx with its watch. Returns it, and a function that registers an instance. */
async function startRegistry(fixture: ProcessFixture) {
  const upstream = await UpstreamFixture.create(fixture);
  await upstream.start();
  const [put, watch] = [0, 1].map((position) => listingOf("kv.md", "Find services", position));
  startLine(fixture, watch!.replace("/etc/nginx/conf.d", upstream.directory));
  const register = async (name: string) =>
    startLine(fixture, put!.replace("lab-5 10.0.0.5:80", `${name} ${await startInstance(name)}`));
  return { upstream, register };
}

/** Starts two instances of the Python service, and returns a function that waits for a write. */
function startElection(fixture: ProcessFixture, proxy: GatewayClient, tokenFile: string) {
  saveElectionRecipe(join(fixture.directory, "work"), [proxy], { ttlSeconds: 15 });
  const options = { program: "python3", env: { RAFT_HTTP_TOKEN_FILE: tokenFile } };
  const instances = [1, 2].map(() => fixture.start(["-c", ELECTION_SERVICE], options));
  const output = () => instances.map(({ lines }) => lines.join("\n")).join("\n\n");
  return function nextWrite(): Promise<{ leader: RunningProcess; token: number }> {
    const seen = instances.map(({ stdoutLines }) => stdoutLines.length);
    const findWrite = () =>
      instances.flatMap((leader, index) => {
        const [, token] =
          /token=(\d+) 200/.exec(leader.stdoutLines.slice(seen[index]).join()) ?? [];
        return token === undefined ? [] : [{ leader, token: Number(token) }];
      })[0];
    return until(() => `a leader writes, after:\n${output()}`, findWrite, HANG_MS);
  };
}

/** Deploys one version of the settings with the guide's command. */
async function deploy(fixture: ProcessFixture, color: string): Promise<void> {
  const keys = ["app/border", "app/color"].map((key) => ({ key, value: color }));
  writeFileSync(join(fixture.directory, "work", "app.json"), JSON.stringify({ keys }));
  const line = listingOf("kv.md", "Keys as text", 1).split("\n")[1]!;
  await fixture.mustRun(["-c", line], { program: "sh", env: { RAFT_TIMEOUT: "30s" } });
}

/** Starts the readers of the settings. Returns a function that expects all versions so far. */
function startReaders(fixture: ProcessFixture, project: ProjectFixture) {
  const library = project.start("node", ["settings.ts"], fixture.env);
  const shell = startLine(fixture, listingOf("kv.md", "Read during an outage").split("\n")[1]!);
  return async function expectVersions(...colors: string[]): Promise<void> {
    for (const reader of [library, shell])
      await reader.waitForLine(new RegExp(`app/color.*${colors.at(-1)}`), HANG_MS);
    expect(library.stdoutLines.map((line): unknown => JSON.parse(line))).toEqual(
      colors.map((color) => ({ "app/border": color, "app/color": color })),
    );
    expect(shell.stdoutLines.map((line): unknown => JSON.parse(line))).toMatchObject(
      colors.map((value) => ({ keys: ["app/border", "app/color"].map((key) => ({ key, value })) })),
    );
  };
}

describe.skipIf(process.platform !== "linux" || !hasPrograms)("the guides' three jobs", () => {
  it("continue through a leader's death and an outage", { timeout: 600_000 }, async () => {
    const project = new ProjectFixture(temporaryDirectory("three-jobs"));
    project.install();
    project.write(".", {
      "settings.ts": CONNECT + listingOf("kv.md", "Follow changes"),
      "worker.ts": CONNECT + listingOf("kv.md", "Keep a key while a program runs"),
    });
    const fixture = createFixture();
    writeExecutable(join(fixture.directory, "work", "apply-settings"), "#!/bin/sh\ncat\n");
    const { gateways, tokenFile, proxy } = await startNodes(fixture);
    const { kv } = await fixture.client({ timeoutMs: HANG_MS });
    await kv.put("ready", "");
    const { upstream, register } = await startRegistry(fixture);
    await deploy(fixture, "blue");
    const expectVersions = startReaders(fixture, project);
    const nextWrite = startElection(fixture, proxy, tokenFile);
    const worker = project.start("node", ["worker.ts"], fixture.env);
    const ana = await register("ana");
    await upstream.untilServedBy("ana", HANG_MS);
    await until("the worker is registered", () => kv.get("workers/ana"), HANG_MS);
    await expectVersions("blue");
    await nextWrite();

    // The cluster's leader dies, and its gateway with it.
    const first = await fixture.leader();
    await fixture.node(first.id).kill();
    const second = await fixture.leader(first.term);
    await deploy(fixture, "green");
    await expectVersions("blue", "green");
    const ben = await register("ben");
    await ana.stop();
    await until("ana has left", async () => (await kv.get("web/ana")) === null, HANG_MS);
    await upstream.untilServedBy("ben", HANG_MS);
    const before = await nextWrite();

    // The quorum is lost. Programs that start now get the settings of the remaining node.
    const survivor = fixture.idsExcept(first.id).find((id) => id !== second.id)!;
    const readStale = async () => {
      const headers = { Authorization: `Bearer ${TOKEN}` };
      return (await gateways[survivor - 1]!.fetch("/kv/app%2Fcolor?stale=1", { headers })).text();
    };
    await fixture.node(second.id).kill();
    const outage = sleep(OUTAGE_MS);
    const expectLateVersions = startReaders(fixture, project);
    await expectLateVersions("green");
    const get = listingOf("kv.md", "Read during an outage").split("\n")[0]!;
    expect(await fixture.mustRun(["-c", get], { program: "sh" })).toBe("green\n");
    expect(await readStale()).toBe("green");
    await outage;
    await upstream.untilServedBy("ben", HANG_MS);

    // The quorum returns. A deleted key returns only if its renewals have survived the outage.
    for (const { id } of [first, second]) fixture.restart(id);
    await fixture.ready();
    for (const key of ["web/ben", "workers/ana"]) {
      await kv.delete(key);
      await until(`${key} is written again`, () => kv.get(key), HANG_MS);
    }
    await deploy(fixture, "red");
    await expectVersions("blue", "green", "red");
    await expectLateVersions("green", "red");
    const after = await nextWrite();
    expect(after.token).toBeGreaterThan(before.token);

    // Each program leaves at SIGTERM.
    after.leader.signal("SIGTERM");
    expect(await after.leader.exited).toMatchObject({ code: 0 });
    expect((await nextWrite()).token).toBeGreaterThan(after.token);
    worker.signal("SIGTERM");
    await outputOf(worker);
    expect(await kv.get("workers/ana")).toBeNull();
    await ben.stop();
    await upstream.untilServedBy(null, HANG_MS);
  });
});
