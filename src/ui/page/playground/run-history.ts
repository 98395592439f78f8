/** Decides which run the playground shows, and keeps that run in the address of the page. */

import { messageOf } from "../../../base/text.ts";
import { branch, obstacleTo } from "../../../playground/branch.ts";
import { findMismatch, formatFragment, parseLink } from "../../../playground/link.ts";
import { type Run, RUN_LIMITS, type UserAction } from "../../../playground/run.ts";
import { type ShownRun, showRun } from "./shown-run.ts";
import type { Simulator } from "./simulator.ts";

/** How long the position must stay the same before the address changes. Browsers limit the rate. */
const ADDRESS_DELAY_MS = 200;
/** The number of recent runs to which the user can return without a new simulation. */
const MAX_CACHED_RUNS = 6;
/** The number of actions that can wait for the simulation of an earlier action. */
const MAX_QUEUED_ACTIONS = 10;
/** The `history.state` of an entry whose predecessor has the run that it has replaced. */
const REPLACES_RUN = "replaces run";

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

/** Gives each run an entry in the browser's history, so that Back restores a replaced future. */
export class RunHistory {
  readonly #simulator: Simulator;
  readonly #firstRun: Run;
  readonly #onChange: (state: PlaygroundState) => void;
  readonly #cache = new Map<string, ShownRun>();
  #shown: ShownRun | null = null;
  #position = 0;
  #pending: { readonly controller: AbortController; readonly origin: Origin } | null = null;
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

  /** True if there is an action or a fresh start to take back. */
  get canUndo(): boolean {
    return (
      this.#shown !== null && (history.state === REPLACES_RUN || this.#shown.run.actions.length > 0)
    );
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
    if (obstacleTo(action, step.scene) !== null) return;
    const next = branch(run, outcome, step, action);
    if (next.actions.length > RUN_LIMITS.actions) this.#finish(TOO_MANY_ACTIONS);
    else void this.#load({ run: next }, "change");
  }

  /** Returns to the run before the last change. In the run of a link, it removes the last
   *  action. */
  undo(): void {
    if (this.#pending?.origin === "change") return this.cancel();
    // Any other pending run may come from an earlier Undo, which this one must not cancel.
    if (this.#pending !== null || !this.canUndo || !this.#ownsAddress) return;
    if (history.state === REPLACES_RUN) {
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
    const run = this.#shown?.run;
    if (run?.actions.length) void this.#load({ run: { ...run, actions: [] } }, "change");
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

  async #load({ run, step, fingerprint }: Destination, origin: Origin): Promise<void> {
    this.#stopSimulation();
    const controller = new AbortController();
    this.#pending = { controller, origin };
    this.#onChange({ shown: this.#shown, isBusy: true, problem: null });
    try {
      const shown = await this.#simulate(run, controller.signal);
      controller.signal.throwIfAborted();
      const mismatch =
        fingerprint === undefined ? null : findMismatch({ fingerprint }, shown.outcome);
      if (mismatch === null) this.#show({ ...shown, start: step ?? shown.start }, origin);
      else this.#finish(mismatch);
    } catch (error) {
      if (!controller.signal.aborted) this.#finish(messageOf(error));
    }
  }

  async #simulate(run: Run, signal: AbortSignal): Promise<ShownRun> {
    const key = keyOf(run);
    const shown = this.#cache.get(key) ?? showRun(run, await this.#simulator.run(run, signal));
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
    if (origin !== "address")
      history.pushState(origin === "change" ? REPLACES_RUN : null, "", this.formatFragment());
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
