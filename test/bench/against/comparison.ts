/**
 * Formats the tables that compare raft with other systems. Each ratio is calculated within a round,
 * and the median is then taken over the rounds. Performs no I/O.
 */
import { aligned, spreadText } from "../report.ts";
import type { Run } from "../runner.ts";
import { FLOOR_OF_ONE, FLOORS, type Level } from "./turns.ts";

/**
 * Formats one table per workload, followed by the machine's baselines. A round in which a system
 * has no result is left out of that system's medians and ratios.
 *
 * @param systems - The names of the systems, with raft first.
 */
export function renderComparison(
  runs: readonly Run[],
  sides: readonly string[],
  levels: readonly Level[],
): readonly string[] {
  const [own = ""] = sides;
  const rounds = [...new Set(runs.map(({ round }) => round))];
  /** Returns one value per round, or NaN for a round without that measurement. */
  const valuesOf = (side: string, name: string, load?: string): readonly number[] =>
    rounds.map((round) => {
      const run = runs.find((one) => one.round === round && one.scenario === side);
      const isIt = run?.figures.find((one) => one.name === name && one.load === load);
      return isIt?.value ?? NaN;
    });
  const over = (values: readonly number[], base: readonly number[]) =>
    spreadText(values.map((value, at) => value / base[at]!));

  const tables = levels.flatMap(({ name: load }) => {
    const names = ["entries/s", "p50 ms", "p99 ms", "server cores", "client cores"];
    const rows = sides.map((side) => [
      `  ${side}`,
      ...names.map((name) => spreadText(valuesOf(side, name, load))),
    ]);
    const ratios = sides
      .slice(1)
      .map((to) => [
        `  ${own} / ${to}`,
        ...names
          .slice(0, 3)
          .map((name) => over(valuesOf(own, name, load), valuesOf(to, name, load))),
      ]);
    // Omit the rows of systems that completed no run.
    const told = [...rows, ...ratios].filter(([, rate]) => rate !== "-");
    return told.length === 0 ? [] : [...aligned([[load, ...names], ...told], 1), ""];
  });

  const floors = FLOORS.map(
    ([, about, unit]) =>
      `  ${about.padEnd(66)} ${spreadText(valuesOf("baselines", about))} ${unit}`,
  );
  const one = levels.find(({ outstanding }) => outstanding === 1)?.name;
  const ofOne = over(valuesOf(own, "p50 ms", one), valuesOf("baselines", FLOOR_OF_ONE));

  const many = levels.find(({ processes }) => processes > 1);
  const alone = levels.find(
    ({ outstanding, processes }) => processes === 1 && outstanding === many?.outstanding,
  );
  const rates = (side: string, level?: Level) => valuesOf(side, "entries/s", level?.name);
  const processes = sides.flatMap((side) => {
    const ratio = over(rates(side, many), rates(side, alone));
    return ratio === "-" ? [] : [`  ${side.padEnd(6)} ${ratio}`];
  });
  return [
    ...tables,
    "baselines of this machine, measured in the same rounds",
    ...floors,
    ...(ofOne === "-"
      ? []
      : [`${own}, 1 in flight: p50 is ${ofOne} times the minimum append latency`]),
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
