/** Clients of a test cluster: what they ask of whom, and what they are told, as a history. */

import type { LogIndex, NodeId } from "../../../src/base/types.ts";
import { payloadHash } from "../simulator/durable-state.ts";
import { type Operation, ReadDigest } from "../simulator/history.ts";
import { checkHistory } from "../simulator/linearizability.ts";
import type { Cluster } from "./cluster-fixture.ts";
import { recordAt } from "./safety-checker.ts";
import type { Envelope, LogRecord } from "./node-fixture.ts";

/** Of one read, entries: what they stand on is the oracle's to compare. */
const READ_MAX = 8;

/** A call, as it stands in the history while nobody has answered. */
interface Waiting {
  readonly ask: Operation;
  /** Null: not yet. */
  readonly answer: () => Operation | null;
}

export class Clients {
  readonly #cluster: Cluster;
  readonly #done: Operation[] = [];
  #waiting: Waiting[] = [];
  /** Orders what is called and what returns. */
  #steps = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  write(id: NodeId, count = 1): string {
    const node = this.#cluster.node(id);
    const { bootId } = node.identity;
    const common = this.#call(id);
    const index = this.#cluster.propose(id, count);
    if (index === null) return "refused";
    const record = recordAt(node.log, index)!;
    const payloads = Array.from({ length: count }, (_, at) => payloadAt(record, index + at)!);
    const send = { ...common, kind: "send", requestId: null, ifLast: null, payloads } as const;
    const ask = { ...send, index: null, count, term: null, outcome: "unknown" } as const;
    const answer = (): Operation | null => {
      const isHere = node.identity.bootId === bootId && recordAt(node.log, index) === record;
      if (!isHere) return ask;
      if (node.commitIndex < index) return null;
      const { term } = record;
      return { ...send, outcome: "ok", returnNs: ++this.#steps, index, count, term };
    };
    this.#waiting.push({ ask, answer });
    return "ok";
  }

  read(id: NodeId): string {
    const node = this.#cluster.node(id);
    const { bootId } = node.identity;
    const common = { ...this.#call(id), kind: "read" } as const;
    const readId = this.#steps;
    if (!this.#cluster.read(id, readId)) return "refused";
    const nothing = { from: 1, index: null, count: 0, term: null, digest: null } as const;
    const ask = { ...common, ...nothing, outcome: "unknown" } as const;
    const answer = (): Operation | null => {
      if (node.identity.bootId !== bootId) return ask;
      const index = node.reads.get(readId);
      if (index === undefined) return null;
      if (index === null) return { ...ask, outcome: "refused", returnNs: ++this.#steps };
      const from = Math.min(index, Math.max(node.base.lastIndex, index - READ_MAX)) + 1;
      const digest = new ReadDigest();
      for (let at = from; at <= index; at++) digest.add(at, payloadAt(recordAt(node.log, at), at));
      const term = recordAt(node.log, index)?.term ?? null;
      const seen = { from, index, count: index - from + 1, term, digest: digest.toString() };
      return { ...common, ...seen, outcome: "ok", returnNs: ++this.#steps };
    };
    this.#waiting.push({ ask, answer });
    return "ok";
  }

  /** Everybody who believes to lead is asked for an entry and a read. */
  askLeaders(): void {
    for (const { id } of this.#cluster.leaders()) {
      this.write(id);
      this.read(id);
    }
  }

  /** Lets time pass; clients hear answers as soon as there are any. */
  run(durationMs: number, isLost: (envelope: Envelope) => boolean = () => false): void {
    this.#cluster.run(durationMs, (envelope) => {
      this.hear();
      return isLost(envelope);
    });
    this.hear();
  }

  hear(): void {
    this.#waiting = this.#waiting.filter(({ answer }) => {
      const operation = answer();
      if (operation !== null) this.#done.push(operation);
      return operation === null;
    });
  }

  /** Nothing is lost any more: soon somebody must lead, and commit one more entry on every member.
   *  Then what clients were told is held against the log; and no read of a process that lives may
   *  wait for ever. */
  judge(): void {
    this.#heal();
    if (this.#waiting.some(({ ask }) => ask.kind === "read"))
      throw new Error("a read is never answered");
    const { committed } = this.#cluster.oracle;
    const finalLog = Array.from({ length: committed.size }, (_, at) =>
      payloadAt(committed.get(at + 1), at + 1),
    );
    const operations = [...this.#done, ...this.#waiting.map(({ ask }) => ask)];
    const found = checkHistory(operations, finalLog);
    if (found.length > 0) throw new Error(found.join("\n"));
  }

  #heal(): void {
    const cluster = this.#cluster;
    for (let tries = 0; tries < 20; tries++) {
      this.run(300);
      const leader = cluster.leaders().at(-1);
      if (leader === undefined || this.write(leader.id) === "refused") continue;
      const index = leader.core.lastIndex;
      this.read(leader.id);
      this.run(300);
      const { members } = leader.core.configuration;
      if (members.some(({ id }) => cluster.core(id).commitIndex < index)) continue;
      return cluster.oracle.logsMatch(cluster.nodes.values());
    }
    const status = cluster.describe().join("\n");
    throw new Error(`nobody leads and commits on every member:\n${status}`);
  }

  #call(node: NodeId): Pick<Operation, "client" | "node" | "callNs" | "returnNs"> {
    this.hear();
    const callNs = ++this.#steps;
    return { client: `c${callNs}`, node, callNs, returnNs: null };
  }
}

/** null: an entry of the cluster itself. */
function payloadAt(record: LogRecord | undefined, index: LogIndex): string | null {
  if (record === undefined) throw new Error(`entry ${index} is not there`);
  const { payload, firstIndex } = record;
  return payload.startsWith("p") ? payloadHash(`${payload} ${index - firstIndex}`) : null;
}
