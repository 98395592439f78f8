/** The limits and the output of `raft once`. */
import { describe, expect, it } from "vitest";
import { MAX_FINISHED_JOBS } from "../../src/protocol/leases.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

describe.skipIf(process.platform === "win32")("raft once", () => {
  it("still runs a new job when 1,024 earlier jobs have never finished", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client({ timeoutMs: 60_000 });
    const holder = { holderId: "ab".repeat(16), userHost: "cron@lab", ttlMs: 5_000 };
    await client.acquire("oldest", "once", holder);
    const keys = Array.from({ length: 1_023 }, (_, i) => `job ${i}`);
    await Promise.all(keys.map((key) => client.acquire(key, "once", holder)));

    expect(await fixture.mustRun(["once", "new", "--", "echo", "ran"])).toBe("ran\n");

    await fixture.node(1).stop();
    await fixture.restart(1).ready();
    expect(await fixture.mustRun(["once", "oldest", "--", "echo", "ran again"])).toBe("");
    expect(await fixture.mustRun(["once"])).toMatch(/^oldest +cron@lab .* - +unknown$/m);
    const { leases } = JSON.parse(await fixture.mustRun(["once", "--json"])) as {
      leases: object[];
    };
    expect(leases).toContainEqual(
      expect.objectContaining({ name: "oldest", done: { exit: null, tookMs: null } }),
    );
  });

  it("prints only errors, unless it runs on a terminal or with -v", async () => {
    const fixture = await startCluster(1);
    const job = ["once", "nightly", "--", "true"];
    const noOutput = { code: 0, stdout: "", stderr: "" };
    expect(await fixture.run(job)).toMatchObject(noOutput);
    expect(await fixture.run(job)).toMatchObject(noOutput);
    expect((await fixture.run(job.toSpliced(1, 0, "-v"))).stderr).toMatch(
      /^Skipped job "nightly", because ana@\S+ has already run it/,
    );
    const { text } = runInTerminal(fixture, job);
    await until("raft once reports the skipped job", () =>
      text().includes('Skipped job "nightly"'),
    );
    await expectFailure(fixture, ["once", "other", "--", "./missing"], 127, /command not found/);
  });

  it("does not mark a job as finished if only the job's supervising process is killed", async () => {
    const fixture = await startCluster(1);
    const job = ["once", "orphan", "--", "sh", "-c", "kill -9 $PPID"];
    await expectFailure(
      fixture,
      job,
      125,
      /watchdog process .* exited unexpectedly.*may still be running/s,
    );
    const client = await fixture.client({ timeoutMs: 30_000 });
    expect(await client.lease("orphan")).toMatchObject({ done: null });
  });

  it("states in its help how many finished jobs the cluster remembers", async () => {
    const fixture = createFixture();
    const limit = MAX_FINISHED_JOBS.toLocaleString("en-US");
    expect(await fixture.mustRun(["once", "--help"])).toContain(limit);
    expect(await fixture.mustRun(["help", "locks"])).toContain(limit);
  });
});
