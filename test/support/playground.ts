/** Plays the playground without a browser, through the same functions as the page. */

import {
  branch,
  messagesInFlight,
  obstacleTo,
  sentMessageOf,
} from "../../src/teaching/playground/branch.ts";
import {
  DEFAULT_SEED,
  SCENARIO_NAMES,
  type ScenarioName,
} from "../../src/teaching/playground/lessons.ts";
import { formatFragment } from "../../src/teaching/playground/link.ts";
import type { RuleName } from "../../src/teaching/playground/rules.ts";
import {
  type FlippedRun,
  initialRunOf,
  type Run,
  type SentMessage,
  type UserAction,
} from "../../src/teaching/playground/run.ts";
import type { Random } from "../../src/base/random.ts";
import { exactActions } from "../../src/teaching/simulator/action-queue.ts";
import { createRandomStream, pick } from "../../src/teaching/simulator/random-streams.ts";
import { type DetailedOutcome, simulate } from "../../src/teaching/simulator/simulate.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import type { Step } from "../../src/teaching/trace/steps.ts";
import { flipInWorker, simulateInWorker } from "./bundled-simulator.ts";

/** The input of a user who only watches, for `Script.run`. */
export const NO_INPUT = { rulesOff: [], actions: exactActions([]) };

/** Runs a scenario without any action. */
export function runScenario(scenario: ScenarioName, seed = DEFAULT_SEED): Promise<DetailedOutcome> {
  return simulateRun({ ...initialRunOf(scenario), seed });
}

/** Simulates a run as `raft simulate` does, which needs the worker only if a rule is off. */
export function simulateRun(run: Run): Promise<DetailedOutcome> {
  return run.rulesOff.length > 0 ? simulateInWorker(run) : simulate(run);
}

/** A user who moves through the steps of a run, and acts at them. */
export class Player {
  run: Run;
  outcome: DetailedOutcome;
  steps: readonly Step[];
  /** The position of the current step in `steps`. */
  position = 0;

  /** Opens a scenario at its first step, by default with the rules that the menu gives it. */
  static async open(
    scenario: Run["scenario"],
    seed = DEFAULT_SEED,
    rulesOff = typeof scenario === "string" ? initialRunOf(scenario).rulesOff : [],
  ): Promise<Player> {
    const run = { scenario, seed, rulesOff, actions: [] };
    return new Player(run, await simulateRun(run));
  }

  private constructor(run: Run, outcome: DetailedOutcome) {
    this.run = run;
    this.outcome = outcome;
    this.steps = buildReplay(outcome.recording).steps;
  }

  get step(): Step {
    return this.steps[this.position]!;
  }

  /** The sentences of the current step and of all later ones, one per line. */
  get future(): string {
    return this.steps
      .slice(this.position)
      .map(({ sentence }) => sentence)
      .join("\n");
  }

  /** The fragment of the link to the run. */
  get link(): string {
    return formatFragment({ run: this.run, fingerprint: this.outcome.fingerprint, step: 0 });
  }

  /** Goes forward to the first step, from the current one on, whose sentence matches. */
  goTo(pattern: RegExp): this {
    const found = this.steps.findIndex(
      (step, at) => at >= this.position && pattern.test(step.sentence),
    );
    if (found === -1) throw new Error(`no step matches ${pattern}:\n${this.future}`);
    this.position = found;
    return this;
  }

  goToEnd(): this {
    this.position = this.steps.length - 1;
    return this;
  }

  /** Returns the ID of the newest message between two nodes that the user can select now. */
  message(from: number, to: number): number {
    const found = selectableMessages(this).findLast((sent) => sent.from === from && sent.to === to);
    if (found === undefined)
      throw new Error(`no message ${from} -> ${to} at: ${this.step.sentence}`);
    return found.id;
  }

  /** Repeats the actions with other rules off, and goes to the step of the rescue or to the end. */
  async flip(...rulesOff: readonly RuleName[]): Promise<FlippedRun> {
    const flipped = await flipInWorker({ run: this.run, rulesOff });
    this.run = flipped.run;
    this.outcome = flipped.outcome as DetailedOutcome;
    this.steps = buildReplay(this.outcome.recording).steps;
    this.position = this.steps.findIndex(({ id }) => id === flipped.rescue?.stepId);
    if (this.position === -1) this.goToEnd();
    return flipped;
  }

  /** Performs the actions one after the other, and goes to the step of each. */
  async act(...actions: readonly UserAction[]): Promise<this> {
    for (const action of actions) {
      const obstacle = obstacleTo(action, this.step.scene);
      if (obstacle !== null) throw new Error(obstacle);
      this.run = branch(this.run, this.outcome, this.step, action);
      this.outcome = await simulateRun(this.run);
      this.steps = buildReplay(this.outcome.recording).steps;
      this.position = this.steps.findIndex((step) => step.actionCount === this.run.actions.length);
    }
    return this;
  }
}

const RANDOM_FAULTS = {
  nodes: 3,
  entries: 4,
  crashes: 1,
  partitions: 1,
  loss: 0.05,
  duplicate: 0.05,
  reorder: 0.05,
};
const NODE_ACTIONS = [
  "crash",
  "restart",
  "pause",
  "resume",
  "timeout",
  "isolate",
  "reconnect",
  "read",
] as const;

/**
 * Performs random actions at random steps. Consecutive seeds go through all scenarios.
 *
 * @param act - Performs each action, so that a test can compare the runs before and after it.
 */
export async function playRandomly(
  seed: number,
  actionCount: number,
  act = (player: Player, action: UserAction): Promise<unknown> => player.act(action),
): Promise<Player> {
  const random = createRandomStream(seed, "player");
  const scenarios = [...SCENARIO_NAMES, RANDOM_FAULTS];
  const player = await Player.open(scenarios[seed % scenarios.length]!, seed, []);
  player.position = Math.floor(random() * player.steps.length);
  for (let count = 0; count < actionCount; count++) {
    await act(player, pickAction(player, random));
    const distance = pick(random, [0, 0, 1, 1, 2, 3, 5, 8, Infinity]);
    player.position = Math.min(player.position + distance, player.steps.length - 1);
  }
  return player;
}

/** Picks an action that is possible at the player's step. Each type is equally likely. */
export function pickAction(player: Player, random: Random): UserAction {
  const { scene } = player.step;
  const ids = scene.nodes.map(({ id }) => id);
  const onNodes = ids.flatMap((node): UserAction[] => [
    ...NODE_ACTIONS.map((type) => ({ type, node })),
    { type: "send", node, text: pick(random, ["ant", "x = 5", "<b>ü/.&#%"]) },
    ...ids
      .filter((peer) => peer > node)
      .flatMap((peer): UserAction[] => [
        { type: "cut", node, peer },
        { type: "heal", node, peer },
      ]),
  ]);
  const onMessages = selectableMessages(player).flatMap(({ id: message }): UserAction[] => [
    { type: "drop", message },
    { type: "delay", message, delayMs: pick(random, [20, 100, 1_000]) },
  ]);
  const possible = [...onNodes, ...onMessages].filter((each) => obstacleTo(each, scene) === null);
  const type = pick(random, [...new Set(possible.map((each) => each.type))]);
  return pick(
    random,
    possible.filter((each) => each.type === type),
  );
}

function selectableMessages({ outcome, step }: Player): readonly SentMessage[] {
  const drawn = step.scene.arrows.flatMap((arrow) => sentMessageOf(outcome, step, arrow) ?? []);
  return [...messagesInFlight(outcome, step), ...drawn];
}
