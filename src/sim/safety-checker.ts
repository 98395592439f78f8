/** The properties that the Raft paper promises at all times (Figure 3), held against what the
 *  nodes' cores and logs say after each event. The chain of an entry stands for the whole log up to
 *  there, so one comparison compares two logs. The tests look at the disks as well, and for more
 *  (test/support/simulator/invariants/). Each cluster is held against them by itself. */

import type { BootstrapRecord, LogIndex, NodeId, Term } from "../base/types.ts";
import type { Replica } from "../node/replica/replica.ts";
import type { Core } from "../raft/core.ts";

/** An entry, and with it all that is before it. */
interface LogPosition {
  readonly index: LogIndex;
  readonly checksum: number;
}

/** What of a process was there after its last event. */
interface NodeState {
  /** The term in which it leads; 0: it does not. */
  readonly leaderTerm: Term;
  readonly last: LogPosition;
  readonly commitIndex: LogIndex;
}

const EMPTY_LOG: LogPosition = { index: 0, checksum: 0 };

export class SafetyChecker {
  /** Who leads in each term. */
  readonly leaders = new Map<Term, NodeId>();
  readonly #onViolation: (message: string) => void;
  readonly #lastStates = new WeakMap<Core, NodeState>();
  /** How logs have ended, by the index and term of their last entry. */
  readonly #lastEntryChecksums = new Map<string, number>();
  /** Chains of the committed entries with which a record ends. */
  readonly #committedChecksums = new Map<LogIndex, number>();
  /** The last entry that was committed by the end of a term; terms rise. */
  readonly #lastCommitByTerm: (LogPosition & { readonly term: Term })[] = [];

  /** `predecessor`: the log on which that cluster was founded: all of it is committed from the start. */
  constructor(
    onViolation: (message: string) => void,
    predecessor: BootstrapRecord["predecessor"] = null,
  ) {
    this.#onViolation = onViolation;
    if (predecessor === null) return;
    this.#committedChecksums.set(predecessor.index, predecessor.checksum);
    this.#lastCommitByTerm.push(predecessor);
  }

  /** After each event of a node. */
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
    else if (leaderTerm > 0 && !containsEntry(log, previous.last))
      this.#onViolation(
        `Leader Append-Only: leader ${id} overwrote or deleted its entry at index ${previous.last.index}`,
      );
    // A term that damage hides is a guess.
    if (core.areTermsKnown) this.#checkLogMatching(core.termAt(last.index), last);
    if (commitIndex > previous.commitIndex) this.#checkCommit(id, term, commitIndex, log);
  }

  #checkNewLeader(id: NodeId, term: Term, log: Replica["log"]): void {
    const other = this.leaders.get(term);
    this.leaders.set(term, id);
    if (other !== undefined)
      this.#onViolation(
        `Election Safety: nodes ${other} and ${id} were both elected leader in term ${term}`,
      );
    const lastCommit = this.#lastCommitByTerm.findLast((commit) => commit.term < term) ?? EMPTY_LOG;
    if (!containsEntry(log, lastCommit))
      this.#onViolation(
        `Leader Completeness: leader ${id} lacks the committed entry at index ${lastCommit.index}`,
      );
  }

  #checkLogMatching(term: Term | undefined, { index, checksum }: LogPosition): void {
    const end = `index ${index} and term ${term}`;
    const known = this.#lastEntryChecksums.get(end);
    if (known === undefined) this.#lastEntryChecksums.set(end, checksum);
    else if (known !== checksum)
      this.#onViolation(
        `Log Matching: two logs contain an entry with ${end}, but are not identical up to that entry`,
      );
  }

  #checkCommit(id: NodeId, term: Term, commitIndex: LogIndex, log: Replica["log"]): void {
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

/** True also while the entry would have to be looked for on the disk. */
function containsEntry(log: Replica["log"], { index, checksum }: LogPosition): boolean {
  if (index > log.lastIndex) return false;
  const local = index === 0 ? undefined : log.checksumAt(index);
  return local === undefined || local.checksum === checksum;
}
