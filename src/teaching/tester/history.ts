/** What has happened in a run so far, as far as the checks of the next step need to know it. */

import type { NodeId, Term } from "../../base/types.ts";
import type { Answer, ReportedEntry, Log } from "./protocol.ts";
import type { RunStep } from "./step.ts";

/** An entry that a node has reported as committed. */
interface Commitment {
  readonly entry: ReportedEntry;
  /** The first step that reported it. */
  readonly step: RunStep;
}

/** The facts of one run that no single node's state shows. */
export class History {
  readonly nodes: readonly NodeId[];
  readonly majority: number;
  /** The first winner of each term, and its log when it was last seen leading that term. */
  readonly leaders = new Map<Term, { readonly node: NodeId; readonly log: Log }>();
  /** The committed entries. The one with index 1 is at position 0. */
  readonly committed: Commitment[] = [];
  /** The steps of each node. */
  readonly #steps = new Map<NodeId, RunStep[]>();

  constructor(nodes: readonly NodeId[]) {
    this.nodes = nodes;
    this.majority = Math.floor(nodes.length / 2) + 1;
    for (const node of nodes) this.#steps.set(node, []);
  }

  /** Returns the steps of a node, oldest first. */
  stepsOf(node: NodeId): readonly RunStep[] {
    return this.#steps.get(node)!;
  }

  /**
   * Returns the nodes of which `node` can know a fact: itself, and each node from which it has
   * received a message that was sent while the fact was true. This needs no understanding of the
   * messages, so it also holds for a program that has its own.
   */
  witnessesFor(node: NodeId, isTrue: (state: Answer) => boolean): readonly NodeId[] {
    const witnesses = new Set([node]);
    for (const { envelope } of this.stepsOf(node))
      if (envelope !== null && isTrue(envelope.sentIn.after)) witnesses.add(envelope.sentIn.node);
    return [...witnesses].toSorted((a, b) => a - b);
  }

  /** Adds a step. The checks of that step come afterward. */
  add(step: RunStep): void {
    const { node, after } = step;
    const { role, commitIndex, disk } = after;
    this.#steps.get(node)!.push(step);
    if (role === "leader" && (this.leaders.get(disk.term)?.node ?? node) === node)
      this.leaders.set(disk.term, { node, log: disk.log });
    for (const entry of disk.log.slice(this.committed.length, commitIndex))
      this.committed.push({ entry, step });
  }
}
