/** Plays the playground at random with rules switched off, and checks how each run ends. */

import { strict as assert } from "node:assert";
import type { Random } from "../../src/base/random.ts";
import { obstacleTo } from "../../src/teaching/playground/branch.ts";
import { SCENARIO_NAMES } from "../../src/teaching/playground/lessons.ts";
import { formatCommand } from "../../src/teaching/playground/link.ts";
import { RULE_NAMES, type RuleName } from "../../src/teaching/playground/rules.ts";
import {
  initialRunOf,
  type Outcome,
  type Run,
  type TimedAction,
  type UserAction,
} from "../../src/teaching/playground/run.ts";
import { safetyAt, type Violation } from "../../src/teaching/playground/safety.ts";
import { createRandomStream, pick } from "../../src/teaching/simulator/random-streams.ts";
import { termAt } from "../../src/teaching/trace/node-state.ts";
import { buildReplay } from "../../src/teaching/trace/replay.ts";
import type { Scene } from "../../src/teaching/trace/steps.ts";
import { flipInWorker, simulateInWorker } from "./bundled-simulator.ts";
import { pickAction, Player } from "./playground.ts";

/** A run that has passed the checks. */
export interface CheckedRun {
  readonly run: Run;
  readonly violation: Violation | null;
}

const RANDOM_FAULTS = {
  nodes: 3,
  entries: 8,
  crashes: 4,
  partitions: 3,
  loss: 0.1,
  duplicate: 0.1,
  reorder: 0.2,
};
const STEPPED_ACTIONS = 4;
const BLIND_ACTIONS = 50;
/** The pauses between blind actions. The short ones fall between the messages of one exchange. */
const PAUSES_MS = [0, 0, 0, 1, 5, 6, 10, 11, 16, 21, 50, 150, 300, 600, 1_100];
const BLIND_TYPES = [
  ...(["crash", "crash", "restart", "restart", "restart", "restart"] as const),
  ...(["isolate", "reconnect", "reconnect", "cut", "heal", "pause", "resume", "resume"] as const),
  ...(["timeout", "timeout", "timeout", "send", "send", "send", "send", "read"] as const),
];

/**
 * Acts at a few random steps as a user of the page would, adds many actions at random times, and
 * then flips the switches. Consecutive seeds go through all sets of switches.
 *
 * @returns Every run on the way.
 * @throws If a run ends in anything but an explained violation. The error has its command.
 */
export async function fuzzSwitches(seed: number): Promise<readonly CheckedRun[]> {
  const random = createRandomStream(seed, "switches");
  const rulesOff = RULE_NAMES.filter((_, bit) => ((seed >> bit) & 1) === 1);
  const scenario = pickScenario(rulesOff, random);
  const player = await Player.open(scenario, seed, rulesOff);
  const checked = [checkOutcome(player.run, player.outcome)];
  player.position = Math.floor(random() * player.steps.length);
  for (let count = 0; count < STEPPED_ACTIONS && !isOver(player); count++) {
    await player.act(pickSteppedAction(player, random));
    checked.push(checkOutcome(player.run, player.outcome));
    assert(player.position >= 0, `no step shows the last action of ${player.link}`);
    const distance = pick(random, [0, 1, 1, 2, 2, 3, 5, 8]);
    player.position = Math.min(player.position + distance, player.steps.length - 1);
  }
  let { run } = player;
  if (player.outcome.violation === null) {
    run = { ...run, actions: [...run.actions, ...pickBlindActions(player, random)] };
    checked.push(checkOutcome(run, await simulateInWorker(run)));
  }
  const isViolated = checked.at(-1)!.violation !== null;
  const others = isViolated && random() < 0.7 ? [] : RULE_NAMES.filter(() => random() < 0.5);
  return [...checked, await checkFlip(run, others)];
}

/** Often picks the challenge of a rule that is off, because it begins close to a violation. */
function pickScenario(rulesOff: readonly RuleName[], random: Random): Run["scenario"] {
  const challenges = SCENARIO_NAMES.filter((name) =>
    initialRunOf(name).rulesOff.some((rule) => rulesOff.includes(rule)),
  );
  if (challenges.length > 0 && random() < 0.5) return pick(random, challenges);
  return random() < 0.2 ? RANDOM_FAULTS : pick(random, SCENARIO_NAMES);
}

function isOver({ outcome, step }: Player): boolean {
  return safetyAt(outcome, step).some(({ violation }) => violation !== null);
}

/** Prefers to crash a node that has just received a message, and perhaps not synced it. */
function pickSteppedAction(player: Player, random: Random): UserAction {
  const { scene } = player.step;
  const crashes = scene.arrows
    .filter(({ phase }) => phase === "received")
    .map(({ to }): UserAction => ({ type: "crash", node: to }))
    .filter((crash) => obstacleTo(crash, scene) === null);
  return crashes.length > 0 && random() < 0.4 ? pick(random, crashes) : pickAction(player, random);
}

/** Returns actions that ignore the state of the cluster, as those of an edited link may. */
function pickBlindActions({ run, step }: Player, random: Random): TimedAction[] {
  const ids = step.scene.nodes.map(({ id }) => id);
  let { timeMs } = run.actions.at(-1)!.at;
  return Array.from({ length: BLIND_ACTIONS }, (_, number): TimedAction => {
    timeMs += pick(random, PAUSES_MS);
    const common = { node: pick(random, ids), at: { events: 0, timeMs } };
    const type = pick(random, BLIND_TYPES);
    if (type === "send") return { ...common, type, text: `x${number}` };
    if (type === "cut" || type === "heal") return { ...common, type, peer: pick(random, ids) };
    return { ...common, type };
  });
}

/** Flips the switches of a run, and checks that the result is an ordinary run. */
export async function checkFlip(old: Run, rulesOff: readonly RuleName[]): Promise<CheckedRun> {
  const { run, outcome, rescue } = await flipInWorker({ run: old, rulesOff });
  const { fingerprint } = await simulateInWorker(run);
  assert.equal(fingerprint, outcome.fingerprint, `cannot repeat ${outcome.recording.command}`);
  if (rescue !== null)
    assert(buildReplay(outcome.recording).steps.some(({ id }) => id === rescue.stepId));
  return checkOutcome(run, outcome);
}

/** Checks that a run has no failed check, except for a violation that its step shows. */
function checkOutcome(run: Run, outcome: Outcome): CheckedRun {
  const { violation, violations, recording } = outcome;
  const context = `${violations.join("\n")}\n${formatCommand(run, outcome.fingerprint)}`;
  const isAllowed = violation !== null && run.rulesOff.length > 0;
  assert.deepEqual(violations, isAllowed ? [violation.description] : [], context);
  const { steps } = buildReplay(recording);
  for (const { sentence } of steps)
    assert.doesNotMatch(sentence, /undefined|NaN|cannot be trusted|stops voting/, context);
  if (violation === null) return { run, violation };
  const position = steps.findIndex(({ id }) => id === violation.stepId);
  const firstRed = steps.findIndex((step) => safetyAt(outcome, step).some((p) => p.violation));
  assert.equal(firstRed, position, context);
  assert(isShown(violation, steps[position]!.scene), `the step does not show ${context}`);
  assert.equal(violation.lostEntry === null, violation.property === "Election Safety", context);
  return { run, violation };
}

function isShown({ property, nodes, term, lostEntry }: Violation, scene: Scene): boolean {
  const state = scene.nodes.find(({ id }) => id === nodes.at(-1))!.state!;
  if (lostEntry === null) return state.role === "leader" && state.term === term;
  if (property !== "Leader Completeness") return termAt(state, lostEntry.index) !== lostEntry.term;
  return state.term >= term;
}
