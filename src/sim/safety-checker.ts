/**
 * Checks the five safety properties in Figure 3 of the Raft paper after every simulated event.
 *
 * The checks read each node's Raft core and log. The checksum of an entry covers the whole log up
 * to that entry, so comparing two checksums compares two log prefixes. The tests check further
 * invariants against the disks (test/support/simulator/invariants/).
 */

import type { BootstrapRecord, LogIndex, NodeId, Term } from "../base/types.ts";
import type { Replica } from "../node/replica/replica.ts";
import type { CheckCounts, SafetyProperty } from "../playground/safety.ts";
import type { Core } from "../raft/core.ts";

/** A log index and the chained checksum at that index, which together identify a log prefix. */
interface LogPosition {
  readonly index: LogIndex;
  readonly checksum: number;
}

/** The state of a node after its previous event. */
interface CheckedState {
  /** The term in which the node is the leader, or 0 if it is not the leader. */
  readonly leaderTerm: Term;
  readonly last: LogPosition;
  readonly commitIndex: LogIndex;
}

const EMPTY_LOG: LogPosition = { index: 0, checksum: 0 };

/**
 * Detects violations of Election Safety, Leader Append-Only, Log Matching, Leader Completeness and
 * State Machine Safety. Each cluster needs its own checker.
 */
export class SafetyChecker {
  /** The leader of each term that has had a leader. */
  readonly leaders = new Map<Term, NodeId>();
  /** The number of checks of each property so far. Each check replaces the object. */
  checks: CheckCounts = {};
  readonly #onViolation: (message: string) => void;
  readonly #lastStates = new WeakMap<Core, CheckedState>();
  /** The checksum of every entry that has been the last entry of some log, by index and term. */
  readonly #lastEntryChecksums = new Map<string, number>();
  /** The checksum of each committed record, by the index of the record's last entry. */
  readonly #committedChecksums = new Map<LogIndex, number>();
  /** The last entry that was committed by the end of each term, in ascending order of terms. */
  readonly #lastCommitByTerm: (LogPosition & { readonly term: Term })[] = [];

  /**
   * Creates a checker that calls `onViolation` with a description of each violation.
   *
   * @param predecessor - For a recovered cluster, the end of the log that it inherited. That whole
   *   log counts as committed from the start.
   */
  constructor(
    onViolation: (message: string) => void,
    predecessor: BootstrapRecord["predecessor"] = null,
  ) {
    this.#onViolation = onViolation;
    if (predecessor === null) return;
    this.#committedChecksums.set(predecessor.index, predecessor.checksum);
    this.#lastCommitByTerm.push(predecessor);
  }

  /** Checks the current state of node `id`. Call this method after every event of the node. */
  check(id: NodeId, { core, log }: Replica): void {
    const { term, commitIndex } = core;
    const last = { index: log.lastIndex, checksum: log.lastChecksum };
    const leaderTerm = core.role === "leader" ? term : 0;
    const previous = this.#lastStates.get(core) ?? {
      leaderTerm: 0,
      last: EMPTY_LOG,
      commitIndex: 0,
    };
    const isSame = previous.leaderTerm === leaderTerm && previous.commitIndex === commitIndex;
    if (isSame && previous.last.index === last.index && previous.last.checksum === last.checksum)
      return;
    this.#lastStates.set(core, { leaderTerm, last, commitIndex });
    if (leaderTerm > 0 && leaderTerm !== previous.leaderTerm) this.#checkNewLeader(id, term, log);
    else if (leaderTerm > 0) this.#checkAppendOnly(id, previous.last, log);
    // Skip Log Matching while log corruption hides terms, because the core then only guesses them.
    if (core.isLogStateKnown) this.#checkLogMatching(core.termAt(last.index), last);
    if (commitIndex > previous.commitIndex) this.#checkCommit(id, term, commitIndex, log);
  }

  #count(property: SafetyProperty): void {
    this.checks = { ...this.checks, [property]: (this.checks[property] ?? 0) + 1 };
  }

  #checkAppendOnly(id: NodeId, previousLast: LogPosition, log: Replica["log"]): void {
    this.#count("Leader Append-Only");
    if (!containsEntry(log, previousLast))
      this.#onViolation(
        `Leader Append-Only: leader ${id} overwrote or deleted its entry at index ${previousLast.index}`,
      );
  }

  #checkNewLeader(id: NodeId, term: Term, log: Replica["log"]): void {
    this.#count("Election Safety");
    const other = this.leaders.get(term);
    this.leaders.set(term, id);
    if (other !== undefined)
      this.#onViolation(
        `Election Safety: nodes ${other} and ${id} were both elected leader in term ${term}`,
      );
    this.#count("Leader Completeness");
    const lastCommit = this.#lastCommitByTerm.findLast((commit) => commit.term < term) ?? EMPTY_LOG;
    if (!containsEntry(log, lastCommit))
      this.#onViolation(
        `Leader Completeness: leader ${id} lacks the committed entry at index ${lastCommit.index}`,
      );
  }

  #checkLogMatching(term: Term | undefined, { index, checksum }: LogPosition): void {
    this.#count("Log Matching");
    const end = `index ${index} and term ${term}`;
    const known = this.#lastEntryChecksums.get(end);
    if (known === undefined) this.#lastEntryChecksums.set(end, checksum);
    else if (known !== checksum)
      this.#onViolation(
        `Log Matching: two logs contain an entry with ${end}, but are not identical up to that entry`,
      );
  }

  #checkCommit(id: NodeId, term: Term, commitIndex: LogIndex, log: Replica["log"]): void {
    this.#count("State Machine Safety");
    const lastCommit = this.#lastCommitByTerm.at(-1) ?? { ...EMPTY_LOG, term: 0 };
    const index = Math.min(commitIndex, lastCommit.index);
    const checksum = this.#committedChecksums.get(index);
    if (checksum !== undefined && !containsEntry(log, { index, checksum }))
      this.#onViolation(
        `State Machine Safety: node ${id} committed a different entry at index ${index} than was committed before`,
      );
    let last: LogPosition = lastCommit;
    const from = Math.max(lastCommit.index, log.baseIndex) + 1;
    for (let next = from; next <= commitIndex; next = last.index + 1) {
      const record = log.checksumAt(next);
      if (record === undefined) break;
      last = { index: record.lastIndex, checksum: record.checksum };
      this.#committedChecksums.set(last.index, last.checksum);
    }
    if (last === lastCommit) return;
    if (lastCommit.term >= term) this.#lastCommitByTerm.pop();
    this.#lastCommitByTerm.push({ ...last, term: Math.max(term, lastCommit.term) });
  }
}

/**
 * Returns whether `log` contains the given entry. Also returns true if the checksum at that index
 * is not available without searching the disk.
 */
function containsEntry(log: Replica["log"], { index, checksum }: LogPosition): boolean {
  if (index > log.lastIndex) return false;
  const local = index === 0 ? undefined : log.checksumAt(index);
  return local === undefined || local.checksum === checksum;
}
