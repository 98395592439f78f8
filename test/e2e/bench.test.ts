/** Runs the benchmark script briefly, so that changes elsewhere cannot break it unnoticed. */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { noProcReason } from "../bench/process-use.ts";
import type { BenchReport } from "../bench/report.ts";
import { RunningProcess, until } from "../support/e2e/cluster-fixture.ts";
import { executable } from "../support/e2e/process-fixture.ts";
import { noEtcdReason } from "../support/etcd/real-etcd.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const script = fileURLToPath(new URL("../bench/bench.ts", import.meta.url));
const skipReason = noProcReason();
if (skipReason !== null) console.warn(`skipped: npm run bench (${skipReason})`);

/**
 * Starts one run of a benchmark scenario with its data in a temporary directory. The run is stopped
 * when the current test ends.
 */
function startBenchmark(
  scenario: string,
  ...flags: string[]
): { running: RunningProcess; directory: string } {
  const directory = temporaryDirectory("bench");
  const command = [script, scenario, "--runs", "1", "--dir", directory, ...flags];
  const running = new RunningProcess(spawn(process.execPath, command, { stdio: "pipe" }));
  onTestFinished(async () => void (await running.stop("SIGTERM", 30_000)));
  return { running, directory };
}

/** Returns the command lines of all processes whose arguments mention `directory`. */
function processesUsing(directory: string): readonly string[] {
  const lines = readdirSync("/proc").map((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ");
    } catch {
      return "";
    }
  });
  return lines.filter((line) => line.includes(directory));
}

describe.skipIf(skipReason !== null)("npm run bench", () => {
  it("measures a cluster and verifies the entries that were written", async () => {
    const { running, directory } = startBenchmark("closed-64", "--seconds", "0.3", "--json");
    expect((await running.exited).code, running.lines.join("\n")).toBe(0);
    const { conditions: setting, runs } = JSON.parse(running.stdoutLines.join("\n")) as BenchReport;
    expect(setting.executable).toMatch(/^[0-9a-f]{12}$/);
    const [run] = runs;
    expect(run).toMatchObject({ scenario: "closed-64", round: 0 });
    expect(run?.verified).toBeGreaterThan(0);
    const value = (name: string) =>
      run?.measurements.find((figure) => figure.name === name)?.value ?? NaN;
    expect(value("entries")).toBeGreaterThan(0);
    expect(value("p99")).toBeGreaterThanOrEqual(value("p50"));
    expect(value("max")).toBeGreaterThanOrEqual(value("p99.9"));
    expect(readdirSync(directory)).toEqual([]);
  });

  it("prints the throughput relative to a baseline executable given with --before", async () => {
    const { running } = startBenchmark("closed-64", "--seconds", "0.3", "--before", executable);
    expect((await running.exited).code, running.lines.join("\n")).toBe(0);
    const row = running.stdoutLines.find((line) => line.startsWith("closed-64")) ?? "";
    const [current = 0, before = 0, ratio] = row
      .replaceAll(",", "")
      .match(/(?<= )[\d.]+/g)!
      .map(Number);
    expect(ratio).toBeCloseTo(current / before, 1);
  });

  it("measures proposals, reads, a snapshot and new replicas, and reports the aims", async () => {
    const { running, directory } = startBenchmark("state-machines", "--seconds", "0.05");
    expect((await running.exited).code, running.lines.join("\n")).toBe(0);
    const report = running.stdoutLines.join("\n");
    for (const call of ["propose", "send", "read"])
      expect(report).toMatch(new RegExp(`64 in flight: ${call} p99 +[\\d.,]+ ms`));
    // The state shrinks with --seconds, from 50 MB at 2 seconds.
    expect(report).toMatch(/snapshot: size +1\.25 MB/);
    expect(report.match(/^aim (met|MISSED): /gm)).toHaveLength(5);
    expect(report).toMatch(/^verified: all [1-9]/m);
    expect(readdirSync(directory)).toEqual([]);
  });

  it("reports the growth of memory and disk use while replicas propose", async () => {
    const { running } = startBenchmark("state-machine-soak", "--seconds", "0.01");
    expect((await running.exited).code, running.lines.join("\n")).toBe(0);
    const report = running.stdoutLines.join("\n");
    for (const resource of ["node memory", "replica memory", "disk"])
      expect(report).toMatch(new RegExp(`^aim .* ${resource} at end / after warm-up is \\d`, "m"));
    expect(report).toMatch(/^verified: all [1-9]/m);
  });

  it("measures the key-value store, and compares it with etcd if that is installed", async () => {
    const { running, directory } = startBenchmark("kv", "--seconds", "0.1");
    expect((await running.exited).code, running.lines.join("\n")).toBe(0);
    const report = running.stdoutLines.join("\n");
    for (const workload of ["put, 64 in flight", "get, 1 in flight", "watch"])
      expect(report).toMatch(new RegExp(`${workload}: raft p50 +[\\d.,]+ ms`));
    expect(report.match(/^aim .* raft \/ etcd /gm) ?? []).toHaveLength(
      noEtcdReason() === null ? 2 : 0,
    );
    expect(report).toMatch(/^verified: all [1-9]/m);
    expect(processesUsing(directory)).toEqual([]);
  });

  it("reports the growth of memory and disk use during overwrites and lease renewals", async () => {
    const { running } = startBenchmark("kv-soak", "--seconds", "0.01");
    expect((await running.exited).code, running.lines.join("\n")).toBe(0);
    const report = running.stdoutLines.join("\n");
    for (const resource of ["node memory", "server memory", "disk"])
      expect(report).toMatch(new RegExp(`^aim .* ${resource} at end / after warm-up is \\d`, "m"));
    expect(report).toMatch(/lease renewals +[1-9]/);
    expect(report).toMatch(/^verified: all [1-9]/m);
  });

  it("fills a small quota, and reports memory, start time and pauses", async () => {
    vi.stubEnv("RAFT_BENCH_QUOTA_MB", "1");
    const { running } = startBenchmark("kv-size", "--seconds", "0.01");
    vi.unstubAllEnvs();
    expect((await running.exited).code, running.lines.join("\n")).toBe(0);
    const report = running.stdoutLines.join("\n");
    for (const name of ["peak memory", "start", "longest pause in deletion"])
      expect(report).toMatch(new RegExp(`raft ${name} +\\d`));
    expect(report).toMatch(/^verified: all [1-9]/m);
  });

  it("removes all of its processes and directories after Ctrl-C", async () => {
    const { running, directory } = startBenchmark("closed-64", "--seconds", "600");
    const nodes = () => processesUsing(directory).filter((line) => line.includes(" up ")).length;
    await until("three nodes run", () => nodes() === 3, 60_000);
    expect(await running.stop("SIGINT", 30_000)).toBe(130);
    expect(processesUsing(directory)).toEqual([]);
    expect(readdirSync(directory)).toEqual([]);
    expect(running.stdoutLines.join("\n")).toContain("no run completed");
  });
});
