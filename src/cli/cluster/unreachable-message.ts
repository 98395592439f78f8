/**
 * Formats the details of a "cannot reach cluster" error: where the client searched, what it found,
 * and what the user can do next. Performs no I/O.
 */

import { formatList, formatNodes } from "../../base/lists.ts";
import { MIN_DISCOVERY_MS } from "../../client/failures.ts";
import type { DiscoveredCluster, UnreachableDetails } from "../../client/types.ts";
import type { Hints } from "../../diagnostics/command-suggestions.ts";
import { commandVoice, sentenceOf } from "../../diagnostics/diagnostics.ts";
import { advice, asParagraph, firstFew } from "../../diagnostics/format.ts";
import { CLIENT_TIMEOUT_MS } from "../args/options.ts";

/** What most commands wait unless told otherwise. */
const USUAL_SECONDS = CLIENT_TIMEOUT_MS / 1_000;

/** A node that may be meant, whose data lies on this machine. */
export interface LocalNode {
  /** What it does, and what it holds. */
  readonly text: string;
  /** The command that starts it, perhaps with others; null: it runs. */
  readonly start: string | null;
  /** Then it answers at no address. */
  readonly isSuspended: boolean;
}

/**
 * Formats the lines that follow the heading of a "cannot reach cluster" error (exit code 3): where
 * the client searched, what it found, and what to do next.
 *
 * @param typed - The command-line arguments after the executable.
 */
export function nobodyAnswersText(
  nobody: UnreachableDetails,
  here: readonly LocalNode[],
  typed: readonly string[],
  hints: Hints,
): string {
  const voice = commandVoice(nobody.cluster, hints);
  return [
    ...searchLines(nobody),
    ...nobody.diagnostics.map((fact) => asParagraph(sentenceOf(fact, voice))),
    ...otherClusterLines(nobody, hints),
    ...here.map((node) => asParagraph(node.text)),
    ...nextSteps(nobody, here, typed, hints),
  ].join("\n");
}

function searchLines({ interfaces, methods: ways }: UnreachableDetails): readonly string[] {
  const discovery = ways.filter((way) => way === "multicast" || way === "broadcast");
  const from = interfaces.length === 0 ? "" : ` from ${formatList(interfaces)}`;
  const methods = [
    ...(discovery.length === 0 ? [] : [`by ${formatList(discovery)}${from}`]),
    ...(ways.length === discovery.length ? [] : ["at their known addresses"]),
  ];
  return methods.length === 0 ? [] : [`Searched for nodes ${methods.join(", and ")}.`];
}

function otherClusterLines(
  { discovered: heard, cluster }: UnreachableDetails,
  hints: Hints,
): readonly string[] {
  const others = heard.filter((one) => one.cluster !== cluster);
  if (others.length === 0) return [];
  const names = others.map((one) => `"${one.cluster}" (${stateText(one)})`);
  return [
    `Discovered other clusters: ${firstFew(names, `${hints.executable} clusters`).join(", ")}.`,
    "If you meant one of them, add --cluster NAME.",
  ];
}

/** "leader bob@lab-21", "waiting for node 3" */
export function stateText({ leader, waitingFor }: DiscoveredCluster): string {
  if (leader !== null) return `leader ${leader.userHost || `node ${leader.id}`}`;
  return waitingFor.length > 0 ? `waiting for ${formatNodes(waitingFor)}` : "no leader";
}

function nextSteps(
  { seconds, diagnostics: facts, hasNodeKey }: UnreachableDetails,
  here: readonly LocalNode[],
  [name = "", ...rest]: readonly string[],
  hints: Hints,
): readonly string[] {
  const steps: string[] = [];
  // Behind the words a flag may be that of a command to be run.
  const words = rest.length > 0 ? " ..." : "";
  const again = rest.length > 0 ? ' (replace "..." with your other arguments):' : ":";
  // Whoever was not waited for may well run.
  const isHasty = seconds * 1_000 < MIN_DISCOVERY_MS;
  if (isHasty) {
    const command = hints.command(`${name} --timeout ${USUAL_SECONDS}s`, words);
    steps.push(advice(`The timeout may have been too short. To wait longer${again}`, command));
  }
  // What was measured says what to do; another node or address is no help.
  const isMeasured = facts.some(({ type }) => type !== "problem");
  const stopped = here.flatMap(({ start }) => start ?? []);
  const starts = [...new Set(stopped)];
  const nodes = stopped.length > 1 ? "these nodes" : "this node";
  const where = starts.length > 1 ? ", each in its own terminal" : "";
  if (starts.length > 0) steps.push(advice(`To start ${nodes}${where}:`, ...starts));
  else if (hasNodeKey && !isHasty && !isMeasured && here.length === 0)
    steps.push(advice("If no node is running yet, start one:", hints.up(1)));
  if (!isMeasured && !here.some(({ isSuspended }) => isSuspended)) {
    const sentence = `If the cluster runs on other machines, specify the address of one of them${again}`;
    steps.push(advice(sentence, hints.command(name, ` --peers HOST${words}`)));
  }
  return steps;
}
