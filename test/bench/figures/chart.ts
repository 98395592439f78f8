/** Describes the README's chart in the language of gnuplot. Performs no I/O. */
import { median } from "../../support/quantile.ts";
import { rateOf } from "../against/comparison.ts";
import { APIS } from "../against/plan.ts";
import type { ComparisonReport } from "../against/side-by-side.ts";
import { formatRounded, selectWrites, SHOWN_IN_FLIGHT, type ShownWrites } from "./recorded.ts";

const RAFT_COLOR = 0x54aeff;
const OTHER_COLOR = 0xc8d1da;
/** The width of a panel in multiples of its highest rate. The extra space is for the numbers. */
const PANEL_WIDTH_FACTOR = 1.3;
/** The height in pixels of one bar with its spacing, and of the titles above the bars. */
const ROW_PIXELS = 35;
const TITLE_PIXELS = 62;
/** The titles of the panels, which show the first two loads of `SHOWN_IN_FLIGHT`. */
const PANEL_TITLES = ["One write at a time", `${SHOWN_IN_FLIGHT[1]} writes at a time`];

/**
 * Returns a gnuplot script that prints an SVG image of the writes per second. The image has one
 * panel for each number of writes in flight, and a white background for pages with a dark theme.
 */
export function formatChartScript(report: ComparisonReport): string {
  const writes = selectBars(report);
  const rounds = writes[0]!.samples[0]!.length;
  const height = TITLE_PIXELS + ROW_PIXELS * writes.length;
  const top = 1 - TITLE_PIXELS / height;
  return `
set terminal svg size 880,${height} font "Arial,14" background "white" noenhanced
set multiplot layout 1,${PANEL_TITLES.length} margins 0.3,0.99,0.03,${top} spacing 0.02 \\
  title "Writes per second (median and range of ${rounds} rounds; each panel has its own scale)"
set border 2
set style fill solid noborder
set yrange [${writes.length - 0.5}:-0.5]
set ytics scale 0 (${writes.map(({ label }, y) => `"${label}" ${y}`).join(", ")})
unset xtics
unset key
${PANEL_TITLES.map((_, panel) => formatPanel(writes, panel)).join("\nunset ytics")}
unset multiplot
`;
}

/**
 * Returns the few measurements that the chart shows, which are each of raft's APIs and etcd. The
 * library appears with Node.js, where it is slower than with Bun.
 */
export function selectBars(report: ComparisonReport): readonly ShownWrites[] {
  return selectWrites(report)
    .filter(({ system, api }) => ["raft", "etcd"].includes(system) && APIS[api].runtime !== "Bun")
    .map((writes) => ({ ...writes, samples: writes.samples.slice(0, PANEL_TITLES.length) }));
}

/** Draws each median rate as a bar with its number, and the range of the rounds as a line. */
function formatPanel(writes: readonly ShownWrites[], panel: number): string {
  const allRates = writes.map(({ samples }) => samples[panel]!.map(rateOf));
  const data = allRates.map((rates, y) => {
    const color = writes[y]!.system === "raft" ? RAFT_COLOR : OTHER_COLOR;
    const text = `"${formatRounded(median(rates))}"`;
    return [y, median(rates), Math.min(...rates), Math.max(...rates), color, text].join(" ");
  });
  return `
$rates << END
${data.join("\n")}
END
set title "${PANEL_TITLES[panel]}" offset 0,-0.7
set xrange [0:${PANEL_WIDTH_FACTOR * Math.max(...allRates.flat())}]
plot $rates using 2:1:(0):2:($1-0.35):($1+0.35):5 with boxxyerror linecolor rgb variable, \\
  $rates using 2:1:3:4 with xerrorbars pointtype -1 linecolor "#424a53", \\
  $rates using 4:1:6 with labels left offset 0.5,0`;
}
