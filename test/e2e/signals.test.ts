/** Ending: on request a node hands over; what Ctrl-C has ended dies by that signal, as shells
 *  expect it, when it has cleaned up; and nobody is disturbed by a reader that has seen enough. */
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
} from "../support/e2e/cluster-fixture.ts";

/** What a shell makes of a line in which `raft` stands for the executable; a pipe fails with any of
 *  its parts. */
function shell(made: ProcessFixture, line: string) {
  const script = `set -o pipefail; ${line.replaceAll("raft ", `'${executable}' `)}`;
  return spawnSync("bash", ["-c", script], { env: made.env, timeout: 20_000, encoding: "utf8" });
}

describe("raft up", () => {
  it.each([
    ["SIGINT", 130],
    ["SIGTERM", 0],
    ["SIGHUP", 0],
    ["raft stop leader", 0],
  ] as const)("ends on %s with %i, after handing over", async (how, code) => {
    const made = await startCluster(3);
    const { id, term } = await made.leader();
    const leader = made.node(id);
    if (how !== "raft stop leader") expect(await leader.stop(how)).toBe(code);
    else await made.mustRun(["stop", "leader"]);
    await leader.exited;
    const said = normalizeLines(leader.lines, made).join("\n");
    if (how === "raft stop leader")
      expect(said).toContain(`ana@HOST (A.B.C.D) asked this node to stop (${how})\n`);
    expect(said).toMatch(/^shutting down after transferring leadership to node \d in T$/m);
    expect(await made.leader(term)).toMatchObject({ term: term + 1 });
    await made.mustRun(["send", "after"]);
  });

  it("goes on when its terminal is closed, if it was started with nohup", async () => {
    const made = createFixture();
    const node = made.start(["up", "--id", "1", "--size", "1"], { wrapper: ["nohup"] });
    await node.ready();
    node.signal("SIGHUP");
    await made.mustRun(["send", "after"]);
    expect(await node.stop()).toBe(0);
  });

  it("ends when its majority is gone, too", async () => {
    const made = await startCluster(3);
    await Promise.all([2, 3].map((id) => made.node(id).kill()));
    expect(await made.node(1).stop("SIGTERM", 5_000)).toBe(0);
  });
});

describe("a client", () => {
  it("that waits, follows or watches ends on Ctrl-C with 130", async () => {
    const made = createFixture();
    await made.up(1).waitForLine(/waiting for nodes 2 and 3/);
    const sending = made.start(["send", "x", "--timeout", "60s"]);
    const leading = made.start(["leader", "--wait", "--timeout", "60s"]);
    await sleep(700);
    expect(await sending.stop("SIGINT", 3_000)).toBe(130);
    expect(sending.lines).toEqual(["error: interrupted: this command appended nothing"]);
    expect(await leading.stop("SIGINT", 3_000)).toBe(130);
    const watching = made.start(["status", "-w"]);
    await watching.waitForLine(/waiting/);
    expect(await watching.stop("SIGINT", 3_000)).toBe(130);
  });

  it("that only looks ends at once on Ctrl-C, also while nobody answers", async () => {
    const looking = createFixture().start(["leader", "--wait", "--timeout", "60s"]);
    await sleep(700);
    const sentMs = performance.now();
    expect(await looking.stop("SIGINT")).toBe(130);
    noteIfSlow("exiting after Ctrl-C (ms)", performance.now() - sentMs, 900);
  });

  it("ends the loop around it on Ctrl-C", async () => {
    const script = `for i in 1 2 3; do '${executable}' simulate --entries 100000; echo next; done`;
    // A group of its own, as a terminal makes it: Ctrl-C reaches all of it.
    const loop = spawn("bash", ["-c", script], { stdio: "pipe", detached: true });
    const running = new RunningProcess(loop);
    onTestFinished(() => running.kill());
    await running.waitForLine(/receives the acknowledgment/);
    process.kill(-running.pid, "SIGINT");
    expect(await running.exited).toEqual({ code: null, signal: "SIGINT" });
    expect(running.lines).toContainEqual(expect.stringContaining("The run was interrupted."));
    expect(running.lines).not.toContain("next");
  });

  it("does its work to the end, whatever becomes of its output", async () => {
    const made = await startCluster(1);
    const unread = shell(made, "seq 10000 | raft send - | head -1");
    expect(unread).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(/^Appended 10000 entries /),
    });
    const full = shell(made, "seq 10000 | raft send - > /dev/full");
    expect(full.stderr).toMatch(
      /^Appended 10000 entries .*\nerror: cannot write to standard output: ENOSPC: .*\n {2}The command itself succeeded, .*\n$/,
    );
    expect(full.status).toBe(5);
    expect((await made.mustRun(["log", "--raw"])).split("\n")).toHaveLength(20_001);
    // A reader that has seen enough ends it quietly.
    for (const command of ["log", "log -f", "log --json"])
      expect(shell(made, `raft ${command} | head -1`)).toMatchObject({
        status: 0,
        stderr: "",
        stdout: expect.stringMatching(/^\D*\d+\D/),
      });
  });
});
