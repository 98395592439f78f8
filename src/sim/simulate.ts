/**
 * Simulates a run of the playground. The page's worker and `raft simulate` share this code.
 *
 * A script or random faults steer the cluster until the user's first action. From then on, only the
 * user's actions do. To rewind, the page simulates a different run from the start.
 */

import { formatNumber } from "../base/text.ts";
import { LESSONS, type ScenarioName } from "../playground/lessons.ts";
import { formatAction, formatCommand } from "../playground/link.ts";
import {
  InvalidRun,
  type Outcome,
  type RandomFaults,
  type Run,
  RUN_LIMITS,
  type TimedAction,
} from "../playground/run.ts";
import type { Moment } from "../trace/steps.ts";
import { describeAction, performAction } from "./actions.ts";
import { judgeRun } from "./challenges/challenge.ts";
import { injectRandomFaults, planRandomFaults } from "./demonstration.ts";
import { RecordedRun } from "./recorded-run.ts";
import { SCENARIOS } from "./scenarios/all.ts";
import { type Scenario, Script } from "./script.ts";
import type { SimulationResult } from "./simulation.ts";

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
/** The longest time for which a cluster runs after an action if it never becomes idle. */
const MAX_UNATTENDED_MS = 20_000;

/** The outcome of a run, with the details that only `raft simulate` and the tests need. */
export interface DetailedOutcome extends Outcome {
  readonly result: SimulationResult;
  /** A description of each situation that the scenario's script expected but did not reach. */
  readonly failures: readonly string[];
}

type Checkpoint = () => Promise<void>;

/** The part of a run before the user's first action. */
interface Opening extends Pick<Scenario, "description" | "showsValue" | "challenge"> {
  readonly title: string;
  readonly recorded: RecordedRun;
  readonly failures: readonly string[];
}

/**
 * Simulates a run from its start. It ends with its script or, after an action, when the cluster is
 * idle. It ends early at a safety violation, and at the limits for events and time.
 *
 * @param checkpoint - Awaited between the parts of a long run, which otherwise never yields to the
 *   event loop. If it rejects, so does the run.
 * @throws {InvalidRun} If the run has too many actions, or one that cannot be performed.
 */
export async function simulate(
  run: Run,
  checkpoint: Checkpoint = () => Promise.resolve(),
): Promise<DetailedOutcome> {
  const { scenario, seed, actions } = run;
  if (actions.length > RUN_LIMITS.actions)
    throw new InvalidRun(
      `A run can have at most ${RUN_LIMITS.actions} actions. Go back to an earlier step, or start over.`,
    );
  const firstActionAt = actions[0]?.at ?? null;
  const opening =
    typeof scenario === "string"
      ? await openWithScript(scenario, seed, firstActionAt)
      : await openWithRandomFaults(scenario, seed, firstActionAt, checkpoint);
  const { recorded, title, description, failures, challenge, showsValue = false } = opening;
  await performActions(recorded, actions, checkpoint);

  const { simulation, events, labels, messages, safety, isFull: isTruncated } = recorded;
  if (isTruncated) recordTruncation(recorded);
  const result = simulation.finish(true);
  const { fingerprint, violations } = result;
  const command = formatCommand(run, fingerprint);
  const recording = { title, description, command, events, labels };
  return {
    recording,
    messages,
    safety,
    violations,
    fingerprint,
    isTruncated,
    showsValue,
    challenge: challenge === undefined ? null : judgeRun(challenge, recording),
    result,
    failures,
  };
}

async function openWithScript(
  name: ScenarioName,
  seed: number,
  endAt: Moment | null,
): Promise<Opening> {
  const scenario = SCENARIOS[name];
  return { ...scenario, title: LESSONS[name].title, ...(await Script.run(scenario, seed, endAt)) };
}

async function openWithRandomFaults(
  faults: RandomFaults,
  seed: number,
  endAt: Moment | null,
  checkpoint: Checkpoint,
): Promise<Opening> {
  const recorded = new RecordedRun(planRandomFaults(faults, seed));
  recorded.nextActionAt = endAt;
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

/** Performs each action at its moment. The cluster must have run up to the first of them. */
async function performActions(
  recorded: RecordedRun,
  actions: readonly TimedAction[],
  checkpoint: Checkpoint,
): Promise<void> {
  const { cluster, violations } = recorded.simulation;
  for (const [position, action] of actions.entries()) {
    if (violations.length > 0) return;
    if (recorded.isFull)
      throw new InvalidRun(
        "The run is too long for another action. Go back to an earlier step, or start over.",
      );
    if (!recorded.isActionDue)
      throw new InvalidRun(`The run ends before the moment of action ${position + 1}.`);
    // Even an action that changes no datagram must change the fingerprint, which guards a link.
    for (const character of formatAction(action)) cluster.fingerprint.add(character.charCodeAt(0));
    recorded.record({ type: "action", timeMs: cluster.nowMs, text: describeAction(action) });
    performAction(recorded, action);
    recorded.nextActionAt = actions[position + 1]?.at ?? null;
    await runUntilIdle(recorded);
    await checkpoint();
  }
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
