/** Draws one measurement over the last minute as a small bar chart. */

import type { ChartSample } from "../../portable/api.ts";
import { formatMeasurement, roundUpScale } from "./numbers.ts";

/** The number of seconds that a chart shows. Each second is one unit of the SVG's width. */
const SECONDS = 60;

/** The height of the SVG in its own units. */
const HEIGHT = 100;

/** The height of the bar for zero, which distinguishes it from a second without a measurement. */
const MIN_BAR_HEIGHT = 3;

/** The age in seconds up to which a value counts as current. A sample can be a little late. */
const MAX_CURRENT_AGE = 2;

interface ChartProps {
  readonly title: string;
  /** The unit that follows a value, such as "ms". */
  readonly unit: string;
  readonly samples: readonly ChartSample[];
  readonly field: "commitRate" | "latencyMs";
  /** The time of the chart's right edge, on the clock of `samples`. */
  readonly nowMs: number;
}

/** Shows the latest value and one bar per second. A second without a measurement has no bar. */
export function Chart({ title, unit, samples, field, nowMs }: ChartProps) {
  // Ages count from the newest sample, so that all bars move at the same moment.
  const newestMs = samples.at(-1)?.timeMs ?? nowMs;
  const newestAge = Math.max(0, Math.floor((nowMs - newestMs) / 1_000) - 1);
  const bars = samples.flatMap(({ timeMs, [field]: value }) => {
    const age = newestAge + Math.round((newestMs - timeMs) / 1_000);
    return value === null || age >= SECONDS ? [] : [{ age, value }];
  });
  const highest = Math.max(0, ...bars.map(({ value }) => value));
  const scale = roundUpScale(highest);
  const latest = bars.at(-1);
  const path = bars.map(({ age, value }) => {
    const height = Math.max(MIN_BAR_HEIGHT, (value / scale) * HEIGHT);
    return `M${SECONDS - 1 - age} ${HEIGHT}v-${height.toFixed(1)}h0.8V${HEIGHT}z`;
  });
  const description =
    latest === undefined
      ? "Not measured in the last minute."
      : `Measured in ${bars.length} of the last ${SECONDS} seconds. Highest value: ${formatMeasurement(highest)} ${unit}.`;

  return (
    <section class="panel live-panel live-chart" aria-label={title}>
      <h2>{title}</h2>
      <p class="live-chart-value">
        {latest === undefined ? (
          "not measured"
        ) : (
          <>
            <strong>{formatMeasurement(latest.value)}</strong> {unit}
            {latest.age > MAX_CURRENT_AGE && `, ${latest.age} s ago`}
          </>
        )}
      </p>
      <div class="live-chart-plot" role="img" aria-label={description}>
        <span class="live-chart-scale">
          <span>{formatMeasurement(scale)}</span>
          <span>0</span>
        </span>
        <svg viewBox={`0 0 ${SECONDS} ${HEIGHT}`} preserveAspectRatio="none">
          <path d={path.join("")} />
        </svg>
        <span class="live-chart-times">
          <span>{SECONDS} s ago</span>
          <span>now</span>
        </span>
      </div>
    </section>
  );
}
