/** Tracks the current term and vote (Figure 2), and whether they are synced to disk. */

import { assert } from "../base/assert.ts";
import type { NodeIdentity, Term } from "../base/types.ts";
import type { HardState, Vote, WriteId } from "./types.ts";

/**
 * Holds the hard state (the current term and vote) and schedules its writes, one at a time.
 *
 * A change takes effect in memory immediately, and is pending until its write completes. While a
 * change is pending, the node sends no messages and does not count its own vote.
 */
export class HardStateWriter {
  #current: HardState;
  #durable: HardState;
  #writing: { readonly writeId: WriteId; readonly hardState: HardState } | null = null;

  constructor(recovered: HardState) {
    this.#current = recovered;
    this.#durable = recovered;
  }

  /** The current term, which may not be on disk yet. */
  get term(): Term {
    return this.#current.term;
  }

  /** The candidate that this node voted for in the current term. Null if it has not voted. */
  get votedFor(): Vote | null {
    return this.#current.votedFor;
  }

  /** True if the current term or vote is not synced to disk yet. */
  get isPending(): boolean {
    return this.#current !== this.#durable;
  }

  /**
   * Advances to a higher term.
   *
   * @param vote - This node's own identity if it is campaigning in the new term, or else null.
   */
  enterTerm(term: Term, vote: Vote | null): void {
    assert(
      term > this.#current.term,
      `the new term ${term} is not higher than the current term ${this.#current.term}`,
    );
    this.#current = { term, votedFor: vote };
  }

  /** Records this node's vote. A node may vote only once per term (§5.2). */
  vote(vote: Vote): void {
    assert(this.#current.votedFor === null, `this node voted twice in term ${this.#current.term}`);
    this.#current = { term: this.#current.term, votedFor: vote };
  }

  /**
   * Returns the next write of the term and vote. Returns null if the disk is up to date or another
   * write is in progress.
   */
  takeWrite(nextWriteId: () => WriteId): { writeId: WriteId; hardState: HardState } | null {
    if (this.#writing !== null || !this.isPending) return null;
    const write = { writeId: nextWriteId(), hardState: this.#current };
    this.#writing = write;
    return write;
  }

  /** Records that the write returned by `takeWrite` is synced to disk. */
  completeWrite(writeId: WriteId): void {
    assert(this.#writing?.writeId === writeId, `hard state write ${writeId} was not in progress`);
    this.#durable = this.#writing.hardState;
    this.#writing = null;
  }
}

/**
 * Checks whether `vote` went to the process `node`. The comparison includes the boot ID, because
 * processes that run from copies of one data directory have the same node ID and incarnation.
 */
export function isVoteFor(vote: Vote, node: NodeIdentity): boolean {
  return (
    vote.id === node.id && vote.incarnation === node.incarnation && vote.bootId === node.bootId
  );
}
