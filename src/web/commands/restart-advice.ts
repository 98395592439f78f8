/** Adapts the advice of `raft status` to a page that can restart the nodes of its demo. */

import { formatNodes } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import { PARTITION_CAVEAT } from "../../diagnostics/format.ts";
import type { Health, LiveUpdate, MessageLines } from "../portable/api.ts";

/** Returns the health with the page's button in place of the advice to start a node. */
export function withRestartAdvice(
  update: Pick<LiveUpdate, "health" | "nodes" | "localNodes">,
): Health {
  const { health, nodes, localNodes } = update;
  if (localNodes.length === 0) return health;
  const stopped = localNodes.filter(({ isRunning }) => !isRunning).map(({ id }) => id);
  if (stopped.length === 0) return health;
  const advice = [
    `${capitalize(formatNodes(stopped))} ${stopped.length === 1 ? "is" : "are"} not running.`,
    "Click a node in the Live view, and press “Restart”. Each node keeps its data.",
  ].map((text) => ({ text, isCommand: false }));
  if (health.level === "unreachable") {
    const summary =
      stopped.length === localNodes.length ? "stopped: no node is running" : health.summary;
    return { ...health, summary, problems: [advice] };
  }
  // Mention a possible network partition only if some unreachable node may still be running. A node
  // that is known to be stopped cannot be a leader on the other side.
  const mayBePartitioned = nodes.some(({ id, down }) => down !== null && !stopped.includes(id));
  const details = health.details.filter((line) => mayBePartitioned || line !== PARTITION_CAVEAT);
  const repeatsAdvice = (lines: MessageLines) =>
    !mayBePartitioned && lines.some(({ text }) => /^Start nodes? \d.* again/.test(text));
  return {
    ...health,
    details,
    problems: [advice, ...health.problems.filter((lines) => !repeatsAdvice(lines))],
  };
}
