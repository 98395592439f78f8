/** Collects the steps of a replay, and keeps them few by merging and omitting repetitions. */

import type { NodeId } from "../../base/types.ts";
import { arrowsOf, clientArrowOf, detailsOf } from "./arrows.ts";
import type { TraceEvent } from "../../formats/trace/events.ts";
import { type LinkedEvent, laneOf } from "./order/lanes.ts";
import type { SceneTracker } from "./scenes.ts";
import { formatSubject, type Sentence } from "./sentences/phrases.ts";
import type { ComparedEntry, Moment, Step } from "./steps.ts";
import { changeOf } from "./topics.ts";

/** The longest time between the actions of several nodes that share a step. */
const MAX_SHARED_STEP_MS = 100;

/** The content of a step before it is merged with its neighbors. */
export interface Draft {
  /** The first event of the step, which gives the step its ID, its time and its actor. */
  readonly first: LinkedEvent;
  /** Set if the step shows the circumstances of `first`, and not the event itself. */
  readonly prelude?: "silence" | "skipped" | "no majority" | `missing ${NodeId}`;
  readonly sentence: Sentence;
  /** The events whose messages the step draws. */
  readonly shown: readonly TraceEvent[];
  readonly landmark: Step["landmark"];
  readonly preVote?: Step["preVote"];
}

/** The steps of a replay that is being built. */
export class StepList {
  readonly steps: Step[] = [];
  /** The note that new steps get. */
  note: Step["note"] = null;
  readonly #scenes: SceneTracker;
  /** The plural predicate of the last step, and the nodes that it is about. */
  #shared: { readonly predicate: string; readonly actors: NodeId[] } | null = null;
  /** For each node, the sentences that `addUnlessRepeated` has already used. */
  readonly #used = new Map<NodeId, Set<string>>();
  /** The moment by which all events that the scene includes have happened. */
  #moment: Moment = { events: 0, timeMs: 0 };
  #actionCount = 0;

  constructor(scenes: SceneTracker) {
    this.#scenes = scenes;
  }

  /** Whether the user has acted since the last step, so that the next step shows that action. */
  get hasPendingAction(): boolean {
    return this.#actionCount > (this.steps.at(-1)?.actionCount ?? 0);
  }

  /** Notes an action of the user. It gets a step of its own, and the scenario's note ends. */
  beginAction(): void {
    this.#actionCount += 1;
    this.#shared = null;
    this.note = null;
    this.forget();
  }

  /** Moves the moment of new steps past an event that has been applied to the scene. */
  advancePast({ position, timeMs }: LinkedEvent): void {
    if (position >= this.#moment.events)
      this.#moment = { events: position + 1, timeMs: Math.floor(timeMs) };
  }

  /** Adds a step with the current scene, or extends the last step if it says the same. */
  add({ first, prelude, sentence, shown, landmark, preVote = null }: Draft): void {
    const lane = laneOf(first);
    const actor = prelude?.startsWith("missing") ? null : lane;
    const last = this.steps.at(-1);
    const timeMs = Math.max(first.timeMs, last?.timeMs ?? -Infinity);
    const arrows = arrowsOf(shown);
    const details = detailsOf(shown);
    const compared = shown.flatMap(comparedBy);
    const shared = this.#shared;
    if (typeof sentence !== "string" && actor !== null && last !== undefined && shared !== null) {
      const isSame =
        shared.predicate === sentence.many &&
        !shared.actors.includes(actor) &&
        last.preVote?.candidate === preVote?.candidate;
      if (isSame && timeMs - last.timeMs <= MAX_SHARED_STEP_MS) {
        shared.actors.push(actor);
        this.steps[this.steps.length - 1] = {
          ...last,
          moment: this.#moment,
          actor: null,
          sentence: `${formatSubject(shared.actors)} ${sentence.many}`,
          details: [...last.details, ...details],
          compared: [...last.compared, ...compared],
          scene: this.#scenes.takeScene(timeMs, [...last.scene.arrows, ...arrows]),
        };
        return;
      }
    }
    const isComplete = typeof sentence === "string";
    this.#shared = isComplete ? null : { predicate: sentence.many, actors: [actor!] };
    // In a scenario, deleted entries stay visible to the end, because the last notes discuss them.
    if (this.note === null) this.#scenes.beginStep();
    const isSilence = prelude === "silence";
    const scene = this.#scenes.takeScene(timeMs, arrows, isSilence ? actor : null);
    this.steps.push({
      // Positions change when old events are dropped, and corrected times when events are added.
      id: `${lane ?? "observer"}/${first.event.timeMs}/${first.ordinal}${prelude ? `/${prelude}` : ""}`,
      timeMs,
      // A silence lasts until just before the timer expires, so an action can prevent the timeout.
      moment: isSilence ? { ...this.#moment, timeMs: Math.ceil(timeMs) - 1 } : this.#moment,
      actionCount: this.#actionCount,
      actor,
      sentence: isComplete ? sentence : `Node ${actor} ${sentence.one}`,
      details,
      landmark: this.hasPendingAction ? "action" : landmark,
      note: this.note,
      compared,
      preVote,
      scene: { ...scene, client: clientArrowOf(shown) },
    });
  }

  /** Makes the last step also cover the events since, and gives it a new sentence. */
  extendLast(sentence: string): void {
    const last = this.steps.pop()!;
    const scene = this.#scenes.takeScene(last.timeMs, last.scene.arrows);
    this.steps.push({ ...last, moment: this.#moment, sentence, scene });
  }

  /**
   * Adds a step unless the same was said about `node` since the last call of `forget`. A node that
   * is cut off would otherwise fill the replay with its retries.
   */
  addUnlessRepeated(node: NodeId, draft: Draft): void {
    const text = typeof draft.sentence === "string" ? draft.sentence : draft.sentence.one;
    const used = this.#used.get(node) ?? new Set();
    if (used.has(text)) return;
    this.#used.set(node, used.add(text));
    this.add(draft);
  }

  /** Allows the sentences about one node, or about all nodes, to appear again. */
  forget(node?: NodeId): void {
    if (node === undefined) this.#used.clear();
    else this.#used.delete(node);
  }
}

/** Returns the two last entries that a voter has compared in `event`, if it has done so. */
function comparedBy(event: TraceEvent): ComparedEntry[] {
  if (event.type !== "receive") return [];
  const vote = changeOf(event, "vote");
  if (vote === undefined || !("voterLastIndex" in vote)) return [];
  return [
    { node: vote.candidate, index: vote.candidateLastIndex },
    { node: event.node, index: vote.voterLastIndex },
  ];
}
