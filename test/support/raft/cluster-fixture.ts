/** Runs several Raft cores with a fake network and fake disks that the test controls. */

import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import type { AppendAction, Configuration, MembershipChange } from "../../../src/raft/types.ts";
import type { CoreEntry, Ready } from "../../../src/raft/ready.ts";
import type { RaftMessage } from "../../../src/raft/messages.ts";
import type { Core } from "../../../src/raft/core.ts";
import { formatCoreEvent } from "../../../src/formats/trace/format.ts";
import { SafetyChecker } from "./safety-checker.ts";
import { formatMessage } from "./transcript-format.ts";
import { membersOf, readRecords, RECORD_BYTES, NodeFixture, TIMINGS } from "./node-fixture.ts";
import type { ClusterFixtureOptions, Envelope, LogRecord } from "./node-fixture.ts";

/**
 * A cluster of Raft cores. The test decides which messages are delivered and which writes reach the
 * disk. A `SafetyChecker` throws as soon as a safety property is violated.
 */
export class ClusterFixture {
  readonly nodes = new Map<NodeId, NodeFixture>();
  readonly checker: SafetyChecker;
  /** The messages that were sent but not yet delivered, oldest first. */
  network: Envelope[] = [];
  nowMs = 1000;
  /** A callback that decides whether a node postpones `takeReady`, to process inputs in a batch. */
  shouldDeferOutput: () => boolean = () => false;
  readonly #options: ClusterFixtureOptions;
  readonly #initialConfiguration: Configuration;
  #nextPayload = 1;

  constructor(options: ClusterFixtureOptions) {
    this.#options = options;
    const members = membersOf(options.voters, options.learners);
    this.#initialConfiguration = { index: 0, members };
    this.checker = new SafetyChecker();
    for (const id of [...members.map((member) => member.id), ...(options.nonMembers ?? [])]) {
      this.nodes.set(id, new NodeFixture(id, options, this.#initialConfiguration, this.nowMs));
    }
  }

  /** Returns the node with the given ID. Throws if there is none. */
  node(id: NodeId): NodeFixture {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  /** Returns the Raft core of the node's current process. */
  core(id: NodeId): Core {
    return this.node(id).core;
  }

  /** Returns the term of each entry in a node's in-memory log. */
  terms(id: NodeId): readonly Term[] {
    return this.node(id).log.flatMap((record) =>
      Array<Term>(record.lastIndex - record.firstIndex + 1).fill(record.term),
    );
  }

  /** Returns the running nodes that consider themselves the leader, lowest term first. */
  leaders(): readonly NodeFixture[] {
    return this.#running()
      .filter(({ core }) => core.role === "leader")
      .sort((a, b) => a.core.term - b.core.term);
  }

  /** Formats one line per node with its role, term, vote and log. */
  formatStatus(): readonly string[] {
    return [...this.nodes.values()].map((node) => {
      if (!node.isRunning) return `${node.id} is down`;
      const { role, term, votedFor, leader, commitIndex, durableIndex } = node.core.status();
      const trimmed = node.base.lastIndex === 0 ? "" : `after ${node.base.lastIndex} `;
      return (
        `${node.id} ${role} term ${term} vote ${votedFor?.id ?? "-"} leader ${leader ?? "-"} ` +
        `log ${trimmed}[${this.terms(node.id).join(" ")}] durable ${durableIndex} commit ${commitIndex}`
      );
    });
  }

  /** Advances the clock without ticking any node. */
  advance(durationMs: number): void {
    this.nowMs += durationMs;
  }

  /** Processes the expired timers of a node, if it is running. */
  tick(id: NodeId): void {
    const node = this.node(id);
    if (!node.isRunning) return;
    node.core.tick(this.nowMs);
    this.processReady(node);
  }

  /** Advances the clock to the node's next deadline, and ticks that node. */
  tickNext(id: NodeId): void {
    this.nowMs = Math.max(this.nowMs, this.core(id).nextDeadlineMs());
    this.tick(id);
  }

  /** Advances the clock by the longest election timeout, and ticks only the given node. */
  timeout(id: NodeId): void {
    const node = this.node(id);
    this.nowMs += TIMINGS.electionMaxMs;
    this.tick(node.id);
  }

  /** Runs all nodes for a duration, and delivers every message that `isLost` does not select. */
  run(durationMs: number, isLost: (envelope: Envelope) => boolean = () => false): void {
    const endMs = this.nowMs + durationMs;
    for (let iterations = 0; ; iterations++) {
      if (iterations > 100 * (durationMs + 100)) throw new Error("a deadline never advances");
      this.deliverAll(isLost);
      const nextMs = Math.min(...this.#running().map((node) => node.core.nextDeadlineMs()));
      if (nextMs > endMs) break;
      this.nowMs = Math.max(nextMs, this.nowMs);
      for (const node of this.#running()) {
        if (node.core.nextDeadlineMs() <= this.nowMs) this.tick(node.id);
      }
    }
    this.nowMs = endMs;
  }

  /** Makes node `id` time out and win the election. Throws if it does not become the leader. */
  elect(id: NodeId): void {
    this.timeout(id);
    this.deliverAll();
    if (this.core(id).role !== "leader") throw new Error(`node ${id} was not elected`);
  }

  /** Proposes one record on a node. Returns its first index, or null if the node rejects it. */
  propose(id: NodeId, entries = 1): LogIndex | null {
    const node = this.node(id);
    const result = node.core.propose(entries, RECORD_BYTES);
    if (!result.ok) return null;
    const lastIndex = result.firstIndex + entries - 1;
    const payload = `p${this.#nextPayload++}`;
    node.log.push({ firstIndex: result.firstIndex, lastIndex, term: result.term, payload });
    this.processReady(node);
    return result.firstIndex;
  }

  /** Proposes a membership change on a node. Returns the reason for a rejection, or else null. */
  changeMembers(id: NodeId, change: MembershipChange): string | null {
    const node = this.node(id);
    const result = node.core.proposeConfiguration(change, node.core.configuration.index);
    if (!result.ok) return result.reason;
    this.#appendCoreEntry(node, { ...result.configuration, term: result.term });
    this.processReady(node);
    return null;
  }

  #appendCoreEntry(node: NodeFixture, { index, term, members }: CoreEntry): void {
    const indexes = { firstIndex: index, lastIndex: index, term };
    if (members === null) node.log.push({ ...indexes, payload: `noop ${term}` });
    else node.log.push({ ...indexes, payload: `c${this.#nextPayload++}`, members });
  }

  /** Starts a linearizable read on a node. Returns false if the node is not the leader. */
  read(id: NodeId, readId: number): boolean {
    const node = this.node(id);
    const ok = node.core.readIndex(readId, this.nowMs);
    this.processReady(node);
    return ok;
  }

  /** Asks node `id` to transfer leadership, and returns the core's explanation of the result. */
  transfer(id: NodeId, to: NodeId | null): string {
    const node = this.node(id);
    const result = node.core.transferLeadership(to, this.nowMs);
    this.processReady(node);
    return result.reason;
  }

  /** Delivers the oldest matching message. Returns false if no message matches. */
  deliverOne(matches: (envelope: Envelope) => boolean = () => true): boolean {
    const position = this.network.findIndex(matches);
    if (position < 0) return false;
    const [envelope] = this.network.splice(position, 1);
    if (envelope !== undefined) this.deliver(envelope);
    return true;
  }

  /** Delivers messages in order until none remain. Drops the messages that `isLost` selects. */
  deliverAll(isLost: (envelope: Envelope) => boolean = () => false): void {
    for (let i = 0; i < 100_000 && this.network.length > 0; i++) {
      const envelope = this.network.shift();
      if (envelope !== undefined && !isLost(envelope)) this.deliver(envelope);
    }
    if (this.network.length > 0) throw new Error("the nodes never stop sending messages");
  }

  /** Removes the matching messages from the network and returns them. */
  drop(matches: (envelope: Envelope) => boolean = () => true): readonly Envelope[] {
    const dropped = this.network.filter(matches);
    this.network = this.network.filter((envelope) => !matches(envelope));
    return dropped;
  }

  /** Delivers a message, unless its destination is down or it replies to an earlier process. */
  deliver(envelope: Envelope): void {
    const node = this.node(envelope.to);
    const { replyTo = node.identity } = envelope;
    if (!node.isRunning || (replyTo !== null && replyTo.bootId !== node.identity.bootId)) return;
    this.#trace(`${envelope.from.id}->${envelope.to} ${formatMessage(envelope.message)}`);
    const action = node.core.step(envelope.from, envelope.message, this.nowMs);
    if (action !== null) this.#applyAppendAction(node, action, envelope);
    if (!this.shouldDeferOutput()) this.processReady(node);
  }

  /** Completes the node's log write in progress, if any, which lets the next write start. */
  finishLogWrite(id: NodeId): void {
    const node = this.node(id);
    if (!this.#completeLogWrite(node)) return;
    this.#trace(`${id} log durable through ${node.durableLog.at(-1)?.lastIndex ?? 0}`);
    if (!this.shouldDeferOutput()) this.processReady(node);
  }

  /** Completes the node's write of its term and vote, if a write is in progress. */
  finishHardStateWrite(id: NodeId): void {
    const node = this.node(id);
    if (!this.#completeHardStateWrite(node)) return;
    const { term, votedFor } = node.hardState;
    this.#trace(`${id} durable: term ${term}, vote ${votedFor?.id ?? "-"}`);
    if (!this.shouldDeferOutput()) this.processReady(node);
  }

  /**
   * Crashes a node, which loses everything that is not synced to its disk.
   *
   * @param reachedDisk - Which of the writes in progress reached the disk before the crash.
   */
  crash(
    id: NodeId,
    reachedDisk: { readonly log: boolean; readonly hardState: boolean } = {
      log: false,
      hardState: false,
    },
  ): void {
    const node = this.node(id);
    if (!node.isRunning) return;
    node.isRunning = false;
    if (reachedDisk.log && node.logWrite !== null) persistWrite(node, node.logWrite);
    if (reachedDisk.hardState && node.hardStateWrite !== null)
      node.hardState = node.hardStateWrite.hardState;
    node.logWrite = null;
    node.hardStateWrite = null;
    this.#trace(`${id} crashed`);
  }

  /** Starts a new process from the node's disk. Crashes the node first if it is running. */
  restart(id: NodeId): void {
    const node = this.node(id);
    if (node.isRunning) this.crash(id);
    node.restart(this.nowMs);
    this.#trace(`${id} restarted`);
    for (const other of this.#running()) {
      if (other.id !== id) other.core.reportPeerRestarted(node.identity, this.nowMs);
    }
  }

  /**
   * Trims up to `count` of the oldest records that the node knows to be committed. Does nothing if
   * the node is running and has a log write or a snapshot that is not synced yet.
   */
  trimOldest(id: NodeId, count: number): void {
    const node = this.node(id);
    if (node.isRunning && (node.logWrite !== null || node.base !== node.durableBase)) return;
    const committed = node.durableLog.filter((record) => record.lastIndex <= node.commitIndex);
    const trimmed = committed.slice(0, count);
    const last = trimmed.at(-1);
    if (last === undefined) return;
    const { lastIndex, term: lastTerm } = last;
    const configurationRecord = trimmed.findLast((record) => record.members !== undefined);
    const configuration =
      configurationRecord?.members === undefined
        ? node.durableBase.configuration
        : { index: configurationRecord.firstIndex, members: configurationRecord.members };
    node.durableBase = { lastIndex, lastTerm, configuration };
    node.durableLog = node.durableLog.slice(trimmed.length);
    this.#trace(`${id} trims entries up to ${lastIndex}`);
    if (!node.isRunning) return;
    node.base = node.durableBase;
    node.log = node.log.filter((record) => record.firstIndex > lastIndex);
    node.core.reportLogTrimmed(lastIndex, lastTerm);
    this.processReady(node);
  }

  /**
   * Deletes a node's data and restarts the node with the given incarnation, which may be its old
   * one.
   */
  wipe(id: NodeId, incarnation: string): void {
    const node = this.node(id);
    this.crash(id);
    node.durableLog = [];
    node.durableBase = { lastIndex: 0, lastTerm: 0, configuration: this.#initialConfiguration };
    node.hardState = { term: 0, votedFor: null };
    node.identity = { ...node.identity, incarnation };
    this.restart(id);
  }

  /** Performs the work that the node's core requests until none remains, as a real node does. */
  processReady(node: NodeFixture): void {
    for (let i = 0; i < 1000; i++) {
      const ready = node.core.takeReady();
      this.#handleReady(node, ready);
      const isDone =
        ready.sends.length === 0 &&
        ready.coreEntry === null &&
        ready.hardState === null &&
        !this.#startLogWrite(node);
      if (isDone) {
        this.checker.checkNode(node);
        return;
      }
      if (!node.autoSync) continue;
      this.#completeHardStateWrite(node);
      this.#completeLogWrite(node);
    }
    throw new Error(`node ${node.id} never stops producing work`);
  }

  #handleReady(node: NodeFixture, ready: Ready): void {
    if (ready.coreEntry !== null) this.#appendCoreEntry(node, ready.coreEntry);
    for (const event of ready.events) {
      node.events.push(event);
      this.#trace(`${node.id} ${formatCoreEvent(event)}`);
      if (event.type === "role" && event.role === "leader")
        this.checker.checkElection(node, event.term);
    }
    if (ready.hardState !== null) {
      if (node.hardStateWrite !== null) throw new Error("two hard state writes are in progress");
      node.hardStateWrite = { id: ready.hardState.writeId, hardState: ready.hardState.hardState };
    }
    if (ready.committed !== null) {
      this.#trace(`${node.id} commit ${ready.committed}`);
      node.commitIndex = ready.committed;
      this.checker.checkCommits(node, this.nodes);
    }
    for (const read of ready.reads) {
      node.reads.set(read.readId, read.index);
      this.#trace(
        `${node.id} read ${read.readId} ${read.index === null ? "failed" : `at ${read.index}`}`,
      );
    }
    for (const { to, replyTo, message } of ready.messages) {
      this.network.push({ from: node.identity, to, replyTo, message });
    }
    for (const { to, term, round } of ready.snapshots) {
      const { lastIndex: lastIncludedIndex, lastTerm: lastIncludedTerm, configuration } = node.base;
      const message: RaftMessage = {
        type: "installSnapshot",
        term,
        round,
        lastIncludedIndex,
        lastIncludedTerm,
        configuration,
      };
      this.network.push({ from: node.identity, to, message });
    }
    for (const action of ready.sends) {
      if (node.core.term !== action.term) continue;
      if (action.fromIndex <= node.base.lastIndex)
        throw new Error(`entry ${action.fromIndex} must be sent but was trimmed`);
      const records = readRecords(node.log, action.fromIndex, action.maxBytes);
      const first = records[0]?.firstIndex ?? action.fromIndex;
      const prevIndex = first - 1;
      const message: RaftMessage = {
        type: "append",
        term: action.term,
        round: action.round,
        prevLogIndex: prevIndex,
        prevLogTerm: node.core.termAt(prevIndex) ?? -1,
        leaderCommit: action.commitIndex,
        records,
      };
      this.network.push({ from: node.identity, to: action.to, message });
      const lastIndex = records.at(-1)?.lastIndex ?? prevIndex;
      const bytes = records.length * RECORD_BYTES;
      node.core.reportSent(action.to, action.term, prevIndex, lastIndex, bytes, this.nowMs);
    }
  }

  #applyAppendAction(node: NodeFixture, action: AppendAction, envelope: Envelope): void {
    const { truncateFrom, appendFrom, installSnapshot } = action;
    if (installSnapshot && envelope.message.type === "installSnapshot") {
      const {
        lastIncludedIndex: lastIndex,
        lastIncludedTerm: lastTerm,
        configuration,
      } = envelope.message;
      this.#trace(`${node.id} installs a snapshot through ${lastIndex}`);
      node.base = { lastIndex, lastTerm, configuration };
      node.log = [];
    }
    if (truncateFrom !== null) {
      this.#trace(`${node.id} truncates from ${truncateFrom}`);
      node.log = node.log.filter((record) => record.lastIndex < truncateFrom);
    }
    if (appendFrom === null || envelope.message.type !== "append") return;
    const all = envelope.message.records as readonly LogRecord[];
    const records = all.filter((record) => record.firstIndex >= appendFrom);
    node.log.push(...records);
    this.#trace(`${node.id} appends ${appendFrom}..${records.at(-1)?.lastIndex}`);
  }

  #startLogWrite(node: NodeFixture): boolean {
    const isDurable =
      node.base === node.durableBase &&
      node.log.length === node.durableLog.length &&
      node.log.at(-1) === node.durableLog.at(-1);
    if (isDurable || node.logWrite !== null) return false;
    node.logWrite = { id: node.core.reportLogWriteStarted(), log: [...node.log], base: node.base };
    return true;
  }

  #completeHardStateWrite(node: NodeFixture): boolean {
    const write = node.hardStateWrite;
    if (write === null) return false;
    node.hardState = write.hardState;
    node.hardStateWrite = null;
    node.core.reportHardStateWriteDone(write.id, this.nowMs);
    return true;
  }

  #completeLogWrite(node: NodeFixture): boolean {
    const write = node.logWrite;
    if (write === null) return false;
    persistWrite(node, write);
    node.core.reportLogWriteDone(write.id, this.nowMs);
    return true;
  }

  #running(): readonly NodeFixture[] {
    return [...this.nodes.values()].filter((node) => node.isRunning);
  }

  #trace(line: string): void {
    this.#options.trace?.(line);
  }
}

/** Makes the contents of a log write durable on the node's fake disk. */
function persistWrite(node: NodeFixture, write: NonNullable<NodeFixture["logWrite"]>): void {
  node.durableLog = [...write.log];
  node.durableBase = write.base;
  node.logWrite = null;
}
