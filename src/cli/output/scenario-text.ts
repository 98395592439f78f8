/** Formats the recording of a scenario for the terminal: each note, and the logs side by side. */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { EntryLabel, NodeState, Recording } from "../../trace/events.ts";
import { isOldLeader, latestLeaderTerm, termAt } from "../../trace/node-state.ts";
import { SimulationLines } from "./simulation-lines.ts";
import { MAX_TABLE_WIDTH } from "./table.ts";

const LEGEND =
  "Each note refers to the last table of logs above it. A cell has the term and the text of an entry. [Brackets] mean that the node knows that the entry is committed. A node forgets this when it restarts.";

/** The width of a column. Seven columns fit in `MAX_TABLE_WIDTH`. */
const COLUMN_WIDTH = 13;

interface NodeColumn {
  readonly state: NodeState;
  readonly isDown: boolean;
}

/**
 * Returns the text of a scenario, without a final newline. Each phase has its note, and then the
 * logs if they have changed.
 *
 * @param isTrace - True to include the events of each phase, as `--trace` formats them.
 */
export function formatScenario(recording: Recording, isTrace: boolean): string {
  const blocks = [`${recording.title}\n${wrap(recording.description ?? "")}`, wrap(LEGEND)];
  const formatter = new SimulationLines(true);
  const nodes = new Map<NodeId, NodeColumn>();
  const labels = [...recording.labels];
  const traceLines: string[] = [];
  let previousTable = "";
  const endPhase = (): void => {
    if (traceLines.length > 0) blocks.push(traceLines.splice(0).join("\n"));
    const table = formatLogs(nodes, labels);
    if (table !== previousTable) blocks.push(table);
    previousTable = table;
  };
  for (const event of recording.events) {
    if (isTrace) traceLines.push(...formatter.format(event));
    if (event.type === "note") {
      endPhase();
      blocks.push(`== ${event.title} ==\n${wrap(event.headline)}\n${wrap(event.text)}`);
    } else if (event.type === "down") {
      const node = nodes.get(event.node);
      if (node !== undefined) nodes.set(event.node, { ...node, isDown: true });
    } else if ("state" in event) {
      nodes.set(event.node, { state: event.state, isDown: false });
      labels.push(...event.entries);
    }
  }
  endPhase();
  return blocks.join("\n\n");
}

/** Formats the logs as a table with one column per node and one row per index. */
function formatLogs(nodes: ReadonlyMap<NodeId, NodeColumn>, labels: readonly EntryLabel[]): string {
  const columns = [...nodes].toSorted(([a], [b]) => a - b);
  const states = columns.map(([, { state }]) => state);
  const leaderTerm = latestLeaderTerm(states);
  const formatRole = ({ state, isDown }: NodeColumn): string => {
    if (isDown) return "crashed";
    return isOldLeader(state, leaderTerm) ? "old leader" : state.role;
  };
  const rows = [
    ["", ...columns.map(([id]) => ` node ${id}`)],
    ["", ...columns.map(([, node]) => ` ${formatRole(node)}`)],
    ["index", ...states.map(({ term }) => ` term ${term}`)],
  ];
  const lastIndex = Math.max(...states.map((state) => state.lastIndex));
  for (let index = 1; index <= lastIndex; index++)
    rows.push([String(index), ...states.map((state) => formatCell(state, index, labels))]);
  return rows
    .map(([first = "", ...cells]) => {
      const padded = cells.map((cell) => cell.padEnd(COLUMN_WIDTH));
      return `${first.padStart(7)}  ${padded.join("")}`.trimEnd();
    })
    .join("\n");
}

function formatCell(state: NodeState, index: LogIndex, labels: readonly EntryLabel[]): string {
  const term = termAt(state, index);
  if (term === undefined) return "";
  const { kind = "", text = "" } =
    labels.find((label) => label.index === index && label.term === term) ?? {};
  const cell = `${term} ${kind === "entry" ? text : kind.replace("noop", "no-op")}`;
  return index <= state.commitIndex ? `[${cell}]` : ` ${cell}`;
}

function wrap(text: string): string {
  return Bun.wrapAnsi(text, MAX_TABLE_WIDTH);
}
