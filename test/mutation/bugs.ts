/**
 * Lists the bugs that mutation testing inserts. Each is a mistake that a programmer can
 * plausibly make, written as a patch of the source code, with the suites that must detect it.
 */

/** A replacement of text in one source file. */
export interface Edit {
  /** The path of the file, relative to the repository root and with forward slashes. */
  readonly file: string;
  /** The code to replace. It must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
}

/** A bug, together with the edit that inserts it into the source code. */
export interface Bug extends Edit {
  /** The name that selects this bug in `--only NAME`. */
  readonly name: string;
  /** One sentence that says how the patched program misbehaves. */
  readonly description: string;
  /** Further edits, if the bug needs more than one. */
  readonly extraEdits?: readonly Edit[];
  /**
   * The suites that must each detect the bug. A suite is the path of a test file, the simulator, or
   * the name of a campaign of `npm run chaos`.
   */
  readonly detectedBy: readonly string[];
}

const RANDOM_RAFT_TEST = "test/simulation/raft-random.test.ts";
const SIMULATOR = "simulator";
/** The simulator with many clients, for bugs that appear only under load. */
const SIMULATOR_UNDER_LOAD = "simulator under load";
/** The simulator with replicas of state machines in every run, and with more frequent faults. */
const SIMULATOR_WITH_REPLICAS = "simulator with replicas";
/** The simulator with the key-value store in every run. */
const SIMULATOR_WITH_STORE = "simulator with the store";

/** All bugs that mutation testing inserts, one at a time. */
export const BUGS: readonly Bug[] = [
  {
    name: "vote-before-durable",
    description: "A node sends its vote before it is on disk, so it can vote again after a crash.",
    file: "src/raft/state.ts",
    find: "if (state.hardState.isPending) state.outbox.hold(outgoing);\n  else state.outbox.addMessage(outgoing);",
    replace: "state.outbox.addMessage(outgoing);",
    detectedBy: ["test/unit/raft/transcripts.test.ts"],
  },
  {
    name: "step-down-forgets-vote",
    description: "A node that steps down within a term forgets its vote and can vote twice.",
    file: "src/raft/roles.ts",
    find: '  state.candidacy = null;\n  changeRole(state, "follower", reason, []);',
    replace:
      "  if (!isNewTerm) state.hardState.forgetVote();\n" +
      '  state.candidacy = null;\n  changeRole(state, "follower", reason, []);',
    extraEdits: [
      {
        file: "src/raft/hard-state.ts",
        find: "  vote(vote: Vote): void {",
        replace:
          "  forgetVote(): void {\n    this.#current = { term: this.#current.term, votedFor: null };\n  }\n\n" +
          "  vote(vote: Vote): void {",
      },
    ],
    detectedBy: [SIMULATOR],
  },
  {
    name: "log-check-by-term",
    description: "A voter accepts a shorter log as up to date if the last terms are equal.",
    file: "src/raft/election.ts",
    find: "return candidate.lastLogIndex >= state.log.lastIndex;",
    replace: "return true;",
    detectedBy: [RANDOM_RAFT_TEST],
  },
  {
    name: "commit-older-term",
    description: "A leader commits an entry of an older term by counting replicas (Figure 8).",
    file: "src/raft/commit.ts",
    find: "if (index <= state.commitIndex || state.log.termAt(index) !== state.hardState.term) return;",
    replace: "if (index <= state.commitIndex) return;",
    detectedBy: ["test/unit/raft/commit.test.ts"],
  },
  {
    name: "append-truncates-always",
    description: "A late or duplicated AppendEntries truncates the log without a conflict.",
    file: "src/raft/append-entries.ts",
    find: "    if (term !== record.term) return { position, conflictIndex: record.firstIndex };\n",
    replace: "    return { position, conflictIndex: record.firstIndex };\n",
    detectedBy: [SIMULATOR],
  },
  {
    name: "conflict-counts-as-match",
    description: "A leader treats the hint in a rejected AppendEntries as an acknowledgment.",
    file: "src/raft/replication.ts",
    find: "  if (reply.prevLogIndex <= peer.matchIndex) return;\n",
    replace:
      "  if (reply.prevLogIndex <= peer.matchIndex) return;\n" +
      "  peer.matchIndex = Math.max(peer.matchIndex, reply.hintIndex);\n" +
      "  if (state.leadership !== null) advanceCommitIndex(state, state.leadership);\n",
    detectedBy: [RANDOM_RAFT_TEST],
  },
  {
    name: "leader-counts-memory",
    description: "A leader counts itself toward the quorum before its entries are on disk.",
    file: "src/raft/commit.ts",
    find: "? state.durability.durableIndex : 0;",
    replace: "? state.log.lastIndex : 0;",
    detectedBy: [RANDOM_RAFT_TEST, SIMULATOR],
  },
  {
    name: "read-without-round",
    description: "A leader serves reads without confirming that it is still the leader.",
    file: "src/raft/read-index.ts",
    find: "const isOnlyVoter = isRoundConfirmed(state, leadership, Infinity);",
    replace: "const isOnlyVoter = true;",
    extraEdits: [
      {
        file: "src/raft/read-index.ts",
        find: "      if (!isRoundConfirmed(state, leadership, readRound.round)) return;\n",
        replace: "",
      },
    ],
    detectedBy: [RANDOM_RAFT_TEST],
  },
  {
    name: "follower-read-too-early",
    description: "A node serves a read before its commit index has reached the read index.",
    file: "src/node/replica/read-queue.ts",
    find: "    if (core.commitIndex < index) {\n",
    replace: "    if (index === Infinity) {\n",
    detectedBy: [SIMULATOR_UNDER_LOAD, "linearizable"],
  },
  {
    name: "ack-before-commit",
    description: "A leader acknowledges an entry as soon as the entry is in its memory.",
    file: "src/node/replica/append-queue.ts",
    find: "    this.#pending.push({\n      firstIndex,\n      lastIndex: firstIndex + request.count - 1,\n      term,\n      timeMs,\n      attempts,\n      appendedMs: nowMs,\n    });\n    return true;",
    replace:
      "    this.#acknowledge({ firstIndex, lastIndex: firstIndex + request.count - 1, term, timeMs, attempts, appendedMs: nowMs });\n" +
      "    return true;",
    detectedBy: [SIMULATOR, "kill", "pause"],
  },
  {
    name: "duplicate-appended",
    description: "A retransmitted request is appended to the log twice.",
    file: "src/node/replica/append-queue.ts",
    find: `    if (sequence === "duplicate") return "duplicate";\n`,
    replace: '    if (request.firstSequence <= (session?.lastSequence ?? 0)) return "append";\n',
    detectedBy: [SIMULATOR, "linearizable"],
  },
  {
    name: "session-not-rolled-back",
    description: "A client session still records an entry after the entry was truncated.",
    file: "src/state/replicated-state.ts",
    find: "      if (last.sessionUndo !== null) this.sessions.undo(last.sessionUndo);\n",
    replace: "",
    detectedBy: ["test/simulation/storage-corruption.test.ts"],
  },
  {
    name: "two-changes-at-once",
    description: "A second membership change starts before the first is committed.",
    file: "src/raft/configuration-change.ts",
    find: "  if (index > state.commitIndex)\n    return `the previous membership change (index ${index}) is not committed yet`;\n",
    replace: "",
    detectedBy: ["test/unit/raft/transcripts.test.ts"],
  },
  {
    name: "wiped-voter-counted",
    description: "A node with a wiped disk votes as the member that had the same ID.",
    file: "src/raft/membership.ts",
    find: '  return member?.role === "voter" && member.incarnation === incarnation;\n',
    replace: '  return member?.role === "voter" && incarnation !== "";\n',
    extraEdits: [
      {
        file: "src/raft/roles.ts",
        find: "voters.some((voter) => voter.id === id && voter.incarnation === incarnation)",
        replace: 'voters.some((voter) => voter.id === id && incarnation !== "")',
      },
    ],
    detectedBy: ["test/unit/raft/known-bugs.test.ts"],
  },
  {
    name: "bootstrap-conflict-ignored",
    description: "A node completes bootstrap although an initial member announces another record.",
    file: "src/node/bootstrap/bootstrap-state.ts",
    find: "      !hasConflict &&\n",
    replace: "",
    detectedBy: ["test/simulation/bootstrap-search.test.ts"],
  },
  {
    name: "term-and-vote-not-restored",
    description: "A node restarts with the term of its last entry and without its vote.",
    file: "src/storage/directory/hard-state.ts",
    find: "const current = hardState.term >= minTerm ? hardState : { term: minTerm, votedFor: null };",
    replace: "const current: HardState = { term: minTerm, votedFor: null };",
    detectedBy: [SIMULATOR],
  },
  {
    name: "ack-before-fsync",
    description: "Entries count as durable as soon as they are in the page cache.",
    file: "src/storage/log/writer.ts",
    find: "      if (error === null) this.handleSynced(inflight, startedMs);\n      else this.fail(error);\n    });\n",
    replace:
      "      if (error !== null) this.fail(error);\n    });\n    this.handleSynced(inflight, startedMs);\n",
    detectedBy: [SIMULATOR, "power-cuts"],
  },
  {
    name: "failed-sync-retried",
    description: "A failed fsync is retried, and the result of the retry is trusted.",
    file: "src/storage/log/writer.ts",
    find: "      else this.fail(error);\n    });\n",
    replace:
      "      else\n        file.fsyncAsync((again) => {\n          if (again === null) this.handleSynced(inflight, startedMs);\n" +
      "          else this.fail(again);\n        });\n    });\n",
    detectedBy: ["test/unit/storage/log/disk-errors.test.ts"],
  },
  {
    name: "corruption-marker-cleared-early",
    description:
      "The corruption marker is removed when the lost entries are known to be committed, before they are durable again.",
    file: "src/storage/log/store.ts",
    find: "this.durableIndex < this.lostUpTo) return;",
    replace: "Math.max(this.durableIndex, this.commitIndex) < this.lostUpTo) return;",
    detectedBy: ["test/simulation/scenarios-corruption.test.ts"],
  },
  {
    name: "replay-accepted",
    description: "A node accepts a replayed datagram.",
    file: "src/transport/secure-session.ts",
    find: '    if (!this.#replayWindow.isFresh(header.counter)) return "replayed";\n',
    replace: "",
    detectedBy: ["test/simulation/attacker.test.ts"],
  },
  {
    name: "lease-renewed-without-quorum",
    description: "A deposed leader renews a lock that another client now holds.",
    file: "src/node/replica/lease-manager.ts",
    find: "    this.#deps.reads.handleRequest(\n",
    replace:
      "    ((_: null, respond: Respond, _nowMs: number) =>\n" +
      '      respond({ type: "readIndex", index: 0, term: 0 }))(\n',
    detectedBy: ["test/unit/node/replica/lease-manager.test.ts"],
  },
  {
    name: "lease-ttl-starts-before-election",
    description: "A new leader grants a lock that the previous leader has just renewed.",
    file: "src/node/replica/lease-manager.ts",
    find: "?? this.#leaderSinceMs - inheritedAgeMs",
    replace: "?? -inheritedAgeMs",
    detectedBy: [
      "test/unit/node/replica/lease-manager.test.ts",
      "test/unit/node/replica/lease-failover.test.ts",
    ],
  },
  {
    name: "lock-age-forgotten-at-election",
    description: "Frequent elections keep the lock of a dead holder forever.",
    file: "src/node/replica/lease-manager.ts",
    find: "this.#inheritedAgesMs.set(token, ageMs);",
    replace: "this.#inheritedAgesMs.set(token, 0 * ageMs);",
    detectedBy: ["test/simulation/scenarios-locks.test.ts"],
  },
  {
    name: "lock-age-survives-renewal",
    description: "The next leader expires a renewed lock early, because the log still has its age.",
    file: "src/node/replica/lease-manager.ts",
    find: "if (isRenewal && lease.ageMs > 0)",
    replace: "if (isRenewal && lease.ageMs < 0)",
    detectedBy: ["test/simulation/scenarios-locks.test.ts"],
  },
  {
    name: "lock-renewed-before-age-reset",
    description: "A renewal is confirmed although the next leader may lack the reset of the age.",
    file: "src/node/replica/lease-manager.ts",
    find: "(this.#resetIndexes.get(token) ?? 0) > core.commitIndex",
    replace: "(this.#resetIndexes.get(token) ?? 0) > log.lastIndex",
    detectedBy: ["test/unit/node/replica/lease-manager.test.ts"],
  },
  {
    name: "lock-age-survives-restore",
    description: "A restored cluster expires a lock early whose renewal was in the lost entries.",
    file: "src/state/replicated-state.ts",
    find: "header.kind === RECORD_KIND.successor",
    replace: "header.kind === RECORD_KIND.format",
    detectedBy: ["test/unit/storage/offline/restore.test.ts"],
  },
  {
    name: "append-after-lock-release",
    description: "An entry is appended under a lock although the log has an uncommitted release.",
    file: "src/node/replica/append-queue.ts",
    find: 'if (log.state.leases.isHeld(lock)) return "append";',
    replace: 'if (log.state.leases.isHeld(lock, core.commitIndex)) return "append";',
    detectedBy: ["test/unit/node/replica/locked-append.test.ts"],
  },
  {
    name: "trim-passes-snapshot",
    description:
      "A leader trims the log up to the snapshot record, and so deletes the snapshot's chunks.",
    file: "src/node/replica/log-trimmer.ts",
    find: "Math.max(lastIncludedIndexOf(row) + 1, this.#deps.log.firstReadableIndex)",
    replace:
      "Math.max((row.snapshot?.recordIndex ?? row.id) + 1, this.#deps.log.firstReadableIndex)",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "older-snapshot-wins",
    description:
      "A snapshot replaces a newer one, although the log may be trimmed up to the newer one.",
    file: "src/protocol/state-machines.ts",
    find: "lastIncludedIndex <= lastIncludedIndexOf(row) || ",
    replace: "",
    detectedBy: ["test/simulation/state-machines-random.test.ts"],
  },
  {
    name: "new-client-id-overtakes",
    description: "After a failed write, later writes overtake the earlier ones that are pending.",
    file: "src/client/session.ts",
    find: "isRetired ? requestsInFlight > 0 :",
    replace: "isRetired ? false :",
    detectedBy: ["test/simulation/scenarios-write-order.test.ts", SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "commands-during-snapshot-skipped",
    description:
      "A new replica skips the commands that were appended while the snapshot was written.",
    file: "src/client/state-machine/applier.ts",
    find: "this.#deferred.reverse();",
    replace: "this.#deferred.length = 0;",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "chunks-of-other-attempt",
    description: "A new replica also loads the chunks of a competing or abandoned snapshot.",
    file: "src/client/state-machine/applier.ts",
    find: "else if (attemptId === this.row.snapshot?.attemptId) ",
    replace: "else ",
    detectedBy: ["test/simulation/scenarios-replica-snapshots.test.ts"],
  },
  {
    name: "other-state-machine-applied",
    description: "A replica applies the commands of other state machines, including deleted ones.",
    file: "src/client/state-machine/applier.ts",
    find: "prefix?.id !== this.row.id",
    replace: "prefix === null",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "old-version-keeps-running",
    description: "A replica passes the upgrade of its state machine, and applies newer commands.",
    file: "src/client/state-machine/applier.ts",
    find: "if (row.version > ownVersion) throw upgradedError(row, ownVersion);",
    replace: "",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "old-version-snapshot-counts",
    description: "The snapshot of an older version counts after an upgrade.",
    file: "src/protocol/state-machines.ts",
    find: "if (version < row.version) return table;",
    replace: "",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "replica-read-does-not-wait",
    description: "A linearizable read returns before the replica has reached the read index.",
    file: "src/client/state-machine/read-barrier.ts",
    find: " || read.readIndex > this.#appliedIndex()",
    replace: "",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "table-not-rolled-back",
    description:
      "A node keeps a state machine or snapshot whose record was truncated from its log.",
    file: "src/state/replicated-state.ts",
    find: "this.summary = this.applied.at(-1) ?? this.baseSummary;",
    replace:
      "this.summary = { ...(this.applied.at(-1) ?? this.baseSummary), stateMachines: last.stateMachines };",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "table-not-in-header",
    description:
      "A segment header lacks the state machines, so a node forgets them when it restarts.",
    file: "src/storage/log/segment-header.ts",
    find: "encode(stateMachineTable, snapshot.summary.stateMachines)",
    replace: "encode(stateMachineTable, { ...snapshot.summary.stateMachines, rows: [] })",
    detectedBy: [SIMULATOR_WITH_REPLICAS],
  },
  {
    name: "store-txn-read-is-stale",
    description: "A read-only transaction is served without asking the leader.",
    file: "src/kv/etcd/server/server.ts",
    find: "call, isSerializableTxn(request));",
    replace: "call, isSerializableTxn(request) || isReadOnlyTxn(request));",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "store-unknown-outcome-refused",
    description: "A write that may still commit fails with an error that says it had no effect.",
    file: "src/kv/etcd/server/failures.ts",
    find: 'OUTCOME_UNKNOWN: "timeout"',
    replace: 'OUTCOME_UNKNOWN: "noLeader"',
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "native-read-is-stale",
    description: "A store service replies to a read of client.kv without asking the leader.",
    file: "src/kv/server/native-queries.ts",
    find: "stale: isCurrent,",
    replace: "stale: true,",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "native-committed-write-refused",
    description: "A committed write whose result does not arrive is reported as safe to retry.",
    file: "src/client/kv/errors.ts",
    find: "if (REFUSALS.has(cause.code))",
    replace: "if (REFUSALS.has(cause.code) || cause.isRetryable)",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "watch-silent-after-drain",
    description: "A watch whose client was slow once never sends another event.",
    file: "src/kv/etcd/server/watch-stream.ts",
    find: "    if (this.#lagging.size > 0) this.#hub.requestTurn(this);\n",
    replace: "",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "watch-skips-blocked-revision",
    description: "A watch loses the revision that arrives while its stream is full.",
    file: "src/kv/etcd/server/watch-stream.ts",
    find: "&& this.#isBlocked) this.#lagging.set(watch, revision);",
    replace: "&& this.#isBlocked) this.#lagging.set(watch, revision + 1);",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "watch-progress-too-early",
    description: "A watch that lags or has not started sends a progress notification.",
    file: "src/kv/etcd/server/watch-stream.ts",
    find: "if (watch.isIdle && this.#isUpToDate(watch) && !this.#isBlocked)",
    replace: "if (watch.isIdle)",
    detectedBy: ["test/unit/kv/etcd/server/watch-stream.test.ts"],
  },
  {
    name: "watch-ignores-compaction",
    description: "A lagging watch skips compacted events instead of being canceled.",
    file: "src/kv/etcd/server/watch-stream.ts",
    find: "if (from < history.compactRevision) {",
    replace: "if (from < 0) {",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "lease-ttl-in-wrong-unit",
    description: "A server expires a lease after a tenth of its TTL.",
    file: "src/kv/server/lease-timers.ts",
    find: "+ lease.ttl * 1_000",
    replace: "+ lease.ttl * 100",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "outdated-expiry-applied",
    description: "An expiry removes a lease that was renewed after the expiry was proposed.",
    file: "src/kv/store/store.ts",
    find: "this.lease(command.id)?.renewalIndex === command.renewalIndex",
    replace: "this.lease(command.id) !== null",
    detectedBy: ["test/unit/kv/store/store.test.ts"],
  },
  {
    name: "snapshot-detaches-leased-keys",
    description: "A server that starts from a snapshot keeps the keys of a lease that has expired.",
    file: "src/kv/store/key-space.ts",
    find: "if (!isCurrent) return;\n      this.#leaseKeys.attach(address);",
    replace: "if (!isCurrent) return;",
    detectedBy: [SIMULATOR_WITH_STORE],
  },
  {
    name: "buffer-freed-under-write-log",
    description: "A compaction frees a buffer that still has the events of its revision.",
    file: "src/kv/store/records.ts",
    find: "buffer.newestRevision >= compactRevision",
    replace: "buffer.newestRevision > compactRevision",
    detectedBy: ["test/unit/kv/store/layout.test.ts"],
  },
  {
    name: "moved-record-leaves-its-lease",
    description: "The list of a lease keeps the old address of a record that has moved.",
    file: "src/kv/store/key-space.ts",
    find: "if (!this.#index.relocate(from, to)) return;",
    replace: "if (this.#index.relocate(from, to) || from !== to) return;",
    detectedBy: ["test/unit/kv/store/layout.test.ts"],
  },
  {
    name: "snapshot-follows-moved-records",
    description: "A snapshot in progress looks up its addresses in the store's present buffers.",
    file: "src/kv/store/records.ts",
    find: "new RecordReader(this.buffers.slice())",
    replace: "new RecordReader(this.buffers)",
    detectedBy: ["test/unit/kv/store/layout.test.ts"],
  },
  {
    name: "leaf-keeps-outdated-prefix",
    description: "A leaf keeps its heads when it receives a key without the shared prefix.",
    file: "src/kv/store/leaf.ts",
    find: "this.length === 1 || !this.#hasPrefix(key)",
    replace: "this.length === 1",
    detectedBy: ["test/unit/kv/store/layout.test.ts"],
  },
  {
    name: "busy-store-never-reclaims",
    description: "Puts do not move records, so a store without idle time keeps its dead bytes.",
    file: "src/kv/store/key-space.ts",
    find: "const RECLAIM_RATIO = 2;",
    replace: "const RECLAIM_RATIO = 0;",
    detectedBy: ["test/unit/kv/store/layout.test.ts"],
  },
  {
    name: "idle-store-never-reclaims",
    description: "A server frees the memory of compacted versions only during later puts.",
    file: "src/kv/etcd/server/server.ts",
    find: "    this.#reclaimer.maybeStart();\n",
    replace: "",
    detectedBy: ["test/simulation/scenarios-etcd-size.test.ts"],
  },
  {
    name: "small-range-pins-buffers",
    description: "A response with a few keys keeps a large buffer in memory for each.",
    file: "src/kv/store/range.ts",
    find: "yield* unpinAll(kvs)",
    replace: "kvs.length < 0 ? yield* unpinAll(kvs) : kvs",
    detectedBy: ["test/unit/kv/store/layout.test.ts"],
  },
  {
    name: "every-server-evaluates-reads",
    description:
      "Every server, and every later start, evaluates the ranges of a writing transaction.",
    file: "src/kv/store/store.ts",
    find: "cost > SMALL_READ_KEYS ?",
    replace: "cost > SMALL_READ_KEYS * Infinity ?",
    detectedBy: ["test/simulation/scenarios-etcd-bounds.test.ts"],
  },
  {
    name: "costly-transaction-applied",
    description: "The store evaluates a transaction whatever it costs.",
    file: "src/kv/store/store.ts",
    find: "if (isTooCostly(this.#keys, cost)) return",
    replace: "if (cost < 0 && isTooCostly(this.#keys, cost)) return",
    detectedBy: ["test/unit/kv/store/limits.test.ts"],
  },
  {
    name: "slow-conditions-replayed-forever",
    description: "The work of conditions does not bring the next snapshot forward.",
    file: "src/kv/store/store.ts",
    find: "const CONDITION_BYTES_PER_KEY = 4;",
    replace: "const CONDITION_BYTES_PER_KEY = 0;",
    detectedBy: ["test/simulation/scenarios-etcd-bounds.test.ts"],
  },
  {
    name: "deferred-read-keeps-borrowed-key",
    description: "A deferred read refers to the bytes of its command, which the caller reuses.",
    file: "src/kv/store/deferred-result.ts",
    find: "new Uint8Array(borrowed.key)",
    replace: "borrowed.key",
    detectedBy: ["test/unit/kv/store/deferred-result.test.ts"],
  },
  {
    name: "compaction-forces-every-result",
    description: "A compaction evaluates all unread results at once, whatever their size.",
    file: "src/kv/etcd/server/own-results.ts",
    find: "export const MAX_FORCED_KEYS = 500_000;",
    replace: "export const MAX_FORCED_KEYS = Infinity;",
    detectedBy: ["test/simulation/scenarios-etcd-bounds.test.ts"],
  },
  {
    name: "watch-keys-not-counted",
    description: "A server accepts watches whatever the size of their keys.",
    file: "src/kv/etcd/server/watch-hub.ts",
    find: "return key.length + rangeEnd.length;",
    replace: "return 0 * (key.length + rangeEnd.length);",
    detectedBy: ["test/unit/kv/etcd/server/watch-stream.test.ts"],
  },
  {
    name: "waiting-watch-retains-revision",
    description: "A watch that waits for memory keeps all events of a large revision.",
    file: "src/kv/etcd/server/watch-stream.ts",
    find: "held.events = null;",
    replace: "void held;",
    detectedBy: ["test/unit/kv/etcd/server/watch-stream.test.ts"],
  },
  {
    name: "waiting-responses-not-counted",
    description: "The values of responses that wait for admission count toward no limit.",
    file: "src/kv/etcd/transport/call.ts",
    find: "this.waitingResponses.bytes - countedBytes",
    replace: "0 - countedBytes",
    detectedBy: ["test/unit/kv/etcd/transport/listener.test.ts"],
  },
  {
    name: "unread-streams-never-closed",
    description: "Unread streams may retain any amount of discarded values.",
    file: "src/kv/etcd/transport/call.ts",
    find: "retainedBytes += call.stalledBytes(nowMs);",
    replace: "retainedBytes += 0 * call.stalledBytes(nowMs);",
    detectedBy: ["test/unit/kv/etcd/transport/listener.test.ts"],
  },
  {
    name: "corrupt-store-snapshot-loaded",
    description: "A server starts from a snapshot in which a value has changed.",
    file: "src/kv/store/snapshot-blocks.ts",
    find: "this.#checksum !== this.#fields.getUint32(CHECKSUM, true)",
    replace: "this.#checksum < 0",
    detectedBy: ["test/fuzz/store-snapshot.test.ts"],
  },
  {
    name: "loaded-key-counted-twice",
    description: "After a start, each old version of a key counts as a key of its own.",
    file: "src/kv/store/record-blocks.ts",
    find: "this.#index.append(address, end, order === 0);",
    replace: "this.#index.append(address, end, false);",
    detectedBy: ["test/unit/kv/store/layout.test.ts"],
  },
  {
    name: "truncated-store-snapshot-loaded",
    description: "A server starts from a snapshot that lacks its last blocks.",
    file: "src/kv/store/snapshot.ts",
    find: 'if (!this.#hasEnded) throw new InvalidSnapshotError("it is truncated");',
    replace: "",
    detectedBy: ["test/fuzz/store-snapshot.test.ts"],
  },
  {
    name: "command-outlives-lost-lock",
    description: "A command is not stopped when the cluster reports that its lock is lost.",
    file: "src/supervisor/held-lease.ts",
    find: "    this.#runningCommand?.handleLeaseLost();\n",
    replace: "",
    detectedBy: ["test/unit/supervisor/lock.test.ts"],
  },
  {
    name: "run-once-job-released",
    description: "A run-once job is released like a lock, although its key must stay taken.",
    file: "src/supervisor/held-lease.ts",
    find: 'if (this.#isLost || kind === "once") return;',
    replace: "if (this.#isLost) return;",
    extraEdits: [
      {
        file: "src/supervisor/held-lease.ts",
        find: "{ name, kind, token }",
        replace: "{ name, token }",
      },
    ],
    detectedBy: ["test/unit/supervisor/once.test.ts"],
  },
  {
    name: "consumer-skips-unfinished-entry",
    description: "A consumer counts an entry as processed although its command was stopped early.",
    file: "src/supervisor/consumer.ts",
    find: "if (this.#stopping.aborted || isLost) return false;",
    replace: "if (isLost) return false;",
    detectedBy: ["test/unit/supervisor/consumer.test.ts"],
  },
  {
    name: "consumer-trusts-failed-save",
    description: "A consumer treats its offset as saved although the request has failed.",
    file: "src/supervisor/consumer.ts",
    find: ".then(() => this.#tracker.markSaved(offset))",
    replace: ".finally(() => this.#tracker.markSaved(offset))",
    detectedBy: ["test/unit/supervisor/consumer.test.ts"],
  },
  {
    name: "http-proxy-counts-as-local",
    description: "A gateway without a token serves remote clients through a local reverse proxy.",
    file: "src/service/access.ts",
    find: ".some((client) => !loopback.test(client))",
    replace: ".slice(0, 1).some((client) => !loopback.test(client))",
    detectedBy: ["test/unit/http/access.test.ts"],
  },
  {
    name: "http-append-ignores-lock",
    description: "The gateway appends an entry without checking its fencing token.",
    file: "src/http/append-route.ts",
    find: "{ ifLast, lock, requestId }",
    replace: "{ ifLast, lock: lock && undefined, requestId }",
    detectedBy: ["test/unit/http/routes.test.ts"],
  },
  {
    name: "http-ready-without-quorum",
    description: "/readyz reports a node as ready although it is cut off from the quorum.",
    file: "src/http/monitoring-routes.ts",
    find: "{ from: MAX_INDEX, node:",
    replace: "{ stale: true, from: MAX_INDEX, node:",
    detectedBy: ["test/unit/http/routes.test.ts"],
  },
  {
    name: "http-follow-resumes-too-early",
    description:
      "A stream that fails tells its client to resume at entries that it has already sent.",
    file: "src/http/follow-stream.ts",
    find: "      ({ next } = page);\n",
    replace: "",
    detectedBy: ["test/unit/http/routes.test.ts"],
  },
  {
    name: "backup-not-synced",
    description: "A backup file gets its final name before its content is durable.",
    file: "src/storage/offline/backup.ts",
    find: "    file.fsyncSync();\n",
    replace: "",
    detectedBy: ["test/unit/storage/offline/backup.test.ts"],
  },
  {
    name: "backup-name-not-synced",
    description: "A backup is reported as complete although a power cut can undo its last rename.",
    file: "src/storage/offline/backup.ts",
    find: "    this.#disk.syncDirectory();\n",
    replace: "",
    detectedBy: ["test/unit/storage/offline/backup.test.ts"],
  },
  {
    name: "restore-accepts-corrupt-log",
    description: "A restore silently omits the entries that its source has lost to corruption.",
    file: "src/storage/offline/restore.ts",
    find: "  if (source.corruption !== null) throw source.corruption;\n",
    replace: "",
    detectedBy: ["test/unit/storage/offline/restore.test.ts"],
  },
  {
    name: "verify-misses-lost-file",
    description: "A backup passes verification although one of its files is missing.",
    file: "src/storage/offline/verify.ts",
    find: "if (!isRunning && hasLog)",
    replace: "if (!isRunning && !isBackup && hasLog)",
    detectedBy: ["test/unit/storage/offline/backup.test.ts"],
  },
  {
    name: "client-key-skips-validation",
    description: "A node accepts a store command from a client key although it cannot decode it.",
    file: "src/protocol/permissions.ts",
    find: 'return command === null ? "invalid" :',
    replace: 'return command === null ? "client" :',
    detectedBy: ["test/fuzz/client-key.test.ts"],
  },
];

/** Returns all edits of a bug, in the order in which they must be applied. */
export function editsOf(bug: Bug): readonly Edit[] {
  return [bug, ...(bug.extraEdits ?? [])];
}
