/** What the Raft paper (§) and its thesis promise, and how published TLA+ specifications call it:
 *  with `Prop` CCF's, else those that state the lemmas of Raft's proof. */

import type { Incarnation, LogIndex, NodeId, Term } from "../../../../src/base/types.ts";
import { RECORD_KIND } from "../../../../src/protocol/record.ts";
import { majorityOf, votersOf } from "../../../../src/raft/membership.ts";
import type { Member } from "../../../../src/raft/types.ts";
import type { Core } from "../../../../src/raft/core.ts";
import { Properties } from "../../../../src/sim/properties.ts";
import type { DurableDisk, DurableRecord } from "../durable-state.ts";
import { type Evidence, hiddenText, type Invariant } from "../invariant-monitor.ts";

/** The properties of Figure 3, as `raft simulate` watches them in what cores and logs say. TLA+:
 *  ElectionSafety, AppendOnlyProp, LogMatching, LeaderCompleteness, StateMachineSafety. */
export const figure3: Invariant = {
  name: "Figure 3",
  watch() {
    const broken: string[] = [];
    const properties = new Properties((sentence) => broken.push(sentence));
    return {
      turned({ id }, member) {
        properties.look(id, member);
        return broken.shift() ?? null;
      },
    };
  },
};

/** A leader was elected by a majority of the voters in force whose votes for it are on their disks.
 *  Counted by (id, incarnation), once per voter, from the slots of the hard state. §5.2; TLA+:
 *  LeaderVotesQuorum. */
export const durableVotes: Invariant = {
  name: "Votes are durable",
  watch({ disks }) {
    const seen = new WeakMap<Core, number>();
    return {
      turned(machine, { core }) {
        const { term } = core;
        if (core.role !== "leader" || seen.get(core) === term) return null;
        seen.set(core, term);
        const { incarnation } = disks.of(machine);
        const voters = votersOf(core.configuration);
        const granted = voters.filter((voter) =>
          [...disks.had(voter.id, voter.incarnation)].some((durable) =>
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
export const hardState: Invariant = {
  name: "One vote a term",
  watch({ disks }) {
    return {
      synced(machine) {
        const { hardState: newest, votes } = disks.of(machine);
        if (newest === null) return null;
        const { term, votedFor } = newest.hardState;
        const named = votes.get(term) ?? [];
        const who = named.map(({ id, bootId }) => `${id} (${bootId.slice(0, 8)})`).join(" and ");
        if (named.length > 1) return `the disk of node ${machine.id} named ${who} in term ${term}`;
        if (named.length === 1 && votedFor === null)
          return `the disk of node ${machine.id} named ${who} in term ${term} and forgot it`;
        return null;
      },
    };
  },
};

/** A process's term and commit index never fall, nor does a disk's term. §5.1, §5.3, Figure 2;
 *  TLA+: MonotonicTermProp and MonotonicCommitIndexProp. */
export const monotonic: Invariant = {
  name: "Monotonic term and commitIndex",
  watch({ disks }) {
    const seen = new WeakMap<Core, { readonly term: Term; readonly commitIndex: LogIndex }>();
    const onDisk = new WeakMap<DurableDisk, Term>();
    return {
      turned({ id }, { core }) {
        const { term, commitIndex } = core;
        const before = seen.get(core) ?? { term: 0, commitIndex: 0 };
        seen.set(core, { term, commitIndex });
        if (commitIndex < before.commitIndex)
          return `node ${id} lowered its commit index from ${before.commitIndex} to ${commitIndex}`;
        return term < before.term ? `node ${id} fell from term ${before.term} to ${term}` : null;
      },
      synced(machine) {
        const durable = disks.of(machine);
        const before = onDisk.get(durable) ?? 0;
        const term = durable.hardState?.hardState.term ?? 0;
        onDisk.set(durable, Math.max(term, before));
        if (term >= before) return null;
        return `the disk of node ${machine.id} fell from term ${before} to ${term}`;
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
  watch({ disks: { tree } }) {
    let looked = 0;
    return {
      synced() {
        const pair = tree.conflicts[looked];
        if (pair === undefined) return null;
        looked += 1;
        return conflictText(...pair);
      },
    };
  },
};

function conflictText(a: DurableRecord, b: DurableRecord): string {
  const { term } = a.head;
  const index = Math.max(a.head.firstIndex, b.head.firstIndex);
  const isSame = a.bodyHash === b.bodyHash;
  const what = !isSame ? "its contents" : a.before === b.before ? "its chain" : "what is before it";
  return `two disks hold entry ${index} of term ${term} and differ in ${what}`;
}

/** Whatever becomes committed is at that moment on the disks of a majority of the voters in force,
 *  counted by (id, incarnation). A disk that was lost since it acknowledged counts as it was. §5.3,
 *  thesis §3.8; TLA+: QuorumLogInv. */
export const committedIsDurable: Invariant = {
  name: "Committed is durable",
  watch({ disks }) {
    const seen = new WeakMap<Core, LogIndex>();
    return {
      turned(machine, { core, log }) {
        const { commitIndex: index } = core;
        if (index <= (seen.get(core) ?? 0)) return null;
        seen.set(core, index);
        return log.checksumAt(index) === undefined ? hiddenText(machine, log, index) : null;
      },
      committed({ machine, member, index, term, recordEnd, record, fresh }) {
        if (recordEnd !== index)
          return `node ${machine.id} committed entry ${index} without the rest of its record, which ends at ${recordEnd}`;
        if (record === null)
          return `node ${machine.id} committed entry ${index} of term ${term}, which is on no disk`;
        if (fresh.length === 0) return null;
        const voters = votersOf(member.core.configuration);
        const holders = voters.filter(({ id, incarnation }) =>
          disks.holds(id, incarnation, record),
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
  watch({ disks }) {
    const seen = new WeakMap<Core, LogIndex>();
    return {
      turned(machine, { core, log }) {
        const { durableIndex: index } = core;
        if (seen.get(core) === index) return null;
        seen.set(core, index);
        if (index <= log.baseIndex) return null;
        const own = log.checksumAt(index);
        if (own === undefined) return hiddenText(machine, log, index);
        const held = disks.of(machine).log.at(index);
        if (held?.head.checksum === own.checksum) return null;
        const has = held === null ? "holds nothing there" : "holds another entry there";
        return `node ${machine.id} counts entry ${index} as durable; its disk ${has}`;
      },
    };
  },
};

interface Matched {
  readonly incarnation: Incarnation;
  readonly term: Term;
  readonly index: LogIndex;
}

/** matchIndex never falls within a leadership, and what it says is on that member's disk. A member
 *  that has moved on to a later term may have truncated it since. Figure 2, §5.3; TLA+:
 *  MonotonicMatchIndexProp. */
export const matchIndex: Invariant = {
  name: "matchIndex",
  watch(evidence) {
    const seen = new WeakMap<Core, Map<NodeId, Matched>>();
    return {
      turned(machine, { core, log }) {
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
          const before = known.get(id);
          const goesOn = before?.term === term && before.incarnation === incarnation;
          if (goesOn && before.index === index) continue;
          known.set(id, { incarnation, term, index });
          if (goesOn && index < before.index)
            return `leader ${leader} lowered the matchIndex of node ${id} from ${before.index} to ${index}`;
          if (index <= log.baseIndex) continue;
          const own = log.checksumAt(index);
          const hidden = own === undefined ? hiddenText(machine, log, index) : null;
          if (hidden !== null) return hidden;
          if (own === undefined || hasIt(evidence, id, incarnation, index, own.checksum, term))
            continue;
          return `leader ${leader} of term ${term} counts entry ${index} for node ${id}, whose disk does not hold it`;
        }
        return null;
      },
    };
  },
};

function hasIt(
  { cluster, disks }: Evidence,
  id: NodeId,
  incarnation: Incarnation,
  index: LogIndex,
  chain: number,
  term: Term,
): boolean {
  const machine = cluster.machines.get(id);
  if ((machine?.process?.replica?.core.term ?? 0) > term) return true;
  for (const { log, hardState } of disks.had(id, incarnation)) {
    if (log.at(index)?.head.checksum === chain) return true;
    if ((hardState?.hardState.term ?? 0) > term) return true;
  }
  return false;
}

/** In the committed log the entries of a client stand in the order of their sequences, without a
 *  gap and each once. Only the name that a user chose may begin again, once its client was
 *  forgotten: then `maxSessions` other clients have appended since. §8, thesis §6.3. */
export const sessions: Invariant = {
  name: "Session uniqueness",
  watch({ cluster }) {
    /** The last sequence of each client that is remembered, the longest silent first. */
    const last = new Map<string, number>();
    return {
      committed({ fresh }) {
        for (const { head } of fresh) {
          if (head.kind !== RECORD_KIND.user) continue;
          const { clientId, firstSequence, count, firstIndex } = head;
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
export const oneVoter: Invariant = {
  name: "One voter at a time",
  watch({ disks: { tree }, committed }) {
    let looked = 0;
    return {
      synced() {
        while (looked < tree.configurations.length) {
          const record = tree.configurations[looked++];
          const before = record?.before?.configuration;
          if (record === undefined || before === null || before === undefined) continue;
          const { firstIndex, term } = record.head;
          const now = votingPairs(record.configuration?.members ?? []);
          const old = votingPairs(before.members);
          const changed = [...now, ...old].filter((pair) => now.has(pair) !== old.has(pair)).length;
          if (changed > 1) return `configuration ${firstIndex} changes ${changed} voters at once`;
          if (before.index > committed.lastIndex)
            return `configuration ${firstIndex} follows ${before.index}, which is not committed`;
          if ((committed.tip?.head.term ?? 0) < term)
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
