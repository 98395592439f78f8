/** Formats the recording of a scenario or a link for the terminal, with the logs side by side. */

import type { LogIndex, NodeId } from "../../base/types.ts";
import { describeSkippedActions } from "../../teaching/playground/flip.ts";
import { type RuleName, RULES } from "../../teaching/playground/rules.ts";
import type { ChallengeState, FlippedRun } from "../../teaching/playground/run.ts";
import { formatEntryText } from "../../teaching/trace/entry-text.ts";
import type { DownCause, NodeState, Recording } from "../../formats/trace/events.ts";
import { isOldLeader, latestLeaderTerm, termAt } from "../../teaching/trace/node-state.ts";
import { buildReplay, formatNote, indexLabels } from "../../teaching/trace/replay.ts";
import type { Replay } from "../../teaching/trace/steps.ts";
import { SimulationLines } from "./simulation-lines.ts";
import { MAX_TABLE_WIDTH } from "../../cli/output/table.ts";
import { terminalColumns } from "../../cli/output/terminal.ts";

const LEGEND =
  "A cell has the term and the text of an entry. [Brackets] mean that the node knows that the entry is committed. A node forgets this when it restarts.";

/** The width of a column. Seven columns fit in `MAX_TABLE_WIDTH`. */
const COLUMN_WIDTH = 13;

interface NodeColumn {
  readonly state: NodeState;
  readonly down: DownCause | null;
}

/**
 * Returns the text of a scenario, without a final newline. Each phase has its note, and then the
 * logs if they have changed.
 *
 * @param isTrace - True to include the events of each phase, as `--trace` formats them.
 */
export function formatScenario(recording: Recording, isTrace: boolean): string {
  const blocks = [
    `${recording.title}\n${wrap(recording.description ?? "")}`,
    wrap(`Each note refers to the last table of logs above it. ${LEGEND}`),
  ];
  const formatter = new SimulationLines(true);
  const nodes = new Map<NodeId, NodeColumn>();
  const labelOf = indexLabels(recording);
  const traceLines: string[] = [];
  let previousTable = "";
  const endPhase = (): void => {
    if (traceLines.length > 0) blocks.push(traceLines.splice(0).join("\n"));
    const table = formatLogs(nodes, labelOf);
    if (table !== previousTable) blocks.push(table);
    previousTable = table;
  };
  for (const event of recording.events) {
    if (isTrace) traceLines.push(...formatter.format(event));
    if (event.type === "note") {
      endPhase();
      blocks.push(`== ${event.title} ==\n${wrap(event.headline)}\n${wrap(formatNote(event))}`);
    } else if (event.type === "down") {
      const node = nodes.get(event.node);
      if (node !== undefined) nodes.set(event.node, { ...node, down: event.cause });
    } else if ("state" in event) {
      nodes.set(event.node, { state: event.state, down: null });
    }
  }
  endPhase();
  return blocks.join("\n\n");
}

/**
 * Returns the steps of a run with the numbers and sentences that the page has while it shows the
 * pre-votes, and then the final logs. Each action of the user has a heading.
 *
 * @param isTrace - True to include the messages of each step.
 */
export function formatSteps(recording: Recording, isTrace: boolean): string {
  const { title, events } = recording;
  const { steps, labelOf } = buildReplay(recording);
  const actions = events.filter((event) => event.type === "action");
  const lines = steps.flatMap(({ landmark, actionCount, timeMs, sentence, details }, position) => {
    const seconds = ((timeMs - steps[0]!.timeMs) / 1_000).toFixed(3);
    const prefix = `${String(position + 1).padStart(4)} ${seconds.padStart(8)}  `;
    const text = [Bun.wrapAnsi(sentence, textWidth() - prefix.length), ...(isTrace ? details : [])];
    const line = prefix + text.join("\n").replaceAll("\n", `\n${" ".repeat(prefix.length)}`);
    if (landmark !== "action") return [line];
    return ["", `== Action ${actionCount}: ${actions[actionCount - 1]!.text} ==`, line];
  });
  const nodes = new Map<NodeId, NodeColumn>();
  for (const { id, state, down } of steps.at(-1)?.scene.nodes ?? [])
    if (state !== null) nodes.set(id, { state, down });
  return [
    title,
    ["step  seconds", ...lines].join("\n"),
    formatLogs(nodes, labelOf),
    wrap(LEGEND),
  ].join("\n\n");
}

/** Formats the goal of a challenge, and the last verdict on it. */
export function formatChallenge({ goal, verdicts }: ChallengeState): string {
  const { status = "open", text = "" } = verdicts.at(-1) ?? {};
  const verdict = {
    solved: `Solved. ${text}`,
    failed: `Failed. ${text}`,
    open: "Not solved. To work on it, add the option --ui.",
  }[status];
  return `${wrap(`Challenge: ${goal}`)}\n${wrap(verdict)}`;
}

/** Lists the rules that are switched off in a run. */
export function formatRulesOff(names: readonly RuleName[]): string {
  const lines = names.map((name) => {
    const { statement, section } = RULES[name];
    return wrap(`Switched off: ${statement.replace(/\.$/, "")} (${section}).`);
  });
  return lines.join("\n");
}

/** Says what a flip has changed. The number of a step is the one that `formatSteps` prints. */
export function formatFlip(flipped: FlippedRun): string {
  const { run, outcome, averted, rescue } = flipped;
  const rule = rescue && RULES[rescue.rule];
  const position = buildReplay(outcome.recording).steps.findIndex(
    ({ id }) => id === rescue?.stepId,
  );
  const sentences = [
    `The steps above repeat those actions with ${run.rulesOff.length === 0 ? "all rules on" : "other rules"}.`,
    rule && `At step ${position + 1}, the rule ${rule.benefit}. ${rescue.sentence}`,
    averted && !rule && "The run takes another course this time.",
    averted && `The actions no longer violate ${averted}.`,
    rule?.caveat,
    describeSkippedActions(flipped),
  ];
  return wrap(sentences.filter(Boolean).join(" "));
}

/** Formats a violation that a missing rule has caused, and what a user has lost by it. */
export function formatLoss(description: string, loss: string): string {
  const cause = "This run lacks a rule of Raft. A real node always follows every rule.";
  return `VIOLATION: ${description}\n${wrap(loss)}\n${cause}`;
}

/** Formats the logs as a table with one column per node and one row per index. */
function formatLogs(nodes: ReadonlyMap<NodeId, NodeColumn>, labelOf: Replay["labelOf"]): string {
  const columns = [...nodes].toSorted(([a], [b]) => a - b);
  const states = columns.map(([, { state }]) => state);
  const leaderTerm = latestLeaderTerm(states);
  const formatRole = ({ state, down }: NodeColumn): string => {
    if (down !== null) return down;
    return isOldLeader(state, leaderTerm) ? "old leader" : state.role;
  };
  const rows = [
    ["", ...columns.map(([id]) => ` node ${id}`)],
    ["", ...columns.map(([, node]) => ` ${formatRole(node)}`)],
    ["index", ...states.map(({ term }) => ` term ${term}`)],
  ];
  const lastIndex = Math.max(...states.map((state) => state.lastIndex));
  for (let index = 1; index <= lastIndex; index++)
    rows.push([String(index), ...states.map((state) => formatCell(state, index, labelOf))]);
  return rows
    .map(([first = "", ...cells]) => {
      const padded = cells.map((cell) => cell.padEnd(COLUMN_WIDTH));
      return `${first.padStart(7)}  ${padded.join("")}`.trimEnd();
    })
    .join("\n");
}

function formatCell(state: NodeState, index: LogIndex, labelOf: Replay["labelOf"]): string {
  const term = termAt(state, index);
  if (term === undefined) return "";
  const { kind = "", text = "" } = labelOf(index, term) ?? {};
  const name = kind === "entry" ? text : kind.replace("noop", "no-op");
  const cell = formatEntryText(`${term} ${name}`, COLUMN_WIDTH - "[] ".length);
  return index <= state.commitIndex ? `[${cell}]` : ` ${cell}`;
}

function wrap(text: string): string {
  return Bun.wrapAnsi(text, textWidth());
}

function textWidth(): number {
  return Math.min(MAX_TABLE_WIDTH, terminalColumns());
}
