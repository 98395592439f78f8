/** The planted bugs: each is put into the sources, one at a time, and whatever must find it is run.
 *  A suite that finds nothing any more shows here, one that fails without any bug in `npm test`. */
import { BUGS } from "../mutation/bugs.ts";
import { type Finding, isFound, type Row, showAll } from "../mutation/suites.ts";
import type { Figure, Measure } from "./measure.ts";

export const measure: Measure = {
  name: "planted",
  title: "Detection of planted bugs",
  description:
    "Checks the tests themselves. Known Raft bugs are inserted into a copy of the source code, one at a time, and the test suites that should detect each bug are run.",
  unit: "bugs",
  targets: { ci: BUGS.length, hour: BUGS.length },
  demand: "Each bug is detected by every suite that is listed for it.",
  minutes: 5,
  run: async ({ seconds, progress }) => {
    const rows = await showAll(BUGS, seconds, (row) => progress(() => rowText(row).slice(0, 100)));
    return plantedFigure(rows);
  },
};

/** What the rows say, as one line of the scoreboard and the table below it. */
export function plantedFigure(rows: readonly Row[]): Figure {
  const missed = rows.filter((row) => !isFound(row));
  const suites = rows.flatMap(({ findings }) => findings).length;
  return {
    done: rows.length,
    bad: missed.length,
    text: `${rows.length - missed.length} of ${rows.length} bugs were detected, in ${suites} runs of test suites.`,
    failures: missed.map(
      (row) => `${rowText(row)}: bun test/mutation/run.ts --only ${row.bug.name}`,
    ),
  };
}

/** One line for a person. */
export function rowText(row: Row): string {
  const { bug, findings } = row;
  const verdict = isFound(row) ? "found " : "MISSED";
  return `${verdict} ${bug.name.padEnd(32)} ${findings.map(findingText).join("; ")}`;
}

function findingText({ suite, by, seconds }: Finding): string {
  return `${by === null ? "not detected by " : ""}${suite}, ${seconds.toFixed(1)} s${by === null ? "" : `: ${by}`}`;
}
