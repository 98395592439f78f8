/**
 * Defines the invariants that the Raft paper and Ongaro's thesis guarantee.
 *
 * A bare § refers to the paper. The TLA+ names come from published specifications. Names that end
 * in "Prop" are from CCF's specification, and the others are from specifications that state the
 * lemmas of the Raft proof.
 */

import type { Incarnation, LogIndex, NodeId, Term } from "../../../../src/base/types.ts";
import { isSessionKind } from "../../../../src/formats/record.ts";
import type { TracedMessage } from "../../../../src/formats/trace/events.ts";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import type { Core } from "../../../../src/raft/core.ts";
import { majorityOf, votersOf } from "../../../../src/raft/membership.ts";
import type { Member } from "../../../../src/raft/types.ts";
import { SafetyChecker } from "../../../../src/teaching/simulator/safety-checker.ts";
import type { DurableDisk } from "../durable-disks.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import type { DurableRecord } from "../record-tree.ts";
import { type Observations, checkUnreadableEntry, type Invariant } from "./invariant.ts";

/**
 * Checks the five safety properties of Figure 3 with the same checker as `raft simulate`.
 *
 * TLA+: ElectionSafety, AppendOnlyProp, LogMatching, LeaderCompleteness, StateMachineSafety.
 */
export const figure3: Invariant = {
  name: "Figure 3",
  createCheck() {
    const violations: string[] = [];
    const checker = new SafetyChecker((message) => violations.push(message));
    return {
      onStateChange({ id }, replica) {
        checker.check(id, replica);
        return violations.shift() ?? null;
      },
    };
  },
};

/**
 * Checks that a majority of the voters have a durable vote for each new leader (§5.2). Each voter
 * is identified by its ID and incarnation, and counts once.
 *
 * TLA+: LeaderVotesQuorum.
 */
export const durableVotes: Invariant = {
  name: "Votes are durable",
  createCheck({ disks }) {
    const seen = new WeakMap<Core, number>();
    return {
      onStateChange(machine, { core }) {
        const { term } = core;
        if (core.role !== "leader" || seen.get(core) === term) return null;
        seen.set(core, term);
        const { incarnation } = disks.of(machine);
        const voters = votersOf(core.configuration);
        const granted = voters.filter((voter) =>
          [...disks.disksOfVoter(voter.id, voter.incarnation)].some((durable) =>
            durable.votes
              .get(term)
              ?.some((vote) => vote.id === machine.id && vote.incarnation === incarnation),
          ),
        );
        if (granted.length >= majorityOf(voters.length)) return null;
        return (
          `node ${machine.id} is the leader of term ${term} with only ${granted.length} durable votes ` +
          `of ${voters.length} voters`
        );
      },
    };
  },
};

/**
 * Checks that a node never changes or forgets its durable vote within a term (§5.2, Figure 2). Both
 * slots of the hard state file count.
 *
 * TLA+: VotesGrantedInv.
 */
export const oneVotePerTerm: Invariant = {
  name: "One vote per term",
  createCheck({ disks }) {
    return {
      onSync(machine) {
        const { hardState: newest, votes } = disks.of(machine);
        if (newest === null) return null;
        const { term, votedFor } = newest.hardState;
        const candidates = votes.get(term) ?? [];
        const names = candidates
          .map(({ id, bootId }) => `${id} (${bootId.slice(0, 8)})`)
          .join(" and ");
        if (candidates.length > 1)
          return `the disk of node ${machine.id} recorded votes for ${names} in term ${term}`;
        if (candidates.length === 1 && votedFor === null)
          return `the disk of node ${machine.id} recorded a vote for ${names} in term ${term} and forgot it`;
        return null;
      },
    };
  },
};

/**
 * Checks that the term and commit index of a process never decrease, and that the term on a disk
 * never decreases (§5.1, §5.3, Figure 2).
 *
 * TLA+: MonotonicTermProp, MonotonicCommitIndexProp.
 */
export const monotonic: Invariant = {
  name: "Monotonic term and commitIndex",
  createCheck({ disks }) {
    const seen = new WeakMap<Core, { readonly term: Term; readonly commitIndex: LogIndex }>();
    const onDisk = new WeakMap<DurableDisk, Term>();
    return {
      onStateChange({ id }, { core }) {
        const { term, commitIndex } = core;
        const previous = seen.get(core) ?? { term: 0, commitIndex: 0 };
        seen.set(core, { term, commitIndex });
        if (commitIndex < previous.commitIndex)
          return `node ${id} lowered its commit index from ${previous.commitIndex} to ${commitIndex}`;
        return term < previous.term
          ? `node ${id} went back from term ${previous.term} to ${term}`
          : null;
      },
      onSync(machine) {
        const durable = disks.of(machine);
        const previous = onDisk.get(durable) ?? 0;
        const term = durable.hardState?.hardState.term ?? 0;
        onDisk.set(durable, Math.max(term, previous));
        if (term >= previous) return null;
        return `the disk of node ${machine.id} went back from term ${previous} to ${term}`;
      },
    };
  },
};

/**
 * Checks that two durable logs with an entry of the same index and term are identical up to that
 * entry (§5.3).
 *
 * The check compares contents, so it does not rely on checksums. `RecordTree` represents equal
 * records with equal prefixes by one object, so only records at the same index need to be compared.
 * The checksums must match as well, because they are a function of the log.
 *
 * TLA+: LogMatching.
 */
export const logMatching: Invariant = {
  name: "Log Matching",
  createCheck({ disks: { tree } }) {
    let checkedCount = 0;
    return {
      onSync() {
        const pair = tree.conflicts[checkedCount];
        if (pair === undefined) return null;
        checkedCount += 1;
        return formatConflict(...pair);
      },
    };
  },
};

function formatConflict(a: DurableRecord, b: DurableRecord): string {
  const { term } = a.header;
  const index = Math.max(a.header.firstIndex, b.header.firstIndex);
  const isSame = a.bodyHash === b.bodyHash;
  const difference = !isSame
    ? "its contents"
    : a.previous === b.previous
      ? "its checksum"
      : "the entries before it";
  return `two disks hold entry ${index} of term ${term} and differ in ${difference}`;
}

/**
 * Checks that an entry is durable on a majority of the voters at the moment when it is committed
 * (§5.3, thesis §3.8). A disk that was lost after it acknowledged the entry still counts.
 *
 * TLA+: QuorumLogInv.
 */
export const committedIsDurable: Invariant = {
  name: "Committed is durable",
  createCheck({ disks }) {
    const seen = new WeakMap<Core, LogIndex>();
    return {
      onStateChange(machine, { core, log }) {
        const { commitIndex: index } = core;
        if (index <= (seen.get(core) ?? 0)) return null;
        seen.set(core, index);
        return log.checksumAt(index) === undefined
          ? checkUnreadableEntry(machine, log, index)
          : null;
      },
      onCommit({ machine, replica, index, term, recordEnd, record, newRecords }) {
        if (recordEnd !== index)
          return `node ${machine.id} committed entry ${index} without the rest of its record, which ends at ${recordEnd}`;
        if (record === null)
          return `node ${machine.id} committed entry ${index} of term ${term}, which is on no disk`;
        if (newRecords.length === 0) return null;
        const voters = votersOf(replica.core.configuration);
        const holders = voters.filter(({ id, incarnation }) =>
          disks.hasRecord(id, incarnation, record),
        );
        if (holders.length >= majorityOf(voters.length)) return null;
        return (
          `node ${machine.id} committed entry ${index} of term ${term}, ` +
          `which is on ${holders.length} of ${voters.length} voters' disks`
        );
      },
    };
  },
};

/**
 * Checks that the entries which a Raft core counts as durable are really on its disk (thesis §3.8).
 * A leader counts itself toward the quorum with this index.
 */
export const durableIndex: Invariant = {
  name: "Durable index",
  createCheck(observations) {
    const { disks } = observations;
    const seen = new WeakMap<Core, LogIndex>();
    return {
      onStateChange(machine, replica) {
        const { core, log } = replica;
        const { durableIndex: index } = core;
        if (seen.get(core) === index) return null;
        seen.set(core, index);
        // The log has no checksum below its snapshot, and that snapshot may be only in memory.
        if (index <= log.baseIndex) {
          const problem = explainMissingEntry(observations, machine, replica, index);
          return problem && `node ${machine.id} counts entry ${index} as durable; ${problem}`;
        }
        const local = log.checksumAt(index);
        if (local === undefined) return checkUnreadableEntry(machine, log, index);
        const onDisk = disks.of(machine).log.at(index);
        if (onDisk?.header.checksum === local.checksum) return null;
        const problem = onDisk === null ? "holds nothing there" : "holds another entry there";
        return `node ${machine.id} counts entry ${index} as durable; its disk ${problem}`;
      },
    };
  },
};

/**
 * Checks that the term, the vote and the stored entries that a Raft message reports are on the disk
 * of its sender (Figure 2: persistent state is written before a node responds).
 *
 * AppendEntries and requests for votes do not claim that their entries are stored. A leader sends
 * its entries while it writes them (thesis §10.2.1).
 */
export const durableMessages: Invariant = {
  name: "Durable messages",
  createCheck(observations) {
    const { disks } = observations;
    /** The highest last index that each disk has had, before any truncation. */
    const longest = new WeakMap<DurableDisk, LogIndex>();
    const longestOf = (disk: DurableDisk): LogIndex =>
      Math.max(longest.get(disk) ?? 0, disk.log.lastIndex);
    return {
      onSync(machine) {
        const disk = disks.of(machine);
        longest.set(disk, longestOf(disk));
        return null;
      },
      onSend(machine, replica, to, message) {
        const { id } = machine;
        const disk = disks.of(machine);
        const violation = checkHardState(id, to, message, disk);
        if (violation !== null) return violation;
        if (message.type === "appendReply" && message.result === "matched") {
          const { matchIndex: index } = message;
          const problem = explainMissingEntry(observations, machine, replica, index);
          if (problem !== null) return `node ${id} acknowledges entry ${index}; ${problem}`;
        }
        // A reply that has waited for the sync of its term may be older than a truncation.
        if (!("durableIndex" in message) || message.durableIndex <= longestOf(disk)) return null;
        return `node ${id} reports entry ${message.durableIndex} as durable; its disk ends at ${disk.log.lastIndex}`;
      },
    };
  },
};

/** Returns a violation unless `disk` has the term and the vote that node `id` sends to `to`. */
function checkHardState(
  id: NodeId,
  to: NodeId,
  message: TracedMessage,
  { hardState, votes }: DurableDisk,
): string | null {
  // The messages of a pre-vote name a term that may not have begun.
  if (message.type === "preVote" || message.type === "preVoteReply") return null;
  const { term } = message;
  const durableTerm = hardState?.hardState.term ?? 0;
  if (term > durableTerm) return `node ${id} sends term ${term}; its disk has term ${durableTerm}`;
  const isGranted = message.type === "voteReply" && message.result === "granted";
  if (!isGranted && message.type !== "vote") return null;
  const candidate = isGranted ? to : id;
  if (votes.get(term)?.some((vote) => vote.id === candidate) === true) return null;
  return `node ${id} votes for node ${candidate} in term ${term}; its disk has no such vote`;
}

/**
 * Explains why a power cut would take the entry at `index` from the node on `machine`. Returns null
 * if the entry would survive. This also works for entries that a snapshot has replaced in memory.
 */
function explainMissingEntry(
  { disks, committed }: Observations,
  machine: FaultyMachine,
  { core, log }: Replica,
  index: LogIndex,
): string | null {
  const stored = disks.of(machine).log;
  if (index > stored.lastIndex) return `its disk ends at ${stored.lastIndex}`;
  const record = stored.at(index);
  // A durable snapshot covers the entry, or corruption hides the entry or its term.
  if (record === null || !core.isLogStateKnown || !log.isStateKnown) return null;
  const term = core.termAt(index) ?? committed.termAt(index);
  if (term === undefined || term === record.header.term) return null;
  return `its disk has term ${record.header.term} there instead of ${term}`;
}

interface MatchState {
  readonly incarnation: Incarnation;
  readonly term: Term;
  readonly index: LogIndex;
}

/**
 * Checks that a leader's matchIndex for a follower never decreases within a term, and that the
 * matched entry is on the follower's disk (Figure 2, §5.3). A follower in a later term is exempt,
 * because it may have truncated the entry. For an entry that the leader has trimmed,
 * `durableMessages` checks the follower's acknowledgment instead. The matchIndex may decrease if a
 * fault has changed the follower's disk, because the leader then sends the lost entries again.
 *
 * TLA+: MonotonicMatchIndexProp.
 */
export const matchIndex: Invariant = {
  name: "matchIndex",
  createCheck(observations) {
    const seen = new WeakMap<Core, Map<NodeId, MatchState>>();
    return {
      onStateChange(machine, { core, log }) {
        const { id: leader } = machine;
        if (core.role !== "leader") return null;
        const { term } = core;
        let known = seen.get(core);
        if (known === undefined) seen.set(core, (known = new Map()));
        // Forget removed members, because the matchIndex starts over if a member is added again.
        for (const id of known.keys()) if (core.matchIndexOf(id) === null) known.delete(id);
        for (const { id, incarnation } of core.configuration.members) {
          const index = core.matchIndexOf(id);
          if (index === null) continue;
          const previous = known.get(id);
          const isSameLeadership = previous?.term === term && previous.incarnation === incarnation;
          if (isSameLeadership && previous.index === index) continue;
          known.set(id, { incarnation, term, index });
          const isDamaged = observations.cluster.machines.get(id)?.disk.isDamaged === true;
          if (isSameLeadership && index < previous.index && !isDamaged)
            return `leader ${leader} lowered the matchIndex of node ${id} from ${previous.index} to ${index}`;
          if (index <= log.baseIndex) continue;
          const local = log.checksumAt(index);
          const violation = local === undefined ? checkUnreadableEntry(machine, log, index) : null;
          if (violation !== null) return violation;
          if (
            local === undefined ||
            isMatchPlausible(observations, id, incarnation, index, local.checksum, term)
          )
            continue;
          return `leader ${leader} of term ${term} counts entry ${index} for node ${id}, whose disk does not hold it`;
        }
        return null;
      },
    };
  },
};

/**
 * Returns whether a follower has the entry on its disk, or has moved to a term later than `term`.
 * The entry may be the last one of an installed snapshot, if the leader has trimmed less than the
 * node that sent the snapshot.
 */
function isMatchPlausible(
  { cluster, disks }: Observations,
  id: NodeId,
  incarnation: Incarnation,
  index: LogIndex,
  checksum: number,
  term: Term,
): boolean {
  const machine = cluster.machines.get(id);
  if ((machine?.node?.replica?.core.term ?? 0) > term) return true;
  for (const { log, hardState } of disks.disksOfVoter(id, incarnation)) {
    if (log.checksumAt(index) === checksum) return true;
    if ((hardState?.hardState.term ?? 0) > term) return true;
  }
  return false;
}

/**
 * Checks that the committed entries of each client have consecutive sequence numbers, without gaps
 * or duplicates (§8, thesis §6.3).
 *
 * A custom request ID may start over after its session has been evicted, which happens once
 * `maxSessions` other clients have appended.
 */
export const sessions: Invariant = {
  name: "Session uniqueness",
  createCheck({ cluster }) {
    /**
     * The last sequence number of each live session, with the least recently used session first.
     */
    const last = new Map<string, number>();
    return {
      onCommit({ newRecords }) {
        for (const { header } of newRecords) {
          if (!isSessionKind(header.kind)) continue;
          const { clientId, firstSequence, count, firstIndex } = header;
          const expected = (last.get(clientId) ?? 0) + 1;
          if (firstSequence !== expected) {
            const problem = firstSequence < expected ? "is a duplicate" : "leaves a gap";
            return `entry ${firstIndex} has sequence number ${firstSequence} of client ${clientId.slice(0, 16)}, which ${problem} (expected ${expected})`;
          }
          last.delete(clientId);
          last.set(clientId, firstSequence + count - 1);
          for (const [oldest] of last) {
            if (last.size <= cluster.plan.limits.maxSessions) break;
            last.delete(oldest);
          }
        }
        return null;
      },
    };
  },
};

/**
 * Checks that a configuration entry adds or removes at most one voter (§6, thesis §4.1). Also
 * checks that the previous configuration and an entry of the leader's term were committed first.
 */
export const singleVoterChange: Invariant = {
  name: "One voter at a time",
  createCheck({ disks: { tree }, committed }) {
    let checkedCount = 0;
    return {
      onSync() {
        while (checkedCount < tree.configurations.length) {
          const record = tree.configurations[checkedCount++];
          const previous = record?.previous?.configuration;
          if (record === undefined || previous === null || previous === undefined) continue;
          const { firstIndex, term } = record.header;
          const newVoters = votingPairs(record.configuration?.members ?? []);
          const oldVoters = votingPairs(previous.members);
          const changed = [...newVoters, ...oldVoters].filter(
            (pair) => newVoters.has(pair) !== oldVoters.has(pair),
          ).length;
          if (changed > 1) return `configuration ${firstIndex} changes ${changed} voters at once`;
          if (previous.index > committed.lastIndex)
            return `configuration ${firstIndex} follows ${previous.index}, which is not committed`;
          if ((committed.tip?.header.term ?? 0) < term)
            return `configuration ${firstIndex} of term ${term} came before an entry of that term was committed`;
        }
        return null;
      },
    };
  },
};

function votingPairs(members: readonly Member[]): Set<string> {
  const voters = members.filter(({ role }) => role === "voter");
  return new Set(voters.map(({ id, incarnation }) => `${id} ${incarnation}`));
}
