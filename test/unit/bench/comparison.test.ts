/** Tests the arithmetic of the tables that compare raft with etcd. */
import { describe, expect, it } from "vitest";
import { formatComparison } from "../../bench/against/comparison.ts";
import { DEFAULT_SETUP, planRows } from "../../bench/against/plan.ts";
import type { Series } from "../../bench/against/rounds.ts";

/** Formats the etcd API's row of puts, given each system's operations in rounds of two seconds. */
function format(
  outstanding: number,
  rounds: Record<string, number[]>,
  setup = DEFAULT_SETUP,
): string {
  const rows = planRows(setup, {
    apis: ["etcd"],
    calls: ["put"],
    outstanding: [outstanding],
    clients: 0,
  });
  const results = Object.entries(rounds).map(([system, counts]): Series => {
    const samples = counts.map((operations) => ({
      operations,
      seconds: 2,
      p50Ms: 2_000 / operations,
      p99Ms: 9,
      memberCpuSeconds: [
        [0.1, 0.2],
        [0.01, 0.02],
        [0.03, 0.04],
      ],
      clientCpuSeconds: 0.05,
      packets: 6_000,
      leaderRssBytes: 80e6,
    }));
    return { system, rows, samples, syscalls: NaN, failure: null };
  });
  return formatComparison(rows, results).join("\n").replaceAll(/ +/g, " ");
}

describe("formatComparison", () => {
  it("divides the costs of all rounds by their operations, and marks a missing count", () => {
    expect(format(1, { raft: [500, 1_000, 1_500] })).toContain(
      "raft 500 2 9 450 100+200 20+30 50 6 - 80",
    );
  });

  it("judges the median ratio of the rounds that both systems completed", () => {
    const rounds = { raft: [100, 200, 900, 5], etcd: [100, 400, 450] };
    expect(format(64, rounds)).toContain("rate 1 (0.5 .. 2) at least 0.9: met");
    expect(format(1_000, rounds)).toContain("at least 1.1: MISSED");
  });

  it("judges the latency if one operation is in flight", () => {
    expect(format(1, { raft: [100], etcd: [200] })).toContain("p50 2 at most 1.3: MISSED");
    expect(format(1, { raft: [200], etcd: [100] })).toContain("p50 0.5 at most 1.3: met");
  });

  it("applies no aim to another setup", () => {
    expect(format(64, { raft: [100], etcd: [200] }, { ...DEFAULT_SETUP, nodes: 5 })).toContain(
      "rate 0.5 -",
    );
  });
});
