/** A small cluster of cores with an explicit network and explicit disks: a script decides what is
 *  delivered, what becomes durable and what is lost. An oracle watches every step. */

import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import type { AppendAction, Configuration, MembershipChange } from "../../../src/raft/types.ts";
import type { InternalEntry, Ready } from "../../../src/raft/ready.ts";
import type { RaftMessage } from "../../../src/raft/messages.ts";
import type { Core } from "../../../src/raft/core.ts";
import { formatCoreEvent } from "../../../src/node/trace.ts";
import { Oracle } from "./safety-checker.ts";
import { renderMessage } from "./transcript-format.ts";
import { membersOf, readRecords, RECORD_BYTES, TestNode, TIMINGS } from "./node-fixture.ts";
import type { ClusterOptions, Envelope, LogRecord } from "./node-fixture.ts";

export class Cluster {
  readonly nodes = new Map<NodeId, TestNode>();
  readonly oracle: Oracle;
  network: Envelope[] = [];
  nowMs = 1000;
  /** Whether a node takes another message before it looks at what its core wants. */
  takesMore: () => boolean = () => false;
  readonly #options: ClusterOptions;
  readonly #founding: Configuration;
  #nextPayload = 1;

  constructor(options: ClusterOptions) {
    this.#options = options;
    const members = membersOf(options.voters, options.learners);
    this.#founding = { index: 0, members };
    this.oracle = new Oracle();
    for (const id of [...members.map((m) => m.id), ...(options.outsiders ?? [])]) {
      this.nodes.set(id, new TestNode(id, options, this.#founding, this.nowMs));
    }
  }

  node(id: NodeId): TestNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  core(id: NodeId): Core {
    return this.node(id).core;
  }

  /** The term of each entry in a node's memory. */
  terms(id: NodeId): readonly Term[] {
    return this.node(id).log.flatMap((r) =>
      Array<Term>(r.lastIndex - r.firstIndex + 1).fill(r.term),
    );
  }

  /** Those that believe to lead, the earliest term first. */
  leaders(): readonly TestNode[] {
    return this.#running()
      .filter(({ core }) => core.role === "leader")
      .sort((a, b) => a.core.term - b.core.term);
  }

  /** A line for each node. */
  describe(): readonly string[] {
    return [...this.nodes.values()].map((node) => {
      if (!node.up) return `${node.id} is down`;
      const { role, term, votedFor, leader, commitIndex, durableIndex } = node.core.status();
      const gone = node.base.lastIndex === 0 ? "" : `behind ${node.base.lastIndex} `;
      return (
        `${node.id} ${role} term ${term} vote ${votedFor?.id ?? "-"} leader ${leader ?? "-"} ` +
        `log ${gone}[${this.terms(node.id).join(" ")}] durable ${durableIndex} commit ${commitIndex}`
      );
    });
  }

  // -- what a script does -----------------------------------------------------------------------

  /** Lets time pass without calling anybody. */
  pass(durationMs: number): void {
    this.nowMs += durationMs;
  }

  tick(id: NodeId): void {
    const node = this.node(id);
    if (!node.up) return;
    node.core.tick(this.nowMs);
    this.pump(node);
  }

  /** Lets time pass until the node's next deadline and ticks it. */
  tickNext(id: NodeId): void {
    this.nowMs = Math.max(this.nowMs, this.core(id).nextDeadlineMs());
    this.tick(id);
  }

  /** Lets the node find that its election timeout has passed. */
  timeout(id: NodeId): void {
    const node = this.node(id);
    this.nowMs += TIMINGS.electionMaxMs;
    this.tick(node.id);
  }

  /** Runs everybody and delivers everything for a while. */
  run(durationMs: number, lost: (envelope: Envelope) => boolean = () => false): void {
    const endMs = this.nowMs + durationMs;
    for (let turns = 0; ; turns++) {
      if (turns > 100 * (durationMs + 100)) throw new Error("a deadline that never moves");
      this.deliverAll(lost);
      const nextMs = Math.min(...this.#running().map((node) => node.core.nextDeadlineMs()));
      if (nextMs > endMs) break;
      this.nowMs = Math.max(nextMs, this.nowMs);
      for (const node of this.#running()) {
        if (node.core.nextDeadlineMs() <= this.nowMs) this.tick(node.id);
      }
    }
    this.nowMs = endMs;
  }

  /** Makes `id` leader by its own election timeout; everything is delivered. */
  elect(id: NodeId): void {
    this.timeout(id);
    this.deliverAll();
    if (this.core(id).role !== "leader") throw new Error(`node ${id} was not elected`);
  }

  propose(id: NodeId, entries = 1): LogIndex | null {
    const node = this.node(id);
    const result = node.core.propose(entries, RECORD_BYTES);
    if (!result.ok) return null;
    const lastIndex = result.firstIndex + entries - 1;
    const payload = `p${this.#nextPayload++}`;
    node.log.push({ firstIndex: result.firstIndex, lastIndex, term: result.term, payload });
    this.pump(node);
    return result.firstIndex;
  }

  change(id: NodeId, change: MembershipChange): string | null {
    const node = this.node(id);
    const result = node.core.proposeConfiguration(change, node.core.configuration.index);
    if (!result.ok) return result.reason;
    this.#appendOwn(node, { ...result.configuration, term: result.term });
    this.pump(node);
    return null;
  }

  #appendOwn(node: TestNode, { index, term, members }: InternalEntry): void {
    const place = { firstIndex: index, lastIndex: index, term };
    if (members === null) node.log.push({ ...place, payload: `noop ${term}` });
    else node.log.push({ ...place, payload: `c${this.#nextPayload++}`, members });
  }

  read(id: NodeId, readId: number): boolean {
    const node = this.node(id);
    const ok = node.core.readIndex(readId, this.nowMs);
    this.pump(node);
    return ok;
  }

  transfer(id: NodeId, to: NodeId | null): string {
    const node = this.node(id);
    const result = node.core.transferLeadership(to, this.nowMs);
    this.pump(node);
    return result.reason;
  }

  /** Delivers the oldest message that matches; false when there is none. */
  deliverOne(matches: (envelope: Envelope) => boolean = () => true): boolean {
    const at = this.network.findIndex(matches);
    if (at < 0) return false;
    const [envelope] = this.network.splice(at, 1);
    if (envelope !== undefined) this.deliver(envelope);
    return true;
  }

  /** Delivers in order until nothing is under way; `lost` ones vanish. */
  deliverAll(lost: (envelope: Envelope) => boolean = () => false): void {
    for (let i = 0; i < 100_000 && this.network.length > 0; i++) {
      const envelope = this.network.shift();
      if (envelope !== undefined && !lost(envelope)) this.deliver(envelope);
    }
    if (this.network.length > 0) throw new Error("messages without end");
  }

  drop(matches: (envelope: Envelope) => boolean = () => true): readonly Envelope[] {
    const dropped = this.network.filter(matches);
    this.network = this.network.filter((envelope) => !matches(envelope));
    return dropped;
  }

  deliver(envelope: Envelope): void {
    const node = this.node(envelope.to);
    const { replyTo = node.identity } = envelope;
    if (!node.up || (replyTo !== null && replyTo.bootId !== node.identity.bootId)) return;
    this.#trace(`${envelope.from.id}->${envelope.to} ${renderMessage(envelope.message)}`);
    const order = node.core.step(envelope.from, envelope.message, this.nowMs);
    if (order !== null) this.#obey(node, order, envelope);
    if (!this.takesMore()) this.pump(node);
  }

  /** Ends the log write under way, and begins the next. */
  finishLogWrite(id: NodeId): void {
    const node = this.node(id);
    if (!this.#endLogWrite(node)) return;
    this.#trace(`${id} log durable through ${node.durableLog.at(-1)?.lastIndex ?? 0}`);
    if (!this.takesMore()) this.pump(node);
  }

  finishHardWrite(id: NodeId): void {
    const node = this.node(id);
    if (!this.#endHardWrite(node)) return;
    const { term, votedFor } = node.hard;
    this.#trace(`${id} durable: term ${term}, vote ${votedFor?.id ?? "-"}`);
    if (!this.takesMore()) this.pump(node);
  }

  /** Loses what is not durable. A write under way may have reached the disk. */
  crash(
    id: NodeId,
    reached: { readonly log: boolean; readonly hard: boolean } = { log: false, hard: false },
  ): void {
    const node = this.node(id);
    if (!node.up) return;
    node.up = false;
    if (reached.log && node.logWrite !== null) keepWrite(node, node.logWrite);
    if (reached.hard && node.hardWrite !== null) node.hard = node.hardWrite.hardState;
    node.logWrite = null;
    node.hardWrite = null;
    this.#trace(`${id} crashed`);
  }

  restart(id: NodeId): void {
    const node = this.node(id);
    if (node.up) this.crash(id);
    node.restart(this.nowMs);
    this.#trace(`${id} restarted`);
    for (const other of this.#running()) {
      if (other.id !== id) other.core.reportPeerRestarted(node.identity, this.nowMs);
    }
  }

  /** Forgets up to `count` of the oldest records of a node, as far as it knew them committed: its
   *  log begins behind them. One that runs waits with that for the write under way. */
  forgetOldest(id: NodeId, count: number): void {
    const node = this.node(id);
    if (node.up && (node.logWrite !== null || node.base !== node.durableBase)) return;
    const known = node.durableLog.filter((record) => record.lastIndex <= node.commitIndex);
    const gone = known.slice(0, count);
    const last = gone.at(-1);
    if (last === undefined) return;
    const { lastIndex, term: lastTerm } = last;
    const changed = gone.findLast((record) => record.members !== undefined);
    const configuration =
      changed?.members === undefined
        ? node.durableBase.configuration
        : { index: changed.firstIndex, members: changed.members };
    node.durableBase = { lastIndex, lastTerm, configuration };
    node.durableLog = node.durableLog.slice(gone.length);
    this.#trace(`${id} forgets entries up to ${lastIndex}`);
    if (!node.up) return;
    node.base = node.durableBase;
    node.log = node.log.filter((record) => record.firstIndex > lastIndex);
    node.core.reportLogTrimmed(lastIndex, lastTerm);
    this.pump(node);
  }

  /** The data directory is gone: nothing is left but the id, under a new or the same
   *  incarnation. */
  wipe(id: NodeId, incarnation: string): void {
    const node = this.node(id);
    this.crash(id);
    node.durableLog = [];
    node.durableBase = { lastIndex: 0, lastTerm: 0, configuration: this.#founding };
    node.hard = { term: 0, votedFor: null };
    node.identity = { ...node.identity, incarnation };
    this.restart(id);
  }

  // -- the node's loop --------------------------------------------------------------------------

  /** What a node does after every call: take what is ready until nothing is. */
  pump(node: TestNode): void {
    for (let i = 0; i < 1000; i++) {
      const ready = node.core.takeReady();
      this.#handleReady(node, ready);
      const isDone =
        ready.sends.length === 0 &&
        ready.internalEntry === null &&
        ready.hardState === null &&
        !this.#startLogWrite(node);
      if (isDone) {
        this.oracle.watch(node);
        return;
      }
      if (!node.autoDisk) continue;
      this.#endHardWrite(node);
      this.#endLogWrite(node);
    }
    throw new Error(`node ${node.id} is never done`);
  }

  #handleReady(node: TestNode, ready: Ready): void {
    if (ready.internalEntry !== null) this.#appendOwn(node, ready.internalEntry);
    for (const event of ready.events) {
      node.events.push(event);
      this.#trace(`${node.id} ${formatCoreEvent(event)}`);
      if (event.type === "role" && event.role === "leader") this.oracle.elected(node, event.term);
    }
    if (ready.hardState !== null) {
      if (node.hardWrite !== null) throw new Error("two hard state writes at once");
      node.hardWrite = { id: ready.hardState.writeId, hardState: ready.hardState.hardState };
    }
    if (ready.committed !== null) {
      this.#trace(`${node.id} commit ${ready.committed}`);
      node.commitIndex = ready.committed;
      this.oracle.commits(node, this.nodes);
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
    for (const order of ready.sends) {
      if (node.core.term !== order.term) continue;
      if (order.fromIndex <= node.base.lastIndex)
        throw new Error(`entry ${order.fromIndex} is ordered and gone`);
      const records = readRecords(node.log, order.fromIndex, order.maxBytes);
      const first = records[0]?.firstIndex ?? order.fromIndex;
      const prevIndex = first - 1;
      const message: RaftMessage = {
        type: "append",
        term: order.term,
        round: order.round,
        prevLogIndex: prevIndex,
        prevLogTerm: node.core.termAt(prevIndex) ?? -1,
        leaderCommit: order.commitIndex,
        records,
      };
      this.network.push({ from: node.identity, to: order.to, message });
      const lastIndex = records.at(-1)?.lastIndex ?? prevIndex;
      const bytes = records.length * RECORD_BYTES;
      node.core.reportSent(order.to, order.term, prevIndex, lastIndex, bytes, this.nowMs);
    }
  }

  #obey(node: TestNode, order: AppendAction, envelope: Envelope): void {
    const { truncateFrom, appendFrom, installSnapshot: install } = order;
    if (install && envelope.message.type === "installSnapshot") {
      const {
        lastIncludedIndex: lastIndex,
        lastIncludedTerm: lastTerm,
        configuration,
      } = envelope.message;
      this.#trace(`${node.id} begins anew behind ${lastIndex}`);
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

  #startLogWrite(node: TestNode): boolean {
    const isDurable =
      node.base === node.durableBase &&
      node.log.length === node.durableLog.length &&
      node.log.at(-1) === node.durableLog.at(-1);
    if (isDurable || node.logWrite !== null) return false;
    node.logWrite = { id: node.core.reportLogWriteStarted(), log: [...node.log], base: node.base };
    return true;
  }

  #endHardWrite(node: TestNode): boolean {
    const write = node.hardWrite;
    if (write === null) return false;
    node.hard = write.hardState;
    node.hardWrite = null;
    node.core.reportHardStateWriteDone(write.id, this.nowMs);
    return true;
  }

  #endLogWrite(node: TestNode): boolean {
    const write = node.logWrite;
    if (write === null) return false;
    keepWrite(node, write);
    node.core.reportLogWriteDone(write.id, this.nowMs);
    return true;
  }

  #running(): readonly TestNode[] {
    return [...this.nodes.values()].filter((node) => node.up);
  }

  #trace(line: string): void {
    this.#options.trace?.(line);
  }
}

/** What was written is on the disk. */
function keepWrite(node: TestNode, write: NonNullable<TestNode["logWrite"]>): void {
  node.durableLog = [...write.log];
  node.durableBase = write.base;
  node.logWrite = null;
}
