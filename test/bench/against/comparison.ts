/** What all rounds together say: medians and ranges of each side, and ratios of our side to each
 *  other one, made within each round before the median is taken. Pure. */
import { aligned, spreadText } from "../report.ts";
import type { Run } from "../runner.ts";
import { FLOOR_OF_ONE, FLOORS, type Level } from "./turns.ts";

/** The tables of the report. `sides` begins with ours. Rounds in which a side is missing do not
 *  count where it is needed. */
export function renderComparison(
  runs: readonly Run[],
  sides: readonly string[],
  levels: readonly Level[],
): readonly string[] {
  const [own = ""] = sides;
  const rounds = [...new Set(runs.map(({ round }) => round))];
  /** One a round; NaN: it was not measured. */
  const valuesOf = (side: string, name: string, load?: string): readonly number[] =>
    rounds.map((round) => {
      const run = runs.find((one) => one.round === round && one.scenario === side);
      const isIt = run?.figures.find((one) => one.name === name && one.load === load);
      return isIt?.value ?? NaN;
    });
  const over = (values: readonly number[], base: readonly number[]) =>
    spreadText(values.map((value, at) => value / base[at]!));

  const tables = levels.flatMap(({ name: load }) => {
    const names = ["entries/s", "p50 ms", "p99 ms", "cores: servers", "clients"];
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
    // Sides of which nothing was finished have no row.
    const told = [...rows, ...ratios].filter(([, rate]) => rate !== "-");
    return told.length === 0 ? [] : [...aligned([[load, ...names], ...told], 1), ""];
  });

  const floors = FLOORS.map(
    ([, about, unit]) => `  ${about.padEnd(66)} ${spreadText(valuesOf("floors", about))} ${unit}`,
  );
  const one = levels.find(({ outstanding }) => outstanding === 1)?.name;
  const ofOne = over(valuesOf(own, "p50 ms", one), valuesOf("floors", FLOOR_OF_ONE));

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
    "the machine's floors, in the same rounds",
    ...floors,
    ...(ofOne === "-" ? [] : [`${own}, 1 outstanding: p50 is ${ofOne} floors of one entry`]),
    ...(processes.length === 0
      ? []
      : [
          "",
          "is the client what is measured? entries/s with two client processes, which share the entries under way, to one:",
          ...processes,
          "  about 1 or less: the client is not the limit; clearly more than 1, over several rounds: it was, and that side can do more",
        ]),
  ];
}
