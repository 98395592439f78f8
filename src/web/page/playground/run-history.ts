/** Decides which run the playground shows, and keeps that run in the address of the page. */

import { messageOf } from "../../../base/text.ts";
import { branch, obstacleTo } from "../../../teaching/playground/branch.ts";
import { findMismatch, formatFragment, parseLink } from "../../../teaching/playground/link.ts";
import { type RuleName, sortRules } from "../../../teaching/playground/rules.ts";
import {
  type Flip,
  initialRunOf,
  type Run,
  RUN_LIMITS,
  type UserAction,
} from "../../../teaching/playground/run.ts";
import { type FlipReport, matchPosition, type ShownRun, showRun, withFlip } from "./shown-run.ts";
import type { Simulator } from "./simulator.ts";

/** How long the position must stay the same before the address changes. Browsers limit the rate. */
const ADDRESS_DELAY_MS = 200;
/** The number of recent runs to which the user can return without a new simulation. */
const MAX_CACHED_RUNS = 6;
/** The number of actions that can wait for the simulation of an earlier action. */
const MAX_QUEUED_ACTIONS = 10;

const TOO_MANY_ACTIONS = `A run can have at most ${RUN_LIMITS.actions} actions. Go back to an earlier step, or start over.`;

/** The state of the playground. */
export interface PlaygroundState {
  /** The current run, or null before the first. It stays visible while the next is simulated. */
  readonly shown: ShownRun | null;
  readonly isBusy: boolean;
  /** The reason why the requested run cannot be shown, in sentences for the user. */
  readonly problem: string | null;
}

/** A run to show. A link also gives the position, and the fingerprint that the run must have. */
interface Destination {
  readonly run: Run;
  readonly step?: number | undefined;
  readonly fingerprint?: string;
}

/** The origin of a run: the page's address, the choice of another run, or a change to this one. */
type Origin = "address" | "choice" | "change";

/**
 * The `history.state` of an entry whose predecessor has the run that it has replaced. Any other
 * entry has null. The state survives Back, Forward and a reload.
 */
interface Replacement {
  readonly flip: FlipReport | null;
}

/** A simulation in progress. Its result has the actions of `run`, and the rules in `rulesOff`. */
interface Pending extends Flip {
  readonly controller: AbortController;
  readonly origin: Origin;
}

/** Gives each run an entry in the browser's history, so that Back restores a replaced future. */
export class RunHistory {
  readonly #simulator: Simulator;
  readonly #firstRun: Run;
  readonly #onChange: (state: PlaygroundState) => void;
  readonly #cache = new Map<string, ShownRun>();
  #shown: ShownRun | null = null;
  #position = 0;
  #pending: Pending | null = null;
  #queuedActions: UserAction[] = [];
  /** False while the address names a run that is still being simulated, or cannot be shown. */
  #ownsAddress = false;
  #addressTimer: number | undefined;

  /** @param firstRun - The run to show if the address names none. */
  constructor(simulator: Simulator, firstRun: Run, onChange: (state: PlaygroundState) => void) {
    this.#simulator = simulator;
    this.#firstRun = firstRun;
    this.#onChange = onChange;
  }

  /** True if there is an action, a flip or a fresh start to take back. */
  get canUndo(): boolean {
    return this.#shown !== null && (replacement() !== null || this.#shown.run.actions.length > 0);
  }

  /** True if `startOver` would change the run. */
  get canStartOver(): boolean {
    const run = this.#shown?.run;
    return run !== undefined && keyOf(freshStartOf(run)) !== keyOf(run);
  }

  /** The rules that are off in the run that is being simulated, or else in the current one. */
  get rulesOff(): readonly RuleName[] {
    return (this.#pending ?? this.#shown?.run)?.rulesOff ?? [];
  }

  /** Shows the run and the step in the address. */
  followAddress(): void {
    this.#ownsAddress = false;
    if (addressHasLink()) {
      const link = parseLink(location.hash);
      if (link.ok) void this.#load(link.value, "address");
      else this.#finish(link.rule);
      return;
    }
    const step = /[#&]step=(\d+)/.exec(location.hash)?.[1];
    void this.#load(
      { run: this.#firstRun, step: step === undefined ? undefined : Number(step) },
      "address",
    );
  }

  /** Shows a lesson, or the run of a pasted link. */
  open(destination: Destination): void {
    void this.#load(destination, "choice");
  }

  /** Starts a new future after the current step, or after the action that is being simulated. */
  act(action: UserAction): void {
    if (this.#pending !== null) {
      // The ID of a message may mean another message in the next run.
      const canWait = this.#pending.origin === "change" && "node" in action;
      if (canWait && this.#queuedActions.length < MAX_QUEUED_ACTIONS)
        this.#queuedActions.push(action);
      return;
    }
    const { run, outcome, replay } = this.#shown!;
    const step = replay.steps[this.#position]!;
    if (step.landmark === "violation" || obstacleTo(action, step.scene) !== null) return;
    const next = branch(run, outcome, step, action);
    if (next.actions.length > RUN_LIMITS.actions) this.#finish(TOO_MANY_ACTIONS);
    else void this.#load({ run: next }, "change");
  }

  /** Repeats the current actions with exactly these rules off. A run must be shown. */
  switchOff(rules: readonly RuleName[]): void {
    const earlier = this.#shown!;
    const position = this.#position;
    const flip = { run: this.#pending?.run ?? earlier.run, rulesOff: sortRules(rules) };
    void this.#replace(flip, "change", async (signal) => {
      const { run, outcome, skippedActions, rescue } = await this.#simulator.flip(flip, signal);
      signal.throwIfAborted();
      const shown = this.#remember(showRun(run, outcome));
      const isRestored =
        flip.run === earlier.run && earlier.run.rulesOff.some((rule) => !rules.includes(rule));
      const isSafe = outcome.violations.length === 0;
      const averted = (isRestored && isSafe && earlier.outcome.violation?.property) || null;
      // Undo then returns to the violation, whichever step the user has flipped the switch at.
      if (averted !== null) this.#position = earlier.replay.steps.length - 1;
      const start = matchPosition(earlier.replay.steps, position, shown.replay.steps);
      return withFlip({ ...shown, start }, { skippedActions, rescue: averted && rescue, averted });
    });
  }

  /** Returns to the run before the last change. In the run of a link, it removes the last
   *  action. */
  undo(): void {
    if (this.#pending?.origin === "change") return this.cancel();
    // Any other pending run may come from an earlier Undo, which this one must not cancel.
    if (this.#pending !== null || !this.canUndo || !this.#ownsAddress) return;
    if (replacement() !== null) {
      // The browser goes back a moment later. A second Undo until then could leave the page.
      this.#writeAddress();
      this.#ownsAddress = false;
      this.#onChange({ shown: this.#shown, isBusy: true, problem: null });
      return history.back();
    }
    const { run, replay } = this.#shown!;
    const step = replay.steps.findLastIndex(({ actionCount }) => actionCount < run.actions.length);
    this.open({ run: { ...run, actions: run.actions.slice(0, -1) }, step: Math.max(0, step) });
  }

  /** Returns to the current scenario without any action. */
  startOver(): void {
    if (this.canStartOver) void this.#load({ run: freshStartOf(this.#shown!.run) }, "change");
  }

  /** Stops the simulation or dismisses the problem, and stays with the current run. */
  cancel(): void {
    this.#ownsAddress = true;
    this.#writeAddress();
    this.#finish(null);
  }

  /** Records the position of the step that the user sees. */
  setPosition(position: number): void {
    this.#position = position;
    clearTimeout(this.#addressTimer);
    this.#addressTimer = setTimeout(() => this.#writeAddress(), ADDRESS_DELAY_MS);
  }

  /** Returns the fragment of a link to the current step. A run must be shown. */
  formatFragment(): string {
    const { run, outcome } = this.#shown!;
    return formatFragment({ run, fingerprint: outcome.fingerprint, step: this.#position });
  }

  #load({ run, step, fingerprint }: Destination, origin: Origin): Promise<void> {
    return this.#replace({ run, rulesOff: run.rulesOff }, origin, async (signal) => {
      const plain = this.#remember(
        this.#cache.get(keyOf(run)) ?? showRun(run, await this.#simulator.run(run, signal)),
      );
      const mismatch =
        fingerprint === undefined ? null : findMismatch({ fingerprint }, plain.outcome);
      if (mismatch !== null) throw new Error(mismatch);
      const shown = withFlip(plain, origin === "address" ? (replacement()?.flip ?? null) : null);
      return { ...shown, start: step ?? shown.start };
    });
  }

  /** Shows the run that `simulate` returns, or its error, unless a later request comes first. */
  async #replace(
    request: Flip,
    origin: Origin,
    simulate: (signal: AbortSignal) => Promise<ShownRun>,
  ): Promise<void> {
    this.#stopSimulation();
    const controller = new AbortController();
    this.#pending = { ...request, controller, origin };
    this.#onChange({ shown: this.#shown, isBusy: true, problem: null });
    try {
      const shown = await simulate(controller.signal);
      controller.signal.throwIfAborted();
      this.#show(shown, origin);
    } catch (error) {
      if (!controller.signal.aborted) this.#finish(messageOf(error));
    }
  }

  #remember(shown: ShownRun): ShownRun {
    const key = keyOf(shown.run);
    this.#cache.delete(key);
    this.#cache.set(key, shown);
    if (this.#cache.size > MAX_CACHED_RUNS) this.#cache.delete(this.#cache.keys().next().value!);
    return shown;
  }

  #show(shown: ShownRun, origin: Origin): void {
    // The previous entry gets its final position, so that Back returns to the same step.
    this.#writeAddress();
    this.#shown = shown;
    this.#position = Math.min(shown.start, shown.replay.steps.length - 1);
    this.#ownsAddress = true;
    const state: Replacement | null = origin === "change" ? { flip: shown.flip } : null;
    if (origin !== "address") history.pushState(state, "", this.formatFragment());
    const queuedActions = this.#queuedActions;
    this.#finish(null);
    for (const action of queuedActions) this.act(action);
  }

  #finish(problem: string | null): void {
    this.#stopSimulation();
    this.#onChange({ shown: this.#shown, isBusy: false, problem });
  }

  #stopSimulation(): void {
    this.#pending?.controller.abort();
    this.#pending = null;
    this.#queuedActions = [];
  }

  #writeAddress(): void {
    if (!this.#ownsAddress || this.#shown === null) return;
    // Without a link, a reload shows the run of a file that has been written again.
    const isFirstRun = !addressHasLink() && keyOf(this.#shown.run) === keyOf(this.#firstRun);
    const fragment = isFirstRun ? `#step=${this.#position}` : this.formatFragment();
    if (fragment !== location.hash) history.replaceState(history.state, "", fragment);
  }
}

function replacement(): Replacement | null {
  return history.state as Replacement | null;
}

/** Returns a run without its actions. The switches stay, but a challenge's own rule goes off. */
function freshStartOf(run: Run): Run {
  const needed = typeof run.scenario === "string" ? initialRunOf(run.scenario).rulesOff : [];
  return { ...run, rulesOff: sortRules([...run.rulesOff, ...needed]), actions: [] };
}

/** Checks whether the fragment has more than a step, or the token of a running cluster's page. */
function addressHasLink(): boolean {
  return location.hash
    .slice(1)
    .split("&")
    .some((part) => !/^(step=|token=|$)/.test(part));
}

function keyOf(run: Run): string {
  return formatFragment({ run, fingerprint: "", step: 0 });
}
