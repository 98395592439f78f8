/** Known bugs of Raft implementations, each as a patch of our sources, and who must find it. */

/** Replaces text that stands exactly once in the file. */
export interface Edit {
  /** Relative to the root, with slashes. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

export interface Bug extends Edit {
  readonly name: string;
  /** What is wrong then. */
  readonly sentence: string;
  /** Further edits that the first one needs. */
  readonly also?: readonly Edit[];
  /** Each must find it by itself: test files, the simulator, or measures of `npm run chaos`. */
  readonly foundBy: readonly string[];
}

const RANDOM = "test/simulation/raft-random.test.ts";
const SIMULATOR = "simulator";
/** With many clients: what only a load shows. */
const LOADED = "simulator under load";

export const BUGS: readonly Bug[] = [
  {
    name: "vote-before-durable",
    sentence: "A vote leaves before it is on the disk: after a crash the node votes again.",
    file: "src/raft/state.ts",
    find: "if (state.hard.pending) state.outbox.hold(outgoing);\n  else state.outbox.message(outgoing);",
    replace: "state.outbox.message(outgoing);",
    foundBy: ["test/unit/raft/transcripts.test.ts"],
  },
  {
    name: "step-down-forgets-vote",
    sentence: "Following within the same term frees the vote, which is then given twice.",
    file: "src/raft/roles.ts",
    find: '  state.candidacy = null;\n  changeRole(state, "follower", reason, []);',
    replace:
      "  if (!entersTerm) state.hard.forgetVote();\n" +
      '  state.candidacy = null;\n  changeRole(state, "follower", reason, []);',
    also: [
      {
        file: "src/raft/persistent-state.ts",
        find: "  /** The next write, if one is needed and none is under way. */",
        replace:
          "  forgetVote(): void {\n    this.#current = { term: this.#current.term, votedFor: null };\n  }\n\n" +
          "  /** The next write, if one is needed and none is under way. */",
      },
    ],
    foundBy: [SIMULATOR],
  },
  {
    name: "log-check-by-term",
    sentence: "Among logs of one last term a shorter one passes for as complete.",
    file: "src/raft/election.ts",
    find: "return last.lastIndex >= state.log.lastIndex;",
    replace: "return true;",
    foundBy: [RANDOM],
  },
  {
    name: "commit-older-term",
    sentence: "A leader commits an older term's entry by counting (Figure 8).",
    file: "src/raft/commit.ts",
    find: "if (index <= state.commitIndex || state.log.termAt(index) !== state.hard.term) return;",
    replace: "if (index <= state.commitIndex) return;",
    foundBy: ["test/unit/raft/commit.test.ts"],
  },
  {
    name: "append-truncates-always",
    sentence: "A late or doubled append truncates the log although nothing conflicts.",
    file: "src/raft/append-entries.ts",
    find: "    if (term !== record.term) return { at, conflictsAt: record.firstIndex };\n",
    replace: "    return { at, conflictsAt: record.firstIndex };\n",
    foundBy: [SIMULATOR],
  },
  {
    name: "conflict-counts-as-match",
    sentence: "The hint of a refusal is taken for an acknowledgement.",
    file: "src/raft/replication.ts",
    find: "  if (reply.prevIndex <= peer.matchIndex) return;\n",
    replace:
      "  if (reply.prevIndex <= peer.matchIndex) return;\n" +
      "  peer.matchIndex = Math.max(peer.matchIndex, reply.hintIndex);\n" +
      "  if (state.leadership !== null) advanceCommitIndex(state, state.leadership);\n",
    foundBy: [RANDOM],
  },
  {
    name: "leader-counts-memory",
    sentence: "A leader counts its own entries before they are on its disk.",
    file: "src/raft/commit.ts",
    find: "? state.durability.durableIndex : 0;",
    replace: "? state.log.lastIndex : 0;",
    foundBy: [RANDOM, SIMULATOR],
  },
  {
    name: "read-without-round",
    sentence: "A leader answers reads without asking whether it still leads.",
    file: "src/raft/heartbeat.ts",
    find: "const alone = isRoundConfirmed(state, leadership, Infinity);",
    replace: "const alone = true;",
    also: [
      {
        file: "src/raft/heartbeat.ts",
        find: "      if (!isRoundConfirmed(state, leadership, open.round)) return;\n",
        replace: "",
      },
    ],
    foundBy: [RANDOM],
  },
  {
    name: "follower-read-too-early",
    sentence: "A read is answered before this node has committed up to its read index.",
    file: "src/node/replica/read-queue.ts",
    find: "    if (core.commitIndex < index) {\n",
    replace: "    if (index === Infinity) {\n",
    foundBy: [LOADED, "linearizable"],
  },
  {
    name: "answer-when-appended",
    sentence: "A client is told that its entry was added when it is in the leader's memory.",
    file: "src/node/replica/append-queue.ts",
    find: "    this.#waiters.push({\n      firstIndex,\n      lastIndex: firstIndex + request.count - 1,\n      term,\n      timeMs,\n      requesters,\n      sinceMs: nowMs,\n    });\n    return true;",
    replace:
      "    this.#appended({ firstIndex, lastIndex: firstIndex + request.count - 1, term, timeMs, requesters, sinceMs: nowMs });\n" +
      "    return true;",
    foundBy: [SIMULATOR, "kill", "pause"],
  },
  {
    name: "duplicate-appended",
    sentence: "A request that was sent twice enters the log twice.",
    file: "src/node/replica/append-queue.ts",
    find: `    if (first + request.count - 1 <= last) return "duplicate";\n`,
    replace: '    if (first <= last) return "append";\n',
    foundBy: [SIMULATOR, "linearizable"],
  },
  {
    name: "session-not-rolled-back",
    sentence: "The session of a truncated entry still says that the entry is there.",
    file: "src/state/replicated-state.ts",
    find: "      if (last.session !== null) this.sessions.undo(last.session);\n",
    replace: "",
    foundBy: ["test/simulation/storage-corruption.test.ts"],
  },
  {
    name: "two-changes-at-once",
    sentence: "A second change of members begins before the first is committed.",
    file: "src/raft/configuration-change.ts",
    find: "  if (index > state.commitIndex)\n    return `the previous membership change (index ${index}) is not committed yet`;\n",
    replace: "",
    foundBy: ["test/unit/raft/transcripts.test.ts"],
  },
  {
    name: "wiped-voter-counted",
    sentence: "An empty disk under the old id votes as the node that it was.",
    file: "src/raft/membership.ts",
    find: '  return member?.role === "voter" && member.incarnation === incarnation;\n',
    replace: '  return member?.role === "voter" && incarnation !== "";\n',
    also: [
      {
        file: "src/raft/roles.ts",
        find: "voters.some((v) => v.id === id && v.incarnation === incarnation)",
        replace: 'voters.some((v) => v.id === id && incarnation !== "")',
      },
    ],
    foundBy: ["test/unit/raft/known-bugs.test.ts"],
  },
  {
    name: "two-foundings-meet",
    sentence: "A founder becomes a member although another record claims one of its founders.",
    file: "src/node/bootstrap/bootstrap-state.ts",
    find: "return !rival && record.founders",
    replace: "return record.founders",
    foundBy: ["test/simulation/bootstrap-search.test.ts"],
  },
  {
    name: "term-and-vote-not-kept",
    sentence: "A restart begins with the last entry's term and no vote.",
    file: "src/storage/directory/hard-state.ts",
    find: "const current = hardState.term >= termMin ? hardState : { term: termMin, votedFor: null };",
    replace: "const current: HardState = { term: termMin, votedFor: null };",
    foundBy: [SIMULATOR],
  },
  {
    name: "ack-before-fsync",
    sentence: "Entries count as durable when they are in the page cache.",
    file: "src/storage/log/writer.ts",
    find: "      if (error === null) this.synced(inflight, startedMs);\n      else this.fail(error);\n    });\n",
    replace:
      "      if (error !== null) this.fail(error);\n    });\n    this.synced(inflight, startedMs);\n",
    foundBy: [SIMULATOR, "power-cuts"],
  },
  {
    name: "failed-sync-tried-again",
    sentence: "A sync that failed is tried again and believed.",
    file: "src/storage/log/writer.ts",
    find: "      else this.fail(error);\n    });\n",
    replace:
      "      else\n        file.sync((again) => {\n          if (again === null) this.synced(inflight, startedMs);\n" +
      "          else this.fail(again);\n        });\n    });\n",
    foundBy: ["test/unit/storage/refusals.test.ts"],
  },
  {
    name: "damage-forgotten-by-commit-index",
    sentence:
      "The note of damage goes when what is missing here is known committed, before it is durable.",
    file: "src/storage/log/store.ts",
    find: "this.syncedIndex < this.damagedTo) return;",
    replace: "Math.max(this.syncedIndex, this.committedIndex) < this.damagedTo) return;",
    foundBy: ["test/simulation/scenarios-corruption.test.ts"],
  },
  {
    name: "replays-taken",
    sentence: "A recorded datagram is taken again.",
    file: "src/transport/handshake.ts",
    find: '    if (!this.#window.isFresh(header.counter)) return "replayed";\n',
    replace: "",
    foundBy: ["test/simulation/attacker.test.ts"],
  },
  {
    name: "lock-confirmed-by-anybody",
    sentence: "A leader that was deposed unawares confirms a lock that is another's by now.",
    file: "src/node/replica/lease-manager.ts",
    find: "    this.#parts.reads.offer(\n",
    replace: '    ((_: null, told: Answer) => told({ type: "readIndex", index: 0, term: 0 }))(\n',
    foundBy: ["test/unit/node/names.test.ts"],
  },
  {
    name: "lock-period-begins-before-the-election",
    sentence: "A new leader gives a lock away that the one before has just confirmed.",
    file: "src/node/replica/lease-manager.ts",
    find: "Math.max(this.#heardMs.get(token) ?? 0, this.#leadsSinceMs)",
    replace: "(this.#heardMs.get(token) ?? 0)",
    foundBy: ["test/unit/node/names.test.ts", "test/unit/node/lock-leaders.test.ts"],
  },
  {
    name: "entry-behind-a-release",
    sentence: "An entry is added under a lock whose release is in the log and not committed.",
    file: "src/node/replica/append-queue.ts",
    find: 'if (log.names.holds(lock)) return "append";',
    replace: 'if (log.names.holds(lock, core.commitIndex)) return "append";',
    foundBy: ["test/unit/node/locked-append.test.ts"],
  },
];

/** All edits of a bug, in their order. */
export function editsOf(bug: Bug): readonly Edit[] {
  return [bug, ...(bug.also ?? [])];
}
