/** Tests that clusters with one key and different names stay apart, even with listed peers. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { commandsOf, readDocument, sectionOf } from "../support/guides.ts";

/** Starts a one-node cluster with a key. `trial` has the options that reach it as "trial". */
async function startRealCluster() {
  const fixture = createFixture({ env: { RAFT_KEY_FILE: "raft.key" } });
  const [port, otherPort] = await freePorts(2);
  await fixture.mustRun(["key", "new", "--key-file", "raft.key"]);
  await fixture.bootstrap(1, "--port", `${port}`);
  await fixture.mustRun(["kv", "put", "color", "blue"]);
  const trial = ["--cluster", "trial", "--peers", `127.0.0.1:${port},127.0.0.1:${otherPort}`];
  return { fixture, trial, otherPort: `${otherPort}` };
}

/** Returns the commands of the guide's rehearsal, in which `paths` replaces the guide's paths. */
function rehearsalCommands(paths: Readonly<Record<string, string>>): string[][] {
  const guide = sectionOf(readDocument("src/docs/operations.md"), "Rehearse a restore");
  return commandsOf(guide).map((args) => args.map((arg) => paths[arg] ?? arg));
}

describe("a process that has a cluster's key and addresses, but another name", () => {
  it("cannot reach that cluster if it is a command", async () => {
    const { fixture, trial } = await startRealCluster();
    const clear = ["kv", "clear", "--yes", "--timeout", "2s", ...trial];
    await expectFailure(fixture, clear, 3, 'cannot reach cluster "trial"');
    expect(await fixture.mustRun(["kv", "get", "color"])).toBe("blue\n");
  });

  it("can neither show nor stop an empty node of that cluster", async () => {
    const { fixture, trial, otherPort } = await startRealCluster();
    await fixture.up(4, "--join-only", "--port", otherPort).waitForLine(/not_member/);
    for (const command of [["status"], ["stop", "4"]]) {
      const args = [...command, "--timeout", "2s", ...trial];
      await expectFailure(fixture, args, 3, 'cannot reach cluster "trial"');
    }
    expect(await fixture.mustRun(["status"])).toMatch(/^ *4 +non-member/m);
  });

  it("is told to check the name and the key if it is a new node", async () => {
    const { fixture, trial } = await startRealCluster();
    await fixture
      .up(4, ...trial)
      .waitForLine(/restart node 4 with that cluster's name and cluster key/);
  });
});

describe("an error of a trial beside a real node", () => {
  it.each([
    ["stop", 2],
    ["stop 1", 3],
  ])("names that node, but offers no command (%s)", async (command, code) => {
    const { fixture } = await startRealCluster();
    const args = [...command.split(" "), "--timeout", "1s"];
    const fact = `a node 1 of cluster "${fixture.cluster}" is running`;
    const typed = await expectFailure(fixture, [...args, "--cluster", "trial"], code, fact);
    expect(typed).not.toContain(`--cluster ${fixture.cluster}`);
    // A user who has not typed the name may well mean that node.
    const { stderr } = await fixture.run(args, { env: { RAFT_CLUSTER: "trial" } });
    expect(stderr).toContain(`stop 1 --cluster ${fixture.cluster}`);
  });

  it.each([[[]], [["-d"]]])(
    "does not offer to stop that node for its directory (up %j)",
    async (flags) => {
      const { fixture } = await startRealCluster();
      const args = ["up", "--id", "1", "--cluster", "trial", ...flags];
      const env = { RAFT_DATA_DIR: fixture.dataDirOf(1) };
      const { code, stderr } = await fixture.run(args, { env });
      expect([code, stderr]).toEqual([8, expect.stringContaining("needs a directory of its own")]);
      expect(stderr).not.toContain("raft stop");
    },
  );
});

describe("a trial restore beside a running node whose options are in raft.env", () => {
  it("leaves that node its data and its ports, from the restore to the wipe", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const pathOf = (name: string): string => join(fixture.directory, name);
    const [port, http, etcd] = await freePorts(3);
    const variables = {
      RAFT_ID: 1,
      RAFT_CLUSTER: fixture.cluster,
      RAFT_PEERS: `127.0.0.1:${port}`,
      RAFT_DATA_DIR: pathOf("real"),
      RAFT_PORT: port,
      RAFT_HTTP: http,
      RAFT_ETCD: etcd,
    };
    const lines = Object.entries(variables).map(([name, value]) => `${name}=${value}\n`);
    mkdirSync(pathOf("config/raft"), { recursive: true });
    writeFileSync(pathOf("config/raft/raft.env"), lines.join(""), { mode: 0o644 });
    await fixture.mustRun(["key", "new", "--key-file", pathOf("config/raft/raft.key")]);
    let real = fixture.start(["up", "--size", "1"]);
    await real.ready();
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    await fixture.mustRun(["send", "before"]);
    await fixture.mustRun(["backup", pathOf("backup")]);

    const name = ["--cluster", "trial"];
    const inherited = ["restore", pathOf("backup"), "--id", "1", ...name];
    await expectFailure(fixture, inherited, 8, `node 1 of cluster "${fixture.cluster}"`);
    const steps = rehearsalCommands({
      "/mnt/nas/raft": pathOf("backup"),
      "~/trial": pathOf("trial"),
    });
    expect(steps.map(([command]) => command).join()).toBe("restore,up,kv,log,stop,wipe");
    const runStep = (step: number, ...flags: string[]) =>
      fixture.mustRun([...steps[step]!, ...flags]);
    const printed = await runStep(0);
    for (const step of [1, 5]) expect(printed).toContain(` ${steps[step]!.join(" ")}\n`);
    const trial = fixture.start(steps[1]!);
    await trial.ready();
    expect(await runStep(2)).toBe("color\n");
    expect(await runStep(3)).toContain("before");

    await real.stop();
    real = fixture.start(["up"]);
    await real.ready();
    const post = (url: string, body: string): Promise<unknown> =>
      until(`${url} accepts a write`, async () => {
        const request = { method: "POST", body, keepalive: false };
        return (await fetch(url, request).catch(() => null))?.ok;
      });
    const writeThroughPorts = async (text: string): Promise<void> => {
      await post(`http://127.0.0.1:${http}/log`, text);
      const put = JSON.stringify({ key: btoa(text), value: btoa("written") });
      await post(`http://127.0.0.1:${etcd}/v3/kv/put`, put);
    };
    await writeThroughPorts("during");

    const clear = ["kv", "clear", "--yes", ...name];
    await fixture.mustRun(clear);
    expect(await fixture.mustRun(["kv", "list", ...name])).toBe("");
    await runStep(4);
    expect((await trial.exited).code).toBe(0);
    // Only the real node now responds at the address in RAFT_PEERS.
    await expectFailure(fixture, [...clear, "--timeout", "2s"], 3, 'cannot reach cluster "trial"');
    await runStep(5, "--yes");
    await writeThroughPorts("after");

    expect(await fixture.mustRun(["kv", "list", "--keys-only"])).toBe("after\ncolor\nduring\n");
    expect(await fixture.mustRun(["log", "--raw"])).toBe("before\nduring\nafter\n");
    expect(await fixture.mustRun(["status"])).toContain(`127.0.0.1:${port}`);
    expect(real.isUp).toBe(true);
    expect(trial.lines.join("\n")).not.toContain("EADDRINUSE");
  });
});
