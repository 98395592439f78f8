/** Puts the state of a node into words, for the diagram, the logs and screen readers. */

import { printable } from "../../../base/text.ts";
import type { NodeId, Term } from "../../../base/types.ts";
import { isCutOff } from "../../../teaching/trace/cuts.ts";
import { formatEntryText } from "../../../teaching/trace/entry-text.ts";
import type { EntryLabel } from "../../../formats/trace/events.ts";
import { quorumOf, termAt } from "../../../teaching/trace/node-state.ts";
import type { NodeView, Replay, Scene } from "../../../teaching/trace/steps.ts";
import { NO_ENTRY_KIND } from "../../portable/api.ts";

/** The kind of the label that the live view gives to an entry that has been trimmed. */
export const TRIMMED_KIND = "trimmed";

/** The placeholder for the text of an entry whose label is not known. */
const UNKNOWN_TEXT = "…";

/** The number of colors that the terms take turns with. `tokens.css` defines them. */
const TERM_COLORS = 8;

/**
 * Matches where the details of a command begin: its lease, or the conditions after an operation.
 */
const DETAILS = /(?<=^(?:grant|renew|revoke|expire) (?:a )?lease) | with lease\b| if \w+\(/;
/** Matches a lease ID in a condition, or at the end of the key of a lock or an etcd election. */
const LEASE_ID = /(?<=\blease\(.*\) \S+ )-?\d|(?<=\blocks\/[^/]+\/)[\da-f]|(?<=\/)[\da-f]{12,16}\b/;

/** Returns the value of the attribute `data-term-color`, which sets the CSS variable `--term`. */
export function termColor(term: Term): number {
  return term % TERM_COLORS;
}

/** Returns the role of a node in one or two words, or the reason why it is down. */
export function formatRole({ id, state, down, isOldLeader, isPreVoteFolded }: NodeView): string {
  if (down !== null) return down;
  if (state === null) return "unknown";
  if (isPreVoteFolded) return "timed out";
  if (isOldLeader) return "old leader";
  if (state.role !== "follower" || state.voters.includes(id)) return state.role;
  return state.learners.includes(id) ? "learner" : "non-member";
}

/** Returns the most important fact about a node besides its role and term, or null. */
export function formatBadge(node: NodeView, scene: Scene): string | null {
  const { id, state, down } = node;
  if (node.isLastKnown && state !== null) return "last known";
  if (down !== null || state === null) return null;
  // The core counts a candidate's own vote only once it is on disk, but the vote is already cast.
  const needed = quorumOf(state);
  const tally = `${Math.min(new Set([id, ...state.votes]).size, needed)} of ${needed}`;
  if (state.role === "candidate") return `${tally} votes`;
  if (state.role === "pre-candidate" && !node.isPreVoteFolded) return `${tally} pre-votes`;
  if (isCutOff(scene, id)) return "cut off";
  // A node retains its vote for the whole term, but the vote is of interest only in its election.
  const isElectionOpen = scene.nodes.some(
    (other) =>
      other.id === state.votedFor &&
      other.id !== id &&
      other.down === null &&
      other.state?.term === state.term &&
      (other.state.role === "candidate" || other.state.role === "leader"),
  );
  return isElectionOpen && state.leader === null ? `voted for ${state.votedFor}` : null;
}

/** Returns everything that the diagram shows about a node, as one line. */
export function describeNode(node: NodeView, scene: Scene, host: string | null = null): string {
  const timer = node.down === null ? node.state?.timer : null;
  const facts = [
    formatRole(node),
    node.state && `term ${node.state.term}`,
    formatBadge(node, scene),
    timer &&
      `election timer at ${Math.max(0, Math.round(timer.remainingMs))} of ${Math.round(timer.timeoutMs)} ms`,
    host !== null && `host ${printable(host)}`,
  ];
  return `Node ${node.id}: ${facts.filter(Boolean).join(", ")}`;
}

/** Reports whether a label says that its index has no entry, or no longer has one. */
export function isAbsent(label: EntryLabel | undefined): boolean {
  return label?.kind === TRIMMED_KIND || label?.kind === NO_ENTRY_KIND;
}

/** Returns the text or the kind of an entry, or a placeholder if its label is not known. */
export function formatLabel(label: EntryLabel | undefined): string {
  if (label === undefined) return UNKNOWN_TEXT;
  if (label.kind === "entry" || label.text !== "") return formatEntryText(label.text, Infinity);
  return label.kind === "noop" ? "no-op" : label.kind;
}

/**
 * Returns the beginning of `formatLabel` that a cell shows. A command of the store ends before its
 * details and before any lease ID: "revoke lease", "put owner = ana" or "put locks/job/…".
 */
export function formatShortLabel(label: EntryLabel | undefined): string {
  const text = formatLabel(label);
  if (label?.kind !== "command") return text;
  const operation = text.split(DETAILS, 1)[0]!;
  const idAt = operation.search(LEASE_ID);
  return idAt === -1 ? operation : `${operation.slice(0, idAt)}…`;
}

/** Returns the newest client entry that each node knows to be committed, if it has one. */
export function storedValuesOf(scene: Scene, labelOf: Replay["labelOf"]): Map<NodeId, string> {
  const values = new Map<NodeId, string>();
  for (const { id, state } of scene.nodes) {
    if (state === null) continue;
    for (let index = state.commitIndex; index > 0 && !values.has(id); index--) {
      const label = labelOf(index, termAt(state, index) ?? 0);
      if (label?.kind === "entry") values.set(id, label.text);
    }
  }
  return values;
}
