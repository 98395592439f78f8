/** Lets `raft test` run our own Raft core, with a clock that only the inputs advance. */

import { Core } from "../../../src/raft/core.ts";
import type { RaftMessage } from "../../../src/raft/messages.ts";
import type {
  Answer,
  ReportedEntry,
  Input,
  Log,
  Message,
} from "../../../src/teaching/tester/protocol.ts";
import {
  identityOf,
  LIMITS,
  membersOf,
  RECORD_BYTES,
  runsOf,
  TIMINGS,
} from "../raft/node-fixture.ts";

/** One node, from one start to the next. Every write is durable before the answer. */
export class CoreAdapter {
  readonly #core: Core;
  readonly #log: ReportedEntry[];
  #votedFor: number | null;
  #nowMs = 0;

  constructor({ id, nodes, disk }: Input & { type: "start" }) {
    this.#log = [...(disk?.log ?? [])];
    this.#votedFor = disk?.votedFor ?? null;
    const votedFor = this.#votedFor === null ? null : identityOf(this.#votedFor);
    this.#core = new Core({
      self: identityOf(id),
      hardState: { term: disk?.term ?? 0, votedFor },
      baseIndex: 0,
      baseTerm: 0,
      termRuns: runsOf(recordsOf(this.#log, 0)),
      lastIndex: this.#log.length,
      configurations: [{ index: 0, members: membersOf(nodes) }],
      commitIndex: 0,
      minCommitIndexToVote: 0,
      timings: TIMINGS,
      isTimeoutFixed: true,
      limits: LIMITS,
      seed: id,
      nowMs: 0,
    });
  }

  handle(input: Input): Answer {
    const core = this.#core;
    const deadlineMs = core.nextDeadlineMs();
    this.#nowMs += 0.001;
    if (input.type === "timeout") core.expireElectionTimer((this.#nowMs += TIMINGS.electionMaxMs));
    else if (input.type === "heartbeat") core.tick((this.#nowMs += TIMINGS.heartbeatMs));
    else if (input.type === "message") this.#receive(input.from, input.message);
    else if (input.type === "command" && core.propose(1, RECORD_BYTES).ok)
      this.#log.push([core.term, input.command]);
    const send = this.#drain();
    return {
      send,
      resetTimer: core.nextDeadlineMs() !== deadlineMs,
      role: core.role === "pre-candidate" ? "follower" : core.role,
      commitIndex: core.commitIndex,
      disk: { term: core.term, votedFor: this.#votedFor, log: this.#log },
    };
  }

  #receive(from: number, message: Message): void {
    const original = message["original"] as RaftMessage;
    const action = this.#core.step(identityOf(from), original, this.#nowMs);
    if (action === null || original.type !== "append") return;
    if (action.truncateFrom !== null) this.#log.length = action.truncateFrom - 1;
    if (action.appendFrom === null) return;
    this.#log.push(
      ...(message["entries"] as Log).slice(action.appendFrom - original.prevLogIndex - 1),
    );
  }

  /** Performs the core's output until there is none, and returns the messages. */
  #drain(): Message[] {
    const core = this.#core;
    const send: Message[] = [];
    for (let isBusy = true; isBusy;) {
      const { hardState, coreEntry, messages, sends } = core.takeReady();
      isBusy = hardState !== null || sends.length > 0;
      if (coreEntry !== null) this.#log.push([coreEntry.term, null]);
      send.push(...messages.map(({ to, message }) => toMessage(to, message, [])));
      for (const { to, term, round, fromIndex, maxBytes, commitIndex } of sends) {
        const prevLogIndex = fromIndex - 1;
        const entries = this.#log.slice(
          prevLogIndex,
          prevLogIndex + Math.ceil(maxBytes / RECORD_BYTES),
        );
        const records = recordsOf(entries, prevLogIndex);
        const prevLogTerm = core.termAt(prevLogIndex)!;
        const append = { type: "append", term, round, prevLogIndex, prevLogTerm } as const;
        send.push(toMessage(to, { ...append, leaderCommit: commitIndex, records }, entries));
        const bytes = entries.length * RECORD_BYTES;
        core.reportSent(to, term, prevLogIndex, prevLogIndex + entries.length, bytes, this.#nowMs);
      }
      if (hardState !== null) {
        this.#votedFor = hardState.hardState.votedFor?.id ?? null;
        core.reportHardStateWriteDone(hardState.writeId, this.#nowMs);
      }
      if (core.durableIndex < core.lastIndex && core.lastIndex === this.#log.length) {
        core.reportLogWriteDone(core.reportLogWriteStarted(), this.#nowMs);
        isBusy = true;
      }
    }
    return send;
  }
}

/** Gives the messages of Figure 2 the form of the protocol, so that all checks apply to them. */
function toMessage(to: number, original: RaftMessage, entries: Log): Message {
  const message = { ...original, to, original };
  switch (original.type) {
    case "vote":
      return { ...message, type: "RequestVote" };
    case "voteReply":
      return { ...message, type: "RequestVoteReply", voteGranted: original.result === "granted" };
    case "append":
      return { ...message, type: "AppendEntries", entries };
    case "appendReply":
      return { ...message, type: "AppendEntriesReply", success: original.result === "matched" };
    default:
      return message;
  }
}

function recordsOf(entries: Log, afterIndex: number) {
  return entries.map(([term], at) => ({
    firstIndex: afterIndex + at + 1,
    lastIndex: afterIndex + at + 1,
    term,
  }));
}
