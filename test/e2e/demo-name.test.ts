/** Tests that a demo stays apart from the cluster that a key file or a variable names. */
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";

/** Returns a machine on which `source` names the fixture's cluster. */
async function createMachine(source: string): Promise<ProcessFixture> {
  if (source !== "the key file") return createFixture();
  const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
  const keyFile = join(fixture.directory, "config/raft/raft.key");
  mkdirSync(dirname(keyFile), { recursive: true });
  await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, "--key-file", keyFile]);
  return fixture;
}

describe.each(["the key file", "the environment variable"])("if %s names a cluster", (source) => {
  it("raft up --local refuses that name, and prints the command with the demo's own", async () => {
    const fixture = await createMachine(source);
    const { cluster } = fixture;
    const expectAdvice = (flags: string[], name: string) =>
      expectFailure(
        fixture,
        ["up", "--local=1", ...flags],
        8,
        new RegExp(`"${cluster}" from ${source}[^]* up --local=1 (-d )?--cluster ${name}$`, "m"),
      );
    await expectAdvice([], "local");
    await expectAdvice(["-d"], "local");
    const demo = fixture.start(["up", "--local=1", "--cluster", cluster]);
    await demo.ready();
    // The name is now the demo's, so no other cluster is at risk.
    await fixture.mustRun(["send", "hello"]);
    await demo.stop();
    expect(demo.lines.join()).not.toContain("RaftClient");
    await expectAdvice([], cluster);
  });

  it("a command that changes something needs --cluster while a demo runs", async () => {
    const fixture = await createMachine(source);
    await fixture.bootstrap(1);
    const [real, name] = [["--cluster", fixture.cluster], `${fixture.cluster}-demo`];
    const demo = fixture.start(["up", "--local", "1", "--cluster", name]);
    await demo.ready();
    await demo.waitForLine(new RegExp(`RaftClient\\.connect\\(\\{ cluster: "${name}" \\}\\)`));
    const refusal = new RegExp(`needs --cluster[^]*${source}[^]* --cluster ${name}\\b`);
    for (const line of [
      ...["stop leader --kill", "send x", "kv put a b", "wipe all --yes", "retention 1GB --yes"],
      ...["members remove 1", "key rotate", "up --id 2", "ui"],
      ...["kv quota 1GB", "key revoke 0a0b"],
    ])
      await expectFailure(fixture, line.split(" "), 8, refusal);
    await expectFailure(fixture, ["lock", "job", "--", "true"], 125, refusal);
    // The suggested option must reach raft, and not the program.
    const beforeProgram = new RegExp(` lock job --cluster ${name} -- echo --cluster$`, "m");
    await expectFailure(fixture, ["lock", "job", "echo", "--cluster"], 125, beforeProgram);
    await fixture.mustRun(["kv", "put", "color", "blue", ...real]);
    for (const line of ["log", "kv get color", "members", "retention", "lock", "backup saved"])
      await fixture.mustRun(line.split(" "));
    for (const line of ["kv quota", "key revoke"])
      expect.soft((await fixture.run(line.split(" "))).stderr, line).not.toMatch(refusal);
    await fixture.mustRun(["lock", "job", ...real, "--", fixture.executable, "send", "nested"]);
    // The real node has its data, so a supervisor may restart it.
    await fixture.node(1).stop();
    await fixture.restart(1).ready();
    await demo.stop();
    await fixture.mustRun(["send", "after"]);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("nested\nafter\n");
  });
});

describe("the ready message of a demo", () => {
  it("names a key file that a program would not find", async () => {
    const fixture = createFixture();
    const flags = ["--cluster", fixture.cluster, "--key-file", "demo.key"];
    await fixture.mustRun(["key", "new", ...flags]);
    const demo = fixture.start(["up", "--local", "1", ...flags]);
    await demo.waitForLine(/RaftClient\.connect\(\{ cluster: "\S+", keyFile: "\S+demo\.key" \}\)/);
  });
});
