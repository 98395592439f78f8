/** What the Raft paper (§) and its thesis promise, and how published TLA+ specifications call it:
 *  with `Prop` CCF's, else those that state the lemmas of Raft's proof. */

import type { Incarnation, LogIndex, NodeId, Term } from "../../../../src/base/types.ts";
import { RECORD_KIND } from "../../../../src/protocol/record.ts";
import type { Core } from "../../../../src/raft/core.ts";
import { majorityOf, votersOf } from "../../../../src/raft/membership.ts";
import type { Member } from "../../../../src/raft/types.ts";
import { SafetyChecker } from "../../../../src/sim/safety-checker.ts";
import type { DurableDisk } from "../durable-disks.ts";
import type { DurableRecord } from "../record-tree.ts";
import { type Observations, checkUnreadableEntry, type Invariant } from "./invariant.ts";

/** The properties of Figure 3, as `raft simulate` watches them in what cores and logs say. TLA+:
 *  ElectionSafety, AppendOnlyProp, LogMatching, LeaderCompleteness, StateMachineSafety. */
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

/** A leader was elected by a majority of the voters in force whose votes for it are on their disks.
 *  Counted by (id, incarnation), once per voter, from the slots of the hard state. §5.2; TLA+:
 *  LeaderVotesQuorum. */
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
          `node ${machine.id} leads in term ${term} by ${granted.length} durable votes ` +
          `of ${voters.length} voters`
        );
      },
    };
  },
};

/** A disk names one candidate in a term, for ever: no vote is changed or forgotten within a term.
 *  Both slots are looked at. §5.2, Figure 2; TLA+: VotesGrantedInv. */
export const oneVotePerTerm: Invariant = {
  name: "One vote a term",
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
          return `the disk of node ${machine.id} named ${names} in term ${term}`;
        if (candidates.length === 1 && votedFor === null)
          return `the disk of node ${machine.id} named ${names} in term ${term} and forgot it`;
        return null;
      },
    };
  },
};

/** A process's term and commit index never fall, nor does a disk's term. §5.1, §5.3, Figure 2;
 *  TLA+: MonotonicTermProp and MonotonicCommitIndexProp. */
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
          ? `node ${id} fell from term ${previous.term} to ${term}`
          : null;
      },
      onSync(machine) {
        const durable = disks.of(machine);
        const previous = onDisk.get(durable) ?? 0;
        const term = durable.hardState?.hardState.term ?? 0;
        onDisk.set(durable, Math.max(term, previous));
        if (term >= previous) return null;
        return `the disk of node ${machine.id} fell from term ${previous} to ${term}`;
      },
    };
  },
};

/** If two logs contain an entry with the same index and term, then they are identical in all
 *  entries up to it. By contents, whatever the chain says: records with the same bytes and the same
 *  past are one object in the tree, so each is compared with those of its own index only. The chain
 *  is a function of the log, so it is the same, too. §5.3; TLA+: LogMatching. */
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
      ? "its chain"
      : "what is before it";
  return `two disks hold entry ${index} of term ${term} and differ in ${difference}`;
}

/** Whatever becomes committed is at that moment on the disks of a majority of the voters in force,
 *  counted by (id, incarnation). A disk that was lost since it acknowledged counts as it was. §5.3,
 *  thesis §3.8; TLA+: QuorumLogInv. */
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

/** What a core counts as durable on its own disk is there, byte for byte. thesis §3.8. */
export const durableIndex: Invariant = {
  name: "Durable index",
  createCheck({ disks }) {
    const seen = new WeakMap<Core, LogIndex>();
    return {
      onStateChange(machine, { core, log }) {
        const { durableIndex: index } = core;
        if (seen.get(core) === index) return null;
        seen.set(core, index);
        if (index <= log.baseIndex) return null;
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

interface MatchState {
  readonly incarnation: Incarnation;
  readonly term: Term;
  readonly index: LogIndex;
}

/** matchIndex never falls within a leadership, and what it says is on that member's disk. A member
 *  that has moved on to a later term may have truncated it since. Figure 2, §5.3; TLA+:
 *  MonotonicMatchIndexProp. */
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
        // Whoever was removed and let in again is counted anew.
        for (const id of known.keys()) if (core.matchIndexOf(id) === null) known.delete(id);
        for (const { id, incarnation } of core.configuration.members) {
          const index = core.matchIndexOf(id);
          if (index === null) continue;
          const previous = known.get(id);
          const isSameLeadership = previous?.term === term && previous.incarnation === incarnation;
          if (isSameLeadership && previous.index === index) continue;
          known.set(id, { incarnation, term, index });
          if (isSameLeadership && index < previous.index)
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
    if (log.at(index)?.header.checksum === checksum) return true;
    if ((hardState?.hardState.term ?? 0) > term) return true;
  }
  return false;
}

/** In the committed log the entries of a client stand in the order of their sequences, without a
 *  gap and each once. Only the name that a user chose may begin again, once its client was
 *  forgotten: then `maxSessions` other clients have appended since. §8, thesis §6.3. */
export const sessions: Invariant = {
  name: "Session uniqueness",
  createCheck({ cluster }) {
    /** The last sequence of each client that is remembered, the longest silent first. */
    const last = new Map<string, number>();
    return {
      onCommit({ newRecords }) {
        for (const { header } of newRecords) {
          if (header.kind !== RECORD_KIND.user) continue;
          const { clientId, firstSequence, count, firstIndex } = header;
          const expected = (last.get(clientId) ?? 0) + 1;
          if (firstSequence !== expected) {
            const problem = firstSequence < expected ? "again" : "too early";
            return `entry ${firstIndex} is sequence ${firstSequence} of client ${clientId.slice(0, 16)} ${problem}: ${expected} was next`;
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

/** A configuration entry changes the set of voting (id, incarnation) pairs by at most one; it comes
 *  only when the one before it is committed, and an entry of its own term. §6, thesis §4.1. */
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
