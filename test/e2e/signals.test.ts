/**
 * Tests how processes exit. A leader transfers leadership before it shuts down. After Ctrl-C, a
 * command cleans up and then dies by SIGINT, as shells expect. A closed output pipe is not an
 * error.
 */
import { spawn, spawnSync } from "node:child_process";
import { describe, expect, it, onTestFinished } from "vitest";
import { noteIfSlow } from "../support/speed.ts";
import { normalizeLines } from "../support/e2e/normalize-output.ts";
import {
  startCluster,
  executable,
  RunningProcess,
  sleep,
  type ProcessFixture,
  createFixture,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { startGateway } from "../support/e2e/http-fixture.ts";

/** Runs a bash command line with `pipefail`, after replacing `raft` with the executable's path. */
function runShell(fixture: ProcessFixture, line: string) {
  const script = `set -o pipefail; ${line.replaceAll("raft ", `'${executable}' `)}`;
  return spawnSync("bash", ["-c", script], { env: fixture.env, timeout: 20_000, encoding: "utf8" });
}

describe("raft up", () => {
  it.each([
    ["SIGINT", 130],
    ["SIGTERM", 0],
    ["raft stop leader", 0],
  ] as const)(
    "transfers leadership before a leader shuts down (trigger: %s, exit code %i)",
    async (trigger, code) => {
      const fixture = await startCluster(3);
      const { id, term } = await fixture.leader();
      const leader = fixture.node(id);
      if (trigger !== "raft stop leader") expect(await leader.stop(trigger)).toBe(code);
      else await fixture.mustRun(["stop", "leader"]);
      await leader.exited;
      const output = normalizeLines(leader.lines, fixture).join("\n");
      if (trigger !== "raft stop leader") expect(output).toContain(`received ${trigger}\n`);
      else expect(output).toContain(`ana@HOST (A.B.C.D) asked this node to stop (${trigger})\n`);
      expect(output).toMatch(/^shutting down after transferring leadership to node \d in T$/m);
      expect(await fixture.leader(term)).toMatchObject({ term: term + 1 });
      await fixture.mustRun(["send", "after"]);
    },
  );

  it.skipIf(Bun.which("setsid") === null)(
    "ignores SIGHUP if it has no terminal, as a gateway does",
    async () => {
      const fixture = createFixture({ wrapper: ["setsid"] });
      await fixture.bootstrap(1);
      const { api, gateway } = await startGateway(fixture);
      for (const server of [fixture.node(1), gateway]) server.signal("SIGHUP");
      await fixture.mustRun(["send", "after"]);
      expect(await api.status("/readyz")).toBe(200);
      expect([await gateway.stop(), await fixture.node(1).stop()]).toEqual([0, 0]);
      expect(fixture.formatNodeOutput().match(/received SIG\w+/g)).toEqual(["received SIGTERM"]);
    },
  );

  it("shuts down after SIGHUP if it has a terminal", async () => {
    let output = "";
    const child = Bun.spawn([executable, "up", "--id", "1", "--size", "1"], {
      env: createFixture().env,
      terminal: { data: (_, bytes) => void (output += Buffer.from(bytes).toString()) },
    });
    onTestFinished(() => (child.kill("SIGKILL"), child.terminal?.close()));
    await until("the node is ready", () => output.includes("ready:"));
    child.kill("SIGHUP");
    await until("the node logs the signal", () => output.includes("received SIGHUP"));
    expect(await child.exited).toBe(0);
  });

  it("keeps running after SIGHUP if it was started with nohup", async () => {
    const fixture = createFixture();
    const node = fixture.start(["up", "--id", "1", "--size", "1"], { wrapper: ["nohup"] });
    await node.ready();
    node.signal("SIGHUP");
    await fixture.mustRun(["send", "after"]);
    expect(await node.stop()).toBe(0);
  });

  it("shuts down on SIGTERM even if the cluster has no quorum", async () => {
    const fixture = await startCluster(3);
    await Promise.all([2, 3].map((id) => fixture.node(id).kill()));
    expect(await fixture.node(1).stop("SIGTERM")).toBe(0);
  });
});

describe("a client command", () => {
  it("exits with code 130 on Ctrl-C while it waits for a leader or watches the status", async () => {
    const fixture = createFixture();
    await fixture.up(1).waitForLine(/waiting for nodes 2 and 3/);
    const sending = fixture.start(["send", "x", "--timeout", "60s"]);
    const waitingForLeader = fixture.start(["leader", "--wait", "--timeout", "60s"]);
    // These commands print nothing while they wait. Give them a head start on a third one, whose
    // output shows that the machine has had the time to start them.
    await sleep(700);
    const watching = fixture.start(["status", "-w"]);
    await watching.waitForLine(/waiting/);
    expect(await sending.stop("SIGINT")).toBe(130);
    expect(sending.lines).toEqual(["error: interrupted: this command appended nothing"]);
    expect(await waitingForLeader.stop("SIGINT")).toBe(130);
    expect(await watching.stop("SIGINT")).toBe(130);
  });

  it("exits with code 130 on Ctrl-C while no node responds", async () => {
    const waiting = createFixture().start(["leader", "--wait", "--timeout", "60s"]);
    await sleep(700);
    const sentMs = performance.now();
    expect(await waiting.stop("SIGINT")).toBe(130);
    noteIfSlow("exiting after Ctrl-C (ms)", performance.now() - sentMs, 900);
  });

  it("dies by SIGINT on Ctrl-C, so that an enclosing shell loop stops too", async () => {
    const script = `for i in 1 2 3; do '${executable}' simulate --entries 100000; echo next; done`;
    // Start the shell in its own process group, because Ctrl-C signals a terminal's whole group.
    const loop = spawn("bash", ["-c", script], { stdio: "pipe", detached: true });
    const running = new RunningProcess(loop);
    onTestFinished(() => running.kill());
    await running.waitForLine(/receives the acknowledgment/);
    process.kill(-running.pid, "SIGINT");
    expect(await running.exited).toEqual({ code: null, signal: "SIGINT" });
    expect(running.lines).toContainEqual(expect.stringContaining("The run was interrupted."));
    expect(running.lines).not.toContain("next");
  });

  it("appends all of its input even if it cannot write to standard output", async () => {
    const fixture = await startCluster(1);
    const unread = runShell(fixture, "seq 10000 | raft send - | head -1");
    expect(unread).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(/^Appended 10000 entries /),
    });
    const full = runShell(fixture, "seq 10000 | raft send - > /dev/full");
    expect(full.stderr).toMatch(
      /^Appended 10000 entries .*\nerror: cannot write to standard output: ENOSPC: .*\n {2}The command itself succeeded, .*\n$/,
    );
    expect(full.status).toBe(5);
    expect((await fixture.mustRun(["log", "--raw"])).split("\n")).toHaveLength(20_001);
    // `raft log` exits without an error when `head` closes the pipe.
    for (const command of ["log", "log -f", "log --json"])
      expect(runShell(fixture, `raft ${command} | head -1`)).toMatchObject({
        status: 0,
        stderr: "",
        stdout: expect.stringMatching(/^\D*\d+\D/),
      });
  });
});
