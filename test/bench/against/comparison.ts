/**
 * Formats the tables that compare raft with other systems. Each ratio is calculated within a round,
 * and the median is then taken over the rounds. Performs no I/O.
 */
import { alignColumns, formatSpread } from "../report.ts";
import type { ScenarioRun } from "../runner.ts";
import { MIN_APPEND_LABEL, BASELINES, type Workload } from "./scenarios.ts";

/**
 * Formats one table per workload, followed by the machine's baselines. A round in which a system
 * has no result is left out of that system's medians and ratios.
 *
 * @param systems - The names of the systems, with raft first.
 */
export function formatComparison(
  runs: readonly ScenarioRun[],
  systems: readonly string[],
  workloads: readonly Workload[],
): readonly string[] {
  const [raft = ""] = systems;
  const rounds = [...new Set(runs.map(({ round }) => round))];
  /** Returns one value per round, or NaN for a round without that measurement. */
  const valuesOf = (system: string, name: string, workloadName?: string): readonly number[] =>
    rounds.map((round) => {
      const run = runs.find((item) => item.round === round && item.scenario === system);
      const found = run?.measurements.find(
        (item) => item.name === name && item.workload === workloadName,
      );
      return found?.value ?? NaN;
    });
  const formatRatio = (values: readonly number[], base: readonly number[]) =>
    formatSpread(values.map((value, i) => value / base[i]!));

  const tables = workloads.flatMap(({ name: workloadName }) => {
    const names = ["entries/s", "p50 ms", "p99 ms", "server cores", "client cores"];
    const rows = systems.map((system) => [
      `  ${system}`,
      ...names.map((name) => formatSpread(valuesOf(system, name, workloadName))),
    ]);
    const ratios = systems
      .slice(1)
      .map((other) => [
        `  ${raft} / ${other}`,
        ...names
          .slice(0, 3)
          .map((name) =>
            formatRatio(valuesOf(raft, name, workloadName), valuesOf(other, name, workloadName)),
          ),
      ]);
    // Omit the rows of systems that completed no run.
    const completedRows = [...rows, ...ratios].filter(([, rate]) => rate !== "-");
    return completedRows.length === 0
      ? []
      : [...alignColumns([[workloadName, ...names], ...completedRows], 1), ""];
  });

  const baselines = BASELINES.map(
    ([, label, unit]) =>
      `  ${label.padEnd(66)} ${formatSpread(valuesOf("baselines", label))} ${unit}`,
  );
  const singleEntry = workloads.find(({ outstanding }) => outstanding === 1)?.name;
  const latencyRatio = formatRatio(
    valuesOf(raft, "p50 ms", singleEntry),
    valuesOf("baselines", MIN_APPEND_LABEL),
  );

  const multiProcess = workloads.find(({ processes }) => processes > 1);
  const singleProcess = workloads.find(
    ({ outstanding, processes }) => processes === 1 && outstanding === multiProcess?.outstanding,
  );
  const rates = (system: string, workload?: Workload) =>
    valuesOf(system, "entries/s", workload?.name);
  const processes = systems.flatMap((system) => {
    const ratio = formatRatio(rates(system, multiProcess), rates(system, singleProcess));
    return ratio === "-" ? [] : [`  ${system.padEnd(6)} ${ratio}`];
  });
  return [
    ...tables,
    "baselines of this machine, measured in the same rounds",
    ...baselines,
    ...(latencyRatio === "-"
      ? []
      : [`${raft}, 1 in flight: p50 is ${latencyRatio} times the minimum append latency`]),
    ...(processes.length === 0
      ? []
      : [
          "",
          "throughput with two client processes relative to one, with the same total in flight:",
          ...processes,
          "  A ratio well above 1 over several rounds means that the client was the bottleneck, not the servers.",
        ]),
  ];
}
