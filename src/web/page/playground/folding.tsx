/** Folds the pre-votes of a run away until the student asks for them. */

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { foldPreVotes } from "../../../teaching/trace/folding.ts";
import type { Replay } from "../../../teaching/trace/steps.ts";
import { type Playback, type PlaybackOptions, usePlayback } from "../replay/playback.ts";
import { useStoredSetting } from "../shell/settings.ts";
import { useShortcuts } from "../shell/shortcuts.ts";

/** The player of a replay whose pre-votes may be folded away. */
interface FoldedPlayback {
  /** The player. Its positions are those of the full replay, as in a link. */
  readonly playback: Playback;
  /** The steps that the user sees, and the same player with positions among these steps. */
  readonly visible: { readonly replay: Replay; readonly playback: Playback };
  /** Returns the number that the user sees for a position in the full replay. */
  readonly numberOf: (position: number) => number;
  /** The button that shows or folds the pre-votes. */
  readonly toggle: VNode;
}

/** Works like `usePlayback`, but skips folded steps. A link can still open such a step. */
export function useFoldedPlayback(
  replay: Replay,
  initialPosition: () => number,
  options: PlaybackOptions,
): FoldedPlayback {
  const [setting, store] = useStoredSetting("pre-votes");
  const isShown = setting === "shown";
  const usual = useMemo(
    () => (isShown ? { ...replay, positions: [...replay.steps.keys()] } : foldPreVotes(replay)),
    [replay, isShown],
  );
  const nextOf = (position: number) => usual.positions.find((at) => at > position) ?? position + 1;
  const playback = usePlayback(replay.steps, initialPosition, { ...options, nextOf });
  const { position } = playback;
  const folded = usual.positions.includes(position) ? usual : foldPreVotes(replay, position);
  const { positions } = folded;
  const numberOf = (target: number) => positions.findIndex((at) => at >= target);
  const seek = (number: number) => playback.seek(positions[Math.max(0, number)] ?? Infinity);
  return {
    playback,
    visible: { replay: folded, playback: { ...playback, position: numberOf(position), seek } },
    numberOf,
    toggle: <Toggle isShown={isShown} onToggle={() => store(isShown ? "folded" : "shown")} />,
  };
}

function Toggle({ isShown, onToggle }: { isShown: boolean; onToggle: () => void }): VNode {
  useShortcuts([{ keys: ["v"], label: "Show or fold pre-votes", run: onToggle }]);
  // A click leaves the focus where it is, so that the keys of the replay go on working.
  return (
    <button
      type="button"
      class="quiet pre-votes"
      title="Show the trial election that precedes each real one (V)"
      aria-keyshortcuts="v"
      aria-pressed={isShown}
      onMouseDown={(event) => event.preventDefault()}
      onClick={onToggle}
    >
      Pre-votes
    </button>
  );
}
