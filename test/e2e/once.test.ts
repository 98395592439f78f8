/** The limits and the output of `raft once`. */
import { describe, expect, it } from "vitest";
import { MAX_FINISHED_JOBS } from "../../src/protocol/leases.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

describe.skipIf(process.platform === "win32")("raft once", () => {
  it("runs a new job after 1,024 unfinished ones, and repeats none of them", async () => {
    const made = await startCluster(1);
    const client = await made.client({ timeoutMs: 60_000 });
    const claimant = { holderId: "ab".repeat(16), userHost: "cron@lab", ttlMs: 5_000 };
    await client.acquire("oldest", "once", claimant);
    const keys = Array.from({ length: 1_023 }, (_, at) => `job ${at}`);
    await Promise.all(keys.map((key) => client.acquire(key, "once", claimant)));

    expect(await made.mustRun(["once", "new", "--", "echo", "ran"])).toBe("ran\n");

    await made.node(1).stop();
    await made.restart(1).ready();
    expect(await made.mustRun(["once", "oldest", "--", "echo", "ran again"])).toBe("");
    expect(await made.mustRun(["once"])).toMatch(/^oldest +cron@lab .* - +unknown$/m);
    const { leases } = JSON.parse(await made.mustRun(["once", "--json"])) as { leases: object[] };
    expect(leases).toContainEqual(
      expect.objectContaining({ name: "oldest", done: { exit: null, tookMs: null } }),
    );
  });

  it("prints only errors, unless it runs on a terminal or with -v", async () => {
    const made = await startCluster(1);
    const job = ["once", "nightly", "--", "true"];
    const silent = { code: 0, stdout: "", stderr: "" };
    expect(await made.run(job)).toMatchObject(silent);
    expect(await made.run(job)).toMatchObject(silent);
    expect((await made.run(job.toSpliced(1, 0, "-v"))).stderr).toMatch(
      /^Skipped job "nightly", because ana@\S+ has already run it/,
    );
    const { text } = runInTerminal(made, job);
    await until("raft once reports the skipped job", () =>
      text().includes('Skipped job "nightly"'),
    );
    await expectFailure(made, ["once", "other", "--", "./missing"], 127, /command not found/);
  });

  it("leaves a job unfinished if the watchdog is killed, because the command may still be running", async () => {
    const made = await startCluster(1);
    const job = ["once", "orphan", "--", "sh", "-c", "kill -9 $PPID"];
    await expectFailure(
      made,
      job,
      125,
      /watchdog process .* exited unexpectedly.*may still be running/s,
    );
    const client = await made.client({ timeoutMs: 30_000 });
    expect(await client.lease("orphan")).toMatchObject({ done: null });
  });

  it("states in its help how many finished jobs the cluster remembers", async () => {
    const made = createFixture();
    const limit = MAX_FINISHED_JOBS.toLocaleString("en-US");
    expect(await made.mustRun(["once", "--help"])).toContain(limit);
    expect(await made.mustRun(["help", "locks"])).toContain(limit);
  });
});
