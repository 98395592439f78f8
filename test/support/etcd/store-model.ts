/**
 * A naive model of the store. It retains every write forever, replays the writes for each read, and
 * undoes a failed command by restoring a copy. It shares no logic with the real store.
 */

import type { EtcdErrorName } from "../../../src/formats/kv/errors.ts";
import type {
  Compare,
  DeleteRangeRequest,
  KeyRange,
  KeyValue,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
  WatchEvent,
} from "../../../src/formats/kv/messages.ts";
import type { StoreInput } from "../../../src/kv/store/store.ts";
import type { StoreLease } from "../../../src/kv/store/lease-registry.ts";
import type { SizeLimits } from "../../../src/formats/kv/limits.ts";

const EMPTY = new Uint8Array(0);
const ZERO = { createRevision: 0, modRevision: 0, version: 0, value: EMPTY, lease: 0n };
const ALL = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

class Rejection extends Error {}

function reject(name: EtcdErrorName): never {
  throw new Rejection(name);
}

const order = (a: Uint8Array, b: Uint8Array): number => Buffer.compare(a, b);
const size = (kv: KeyValue): number => kv.key.length + kv.value.length + 100;
const sum = (numbers: number[]): number => numbers.reduce((a, b) => a + b, 0);
const header = (revision: number) => ({ clusterId: 0n, memberId: 0n, revision, raftTerm: 0 });

/** The model. Its public members mean the same as those of `Store`. */
export class StoreModel {
  revision = 1;
  compactRevision = -1;
  leases: StoreLease[] = [];
  #writes: KeyValue[] = [];
  #nextRevision = 0;
  readonly #limits: SizeLimits;

  constructor(limits: SizeLimits) {
    this.#limits = limits;
  }

  /** The size of the current versions and the leases. */
  get dataBytes(): number {
    return sum(this.#read(ALL).map(size)) + 100 * this.leases.length;
  }

  /** Returns the size of the history after a compaction at `from`, up to revision `to`. */
  historyBytes(from = this.compactRevision, to = this.revision): number {
    const written = this.#writes.filter((kv) => kv.modRevision > from && kv.modRevision <= to);
    return (
      sum([...this.#read(ALL, from), ...written].map(size)) - sum(this.#read(ALL, to).map(size))
    );
  }

  /** Returns the events from a revision on. */
  eventsFrom(revision: number): WatchEvent[] {
    return this.#writes
      .filter((kv) => kv.modRevision >= revision)
      .map((kv) => {
        const hasPrevious = kv.version !== 1 && kv.modRevision > this.compactRevision;
        const prevKv = hasPrevious ? this.#get(kv.key, kv.modRevision - 1) : null;
        return { type: kv.version === 0 ? 1 : 0, kv, prevKv };
      });
  }

  /** Returns the keys that are attached to a lease. */
  leaseKeys(id: bigint): Uint8Array[] {
    return this.#read(ALL).flatMap((kv) => (kv.lease === id ? [kv.key] : []));
  }

  /** Returns the response to a Range request, or the name of an error. */
  range(request: RangeRequest): unknown {
    if (request.revision > this.revision) return "futureRevision";
    if (request.revision > 0 && request.revision < this.compactRevision) return "compacted";
    return this.#range(request);
  }

  /** Returns the response to a command, or the name of an error. */
  apply(command: StoreInput, index: number): unknown {
    const { revision, leases, dataBytes } = this;
    const writes = [...this.#writes];
    this.#nextRevision = revision + 1;
    try {
      const response = this.#execute(command, index);
      if (this.dataBytes > Math.max(dataBytes, this.#limits.defaultQuotaBytes)) reject("noSpace");
      if (this.#writes.length > writes.length) this.#compactAfterWrite(revision);
      return { ...response, header: header(this.revision) };
    } catch (error) {
      if (!(error instanceof Rejection)) throw error;
      Object.assign(this, { revision, leases });
      this.#writes = writes;
      return error.message;
    }
  }

  /** Compacts the history up to `revision` by its size. The model has no time, and so no ages. */
  #compactAfterWrite(revision: number): void {
    const { maxHistoryBytes, historyShare, defaultQuotaBytes } = this.#limits;
    const before = () => this.historyBytes(this.compactRevision, revision);
    const excessBytes = before() - Math.max(maxHistoryBytes, historyShare * defaultQuotaBytes);
    if (excessBytes <= maxHistoryBytes / 8) return;
    const stepBytes = Math.max(maxHistoryBytes / 4, this.historyBytes() - before());
    const retainedBytes = before() - Math.min(excessBytes, stepBytes);
    while (before() > retainedBytes) this.compactRevision++;
  }

  #execute(command: StoreInput, index: number): object {
    const lease = this.leases.find(({ id }) => "id" in command && id === command.id);
    switch (command.type) {
      case "put":
        this.#checkLease(command.request);
        return this.#put(command.request);
      case "deleteRange":
        return this.#delete(command.request);
      case "txn":
        return this.#txn(command.request);
      case "compact":
        if (command.revision <= this.compactRevision) reject("compacted");
        if (command.revision > this.revision) reject("futureRevision");
        this.compactRevision = command.revision;
        return {};
      case "grant": {
        if (lease) reject("leaseExists");
        const granted = { id: command.id, ttl: Math.max(2, command.ttl) };
        this.leases = [
          ...this.leases,
          { ...granted, noGrace: command.noGrace ?? false, owner: "", renewalIndex: index },
        ];
        return granted;
      }
      case "renew":
        this.leases = this.leases.map((it) => (it === lease ? { ...it, renewalIndex: index } : it));
        return { id: command.id, ttl: lease?.ttl ?? 0 };
      case "revoke":
        return this.#revoke(lease ?? reject("leaseNotFound"));
      case "register":
      case "unregister":
      case "checkpoint":
        return {};
      case "expire":
        return lease?.renewalIndex === command.renewalIndex ? this.#revoke(lease) : {};
      case "restore":
        this.revision = this.compactRevision =
          command.revision > this.revision ? command.revision : this.revision + 1e9;
        return {};
      default:
        throw new Error(`the model does not know the command ${command.type}`);
    }
  }

  #read({ key, rangeEnd }: KeyRange, revision = this.revision): KeyValue[] {
    const latest = new Map<string, KeyValue>();
    for (const kv of this.#writes) if (kv.modRevision <= revision) latest.set(kv.key.join(), kv);
    const isSelected = (found: Uint8Array) =>
      rangeEnd.length === 0
        ? order(found, key) === 0
        : order(found, key) >= 0 && (rangeEnd.join() === "0" || order(found, rangeEnd) < 0);
    return [...latest.values()]
      .filter((kv) => kv.version > 0 && isSelected(kv.key))
      .sort((a, b) => order(a.key, b.key));
  }

  #get(key: Uint8Array, revision = this.revision): KeyValue | null {
    return this.#read({ key, rangeEnd: EMPTY }, revision)[0] ?? null;
  }

  #write(kv: KeyValue): void {
    this.revision = this.#nextRevision;
    this.#writes.push({ ...kv, modRevision: this.revision });
  }

  #range(request: RangeRequest): object {
    const { limit, sortOrder, sortTarget } = request;
    const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
    const all = this.#read(request, request.revision > 0 ? request.revision : this.revision);
    const readsAll =
      sortOrder || minModRevision || maxModRevision || minCreateRevision || maxCreateRevision;
    const rank = (kv: KeyValue) => [0, kv.version, kv.createRevision, kv.modRevision][sortTarget]!;
    const ascending = (a: KeyValue, b: KeyValue) => {
      if (sortTarget === 0 || sortOrder === 3) return order(a.key, b.key);
      return sortTarget === 4 ? order(a.value, b.value) : rank(a) - rank(b);
    };
    const kvs = (request.countOnly ? [] : all)
      .slice(0, limit > 0 && !readsAll ? limit + 1 : Infinity)
      .filter((kv) => kv.modRevision >= minModRevision && kv.createRevision >= minCreateRevision)
      .filter((kv) => kv.modRevision <= (maxModRevision || Infinity))
      .filter((kv) => kv.createRevision <= (maxCreateRevision || Infinity))
      .sort((a, b) => (sortOrder === 2 ? ascending(b, a) : ascending(a, b)))
      .map((kv) => (request.keysOnly ? { ...kv, value: EMPTY } : kv));
    const more = limit > 0 && kvs.length > limit;
    const page = more ? kvs.slice(0, limit) : kvs;
    return { header: header(this.revision), kvs: page, more, count: all.length };
  }

  #checkLease({ lease }: PutRequest): void {
    if (lease !== 0n && !this.leases.some(({ id }) => id === lease)) reject("leaseNotFound");
  }

  #previous({ key, ignoreValue, ignoreLease }: PutRequest): KeyValue | null {
    return this.#get(key) ?? (ignoreValue || ignoreLease ? reject("keyNotFound") : null);
  }

  #put(request: PutRequest): object {
    const previous = this.#previous(request);
    this.#write({
      ...{ ...ZERO, key: request.key, version: (previous?.version ?? 0) + 1 },
      createRevision: previous?.createRevision ?? this.#nextRevision,
      value: (request.ignoreValue ? previous! : request).value,
      lease: (request.ignoreLease ? previous! : request).lease,
    });
    return { header: header(this.revision), prevKv: request.prevKv ? previous : null };
  }

  #delete(request: DeleteRangeRequest): object {
    const kvs = this.#read(request);
    for (const { key } of kvs) this.#write({ ...ZERO, key });
    const prevKvs = request.prevKv ? kvs : [];
    return { header: header(this.revision), deleted: kvs.length, prevKvs };
  }

  #revoke(lease: StoreLease): object {
    for (const key of this.leaseKeys(lease.id)) this.#write({ ...ZERO, key });
    this.leases = this.leases.filter((other) => other !== lease);
    return {};
  }

  #txn(request: TxnRequest): object {
    const holds = (txn: TxnRequest) => txn.compare.every((compare) => this.#holds(compare));
    const branch = (txn: TxnRequest) => (holds(txn) ? txn.success : txn.failure);
    const flatten = (txn: TxnRequest): RequestOp[] =>
      branch(txn).flatMap((op) => (op.requestTxn ? flatten(op.requestTxn) : [op]));
    for (const put of flatten(request).flatMap((op) => op.requestPut ?? [])) {
      this.#previous(put);
      this.#checkLease(put);
    }
    for (const { revision } of flatten(request).flatMap((op) => op.requestRange ?? [])) {
      if (revision > this.revision) reject("futureRevision");
      if (revision !== 0 && revision < this.compactRevision) reject("compacted");
    }
    const run = (txn: TxnRequest): object => ({
      header: header(0),
      succeeded: holds(txn),
      responses: branch(txn).map((op) => {
        if (op.requestRange) return { responseRange: this.#range(op.requestRange) };
        if (op.requestPut) return { responsePut: this.#put(op.requestPut) };
        if (op.requestTxn) return { responseTxn: run(op.requestTxn) };
        return { responseDeleteRange: this.#delete(op.requestDeleteRange!) };
      }),
    });
    return run(request);
  }

  #holds(compare: Compare): boolean {
    const kvs = this.#read(compare, this.#nextRevision - 1);
    if (kvs.length === 0 && compare.target === 3) return false;
    return (kvs.length > 0 ? kvs : [ZERO]).every((kv) => {
      const differences = [
        kv.version - compare.version,
        kv.createRevision - compare.createRevision,
        kv.modRevision - compare.modRevision,
        order(kv.value, compare.value),
        Number(kv.lease - compare.lease),
      ];
      const sign = Math.sign(differences[compare.target] ?? 0);
      return [sign === 0, sign > 0, sign < 0, sign !== 0][compare.result] ?? true;
    });
  }
}
