/** Provides the buttons and keys that move through a replay. */

import type { ComponentChildren, VNode } from "preact";
import { useMemo } from "preact/hooks";
import { formatNumber } from "../../../base/text.ts";
import type { Replay } from "../../../teaching/trace/steps.ts";
import { ShortcutButton } from "../shell/controls.tsx";
import { type Shortcut, useShortcuts } from "../shell/shortcuts.ts";
import { type Playback, SPEEDS } from "./playback.ts";
import { Timeline } from "./timeline.tsx";

interface ControlsProps {
  readonly replay: Replay;
  readonly playback: Playback;
  /** The number that the user sees for the first step. An introduction has the number 0. */
  readonly firstNumber: number;
  /** Further buttons, which follow those of the playback. */
  readonly children?: ComponentChildren;
}

/** Shows the buttons, the timeline and the current position. */
export function Controls({ replay, playback, firstNumber, children }: ControlsProps): VNode {
  const { steps } = replay;
  const { position, isPlaying, speed, seek, setSpeed } = playback;
  const last = steps.length - 1;
  const landmarks = useMemo(
    () => steps.flatMap((step, at) => (step.landmark === null ? [] : [at])),
    [steps],
  );
  const speedAt = (offset: number) => SPEEDS[SPEEDS.indexOf(speed) + offset];
  const action = (label: string, keys: string[], run: () => void): Shortcut => ({
    label,
    keys,
    run,
  });

  const forward = action("Next step", ["ArrowRight", "PageDown"], () => seek(position + 1));
  const back = action("Previous step", ["ArrowLeft", "PageUp"], () => seek(position - 1));
  const play = action(isPlaying ? "Pause" : "Play", [" "], playback.togglePlaying);
  const jumpForward = action("Next election, fault or note", ["n"], () =>
    seek(landmarks.find((at) => at > position) ?? last),
  );
  const jumpBack = action("Previous election, fault or note", ["p"], () =>
    seek(landmarks.findLast((at) => at < position) ?? 0),
  );
  useShortcuts([
    forward,
    back,
    play,
    jumpForward,
    jumpBack,
    action("First step", ["Home"], () => seek(0)),
    action("Last step", ["End"], () => seek(last)),
    action("Play faster", ["+", "="], () => setSpeed(speedAt(1) ?? speed)),
    action("Play slower", ["-"], () => setSpeed(speedAt(-1) ?? speed)),
  ]);

  const atStart = position === 0 ? "This is the first step." : null;
  const atEnd = position === last ? "This is the last step." : null;
  const numbers = [position, last].map((at) => formatNumber(at + firstNumber));
  const positionText = `Step ${numbers.join(" of ")}`;
  const seconds = (steps[position]!.timeMs - steps[0]!.timeMs) / 1000;
  // A story of `raft test` has an order, but no time.
  const hasTime = steps[last]!.timeMs > 0;
  return (
    <div class="controls">
      <div class="transport" role="group" aria-label="Playback">
        <ShortcutButton shortcut={jumpBack} icon="jumpBack" disabledReason={atStart} />
        <ShortcutButton shortcut={back} icon="back" disabledReason={atStart} />
        <ShortcutButton
          shortcut={play}
          icon={isPlaying ? "pause" : "play"}
          class="primary"
          disabledReason={playback.canPlay ? null : atEnd}
        />
        <ShortcutButton shortcut={forward} icon="forward" disabledReason={atEnd} />
        <ShortcutButton shortcut={jumpForward} icon="jumpForward" disabledReason={atEnd} />
        <button
          type="button"
          class="quiet speed"
          title="Speed (+ or -)"
          aria-label={`Speed: ${speed}×`}
          onClick={() => setSpeed(speedAt(1) ?? SPEEDS[0]!)}
        >
          {speed}×
        </button>
        {children}
      </div>
      <Timeline replay={replay} position={position} positionText={positionText} onSeek={seek} />
      <p class="position" style={{ "--digits": String(numbers[1]!.length) }}>
        <b>{positionText}</b> {hasTime && <span class="muted">{seconds.toFixed(3)} s</span>}
      </p>
    </div>
  );
}
