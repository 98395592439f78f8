/** Keeps the position in a replay, and moves it on request or by itself. */

import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Step } from "../../../teaching/trace/steps.ts";
import { useMediaQuery } from "../shell/settings.ts";
import { createLocator } from "./locator.ts";

/** The time that a message needs to arrive. `--travel` in diagram.css has the same value. */
const TRAVEL_MS = 450;
/** At normal speed, a step lasts this long, plus the time to read its sentence. */
const STEP_BASE_MS = 900;
const READING_MS_PER_CHARACTER = 25;
/** The additional time for each word of a new note. That is 200 words per minute. */
const NOTE_MS_PER_WORD = 300;

/** The speeds of playback, as multiples of the normal speed. */
export const SPEEDS = [0.5, 1, 2, 4, 8];

/** The state of a replay's player. */
export interface Playback {
  /** The position of the current step in the list of steps. */
  readonly position: number;
  /** True while a message of the current step is still on its way on the screen. */
  readonly isArriving: boolean;
  readonly isPlaying: boolean;
  /** False if there is neither a later step nor an earlier one to play from. */
  readonly canPlay: boolean;
  readonly speed: number;
  /** The number of times that the user has gone to another step or has started to play. */
  readonly moveCount: number;
  /** Pauses and goes to a position, or to the nearest one that exists. */
  readonly seek: (position: number) => void;
  readonly pause: () => void;
  /** Pauses, or plays. At the last step, it plays from `PlaybackOptions.rewindTo`. */
  readonly togglePlaying: () => void;
  readonly setSpeed: (speed: number) => void;
}

/** The optional settings of `usePlayback`. */
export interface PlaybackOptions {
  /**
   * A value that changes if the steps belong to another run. The player then goes to its initial
   * position again, and keeps playing if it was playing.
   */
  readonly key?: object;
  /** True while the player must not advance by itself. */
  readonly isHeld?: boolean;
  /** Returns the position to which the player advances from a position. Default: the next one. */
  readonly nextOf?: (position: number) => number;
  /** The position from which the player starts again after the last step. Default: 0. */
  readonly rewindTo?: number;
}

/**
 * Returns the player for a list of steps, which must not be empty. If the list is replaced, the
 * player stays at the same step, or goes to the next one in time if that step is gone.
 */
export function usePlayback(
  steps: readonly Step[],
  initialPosition: () => number,
  { key, isHeld = false, nextOf = (position) => position + 1, rewindTo = 0 }: PlaybackOptions = {},
): Playback {
  const last = steps.length - 1;
  const stepAt = (position: number) => steps[Math.max(0, Math.min(last, position))]!;
  const start = useMemo(() => ({ key, step: stepAt(initialPosition()) }), [key]);
  const [chosen, choose] = useState(start);
  const { id, timeMs } = (chosen.key === key ? chosen : start).step;
  const [arrivingId, setArrivingId] = useState<string | null>(null);
  const [wantsToPlay, setPlaying] = useState(false);
  const [speed, setSpeed] = useState(1);
  const [moveCount, setMoveCount] = useState(0);
  const reducesMotion = useMediaQuery("(prefers-reduced-motion: reduce)");

  const locate = useMemo(() => createLocator(steps), [steps]);
  const position = locate({ id, timeMs });
  const next = nextOf(position);
  const isPlaying = wantsToPlay && position < last;

  const show = (target: number) => {
    const step = stepAt(target);
    const hasArrival = step.scene.arrows.some((arrow) => arrow.phase === "received");
    setArrivingId(step === steps[next] && hasArrival && !reducesMotion ? step.id : null);
    choose({ key, step });
    if (target >= last) setPlaying(false);
  };
  const readingMs = readingMsOf(steps[position]!, steps[position - 1]);
  useTimeout(isPlaying && !isHeld ? id : null, readingMs / speed, () => show(next));
  useTimeout(arrivingId, TRAVEL_MS, () => setArrivingId(null));

  const pause = () => setPlaying(false);
  const move = (target: number) => {
    if (stepAt(target) !== steps[position]) setMoveCount(moveCount + 1);
    show(target);
  };
  const seek = (target: number) => {
    pause();
    move(target);
  };
  const canPlay = position < last || rewindTo < last;
  const togglePlaying = () => {
    if (!canPlay) return;
    if (!isPlaying) move(position === last ? rewindTo : next);
    setPlaying(!isPlaying && next !== last);
  };
  const state = { position, isArriving: arrivingId === id, isPlaying, canPlay, speed, moveCount };
  return { ...state, seek, pause, togglePlaying, setSpeed };
}

/** Returns how long a step lasts at normal speed. A note counts only at its first step. */
function readingMsOf({ sentence, note }: Step, previous: Step | undefined): number {
  const sentenceMs = STEP_BASE_MS + READING_MS_PER_CHARACTER * sentence.length;
  // After its first step, a note loses the sentence on what happens next.
  if (note === null || previous?.note?.text.startsWith(note.text)) return sentenceMs;
  return sentenceMs + NOTE_MS_PER_WORD * `${note.title} ${note.text}`.split(" ").length;
}

/** Calls the latest `callback` once, `delayMs` after `key` has changed to a string. */
function useTimeout(key: string | null, delayMs: number, callback: () => void): void {
  const latest = useRef(callback);
  latest.current = callback;
  useLayoutEffect(() => {
    if (key === null) return undefined;
    const timer = setTimeout(() => latest.current(), delayMs);
    return () => clearTimeout(timer);
  }, [key, delayMs]);
}
