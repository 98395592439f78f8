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
export function dummyPayloads(count: number): Uint8Array {
  return encodePayloads(Array.from({ length: count }, () => new Uint8Array(1)));
}

/** A log of heads, as the real one derives sessions and the last user entry from its prefix. */
export class FakeLeader {
  headers: RecordHeader[] = [];
  commitIndex = 0;
  evictedUpTo = 0;
  acceptsEntries = true;
  isQuorumFull = false;
  term = 1;
  proposeRejection: Extract<ReturnType<Core["propose"]>, { ok: false }>["reason"] | null = null;
  /** Rounds that nobody has answered. */
  readonly pendingReadIndexes: Respond[] = [];
  role: Role = "leader";
  leader: number | null = 1;
  /** Reads whose index was asked for, here or of another leader. */
  readonly localReadIds: number[] = [];
  forwardedReadCount = 0;
  firstEntry = 1;
  /** Sessions that are. */
  readonly evictedSessions = new Set<string>();
  nowMs = 0;
  /** `[i]`: of the record that begins with entry i. */
  readonly payloads: Uint8Array[] = [];
  readonly baseIndex = 0;
  readonly unflushedBytes = 0;
  uncommittedBytes = 0;
  readonly leases = new LeaseTable(NO_LEASES);

  /** What a queue before it is given. */
  get deps(): AppendQueueDependencies & ReadQueueDependencies {
    return {
      core: this,
      log: stub<AppendQueueDependencies["log"] & ReadQueueDependencies["log"]>(this),
      reads: { handleRequest: (_, respond) => void this.pendingReadIndexes.push(respond) },
      diskQuorum: { isFull: () => this.isQuorumFull },
      clusterClock: { timeMs: () => 0 },
      clock: { monotonicMs: () => this.nowMs },
      scheduler: { schedule: () => {} },
      peers: { leaderConnection: () => (this.leader === null ? undefined : stub<Connection>({})) },
      outgoing: { send: () => ++this.forwardedReadCount > 0 },
    };
  }

  get lastIndex(): number {
    return this.headers.at(-1)?.lastIndex ?? 0;
  }
  readonly state = {
    summary: this,
    leases: this.leases,
    sessions: { get: (clientId: string) => this.session(clientId) },
    summaryAt: (index: number) => ({ lastClientIndex: this.lastClientIndexAt(index) }),
  };

  get lastClientIndex(): number {
    return this.lastClientIndexAt(Infinity);
  }
  lastClientIndexAt(index: number): number {
    return (
      this.headers.findLast(
        (header) => header.kind === RECORD_KIND.user && header.lastIndex <= index,
      )?.lastIndex ?? 0
    );
  }
  session(clientId: string): ClientSession | undefined {
    if (this.evictedSessions.has(clientId)) return undefined;
    const last = this.headers.findLast(
      (header) => header.clientId === clientId && header.kind === RECORD_KIND.user,
    );
    return last === undefined
      ? undefined
      : { lastSequence: last.firstSequence + last.count - 1, lastIndex: last.lastIndex };
  }
  recordAt(index: number): RecordHeader | undefined {
    return this.headers.find((header) => header.firstIndex <= index && index <= header.lastIndex);
  }
  read(index: number, maxBytes: number): LogRead | null {
    const from = this.headers.findIndex((header) => index <= header.lastIndex);
    if (from < 0) return null;
    const records: Uint8Array[] = [];
    let remainingBytes = maxBytes;
    let lastIndex = 0;
    for (const head of this.headers.slice(from)) {
      const record = encodeRecord(head, this.payloads[head.firstIndex]!, 0);
      if (records.length > 0) remainingBytes -= record.length;
      if (remainingBytes < 0) break;
      records.push(record);
      ({ lastIndex } = head);
    }
    const firstIndex = this.headers[from]?.firstIndex ?? 0;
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
    return this.localReadIds.push(readId) > 0;
  }
  isReadPending(): boolean {
    return false;
  }
  persistedOn(): readonly number[] {
    return [1, 2];
  }
  /** A majority confirms this leader, or (null) nobody does. */
  respondToReadIndexes(index: number | null = this.commitIndex, nowMs = 0): void {
    this.nowMs = nowMs;
    const { term } = this;
    for (const respond of this.pendingReadIndexes.splice(0))
      respond(index === null ? rejection("busy") : { type: "readIndex", index, term });
  }
  propose(): ReturnType<Core["propose"]> {
    if (this.proposeRejection !== null) return { ok: false, reason: this.proposeRejection };
    return { ok: true, firstIndex: this.lastIndex + 1, term: this.term };
  }
  appendNew(
    { clientId, firstSequence }: { readonly clientId: string; readonly firstSequence: number },
    payloads: Uint8Array,
  ): void {
    const { firstIndex } = this.appendRecord(clientId, firstSequence, readU32(payloads, 1));
    this.payloads[firstIndex] = new Uint8Array(payloads);
  }
  appendRecord(
    clientId: string,
    firstSequence: number,
    count: number,
    kind: RecordHeader["kind"] = RECORD_KIND.user,
  ): RecordHeader {
    const firstIndex = this.lastIndex + 1;
    const header = {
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
    this.headers.push(header);
    const isClientRecord = kind === RECORD_KIND.user;
    this.payloads[firstIndex] = isClientRecord
      ? dummyPayloads(count)
      : encodePayloads([new Uint8Array(0)]);
    return header;
  }
  appendNoop(): void {
    this.appendRecord("0".repeat(32), 0, 1, RECORD_KIND.noop);
  }
  truncate(from: number): void {
    this.headers = this.headers.filter((header) => header.lastIndex < from);
  }
}
