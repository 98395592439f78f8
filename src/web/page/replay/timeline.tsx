/** Draws the timeline: a slider that is measured in steps and divided into terms. */

import type { TargetedPointerEvent, VNode } from "preact";
import { useMemo } from "preact/hooks";
import type { Period, Replay } from "../../../teaching/trace/steps.ts";
import { termColor } from "../cluster/describe.ts";

/** The timeline has at most about this many periods, and this many marks of each kind. */
const RESOLUTION = 150;

interface TimelineProps {
  readonly replay: Replay;
  readonly position: number;
  /** The position in words, for screen readers. */
  readonly positionText: string;
  readonly onSeek: (position: number) => void;
}

/** Shows the slider. Its other keys are the shortcuts of the replay, which work everywhere. */
export function Timeline({ replay, position, positionText, onSeek }: TimelineProps): VNode {
  const count = replay.steps.length;
  const track = useMemo(() => <Track replay={replay} />, [replay]);
  const period = replay.periods.findLast(({ firstStep }) => firstStep <= position);
  const seekToPointer = (event: TargetedPointerEvent<HTMLElement>) => {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    onSeek(Math.floor(((event.clientX - left) / width) * count));
  };
  return (
    <div
      class="timeline"
      role="slider"
      tabIndex={0}
      aria-label="Timeline"
      aria-valuemin={0}
      aria-valuemax={count - 1}
      aria-valuenow={position}
      aria-valuetext={period ? `${positionText}. ${describePeriod(period)}` : positionText}
      onPointerDown={(event) => {
        if (event.button !== 0) return;
        event.currentTarget.setPointerCapture(event.pointerId);
        seekToPointer(event);
      }}
      onPointerMove={(event) => {
        if (event.currentTarget.hasPointerCapture(event.pointerId)) seekToPointer(event);
      }}
      onKeyDown={(event) => {
        if (event.key !== "ArrowUp" && event.key !== "ArrowDown") return;
        event.preventDefault();
        onSeek(position + (event.key === "ArrowUp" ? 1 : -1));
      }}
    >
      {track}
      <div class="timeline-thumb" style={{ left: percent(position + 0.5, count) }} />
    </div>
  );
}

function Track({ replay }: { replay: Replay }): VNode {
  const count = replay.steps.length;
  const marks = new Map<string, VNode>();
  for (const [position, { landmark }] of replay.steps.entries()) {
    if (landmark === null) continue;
    const key = `${landmark} ${Math.floor((position / count) * RESOLUTION)}`;
    const left = percent(position + 0.5, count);
    marks.set(
      key,
      <span key={key} class="mark" data-kind={landmark} style={{ left }}>
        {landmark === "guilty" && "guilty"}
      </span>,
    );
  }
  return (
    <div class="timeline-track" aria-hidden="true">
      {mergeShortPeriods(replay.periods, count / RESOLUTION).map((period) => (
        <div
          key={period.firstStep}
          class="period"
          data-term-color={termColor(period.term)}
          data-has-leader={period.leader !== null}
          title={describePeriod(period)}
          style={{
            left: percent(period.firstStep, count),
            width: percent(period.stepCount, count),
          }}
        >
          {period.leader === null ? (
            <span class="period-word">
              {period.term > 0 && <b class="period-detail period-name">term {period.term}: </b>}
              no leader
            </span>
          ) : (
            <span class="period-term">
              <span class="period-name">
                <span class="period-word">term </span>
                {period.term}
                <span class="period-detail">: </span>
              </span>
              <span class="period-detail">node {period.leader} leads</span>
            </span>
          )}
        </div>
      ))}
      {[...marks.values()]}
    </div>
  );
}

/** Joins each run of periods that are too short to see. The run takes the name of its first one. */
function mergeShortPeriods(periods: readonly Period[], minimumSteps: number): Period[] {
  const merged: Period[] = [];
  for (const period of periods) {
    const previous = merged.at(-1);
    if (previous && previous.stepCount < minimumSteps && period.stepCount < minimumSteps) {
      merged[merged.length - 1] = { ...previous, stepCount: previous.stepCount + period.stepCount };
    } else {
      merged.push(period);
    }
  }
  return merged;
}

function describePeriod({ term, leader }: Period): string {
  return `Term ${term}: ${leader === null ? "no leader" : `node ${leader} leads`}`;
}

function percent(part: number, total: number): string {
  return `${(100 * part) / total}%`;
}
