/** The core and the log of a leader, as lists in memory. */

import type { AppendQueueDependencies } from "../../../src/node/replica/append-queue.ts";
import type { ReadQueueDependencies } from "../../../src/node/replica/read-queue.ts";
import { type Respond, rejection } from "../../../src/node/responses.ts";
import { readU32 } from "../../../src/protocol/bytes.ts";
import {
  encodePayloads,
  encodeRecord,
  RECORD_KIND,
  type RecordHeader,
} from "../../../src/protocol/record.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { Role } from "../../../src/raft/types.ts";
import { LeaseTable, NO_LEASES } from "../../../src/state/lease-table.ts";
import type { ClientSession } from "../../../src/state/session-table.ts";
import type { LogRead } from "../../../src/storage/types.ts";
import type { Connection } from "../../../src/transport/types.ts";
import { stub } from "../stub.ts";

/** So many entries that are all alike. */
export function payloadsOf(count: number): Uint8Array {
  return encodePayloads(Array.from({ length: count }, () => new Uint8Array(1)));
}

/** A log of heads, as the real one derives sessions and the last user entry from its prefix. */
export class FakeLeader {
  heads: RecordHeader[] = [];
  commitIndex = 0;
  evictedUpTo = 0;
  acceptsEntries = true;
  isShort = false;
  term = 1;
  refuse: Extract<ReturnType<Core["propose"]>, { ok: false }>["reason"] | null = null;
  /** Rounds that nobody has answered. */
  readonly rounds: Respond[] = [];
  role: Role = "leader";
  leader: number | null = 1;
  /** Reads whose index was asked for, here or of another leader. */
  readonly askedHere: number[] = [];
  askedElsewhere = 0;
  firstEntry = 1;
  /** Sessions that are. */
  readonly forgotten = new Set<string>();
  nowMs = 0;
  /** `[i]`: of the record that begins with entry i. */
  readonly payloads: Uint8Array[] = [];
  readonly baseIndex = 0;
  readonly unflushedBytes = 0;
  uncommittedBytes = 0;
  readonly names = new LeaseTable(NO_LEASES);

  /** What a queue before it is given. */
  get deps(): AppendQueueDependencies & ReadQueueDependencies {
    return {
      core: this,
      log: stub<AppendQueueDependencies["log"] & ReadQueueDependencies["log"]>(this),
      reads: { handleRequest: (_, answer) => void this.rounds.push(answer) },
      diskQuorum: { isFull: () => this.isShort },
      clusterClock: { timeMs: () => 0 },
      clock: { monotonicMs: () => this.nowMs },
      scheduler: { schedule: () => {} },
      peers: { leaderConnection: () => (this.leader === null ? undefined : stub<Connection>({})) },
      outgoing: { send: () => ++this.askedElsewhere > 0 },
    };
  }

  get lastIndex(): number {
    return this.heads.at(-1)?.lastIndex ?? 0;
  }
  readonly state = {
    summary: this,
    leases: this.names,
    sessions: { get: (clientId: string) => this.session(clientId) },
    summaryAt: (index: number) => ({ lastClientIndex: this.lastUserIndexAt(index) }),
  };

  get lastClientIndex(): number {
    return this.lastUserIndexAt(Infinity);
  }
  lastUserIndexAt(index: number): number {
    return (
      this.heads.findLast((head) => head.kind === RECORD_KIND.user && head.lastIndex <= index)
        ?.lastIndex ?? 0
    );
  }
  session(clientId: string): ClientSession | undefined {
    if (this.forgotten.has(clientId)) return undefined;
    const last = this.heads.findLast(
      (head) => head.clientId === clientId && head.kind === RECORD_KIND.user,
    );
    return last === undefined
      ? undefined
      : { lastSequence: last.firstSequence + last.count - 1, lastIndex: last.lastIndex };
  }
  recordAt(index: number): RecordHeader | undefined {
    return this.heads.find((head) => head.firstIndex <= index && index <= head.lastIndex);
  }
  read(index: number, bytesMax: number): LogRead | null {
    const from = this.heads.findIndex((head) => index <= head.lastIndex);
    if (from < 0) return null;
    const records: Uint8Array[] = [];
    let rest = bytesMax;
    let lastIndex = 0;
    for (const head of this.heads.slice(from)) {
      const record = encodeRecord(head, this.payloads[head.firstIndex]!, 0);
      if (records.length > 0) rest -= record.length;
      if (rest < 0) break;
      records.push(record);
      ({ lastIndex } = head);
    }
    const firstIndex = this.heads[from]?.firstIndex ?? 0;
    return {
      bytes: new Uint8Array(Buffer.concat(records)),
      firstIndex,
      lastIndex,
      prevChecksum: 0,
    };
  }
  termAt(index: number): number | undefined {
    return this.recordAt(index)?.term;
  }
  readIndex(readId: number): boolean {
    return this.askedHere.push(readId) > 0;
  }
  isReadPending(): boolean {
    return false;
  }
  persistedOn(): readonly number[] {
    return [1, 2];
  }
  /** A majority confirms this leader, or (null) nobody does. */
  answerRounds(index: number | null = this.commitIndex, nowMs = 0): void {
    this.nowMs = nowMs;
    const { term } = this;
    for (const answer of this.rounds.splice(0))
      answer(index === null ? rejection("busy") : { type: "readIndex", index, term });
  }
  propose(): ReturnType<Core["propose"]> {
    if (this.refuse !== null) return { ok: false, reason: this.refuse };
    return { ok: true, firstIndex: this.lastIndex + 1, term: this.term };
  }
  appendNew(
    { clientId, firstSequence }: { readonly clientId: string; readonly firstSequence: number },
    payloads: Uint8Array,
  ): void {
    const { firstIndex } = this.push(clientId, firstSequence, readU32(payloads, 1));
    this.payloads[firstIndex] = new Uint8Array(payloads);
  }
  push(
    clientId: string,
    firstSequence: number,
    count: number,
    kind: RecordHeader["kind"] = RECORD_KIND.user,
  ): RecordHeader {
    const firstIndex = this.lastIndex + 1;
    const head = {
      firstIndex,
      lastIndex: firstIndex + count - 1,
      count,
      term: this.term,
      kind,
      timeMs: firstIndex * 10,
      clientId,
      firstSequence,
      checksum: 0,
      bytes: 0,
    };
    this.heads.push(head);
    const isUsers = kind === RECORD_KIND.user;
    this.payloads[firstIndex] = isUsers ? payloadsOf(count) : encodePayloads([new Uint8Array(0)]);
    return head;
  }
  noop(): void {
    this.push("0".repeat(32), 0, 1, RECORD_KIND.noop);
  }
  truncate(from: number): void {
    this.heads = this.heads.filter((head) => head.lastIndex < from);
  }
}
