/**
 * Simulates a run of the playground. The page's worker and `raft simulate` share this code.
 *
 * A script or random faults steer the cluster until the user's first action. From then on, only the
 * user's actions do. To rewind, the page simulates a different run from the start.
 */

import { formatNumber } from "../../base/text.ts";
import type { Term } from "../../base/types.ts";
import type { Role } from "../../raft/types.ts";
import { isIntroduction, LESSONS, type ScenarioName } from "../playground/lessons.ts";
import { formatAction, formatCommand } from "../playground/link.ts";
import { sortRules } from "../playground/rules.ts";
import {
  type Flip,
  type FlippedRun,
  InvalidRun,
  type Outcome,
  type RandomFaults,
  type Run,
  RUN_LIMITS,
  type TimedAction,
} from "../playground/run.ts";
import { withNoOpTexts, withoutInternalEntries } from "../trace/client-entries.ts";
import { buildReplay, indexLabels } from "../trace/replay.ts";
import { type ActionQueue, exactActions, RetimedActions } from "./action-queue.ts";
import { describeAction, performAction } from "./actions.ts";
import { judgeRun } from "./challenges/challenge.ts";
import { injectRandomFaults, planRandomFaults } from "./demonstration.ts";
import { RecordedRun, type UserInput } from "./recorded-run.ts";
import { findRescue } from "./rescue.ts";
import { SCENARIOS } from "./scenarios/all.ts";
import { type Scenario, Script } from "./script.ts";
import type { SimulationResult } from "./simulation.ts";
import { explainViolation } from "./violation.ts";

/**
 * The time without a change, in addition to the longest election timeout, after which a cluster
 * counts as idle. A node that was down or alone abstains for a second.
 */
const IDLE_MARGIN_MS = 1_200;
/**
 * The time by which an action extends that margin. A lost connection takes up to a second to come
 * back before the abstention begins, and a node needs two seconds to notice that it is alone.
 */
const ACTION_MARGIN_MS = 1_000;
/** The longest time for which a cluster runs after an action or a script if it never settles. */
const MAX_UNATTENDED_MS = 20_000;

/** The outcome of a run, with the details that only `raft simulate` and the tests need. */
export interface DetailedOutcome extends Outcome {
  readonly result: SimulationResult;
  /** A description of each situation that the scenario's script expected but did not reach. */
  readonly failures: readonly string[];
}

type Checkpoint = () => Promise<void>;

const NO_CHECKPOINT: Checkpoint = () => Promise.resolve();

/** The part of a run before the user's first action. */
interface Opening extends Pick<Scenario, "description" | "showsValue" | "noOpTexts" | "challenge"> {
  readonly title: string;
  readonly recorded: RecordedRun;
  readonly failures: readonly string[];
  /** The fingerprint at the end of the script, if there is a script. */
  readonly scriptFingerprint?: string;
}

/**
 * Simulates a run from its start. It ends with its script, or with the election that a lesson's
 * script has left open. After an action, it ends when the cluster is idle. It ends early at a
 * safety violation, and at the limits for events and time.
 *
 * @param checkpoint - Awaited between the parts of a long run, which otherwise never yields to the
 *   event loop. If it rejects, so does the run.
 * @throws {InvalidRun} If the run has too many actions, or one that cannot be performed. Also if
 *   it has a rule off, unless this is the worker's copy of the simulator.
 */
export async function simulate(
  run: Run,
  checkpoint: Checkpoint = NO_CHECKPOINT,
): Promise<DetailedOutcome> {
  if (run.actions.length > RUN_LIMITS.actions)
    throw new InvalidRun(
      `A run can have at most ${RUN_LIMITS.actions} actions. Go back to an earlier step, or start over.`,
    );
  const opening = await open(run, exactActions(run.actions), checkpoint);
  const { recorded } = opening;
  const { length } = await performActions(recorded, () => recorded.isActionDue, checkpoint);
  if (length === run.actions.length || recorded.simulation.violations.length > 0)
    return finish(run, opening);
  throw new InvalidRun(
    recorded.isFull
      ? "The run is too long for another action. Go back to an earlier step, or start over."
      : `The run ends before the moment of action ${length + 1}.`,
  );
}

/**
 * Repeats the actions of a run with another set of rules.
 *
 * @throws {InvalidRun} If `simulate` rejects the old run, or the new set of rules.
 */
export async function flipRules(flip: Flip): Promise<FlippedRun> {
  const earlier = await simulate(flip.run);
  const setting = { ...flip.run, rulesOff: sortRules(flip.rulesOff) };
  const opening = await open(setting, new RetimedActions(setting.actions, earlier), NO_CHECKPOINT);
  const { recorded } = opening;
  // If the cluster becomes idle before an action is due, the action happens then.
  const run = { ...setting, actions: await performActions(recorded, () => true, NO_CHECKPOINT) };
  const outcome = finish(run, opening);
  const restored = flip.run.rulesOff.filter((rule) => !run.rulesOff.includes(rule));
  const averted = restored.length > 0 && outcome.violations.length === 0 ? earlier.violation : null;
  return {
    run,
    outcome,
    skippedActions: setting.actions.length - run.actions.length,
    averted: averted && averted.property,
    rescue: averted && findRescue(restored, averted, earlier.recording, outcome.recording),
  };
}

/** Runs the cluster up to the user's first action, or to the end of the opening if none follows. */
async function open(
  { scenario, seed, rulesOff }: Run,
  actions: ActionQueue,
  checkpoint: Checkpoint,
): Promise<Opening> {
  const opening =
    typeof scenario === "string"
      ? await openWithScript(scenario, seed, { rulesOff, actions })
      : await openWithRandomFaults(scenario, seed, { rulesOff, actions }, checkpoint);
  // With other rules, the opening can end before an action that was made during it.
  const { recorded } = opening;
  while (!recorded.mustStop && recorded.nowMs < (recorded.nextActionAt?.timeMs ?? 0)) {
    await recorded.advance(Math.min(recorded.nowMs + 1_000, recorded.nextActionAt!.timeMs));
    await checkpoint();
  }
  return opening;
}

function finish(run: Run, opening: Opening): DetailedOutcome {
  const { recorded, title, description, failures, challenge, showsValue = false } = opening;
  const { simulation, events, labels, messages, safety, isFull: isTruncated } = recorded;
  if (isTruncated) recordTruncation(recorded);
  const whole = simulation.finish(true);
  // Without an action, the script determines the rest of the run, so a link identifies only that.
  const fingerprint = (run.actions.length === 0 && opening.scriptFingerprint) || whole.fingerprint;
  const result = { ...whole, fingerprint };
  const command = formatCommand(run, fingerprint);
  const complete = withNoOpTexts(
    { title, description, command, events, labels },
    opening.noOpTexts,
  );
  const recording = isIntroduction(run.scenario) ? withoutInternalEntries(complete) : complete;
  const { finding } = simulation;
  const violation =
    finding &&
    explainViolation(finding, recorded.findingAt!, buildReplay(recording), {
      acknowledged: simulation.acknowledged,
      violatedProperties: simulation.violatedProperties,
      realLabelOf: indexLabels({ labels, events }),
    });
  return {
    recording,
    messages,
    safety,
    violation,
    violations: result.violations,
    fingerprint,
    isTruncated,
    showsValue,
    challenge:
      challenge === undefined ? null : judgeRun(challenge, { ...run, recording, violation }),
    result,
    failures,
  };
}

async function openWithScript(
  name: ScenarioName,
  seed: number,
  input: UserInput,
): Promise<Opening> {
  const scenario = SCENARIOS[name];
  const { recorded, failures } = await Script.run(scenario, seed, input);
  const scriptFingerprint = recorded.simulation.cluster.fingerprint.toHex();
  // A challenge may leave an election to the user.
  if (scenario.challenge === undefined) await finishElection(recorded);
  return { ...scenario, title: LESSONS[name].title, recorded, failures, scriptFingerprint };
}

/**
 * If a node is a candidate, runs the cluster until that term or a later one has a leader. A missing
 * rule can allow an election that the script does not expect, and only its result shows the harm.
 */
async function finishElection(recorded: RecordedRun): Promise<void> {
  const machines = [...recorded.simulation.cluster.machines.values()];
  const latestTermOf = (role: Role): Term =>
    Math.max(
      ...machines.map(({ node }) =>
        node?.replica?.core.role === role ? node.replica.core.term : 0,
      ),
    );
  const term = latestTermOf("candidate");
  const isDecided = (): boolean => latestTermOf("leader") >= term;
  if (recorded.mustStop || isDecided()) return;
  await recorded.advance(recorded.nowMs + MAX_UNATTENDED_MS, isDecided);
}

async function openWithRandomFaults(
  faults: RandomFaults,
  seed: number,
  input: UserInput,
  checkpoint: Checkpoint,
): Promise<Opening> {
  const recorded = new RecordedRun(planRandomFaults(faults, seed), input);
  recorded.startRecording();
  await injectRandomFaults(recorded.simulation, faults, {
    advance: (untilMs, isDone) => recorded.advance(untilMs, isDone).then(checkpoint),
    isAborted: () => recorded.mustStop,
  });
  const { crashes, partitions, loss, duplicate, reorder } = faults;
  const hasFaults = crashes + partitions + loss + duplicate + reorder > 0;
  return {
    title: `Simulation with seed ${seed}`,
    description: `A client appends entries to a simulated cluster${hasFaults ? " while faults occur at random" : ""}. The nodes run the same code as a real cluster.`,
    recorded,
    failures: [],
  };
}

/**
 * Performs the user's actions until the run must end. The cluster must have run up to the first.
 *
 * @param mayAct - Reports whether the next action may happen now, when the cluster has stopped.
 * @returns The actions that were performed.
 */
async function performActions(
  recorded: RecordedRun,
  mayAct: () => boolean,
  checkpoint: Checkpoint,
): Promise<readonly TimedAction[]> {
  const { cluster, violations } = recorded.simulation;
  const performed: TimedAction[] = [];
  while (violations.length === 0 && !recorded.isFull && mayAct()) {
    const action = recorded.input.actions.take(recorded);
    if (action === null) break;
    performed.push(action);
    // Even an action that changes no datagram must change the fingerprint, which guards a link.
    cluster.fingerprint.addText(formatAction(action));
    recorded.record({ type: "action", timeMs: cluster.nowMs, text: describeAction(action) });
    performAction(recorded, action);
    await runUntilIdle(recorded);
    await checkpoint();
  }
  return performed;
}

/** Runs the cluster until it is idle, and records that. Returns earlier if the run must stop. */
async function runUntilIdle(recorded: RecordedRun): Promise<void> {
  const { simulation } = recorded;
  const { cluster } = simulation;
  const startMs = cluster.nowMs;
  const idleAtMs = (): number =>
    Math.max(startMs + ACTION_MARGIN_MS, recorded.lastChangeMs, simulation.heldUntilMs) +
    longestElectionTimeoutMs(recorded) +
    IDLE_MARGIN_MS;
  const endMs = (): number => Math.min(idleAtMs(), startMs + MAX_UNATTENDED_MS);
  while (cluster.nowMs < endMs()) {
    await recorded.advance(endMs());
    if (recorded.mustStop) return;
  }
  recorded.record({ type: "idle", timeMs: cluster.nowMs, isStable: cluster.nowMs >= idleAtMs() });
}

/** Returns the longest election timeout of a running node, which grows after delayed messages. */
function longestElectionTimeoutMs({ simulation }: RecordedRun): number {
  const machines = [...simulation.cluster.machines.values()];
  return Math.max(...machines.map(({ node }) => node?.replica?.core.timings.electionMaxMs ?? 0));
}

function recordTruncation(recorded: RecordedRun): void {
  recorded.record({
    type: "note",
    timeMs: recorded.simulation.cluster.nowMs,
    title: "The recording ends here",
    headline: "The run is too long to be shown in full.",
    text: `A recording holds about ${formatNumber(RUN_LIMITS.events)} events, and at most ${RUN_LIMITS.timeMs / 60_000} minutes of simulated time.`,
  });
}
