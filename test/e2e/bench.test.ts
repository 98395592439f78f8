/** Runs the benchmark script briefly, so that changes elsewhere cannot break it unnoticed. */
import { spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Series } from "../bench/against/rounds.ts";
import { noSyscallsReason } from "../bench/costs.ts";
import { noProcReason } from "../bench/process-use.ts";
import type { BenchReport } from "../bench/report.ts";
import { RunningProcess, until } from "../support/e2e/cluster-fixture.ts";
import { noLanReason } from "../support/e2e/lan-fixture.ts";
import { executable } from "../support/e2e/process-fixture.ts";
import { noEtcdReason } from "../support/etcd/real-etcd.ts";
import { noGoClientReason } from "../support/etcd/go-build.ts";
import { checkInstalled } from "../support/programs.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const script = fileURLToPath(new URL("../bench/bench.ts", import.meta.url));
const skipReason = noProcReason();
if (skipReason !== null) console.warn(`skipped: npm run bench (${skipReason})`);
const hasNamespaces = (noLanReason ?? checkInstalled("ethtool", "ethtool")) === null;
const hasEtcd = (noEtcdReason() ?? noGoClientReason()) === null;
/** The timeout of a comparison, which may first have to compile etcd's Go client. */
const COMPARISON_TIMEOUT_MS = 400_000;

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

/** Returns the network namespaces of a benchmark, whose names contain its `runId`. */
function namespacesOf({ pid }: RunningProcess): readonly string[] {
  const names = hasNamespaces ? readdirSync("/run/netns") : [];
  return names.filter((name) => name.startsWith(`raft${(pid * 1_000).toString(36)}`));
}

/** Runs a short comparison with etcd, and checks that it succeeds and leaves nothing behind. */
async function compare(flags: string): Promise<readonly Series[]> {
  const allFlags = `--seconds 0.05 --warm-up 0.01 --json ${flags}`.split(" ");
  const { running, directory } = startBenchmark("--against=etcd", ...allFlags);
  expect((await running.exited).code, running.lines.join("\n")).toBe(0);
  expect([...processesUsing(directory), ...namespacesOf(running)]).toEqual([]);
  return (JSON.parse(running.stdoutLines.join("")) as { results: Series[] }).results;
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
    expect(setting.network).toMatch(hasNamespaces ? /MTU 1,500/ : /^loopback/);
    if (hasNamespaces) expect(value("datagrams per entry")).toBeGreaterThan((3 * 100) / 1_500);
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

  it.skipIf(!hasEtcd)(
    "compares the log, client.kv and the etcd API with etcd, with their costs",
    async () => {
      const results = await compare("--outstanding 1");
      const names = results.map(
        ({ system, rows }) =>
          `${system} ${rows[0]!.load.call} ${rows.map(({ api }) => api).join()}`,
      );
      expect(names).toEqual([
        ...["raft put log", "raft put etcd", "raft put kv", "etcd put log,kv,etcd"],
        ...["raft get etcd", "raft get kv", "etcd get kv,etcd"],
      ]);
      for (const { samples, syscalls } of results) {
        const { operations, packets, memberCpuSeconds } = samples[0]!;
        expect(operations).toBeGreaterThan(0);
        expect(memberCpuSeconds).toHaveLength(3);
        // Each operation needs a round trip to the leader, and one from there to a follower.
        if (hasNamespaces) expect(packets / operations).toBeGreaterThanOrEqual(4);
        if (noSyscallsReason === null) expect(syscalls).toBeGreaterThanOrEqual(8);
      }
    },
    COMPARISON_TIMEOUT_MS,
  );

  it.skipIf(!hasEtcd || !hasNamespaces)(
    "counts every packet of the offloaded batches to followers and watchers",
    async () => {
      const results = await compare("--offload --outstanding 1 --size 60000 --keys 1 --watchers 3");
      expect(results).toHaveLength(2);
      // The value travels to the leader, to at least one follower and to three watchers.
      for (const { operations, packets } of results.map(({ samples }) => samples[0]!))
        expect(packets / operations).toBeGreaterThan((5 * 60_000) / 1_500);
    },
    COMPARISON_TIMEOUT_MS,
  );

  it("limits the size of datagrams on the loopback interface, and says so", async () => {
    const { running, directory } = startBenchmark("closed-64", "--seconds", "0.01", "--loopback");
    const findNode = () => processesUsing(directory).find((line) => line.includes(" up ")) ?? null;
    expect(await until("a node runs", findNode, 60_000)).toContain("--mtu 1200");
    await running.stop("SIGTERM", 30_000);
    expect(running.stdoutLines.join("\n")).toMatch(/^network: +loopback, with datagrams of 1,200/m);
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

  it("removes all of its processes, namespaces and directories after Ctrl-C", async () => {
    const { running, directory } = startBenchmark("closed-64", "--seconds", "600");
    const nodes = () => processesUsing(directory).filter((line) => line.includes(" up ")).length;
    await until("three nodes run", () => nodes() === 3, 60_000);
    // The bridge and the clients have a namespace too.
    expect(namespacesOf(running)).toHaveLength(hasNamespaces ? 5 : 0);
    expect(await running.stop("SIGINT", 30_000)).toBe(130);
    expect(namespacesOf(running)).toEqual([]);
    expect(processesUsing(directory)).toEqual([]);
    expect(readdirSync(directory)).toEqual([]);
    expect(running.stdoutLines.join("\n")).toContain("no run completed");
  });
});
