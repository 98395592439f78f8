/**
 * Runs every benchmark briefly, so that changes elsewhere cannot break one unnoticed. A benchmark
 * fails if an acknowledged write is missing, but never because of its speed.
 */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, it, onTestFinished } from "vitest";
import type { ComparisonReport } from "../bench/against/side-by-side.ts";
import { noProcReason } from "../bench/process-use.ts";
import type { BenchReport } from "../bench/report.ts";
import { SCENARIOS } from "../bench/scenarios/index.ts";
import { lacksBrowser } from "../support/browser/browser-fixture.ts";
import { noLanReason } from "../support/e2e/lan-fixture.ts";
import { RunningProcess } from "../support/e2e/cluster-fixture.ts";
import { noGoClientReason } from "../support/etcd/go-build.ts";
import { noEtcdReason } from "../support/etcd/real-etcd.ts";
import { checkInstalled } from "../support/programs.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const script = fileURLToPath(new URL("../bench/bench.ts", import.meta.url));
const skipReason = noProcReason();
if (skipReason !== null) console.warn(`skipped: npm run bench (${skipReason})`);
const noEtcdClientReason = noEtcdReason() ?? noGoClientReason();
const noComparisonReason = noEtcdClientReason ?? checkInstalled("nats-server", "nats-server");
if (noComparisonReason !== null)
  console.warn(`skipped: the comparison of speeds (${noComparisonReason})`);

/** The timeout of a benchmark. A comparison may first have to compile etcd's Go client. */
const TIMEOUT_MS = 400_000;

/** Runs one short round of the benchmark, checks that it succeeds, and returns its report. */
async function runBenchmark<Report>(...args: string[]): Promise<Report> {
  const flags = ["--runs", "1", "--seconds", "0.1", "--json", "--dir", temporaryDirectory("bench")];
  const env = { ...process.env, RAFT_BENCH_KEYS: "1600" };
  const running = new RunningProcess(
    spawn(process.execPath, [script, ...flags, ...args], { env, stdio: "pipe" }),
  );
  onTestFinished(async () => void (await running.stop("SIGTERM", 30_000)));
  expect((await running.exited).code, running.lines.join("\n")).toBe(0);
  return JSON.parse(running.stdoutLines.join(""));
}

describe.skipIf(skipReason !== null)("npm run bench", { timeout: TIMEOUT_MS }, () => {
  it.for(SCENARIOS.map(({ name }) => name))("measures the scenario %s", async (name, { skip }) => {
    skip(name === "playground" && lacksBrowser("the benchmark of the playground"));
    skip(name.startsWith("kv-fresh") && noComparisonReason !== null);
    const reason = SCENARIOS.find((scenario) => scenario.name === name)!.skipReason?.() ?? null;
    if (reason !== null) skip(reason);
    // The soak lasts 300 times as long as the other measurements.
    const flags = name === "kv-soak" ? ["--seconds", "0.01"] : [];
    const { runs } = await runBenchmark<BenchReport>(name, ...flags);
    expect(runs.map(({ scenario }) => scenario)).toEqual([name]);
    expect(runs[0]!.measurements.filter(({ value }) => value > 0)).not.toEqual([]);
    if (name !== "kv-reads") return;
    const ratios = runs[0]!.measurements.filter(({ unit }) => unit === "times");
    expect(ratios.map((ratio) => ratio.name)).toEqual([
      ...["snapshot CPU, raft / etcd", "resume CPU, raft / etcd", "range rate, raft / etcd"],
      ...["pages CPU, raft / etcd", "watchers rate, raft / etcd", "list CPU, raft / etcd"],
    ]);
  });

  it.skipIf(noComparisonReason !== null)("compares raft with etcd and NATS", async () => {
    const flags = ["--against=etcd,nats", "--warm-up", "0.01", "--outstanding", "1"];
    const { conditions, results } = await runBenchmark<ComparisonReport>(...flags);
    const names = results.map(
      ({ system, rows }) => `${system} ${rows[0]!.load.call} ${rows.map(({ api }) => api).join()}`,
    );
    expect(names).toEqual([
      ...["raft put log", "raft put log-node", "raft put etcd", "raft put kv", "raft put kv-node"],
      ...["etcd put log,log-node,kv,kv-node,etcd", "nats put log,log-node"],
      ...["raft get etcd", "raft get kv", "raft get kv-node", "etcd get kv,kv-node,etcd"],
    ]);
    expect(conditions.machine).toMatch(/, Node\.js \d+\./);
    for (const { samples } of results) expect(samples[0]!.operations).toBeGreaterThan(0);
  });

  it.skipIf(noLanReason !== null)("compares the access modes", async () => {
    const flags = ["--against=with-key,member,non-member", "--warm-up=0.01", "--api=log"];
    const loads = ["--outstanding=1", "--clients=20"];
    const { results } = await runBenchmark<ComparisonReport>(...flags, ...loads);
    expect(results.map(({ system, rows }) => `${system} ${rows[0]!.load.clients}`)).toEqual(
      [1, 10, 20].flatMap((clients) =>
        ["raft", "with-key", "member", "non-member"].map((system) => `${system} ${clients}`),
      ),
    );
    for (const { samples } of results) expect(samples[0]!.operations).toBeGreaterThan(0);
  });

  it.skipIf(noEtcdClientReason !== null)("compares ranges of keys with a history", async () => {
    const flags = ["--against=etcd", "--warm-up=0.01", "--outstanding=1", "--call=range"];
    const { results } = await runBenchmark<ComparisonReport>(...flags, "--versions=3");
    expect(results.map(({ system }) => system)).toEqual(["raft", "etcd"]);
    for (const { samples } of results) expect(samples[0]!.operations).toBeGreaterThan(0);
  });
});
