/**
 * The `mutation` campaign: runs mutation testing (test/mutation) and reports it in the scoreboard.
 *
 * The campaign exposes a suite that no longer detects its bugs. A suite that fails even without a
 * bug is exposed by the ordinary test run instead.
 */
import { BUGS } from "../../mutation/bugs.ts";
import { type Finding, isFound, type Row, showAll } from "../../mutation/suites.ts";
import type { Figure, Measure } from "../campaign.ts";

/** The campaign that checks whether the tests detect known bugs. */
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

/** Combines the results for the individual bugs into the result of the campaign. */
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

/** Formats the result for one bug as a line for the console. */
export function rowText(row: Row): string {
  const { bug, findings } = row;
  const verdict = isFound(row) ? "found " : "MISSED";
  return `${verdict} ${bug.name.padEnd(32)} ${findings.map(findingText).join("; ")}`;
}

function findingText({ suite, by, seconds }: Finding): string {
  return `${by === null ? "not detected by " : ""}${suite}, ${seconds.toFixed(1)} s${by === null ? "" : `: ${by}`}`;
}
