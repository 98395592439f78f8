/** Tests the `raft bench` command against running clusters. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  startCluster,
  type RunningProcess,
  createFixture,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

interface BenchReport {
  readonly entriesPerSecond: number;
  readonly p50Us: number;
  readonly p99Us: number;
  readonly maxUs: number;
  readonly leaderChanges: number;
  readonly longestPauseUs: number;
  readonly acknowledged: number;
  readonly trimmed: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** Waits for `raft bench --json` to exit, and returns its parsed output. */
async function waitForReport(running: RunningProcess): Promise<BenchReport> {
  await running.exited;
  return JSON.parse(running.stdoutLines.join("")) as BenchReport;
}

describe("raft bench", () => {
  it("measures and verifies closed-loop and open-loop workloads on a log that already has entries", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "unrelated", "entries"]);
    let last = 3;
    for (const load of [
      "--outstanding 1",
      "--outstanding 200 --entry-size 16",
      "--clients 100",
      "--rate 300 --clients 2",
      "--outstanding 8 --entry-size 65536",
    ]) {
      let report!: BenchReport;
      // On a busy machine, a short run can end before any entry is acknowledged.
      for (const seconds of ["0.3", "3", "30"]) {
        const commandLine = ["bench", "--yes", "--json", "--seconds", seconds, ...load.split(" ")];
        report = JSON.parse(await fixture.mustRun(commandLine)) as BenchReport;
        expect(report, load).toMatchObject({ verified: true, trimmed: 0, interrupted: false });
        if (report.entriesPerSecond > 0) break;
      }
      expect(report.entriesPerSecond).toBeGreaterThan(0);
      expect(report.p99Us).toBeGreaterThanOrEqual(report.p50Us);
      expect(report.p50Us).toBeGreaterThan(0);
      expect(report.firstIndex).toBeGreaterThan(last);
      expect(report.lastIndex - report.firstIndex + 1).toBe(report.acknowledged);
      last = report.lastIndex;
    }
    // Without --json, the report has the same results and notes that the entries remain in the log.
    const { code, stdout, stderr } = await fixture.run(["bench", "--yes", "--seconds", "0.5"]);
    expect(code).toBe(0);
    expect(stdout).toMatch(
      /^Cluster "\S+": 1 client, 64 entries in flight, 100 bytes per entry\. Measured for 0\.5 s\.$/m,
    );
    expect(stdout).toMatch(/^ENTRIES\/S +BYTES\/S +P50 +P90 +P99 +P99\.9 +MAX$/m);
    expect(stdout).toMatch(
      /^Acknowledged, .*: \d+ entries, .*\nVerified: each acknowledged entry is in the log/m,
    );
    expect(stdout).toMatch(/remain in the log, and add \S+ [kM]B of data on each node\.$/m);
    expect(stderr).toBe(
      "Warming up...\nMeasuring...\nWaiting for the last acknowledgments...\nVerifying the log...\n",
    );
  });

  it("verifies the other entries and succeeds if some have been trimmed", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client();
    const runWithTrim = async (...flags: string[]) => {
      const before = (await client.status()).nodes[0]!.lastIndex! + 10;
      const running = fixture.start(["bench", "--rate", "100", "--seconds", "5", ...flags]);
      for await (const { index } of client.follow({ from: before })) if (index >= before) break;
      // Pause the benchmark, so that it cannot verify its entries before the trim.
      process.kill(running.pid, "SIGSTOP");
      await client.trim(before);
      await until("the trim", async () => (await client.status()).nodes[0]!.firstIndex === before);
      process.kill(running.pid, "SIGCONT");
      expect((await running.exited).code).toBe(0);
      return { running, before };
    };
    const { running, before } = await runWithTrim("--json");
    const report = await waitForReport(running);
    expect(report).toMatchObject({ verified: false, trimmed: before - report.firstIndex });
    // The second run starts on a log that has entries.
    const text = (await runWithTrim("--yes")).running.stdoutLines.join("\n");
    const counts = /Partly verified: (\d+) of (\d+) .*\n.* trim deleted (\d+) entries/.exec(text)!;
    expect(Number(counts[1]) + Number(counts[3])).toBe(Number(counts[2]));
  });

  it("needs --yes in a script if the log has entries, and names a size limit", async () => {
    const fixture = await startCluster(1);
    const bench = ["bench", "--rate", "100", "--seconds", "0.1"];
    await fixture.mustRun(["retention", "8MB", "--yes"]);
    await fixture.mustRun(bench);

    const before = await fixture.mustRun(["log"]);
    const warning = /size limit of 8(\.0)? MB, so the retention policy may permanently delete/;
    expect(await expectFailure(fixture, bench, 2, warning)).toMatch(/raft bench .* --yes\n/);
    const { child, type, text } = runInTerminal(fixture, bench);
    await until("the prompt", () => text().includes("[y/N]"));
    expect(text().replaceAll(/\s+/g, " ")).toMatch(warning);
    type("n\n");
    expect(await child.exited).toBe(4);
    expect(await fixture.mustRun(["log"])).toBe(before);

    await fixture.mustRun(["retention", "unlimited", "--yes"]);
    expect(await expectFailure(fixture, bench, 2, /--yes\n/)).not.toContain("size limit");
    expect(await fixture.mustRun(["log"])).toBe(before);
    await fixture.mustRun([...bench, "--yes"]);
  });

  it("asks on a terminal before it adds to existing entries, even without a size limit", async () => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["retention", "unlimited", "--yes"]);
    await fixture.mustRun(["send", "precious"]);
    const { child, type, text } = runInTerminal(fixture, ["bench", "--seconds", "0.1"]);
    await until("the prompt or the benchmark", () => /\[y\/N\]|Measuring/.test(text()));
    expect(text()).toMatch(/already has entries[^]*\[y\/N\]/);
    expect(text()).not.toContain("size limit");
    type("n\n");
    expect(await child.exited).toBe(4);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("precious\n");
  });

  it("reports partial results after Ctrl-C or a loss of quorum", async () => {
    const fixture = await startCluster(3);
    const { id, term } = await fixture.leader();
    const startMeasuring = async (...flags: string[]) => {
      const running = fixture.start(["bench", "--yes", "--json", ...flags]);
      await running.waitForLine(/^Measuring/);
      return running;
    };
    const killed = await startMeasuring("--seconds", "3", "--rate", "200");
    await fixture.node(id).kill();
    const report = await waitForReport(killed);
    expect(report).toMatchObject({ verified: true, unsent: 0 });
    // The p99 latency must include every entry that was due during the election, not only the entry
    // that was in flight.
    expect(report.p99Us).toBeGreaterThan(50_000);
    expect(report.leaderChanges).toBeGreaterThanOrEqual(1);
    expect(report.longestPauseUs).toBeGreaterThan(50_000);
    expect(report.longestPauseUs).toBeLessThanOrEqual(report.maxUs + 50_000);

    const interrupted = await startMeasuring("--seconds", "600");
    expect(await interrupted.stop("SIGINT", 30_000)).toBe(130);
    const interruptedReport = await waitForReport(interrupted);
    expect(interruptedReport).toMatchObject({ verified: true, interrupted: true });
    expect(interruptedReport.acknowledged).toBeGreaterThan(0);

    const withoutQuorum = await startMeasuring("--seconds", "600", "--timeout", "2s");
    // Wait for one commit, so that the benchmark has measured something before the quorum is lost.
    await fixture.mustRun(["send", "--timeout", "10s", "unrelated"]);
    await fixture.node((await fixture.leader(term)).id).kill();
    expect([3, 4, 5]).toContain((await withoutQuorum.exited).code);
    const partialReport = await waitForReport(withoutQuorum);
    const error = expect.stringMatching(/^the benchmark stopped early: /);
    expect(partialReport).toMatchObject({ verified: false, interrupted: false, error });
    expect(partialReport.acknowledged).toBeGreaterThan(0);
  });

  it.each([
    ["--timeout 300ms", 3, /cannot reach cluster|cluster unreachable/],
    [
      "--entry-size 15 --seconds 0",
      2,
      /"15" for --entry-size: .* from 16 to 2097152[^]*"0" for --seconds: .* from 0\.1 to/,
    ],
    ["--outstanding 10 --rate 5", 2, /--outstanding and --rate/],
    [
      "--clients 10 --outstanding 9",
      2,
      /--outstanding 9 is too low, because each of the 10 clients needs at least one entry in flight/,
    ],
    ["--entry-size 65536 --outstanding 10000", 2, /exceed the limit of 64 MiB in flight/],
  ])(
    "rejects unusable options with an explanation (%s, exit code %i)",
    async (commandLine, code, message) => {
      await expectFailure(createFixture(), ["bench", ...commandLine.split(" ")], code, message);
    },
  );
});
