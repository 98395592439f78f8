/**
 * Tests conflicts over a node ID or a data directory. The error must identify the other party, and
 * no acknowledged entry may be lost.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput } from "../support/e2e/normalize-output.ts";

describe("raft up with a conflicting node ID or data directory", () => {
  it("rejects a second node that has the same ID as a running member", async () => {
    const fixture = await startCluster(3);
    const [, id = 0] = await fixture.roles();
    const elsewhere = ["--data-dir", join(fixture.directory, "elsewhere")];
    const stderr = await expectFailure(
      fixture,
      ["up", "--id", String(id), ...elsewhere],
      8,
      /already running/,
    );
    expect(normalizeOutput(stderr, fixture).replaceAll(/^ /gm, "")).toContain(
      [
        `node ${id} of cluster "raft" is already running`,
        `Node ${id} (ana@HOST, A.B.C.D) was started at HH:MM, and each node needs its own ID.`,
        "Start this node with an --id that no other node of yours has. If that node belongs to another group, instead restart all of your nodes with your own --cluster NAME.",
      ].join("\n"),
    );
    await fixture.node(id).waitForLine(/a second node with ID \d was started on /);
    const status = await fixture.mustRun(["status"]);
    expect(status).toMatch(/healthy: .* 3 of 3 voters/);
    expect(status + (await fixture.mustRun(["members"]))).not.toMatch(/non-member|replace/);
    await expectFailure(fixture, ["members", "replace", String(id)], 4, /nothing to replace/);
  });

  it("names the process or cluster that already owns the data directory, and leaves the data intact", async () => {
    const fixture = await startCluster(1);
    const failureOf = async (...args: string[]) =>
      normalizeOutput(await expectFailure(fixture, args, 8, String(fixture.node(1).pid)), fixture);
    const isRunningText = "running on this machine (PID N, since HH:MM)";
    expect(await failureOf("up", "--id", "1")).toBe(
      `error: node 1 of cluster "raft" is already ${isRunningText}\n To stop it:\n ./raft stop 1`,
    );
    expect(await failureOf("wipe", "1", "--yes")).toContain(isRunningText);
    await fixture.node(1).pause();
    expect(await failureOf("up", "--id", "1")).toBe(
      'error: node 1 of cluster "raft" is suspended (Ctrl-Z, PID N)\n To resume it, run "fg" in its terminal. To kill it:\n kill -9 N',
    );
    fixture.node(1).resume();
    await fixture.mustRun(["send", "precious"]);
    await fixture.node(1).stop();
    const foreign = ["up", "--id", "1", "--cluster", "g4", "--data-dir", fixture.dataDirOf(1)];
    const owner = `belongs to .*\n +Only the node with --id 1 --cluster ${fixture.cluster}`;
    await expectFailure(fixture, foreign, 8, new RegExp(owner));
    await fixture.restart(1).ready();
    expect(await fixture.mustRun(["log", "--raw"])).toBe("precious\n");
  });

  it.each([
    ["/proc/raft", /\/proc\/raft/],
    ["taken", /^error: cannot use .*\/taken.* is a file, not a directory\n.* --data-dir DIR\.\n$/],
    ["taken/1", /^error: cannot use .*\/taken.* is a file, not a directory\n.* --data-dir DIR/],
  ])(
    "fails with a clear error if the data directory cannot be created (path: %s)",
    async (directory, message) => {
      const fixture = createFixture();
      const file = join(fixture.directory, "work", "taken");
      writeFileSync(file, "precious");
      for (const flags of [[], ["-d"]])
        await expectFailure(
          fixture,
          ["up", "--id", "1", "--data-dir", directory, ...flags],
          8,
          message,
        );
      expect(readFileSync(file, "utf8")).toBe("precious");
    },
  );

  it("lets only one of four simultaneously started nodes use a data directory", async () => {
    const fixture = createFixture();
    const started = Array.from({ length: 4 }, () => fixture.up(1, "--size", "1"));
    const exitedNodes = () => started.filter((running) => !running.isRunning);
    await until("three of the four nodes have exited", () => exitedNodes().length === 3);
    for (const running of exitedNodes()) {
      expect((await running.exited).code).toBe(8);
      expect(running.lines.join("\n")).toMatch(
        /already running on this machine|in use by another process/,
      );
    }
    await started.find((running) => running.isRunning)?.ready();
    await fixture.mustRun(["send", "mine"]);
  });
});
