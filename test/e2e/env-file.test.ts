/** Tests that commands take the defaults of their variables from `raft.env`. */

import {
  chmodSync,
  copyFileSync,
  renameSync,
  existsSync,
  mkdirSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

/** Creates a machine whose user has a raft.env, and on which nothing else names the cluster. */
function createMachine(...lines: string[]) {
  const fixture = createFixture({ cluster: "g4", env: { RAFT_CLUSTER: "" } });
  const path = join(fixture.env["XDG_CONFIG_HOME"]!, "raft", "raft.env");
  mkdirSync(dirname(path), { recursive: true });
  const write = (...all: string[]): void => writeFileSync(path, all.join("\n"), { mode: 0o644 });
  write("RAFT_CLUSTER=g4", ...lines);
  return { fixture, path, write };
}

describe("raft.env", () => {
  it("does not let a node start empty if the user forgets its --data-dir", async () => {
    const { fixture } = createMachine();
    await fixture.up(1, "--size", "1", "--data-dir", "mine").ready();
    await fixture.node(1).stop();
    await expectFailure(fixture, ["up", "--id", "1"], 8, /cannot tell[^]*--data-dir \S*mine/);
  });

  it("creates no data directory from a value with a comment or a variable", async () => {
    const { fixture, write } = createMachine();
    const disk = join(fixture.directory, "disk");
    for (const name of ["data # big disk", "$HOSTNAME"]) {
      write(`RAFT_DATA_DIR=${disk}/${name}`);
      await expectFailure(fixture, ["up", "--id", "1"], 2, /nothing is expanded/i);
    }
    expect(existsSync(disk)).toBe(false);
  });

  it("supplies the options of a node in the background, which names the file", async () => {
    const http = await freePort();
    const lines = ["RAFT_ID=2", "RAFT_VOTERS=2", "RAFT_DETACH=on", `RAFT_HTTP=${http}`];
    const { fixture, path } = createMachine(...lines);
    const { stderr } = await fixture.run(["up"]);
    onTestFinished(async () => void (await fixture.run(["stop", "2"])));
    expect(stderr).toContain(`using the defaults in ${path}: RAFT_CLUSTER, RAFT_ID`);
    expect(await fixture.runUntil(["status", "-v"], /healthy: cluster "g4"/)).toContain(`:${http}`);
  });

  it("yields to the environment and to options, also in child processes", async () => {
    const lines = ["RAFT_KEY_FILE=/missing", "RAFT_PEERS=not a peer", "RAFT_HTTP=x"];
    const { fixture } = createMachine(...lines);
    const flags = ["--key-file", "off", "--peers", "off"];
    const demo = ["up", "--local", "1", "--cluster", "g4", ...flags];
    const node = fixture.start(demo, { env: { RAFT_HTTP: "off" } });
    await node.ready();
    await fixture.mustRun(["lock", "a", ...flags, "--", fixture.executable, "kv", "put", "k", "v"]);
    expect(node.lines.filter((line) => line.includes("using the defaults"))).toHaveLength(1);
  });

  it("is found next to the real executable, before that of the user", async () => {
    const { fixture } = createMachine();
    const handout = join(fixture.directory, "handout");
    mkdirSync(handout);
    copyFileSync(fixture.executable, join(handout, "raft"));
    writeFileSync(join(handout, "raft.env"), "RAFT_CLUSTER=g5\r\n", { mode: 0o644 });
    const program = join(fixture.directory, "link");
    symlinkSync(join(handout, "raft"), program);
    const { stderr } = await fixture.run(["status", "--timeout", "1s"], { program });
    expect(stderr).toMatch(/RAFT_CLUSTER in \S+handout\/raft\.env names cluster "g5"/);
  });

  it("may be a symbolic link, except in a directory that other users can write to", async () => {
    const { fixture, path, write } = createMachine();
    write("RAFT_PEER=lab1");
    renameSync(path, `${path}.target`);
    symlinkSync("raft.env.target", path);
    await expectFailure(fixture, ["status"], 2, "unknown variable RAFT_PEER");
    chmodSync(dirname(path), 0o775);
    await expectFailure(fixture, ["status"], 8, /is a symbolic link[^]*chmod g-w/);
  });

  it("does not keep a running node from following a linked key file that it names", async () => {
    const { fixture, write } = createMachine();
    // A Kubernetes Secret has this layout.
    const secret = join(fixture.directory, "secret");
    mkdirSync(secret);
    chmodSync(secret, 0o1777);
    await fixture.mustRun(["key", "new", "--key-file", join(secret, "target")]);
    symlinkSync("target", join(secret, "raft.key"));
    write("RAFT_CLUSTER=g4", `RAFT_KEY_FILE=${secret}/raft.key`);
    await fixture.up(1, "--size", "1").ready();
    await fixture.mustRun(["key", "rotate"]);
    await fixture.mustRun(["key", "rotate", "--finish"]);
  });

  it("is named in the errors that it causes, and does not affect the help", async () => {
    const { fixture, path, write } = createMachine();
    const up = ["up", "--id", "1"];
    write("RAFT_MTU=x");
    await expectFailure(fixture, up, 2, `for the variable RAFT_MTU in ${path}`);
    write("RAFT_HTTP_TLS=on");
    await expectFailure(fixture, up, 2, `using the defaults in ${path}: RAFT_HTTP_TLS`);
    write("RAFT_PEER=lab1");
    for (const args of [up, ["status"], ["wipe", "all"], ["key", "show"]])
      await expectFailure(fixture, args, 2, `invalid line 1 in ${path}: unknown variable`);
    for (const line of ["--help", "up --help", "help lab", "version", "completion bash"])
      await fixture.mustRun(line.split(" "));
  });

  it("is copied into a systemd unit, which does not read it", async () => {
    const { fixture, path } = createMachine("RAFT_PEERS=lab1");
    const { stdout, stderr } = await fixture.run(["up", "--id", "1", "--print-systemd-unit"]);
    expect(stdout).toMatch(/ --peers lab1 --cluster g4 .*\nEnvironment=RAFT_ENV_FILE=off\n/);
    expect(stderr).toContain(`includes the options from ${path}`);
  });
});
