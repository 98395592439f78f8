/** Simulates the clients of a `ClusterFixture`, and checks that their history is linearizable. */

import type { LogIndex, NodeId } from "../../../src/base/types.ts";
import { type Operation, ReadDigest } from "../simulator/history.ts";
import { checkHistory } from "../simulator/linearizability.ts";
import { payloadHash } from "../simulator/record-tree.ts";
import type { ClusterFixture } from "./cluster-fixture.ts";
import type { Envelope, LogRecord } from "./node-fixture.ts";
import { recordAt } from "./safety-checker.ts";

/** The maximum number of entries that one read covers. `SafetyChecker` compares earlier entries. */
const MAX_READ_ENTRIES = 8;

/** A client request that has no result yet. */
interface PendingCall {
  /** The operation to record in the history if the request never gets a result. */
  readonly unfinished: Operation;
  /** Returns the finished operation, or null if the request is still pending. */
  readonly poll: () => Operation | null;
}

/** Sends writes and reads to the nodes of a cluster, and records each request and its result. */
export class FakeClients {
  readonly #cluster: ClusterFixture;
  readonly #completed: Operation[] = [];
  #pending: PendingCall[] = [];
  /** A counter that orders the starts and ends of requests in the history. */
  #logicalTime = 0;

  constructor(cluster: ClusterFixture) {
    this.#cluster = cluster;
  }

  /** Starts a write of `count` entries on node `id`. Returns "ok" if the node accepts it. */
  write(id: NodeId, count = 1): string {
    const node = this.#cluster.node(id);
    const { bootId } = node.identity;
    const common = this.#startCall(id);
    const index = this.#cluster.propose(id, count);
    if (index === null) return "rejected";
    const record = recordAt(node.log, index)!;
    const payloads = Array.from({ length: count }, (_, at) => payloadAt(record, index + at)!);
    const send = { ...common, kind: "send", requestId: null, ifLast: null, payloads } as const;
    const unfinished = { ...send, index: null, count, term: null, outcome: "unknown" } as const;
    const poll = (): Operation | null => {
      const isStillInLog = node.identity.bootId === bootId && recordAt(node.log, index) === record;
      if (!isStillInLog) return unfinished;
      if (node.commitIndex < index) return null;
      const { term } = record;
      return { ...send, outcome: "ok", returnNs: ++this.#logicalTime, index, count, term };
    };
    this.#pending.push({ unfinished, poll });
    return "ok";
  }

  /** Starts a linearizable read on node `id`. Returns "ok" if the node accepts it. */
  read(id: NodeId): string {
    const node = this.#cluster.node(id);
    const { bootId } = node.identity;
    const common = { ...this.#startCall(id), kind: "read" } as const;
    const readId = this.#logicalTime;
    if (!this.#cluster.read(id, readId)) return "rejected";
    const emptyResult = { from: 1, index: null, count: 0, term: null, digest: null } as const;
    const unfinished = { ...common, ...emptyResult, outcome: "unknown" } as const;
    const poll = (): Operation | null => {
      if (node.identity.bootId !== bootId) return unfinished;
      const index = node.reads.get(readId);
      if (index === undefined) return null;
      if (index === null)
        return { ...unfinished, outcome: "refused", returnNs: ++this.#logicalTime };
      const from = Math.min(index, Math.max(node.base.lastIndex, index - MAX_READ_ENTRIES)) + 1;
      const digest = new ReadDigest();
      for (let at = from; at <= index; at++) digest.add(at, payloadAt(recordAt(node.log, at), at));
      const term = recordAt(node.log, index)?.term ?? null;
      const seen = { from, index, count: index - from + 1, term, digest: digest.toString() };
      return { ...common, ...seen, outcome: "ok", returnNs: ++this.#logicalTime };
    };
    this.#pending.push({ unfinished, poll });
    return "ok";
  }

  /** Starts a write and a read on every node that considers itself the leader. */
  callAllLeaders(): void {
    for (const { id } of this.#cluster.leaders()) {
      this.write(id);
      this.read(id);
    }
  }

  /** Runs the cluster for a duration, and records each result as soon as it is available. */
  run(durationMs: number, isLost: (envelope: Envelope) => boolean = () => false): void {
    this.#cluster.run(durationMs, (envelope) => {
      this.collectResults();
      return isLost(envelope);
    });
    this.collectResults();
  }

  /** Moves the requests that have finished into the history. */
  collectResults(): void {
    this.#pending = this.#pending.filter(({ poll }) => {
      const operation = poll();
      if (operation !== null) this.#completed.push(operation);
      return operation === null;
    });
  }

  /**
   * Runs the cluster without faults and verifies the outcome.
   *
   * @throws If no leader can commit a new entry on every member, if a read never finishes, or if
   *   the history is not linearizable.
   */
  verify(): void {
    this.#awaitRecovery();
    if (this.#pending.some(({ unfinished }) => unfinished.kind === "read"))
      throw new Error("a read never finished");
    const { committed } = this.#cluster.checker;
    const finalLog = Array.from({ length: committed.size }, (_, at) =>
      payloadAt(committed.get(at + 1), at + 1),
    );
    const operations = [...this.#completed, ...this.#pending.map(({ unfinished }) => unfinished)];
    const violations = checkHistory(operations, finalLog);
    if (violations.length > 0) throw new Error(violations.join("\n"));
  }

  #awaitRecovery(): void {
    const cluster = this.#cluster;
    for (let attempt = 0; attempt < 20; attempt++) {
      this.run(300);
      const leader = cluster.leaders().at(-1);
      if (leader === undefined || this.write(leader.id) === "rejected") continue;
      const index = leader.core.lastIndex;
      this.read(leader.id);
      this.run(300);
      const { members } = leader.core.configuration;
      if (members.some(({ id }) => cluster.core(id).commitIndex < index)) continue;
      return cluster.checker.checkLogMatching(cluster.nodes.values());
    }
    const status = cluster.formatStatus().join("\n");
    throw new Error(`no leader committed an entry on every member:\n${status}`);
  }

  #startCall(node: NodeId): Pick<Operation, "client" | "node" | "callNs" | "returnNs"> {
    this.collectResults();
    const callNs = ++this.#logicalTime;
    return { client: `c${callNs}`, node, callNs, returnNs: null };
  }
}

/** Returns a hash of the client payload at `index`, or null for a no-op or configuration entry. */
function payloadAt(record: LogRecord | undefined, index: LogIndex): string | null {
  if (record === undefined) throw new Error(`entry ${index} is not in the log`);
  const { payload, firstIndex } = record;
  return payload.startsWith("p") ? payloadHash(`${payload} ${index - firstIndex}`) : null;
}
