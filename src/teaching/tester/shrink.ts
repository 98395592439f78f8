/** Repeats a run with fewer steps or nodes, to find a short one that goes wrong in the same way. */

import type { NodeId } from "../../base/types.ts";
import { type Departure, UNSAVED_RULE } from "./figure-2.ts";
import type { TestedProgram } from "./processes.ts";
import { checkProgress } from "./progress.ts";
import { type CalmPeriod, TestRun } from "./run.ts";
import { type Envelope, isIgnoredRequest, type RunStep } from "./step.ts";

/** The events of a run that is to be repeated. They are steps of an earlier run. */
export interface RunScript {
  /** The earlier run's nodes that take part. The first one becomes node 1, and so on. */
  readonly nodes: readonly NodeId[];
  readonly steps: readonly RunStep[];
  /** The period that follows the steps, with the earlier run's node IDs. Null if none follows. */
  readonly calm: CalmPeriod | null;
}

/**
 * Returns what is wrong with a run. That is its departure, unless a loss of safety can be told as
 * its damage. A stall or an error after a departure may have another cause, and a story must be
 * about one mistake.
 */
export function findingOf({
  departure,
  failure,
}: TestRun): TestRun["failure"] | TestRun["departure"] {
  if (departure === null) return failure;
  // Both then show a missing handler, which the stall explains better.
  if (failure?.blame && [failure.blame.step, departure.step].every(isIgnoredRequest))
    return failure;
  const isSafetyLost = failure?.kind === "violation" && failure.blame === undefined;
  return isSafetyLost && departure.name !== UNSAVED_RULE ? failure : departure;
}

/** Returns the calm period of a run if the finding concerns that period as a whole. */
export function failedCalmOf(run: TestRun): TestRun["calm"] {
  return run.failure?.blame !== undefined && findingOf(run) === run.failure ? run.calm : null;
}

/** Returns the script that repeats a run. A calm period is ordinary steps, unless it has failed. */
export function scriptOf(run: TestRun): RunScript {
  const { nodes, steps } = run;
  const calm = failedCalmOf(run);
  return { nodes, steps: steps.slice(nodes.length, calm?.start), calm };
}

/**
 * Runs a script, and skips the events that are no longer possible.
 *
 * @param endsAt - A departure from Figure 2. The run ends at the first one like it.
 * @param isExact - See `TestedProgram.ask`.
 */
export async function runScript(
  program: TestedProgram,
  { nodes, steps, calm }: RunScript,
  { endsAt = null, isExact = false }: { endsAt?: Departure | null; isExact?: boolean },
): Promise<TestRun> {
  const run = await TestRun.start(program, nodes.length, isExact);
  const rename = (node: NodeId) => nodes.indexOf(node) + 1;
  const hasEnded = () =>
    endsAt !== null &&
    run.departure?.name === endsAt.name &&
    run.departure.isUnsafe === endsAt.isUnsafe;
  const repeated = new Map<RunStep, RunStep | null>();
  /** Finds a message by the step that sent it, or else the latest message like it. */
  const findAgain = (old: Envelope): Envelope | undefined => {
    const { sentIn } = old;
    const isLike =
      (to: NodeId) =>
      ({ message }: Envelope) =>
        message.to === to && message.type === old.message.type;
    const position = sentIn.sent.filter(isLike(old.message.to)).indexOf(old);
    const isWanted = isLike(rename(old.message.to));
    const isFirstStart = sentIn.input.type === "start" && sentIn.input.disk === null;
    const sender = isFirstStart ? run.steps[rename(sentIn.node) - 1] : repeated.get(sentIn);
    const exact = sender?.sent.filter(isWanted)[position];
    return (
      exact ??
      run.history
        .stepsOf(rename(sentIn.node))
        .flatMap(({ sent }) => sent)
        .findLast(isWanted)
    );
  };
  for (const step of steps) {
    if (hasEnded()) break;
    const { node, input, envelope } = step;
    if (!nodes.includes(node) || !nodes.includes(envelope?.sentIn.node ?? node)) continue;
    if (input.type !== "message") repeated.set(step, await run.trigger(rename(node), input.type));
    const message = envelope === null ? undefined : findAgain(envelope);
    if (message !== undefined) repeated.set(step, await run.deliver(message));
  }
  const connected = run.nodes.filter((node) => calm?.connected.includes(nodes[node - 1]!));
  if (calm !== null && connected.length >= run.history.majority)
    await checkProgress(run, { ...calm, connected });
  if (hasEnded()) run.failure = null;
  return run;
}

/**
 * Shrinks a run that has a finding, until no single change helps or `hasBudget` returns false.
 *
 * @param onShrunk - Receives each better run.
 */
export async function shrink(
  program: TestedProgram,
  original: TestRun,
  hasBudget: () => boolean,
  onShrunk: (run: TestRun) => void,
): Promise<void> {
  const { kind, name } = findingOf(original)!;
  const endsAt = kind === "departure" ? original.departure : null;
  let best = scriptOf(original);
  const attempt = async (change: Partial<RunScript>): Promise<boolean> => {
    if (!hasBudget()) return false;
    const run = await runScript(program, { ...best, ...change }, { endsAt });
    const finding = findingOf(run);
    if (finding?.kind !== kind || finding.name !== name) return false;
    if (
      endsAt !== null &&
      run.departure?.step !== run.steps.at(-1) &&
      run.steps.length > run.nodes.length
    )
      return false;
    best = scriptOf(run);
    onShrunk(run);
    return true;
  };
  /** Removes blocks of `size` steps, from the end of the script to its start. */
  const removeBlocks = async (size: number, stride: number): Promise<void> => {
    for (let end = best.steps.length; end > 0; end = Math.min(end - stride, best.steps.length))
      await attempt({ steps: best.steps.toSpliced(Math.max(0, end - size), Math.min(size, end)) });
  };

  await attempt({});
  if (best.calm === null) await attempt({ steps: causesOf(best.steps) });
  else if (!(await attempt({ steps: [] })))
    await attempt({ calm: { ...best.calm, isThorough: false } });
  for (let previous = Infinity; sizeOf(best) < previous;) {
    previous = sizeOf(best);
    for (let size = best.steps.length >> 1; size > 4; size >>= 1) await removeBlocks(size, size);
    for (const size of [1, 2, 3, 4]) await removeBlocks(size, 1);
    for (const nodes of triplesOf(best.nodes)) if (best.nodes.length > 3) await attempt({ nodes });
    // Two steps may matter only together, such as the timeouts that bring two nodes to one term.
    for (let second = best.steps.length - 1; second > 0 && sizeOf(best) === previous; second--)
      for (let first = 0; first < second - 1 && sizeOf(best) === previous; first++)
        await attempt({ steps: best.steps.toSpliced(second, 1).toSpliced(first, 1) });
  }
  // A node that stays down should be in the story only if it matters, and node 1 should begin.
  if (best.calm !== null) await attempt({ calm: { ...best.calm, connected: best.nodes } });
  const actors = [...best.steps.map(({ node }) => node), ...(best.calm?.connected ?? [])];
  await attempt({ nodes: [...new Set([...actors, ...best.nodes])] });
}

function sizeOf({ nodes, steps }: RunScript): number {
  return nodes.length + steps.length;
}

/** Returns the last of `steps`, and the steps that can have influenced it. */
export function causesOf(steps: readonly RunStep[]): RunStep[] {
  const senders = new Set<RunStep | undefined>([steps.at(-1)]);
  const nodes = new Set<NodeId>();
  const causes = steps.toReversed().filter((step) => {
    if (!senders.has(step) && !nodes.has(step.node)) return false;
    nodes.add(step.node);
    senders.add(step.envelope?.sentIn);
    return true;
  });
  return causes.toReversed();
}

function triplesOf(nodes: readonly NodeId[]): NodeId[][] {
  return nodes.flatMap((a) =>
    nodes.flatMap((b) => nodes.filter((c) => a < b && b < c).map((c) => [a, b, c])),
  );
}
