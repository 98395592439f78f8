/**
 * Checks the five safety properties in Figure 3 of the Raft paper after every simulated event.
 *
 * The checks read each node's Raft core and log. The checksum of an entry covers the whole log up
 * to that entry, so comparing two checksums compares two log prefixes. A follower copies the
 * leader's checksums, though, even if it appends after the wrong entry, so the checks also compare
 * the terms. The tests check further invariants against the disks
 * (test/support/simulator/invariants/).
 */

import type { BootstrapRecord, LogIndex, NodeId, Term } from "../../base/types.ts";
import type { Replica } from "../../node/replica/replica.ts";
import type { CheckCounts, SafetyProperty } from "../playground/safety.ts";
import type { Core } from "../../raft/core.ts";
import { MAX_TERM_RUNS, type NodeState } from "../../formats/trace/events.ts";
import { termAt } from "../trace/node-state.ts";

/** The terms of the newest entries of a log. */
type LogTerms = Pick<NodeState, "termRuns" | "lastIndex">;

/** A violation of a safety property. */
export interface SafetyFinding {
  readonly property: SafetyProperty;
  /** The property, a colon, and a clause that says what is wrong. */
  readonly description: string;
  /** The two leaders of one term, or else the one node whose log is wrong. */
  readonly nodes: readonly NodeId[];
  /** The term that those nodes have won, or else the current term of the node. */
  readonly term: Term;
  /** The last index at which `actual` differs from `expected`, or 0 if no entry is concerned. */
  readonly index: LogIndex;
  /** The log that the node should have, as far as it is known. */
  readonly expected: LogTerms;
  readonly actual: LogTerms;
}

/** A node, with its term and its log at one moment. */
interface NodeLog extends LogTerms {
  readonly id: NodeId;
  readonly term: Term;
}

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
const UNKNOWN_TERMS: LogTerms = { termRuns: [], lastIndex: 0 };
const NO_COMMIT = { ...EMPTY_LOG, term: 0, log: UNKNOWN_TERMS };

/**
 * Detects violations of Election Safety, Leader Append-Only, Log Matching, Leader Completeness and
 * State Machine Safety. Each cluster needs its own checker.
 */
export class SafetyChecker {
  /** The leader of each term that has had a leader, with the log that it had when it won. */
  readonly leaders = new Map<Term, NodeLog>();
  /** The number of checks of each property so far. Each check replaces the object. */
  checks: CheckCounts = {};
  readonly #onViolation: (description: string, finding: SafetyFinding) => void;
  readonly #lastStates = new WeakMap<Core, CheckedState>();
  /** The checksum of every entry that has been the last entry of some log, by index and term. */
  readonly #lastEntryChecksums = new Map<string, number>();
  /** The first log that had an entry of each term. */
  readonly #firstLogs = new Map<Term, LogTerms>();
  /** The checksum of each committed record, by the index of the record's last entry. */
  readonly #committedChecksums = new Map<LogIndex, number>();
  /** The last entry that was committed by the end of each term, in ascending order of terms. */
  readonly #lastCommitByTerm: (LogPosition & { readonly term: Term; readonly log: LogTerms })[] =
    [];
  #lastLeaderTerm: Term = 0;

  /**
   * Creates a checker that calls `onViolation` for each violation.
   *
   * @param predecessor - For a recovered cluster, the end of the log that it inherited. That whole
   *   log counts as committed from the start.
   */
  constructor(
    onViolation: (description: string, finding: SafetyFinding) => void,
    predecessor: BootstrapRecord["predecessor"] = null,
  ) {
    this.#onViolation = onViolation;
    if (predecessor === null) return;
    this.#committedChecksums.set(predecessor.index, predecessor.checksum);
    this.#lastCommitByTerm.push({ ...predecessor, log: UNKNOWN_TERMS });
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
    // While log corruption hides terms, the core only guesses them.
    const termRuns = core.isLogStateKnown ? core.newestTermRuns(MAX_TERM_RUNS) : [];
    const node = { id, term, termRuns, lastIndex: core.lastIndex };
    if (leaderTerm > 0 && leaderTerm !== previous.leaderTerm) this.#checkNewLeader(node, log);
    else if (leaderTerm > 0) this.#checkAppendOnly(node, previous.last, log);
    if (core.isLogStateKnown) this.#checkLogMatching(node, core.termAt(last.index), last);
    if (commitIndex > previous.commitIndex) this.#checkCommit(node, commitIndex, log);
  }

  #count(property: SafetyProperty): void {
    this.checks = { ...this.checks, [property]: (this.checks[property] ?? 0) + 1 };
  }

  #report(
    property: SafetyProperty,
    clause: string,
    actual: NodeLog,
    details: Partial<Pick<SafetyFinding, "nodes" | "index" | "expected">> = {},
  ): void {
    const description = `${property}: ${clause}`;
    const defaults = { nodes: [actual.id], term: actual.term, index: 0, expected: UNKNOWN_TERMS };
    this.#onViolation(description, { property, description, actual, ...defaults, ...details });
  }

  #checkAppendOnly(leader: NodeLog, previousLast: LogPosition, log: Replica["log"]): void {
    this.#count("Leader Append-Only");
    if (containsEntry(log, previousLast)) return;
    const clause = `leader ${leader.id} overwrote or deleted its entry at index ${previousLast.index}`;
    this.#report("Leader Append-Only", clause, leader);
  }

  #checkNewLeader(leader: NodeLog, log: Replica["log"]): void {
    const { id, term } = leader;
    this.#count("Election Safety");
    const other = this.leaders.get(term)?.id;
    this.leaders.set(term, leader);
    this.#lastLeaderTerm = Math.max(this.#lastLeaderTerm, term);
    if (other !== undefined) {
      const clause = `nodes ${other} and ${id} were both elected leader in term ${term}`;
      this.#report("Election Safety", clause, leader, { nodes: [other, id] });
    }
    this.#count("Leader Completeness");
    const commit = this.#lastCommitByTerm.findLast((each) => each.term < term) ?? NO_COMMIT;
    if (!containsEntry(log, commit)) this.#reportIncomplete(leader, commit.index, commit.log);
  }

  #reportIncomplete(leader: NodeLog, index: LogIndex, expected: LogTerms): void {
    const clause = `leader ${leader.id} lacks the committed entry at index ${index}`;
    this.#report("Leader Completeness", clause, leader, { index, expected });
  }

  #checkLogMatching(node: NodeLog, lastTerm: Term | undefined, last: LogPosition): void {
    this.#count("Log Matching");
    const report = (index: LogIndex, term: Term | undefined, expected: LogTerms): void => {
      const clause = `two logs contain an entry with index ${index} and term ${term}, but are not identical up to that entry`;
      this.#report("Log Matching", clause, node, { index: index - 1, expected });
    };
    // The entries of a term come from one leader, so they follow the same entry in every log.
    for (const { firstIndex, term } of node.termRuns.slice(1)) {
      const first = this.#firstLogs.get(term) ?? node;
      this.#firstLogs.set(term, first);
      const start = first.termRuns.find((run) => run.term === term)!.firstIndex;
      const index = Math.max(start, firstIndex);
      const expected = { termRuns: first.termRuns, lastIndex: Math.max(index, first.lastIndex) };
      if (termAt(node, index - 1) !== termAt(expected, index - 1))
        return report(index, term, expected);
    }
    const key = `${last.index} ${lastTerm}`;
    const known = this.#lastEntryChecksums.get(key);
    if (known === undefined) this.#lastEntryChecksums.set(key, last.checksum);
    else if (known !== last.checksum) report(last.index, lastTerm, UNKNOWN_TERMS);
  }

  #checkCommit(node: NodeLog, commitIndex: LogIndex, log: Replica["log"]): void {
    const { id, term } = node;
    this.#count("State Machine Safety");
    const lastCommit = this.#lastCommitByTerm.at(-1) ?? NO_COMMIT;
    const index = Math.min(commitIndex, lastCommit.index);
    const checksum = this.#committedChecksums.get(index);
    if (checksum !== undefined && !containsEntry(log, { index, checksum })) {
      const clause = `node ${id} committed a different entry at index ${index} than was committed before`;
      return this.#report("State Machine Safety", clause, node, {
        index,
        expected: lastCommit.log,
      });
    }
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
    this.#lastCommitByTerm.push({ ...last, term: Math.max(term, lastCommit.term), log: node });
    this.#checkLaterLeaders(node, last.index);
  }

  /** Checks an entry that an old leader has committed against the leaders elected since. */
  #checkLaterLeaders(node: NodeLog, index: LogIndex): void {
    const entryTerm = termAt(node, index);
    if (entryTerm === undefined || node.term >= this.#lastLeaderTerm) return;
    const incomplete = [...this.leaders.values()].findLast(
      (leader) =>
        leader.term > node.term &&
        (index > leader.lastIndex || (termAt(leader, index) ?? entryTerm) !== entryTerm),
    );
    if (incomplete !== undefined) this.#reportIncomplete(incomplete, index, node);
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
