/** Decides which run the playground shows, and keeps that run in the address of the page. */

import { messageOf } from "../../../base/text.ts";
import { branch, obstacleTo } from "../../../teaching/playground/branch.ts";
import {
  type Destination,
  explainLinkFailure,
  findMismatch,
  formatFragment,
  parseLink,
} from "../../../teaching/playground/link.ts";
import { type RuleName, sortRules } from "../../../teaching/playground/rules.ts";
import {
  type Flip,
  initialRunOf,
  type Run,
  RUN_LIMITS,
  type UserAction,
} from "../../../teaching/playground/run.ts";
import { readTabState, writeTabState } from "../shell/tab-state.ts";
import { matchPosition, showFlip, type ShownRun, showRun } from "./shown-run.ts";
import type { Simulator } from "./simulator.ts";

/** How long the position must stay the same before the address changes. Browsers limit the rate. */
const ADDRESS_DELAY_MS = 200;
/** The number of recent runs to which the user can return without a new simulation. */
const MAX_CACHED_RUNS = 6;
/** The number of actions that can wait for the simulation of an earlier action. */
const MAX_QUEUED_ACTIONS = 10;

const LAST_STEP_NAME = "last-step";

const TOO_MANY_ACTIONS = `A run can have at most ${RUN_LIMITS.actions} actions. Go back to an earlier step, or start over.`;

/** The state of the playground. */
export interface PlaygroundState {
  /** The current run, or null before the first. It stays visible while the next is simulated. */
  readonly shown: ShownRun | null;
  readonly isBusy: boolean;
  /** The reason why the requested run cannot be shown, in sentences for the user. */
  readonly problem: string | null;
}

/** The origin of a run: the page's address, the choice of another run, or a change to this one. */
type Origin = "address" | "choice" | "change";

/**
 * The `history.state` of an entry, which a reload keeps and a link lacks. All that the page shows
 * of a run is in the address, so that a link has it too.
 */
interface EntryState extends Pick<ShownRun, "hasOwnActions"> {
  /** True if the previous entry has the run that this one has replaced. */
  readonly isReplacement: boolean;
  /** True if the entry was opened without a link, and so shows the run that the page contains. */
  readonly isFirstRun: boolean;
}

/** The step that the user saw last. The tab stores it at once, whereas the address lags. */
interface LastStep {
  /** The run, as `keyOf` names it. */
  readonly key: string;
  readonly step: number;
}

/** A simulation in progress. Its result has the actions of `run`, and the rules in `rulesOff`. */
interface Pending extends Flip, Pick<ShownRun, "hasOwnActions"> {
  readonly controller: AbortController;
  readonly origin: Origin;
}

/** Gives each run an entry in the browser's history, so that Back restores a replaced future. */
export class RunHistory {
  readonly #simulator: Simulator;
  readonly #first: Destination;
  readonly #onChange: (state: PlaygroundState) => void;
  readonly #cache = new Map<string, ShownRun>();
  #shown: ShownRun | null = null;
  #position = 0;
  #pending: Pending | null = null;
  #queuedActions: UserAction[] = [];
  /** False while the address names a run that is still being simulated, or cannot be shown. */
  #ownsAddress = false;
  #addressTimer: number | undefined;

  /** @param first - The run to show if the address names none. */
  constructor(
    simulator: Simulator,
    first: Destination,
    onChange: (state: PlaygroundState) => void,
  ) {
    this.#simulator = simulator;
    this.#first = first;
    this.#onChange = onChange;
  }

  /** True if there is an action, a flip or a fresh start to take back. */
  get canUndo(): boolean {
    if (this.#pending?.origin === "change") return true;
    return (
      this.#shown !== null && (entryState().isReplacement || predecessorOf(this.#shown) !== null)
    );
  }

  /** True if `startOver` would change the run. */
  get canStartOver(): boolean {
    const run = this.#shown?.run;
    return run !== undefined && !isSameRun(freshStartOf(run), run);
  }

  /** The rules that are off in the run that is being simulated, or else in the current one. */
  get rulesOff(): readonly RuleName[] {
    return (this.#pending ?? this.#shown?.run)?.rulesOff ?? [];
  }

  /** The actions of the run that is being simulated, and those that wait for it. */
  get pendingActions(): readonly UserAction[] {
    return [...(this.#pending?.run.actions ?? []), ...this.#queuedActions];
  }

  /** Shows the run and the step in the address. After a reload, the step is the last one seen. */
  followAddress({ isReload = false } = {}): void {
    this.#ownsAddress = false;
    const last = isReload ? (readTabState(LAST_STEP_NAME) as LastStep | null) : null;
    const load = (destination: Destination, hasOwnActions = false) => {
      const step = last?.key === keyOf(destination) ? last.step : destination.step;
      void this.#load({ ...destination, step }, "address", hasOwnActions);
    };
    // A reload shows the new run of a file that has been written again.
    const followsFile = isReload && location.protocol === "file:" && entryState().isFirstRun;
    if (addressHasLink() && !followsFile) {
      const link = parseLink(location.hash);
      if (link.ok) load(link.value, entryState().hasOwnActions);
      else this.#finish(link.rule);
      return;
    }
    const step = /[#&]step=(\d+)/.exec(location.hash)?.[1];
    const first = this.#first;
    load(step === undefined ? first : { ...first, step: Number(step) });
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
      if (!canWait || this.#queuedActions.length >= MAX_QUEUED_ACTIONS) return;
      this.#queuedActions.push(action);
      return this.#onChange({ shown: this.#shown, isBusy: true, problem: null });
    }
    const { run, outcome, replay, hasOwnActions } = this.#shown!;
    const step = replay.steps[this.#position]!;
    if (step.landmark === "violation" || obstacleTo(action, step.scene) !== null) return;
    const next = branch(run, outcome, step, action);
    if (next.actions.length > RUN_LIMITS.actions) this.#finish(TOO_MANY_ACTIONS);
    else void this.#load({ run: next }, "change", hasOwnActions || next.actions.length === 1);
  }

  /** Repeats the current actions with exactly these rules off. A run must be shown. */
  switchOff(rules: readonly RuleName[]): void {
    const earlier = this.#shown!;
    const position = this.#position;
    const { run, hasOwnActions } = this.#pending ?? earlier;
    const flip = { run, rulesOff: sortRules(rules) };
    void this.#replace({ ...flip, hasOwnActions, origin: "change" }, async (signal) => {
      const flipped = await this.#simulator.flip(flip, signal);
      signal.throwIfAborted();
      const shown = this.#remember(showFlip(flip.run, flipped));
      const { steps } = earlier.replay;
      if (flipped.averted === null)
        return { ...shown, start: matchPosition(steps, position, shown.replay.steps) };
      // Undo then returns to the violation, whichever step the user has flipped the switch at.
      this.#position = steps.length - 1;
      return shown;
    });
  }

  /** Returns to the run before the last change, also in the run of a link. */
  undo(): void {
    if (this.#pending?.origin === "change") return this.cancel();
    // Any other pending run may come from an earlier Undo, which this one must not cancel.
    if (this.#pending !== null || !this.canUndo || !this.#ownsAddress) return;
    if (entryState().isReplacement) {
      // The browser goes back a moment later. A second Undo until then could leave the page.
      this.#writeAddress();
      this.#ownsAddress = false;
      this.#onChange({ shown: this.#shown, isBusy: true, problem: null });
      return history.back();
    }
    void this.#load(predecessorOf(this.#shown!)!, "choice", this.#shown!.hasOwnActions);
  }

  /** Takes back all actions, and returns to the step before the first. The switches stay. */
  undoAllActions(): void {
    void this.#load(withFirstActions(this.#shown!, 0), "change");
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

  /** Records the position of the step that the user sees. A run must be shown. */
  setPosition(position: number): void {
    this.#position = position;
    const last: LastStep = { key: keyOf(destinationOf(this.#shown!)), step: position };
    writeTabState(LAST_STEP_NAME, last);
    clearTimeout(this.#addressTimer);
    this.#addressTimer = setTimeout(() => this.#writeAddress(), ADDRESS_DELAY_MS);
  }

  /** Returns the fragment of a link to the current step. A run must be shown. */
  formatFragment(): string {
    const { fingerprint } = this.#shown!.outcome;
    return formatFragment({ ...destinationOf(this.#shown!), fingerprint, step: this.#position });
  }

  #load(destination: Destination, origin: Origin, hasOwnActions = false): Promise<void> {
    const { run, step, fingerprint } = destination;
    return this.#replace({ run, rulesOff: run.rulesOff, hasOwnActions, origin }, async (signal) => {
      try {
        const shown = this.#remember(
          this.#cache.get(keyOf(destination)) ?? (await this.#simulate(destination, signal)),
        );
        const mismatch =
          fingerprint === undefined ? null : findMismatch({ fingerprint }, shown.outcome);
        if (mismatch !== null) throw new Error(mismatch);
        return { ...shown, start: step ?? shown.start };
      } catch (cause) {
        throw new Error(explainLinkFailure(destination, messageOf(cause)), { cause });
      }
    });
  }

  async #simulate({ run, before }: Destination, signal: AbortSignal): Promise<ShownRun> {
    if (before === undefined) return showRun(run, await this.#simulator.run(run, signal));
    const flip = { run: before, rulesOff: run.rulesOff };
    return showFlip(before, await this.#simulator.flip(flip, signal));
  }

  /** Shows the run that `simulate` returns, or its error, unless a later request comes first. */
  async #replace(
    request: Omit<Pending, "controller">,
    simulate: (signal: AbortSignal) => Promise<ShownRun>,
  ): Promise<void> {
    this.#stopSimulation();
    const controller = new AbortController();
    this.#pending = { ...request, controller };
    this.#onChange({ shown: this.#shown, isBusy: true, problem: null });
    try {
      const shown = await simulate(controller.signal);
      controller.signal.throwIfAborted();
      this.#show({ ...shown, hasOwnActions: request.hasOwnActions }, request.origin);
    } catch (error) {
      if (!controller.signal.aborted) this.#finish(messageOf(error));
    }
  }

  #remember(shown: ShownRun): ShownRun {
    const key = keyOf(destinationOf(shown));
    this.#cache.delete(key);
    this.#cache.set(key, shown);
    if (this.#cache.size > MAX_CACHED_RUNS) this.#cache.delete(this.#cache.keys().next().value!);
    return shown;
  }

  #show(shown: ShownRun, origin: Origin): void {
    // The previous entry gets its final position, so that Back returns to the same step.
    this.#writeAddress();
    // A flip can overtake the simulation of an action. The run before that flip then has no entry.
    const followsShown =
      origin === "change" &&
      (shown.flip === null || isSameRun(shown.flip.before, this.#shown!.run));
    this.#shown = shown;
    this.#position = Math.min(shown.start, shown.replay.steps.length - 1);
    this.#ownsAddress = true;
    const { hasOwnActions } = shown;
    const state: EntryState = { isReplacement: followsShown, isFirstRun: false, hasOwnActions };
    if (origin === "address") this.#writeAddress();
    else history.pushState(state, "", this.formatFragment());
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
    const isFirstRun =
      (entryState().isFirstRun || !addressHasLink()) &&
      keyOf(destinationOf(this.#shown)) === keyOf(this.#first);
    const fragment = this.formatFragment();
    const { hasOwnActions } = this.#shown;
    const state: EntryState = { ...entryState(), isFirstRun, hasOwnActions };
    if (fragment !== location.hash) history.replaceState(state, "", fragment);
  }
}

function entryState(): EntryState {
  const state = history.state as Partial<EntryState> | null;
  return { isReplacement: false, isFirstRun: false, hasOwnActions: false, ...state };
}

/** Returns a run without its flip, or else without its last action. Null if it has neither. */
function predecessorOf(shown: ShownRun): Destination | null {
  const { run, flip } = shown;
  // A violation is the last step of its run.
  if (flip !== null) return { run: flip.before, step: flip.averted ? Infinity : undefined };
  return run.actions.length === 0 ? null : withFirstActions(shown, run.actions.length - 1);
}

/** Returns a run with only its first `count` actions, at the step before the next action. */
function withFirstActions({ run, replay: { steps } }: ShownRun, count: number): Destination {
  const step = steps.findLastIndex(({ actionCount }) => actionCount <= count);
  return { run: { ...run, actions: run.actions.slice(0, count) }, step: Math.max(0, step) };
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

function destinationOf({ run, flip }: ShownRun): Destination {
  return { run, before: flip?.before };
}

function isSameRun(a: Run, b: Run): boolean {
  return keyOf({ run: a }) === keyOf({ run: b });
}

function keyOf({ run, before }: Destination): string {
  return formatFragment({ run, before, fingerprint: "" });
}
