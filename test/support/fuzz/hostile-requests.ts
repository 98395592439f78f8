/**
 * Generates the requests of a hostile client. They are well-formed enough to get past the decoder,
 * and use what any client can read from the log: the sessions of other processes.
 */

import type { Random } from "../../../src/base/random.ts";
import { encode } from "../../../src/base/schema.ts";
import type { LogIndex } from "../../../src/base/types.ts";
import { encodeCommand, type StoreCommand } from "../../../src/formats/kv/commands.ts";
import type { RequestOp, TxnRequest } from "../../../src/formats/kv/messages.ts";
import type { StoreQuery } from "../../../src/formats/kv/queries.ts";
import { encodeQueries } from "../../../src/formats/kv/query-codec.ts";
import { encodePayloads } from "../../../src/formats/record.ts";
import type { Request } from "../../../src/formats/requests.ts";
import { snapshotPayload } from "../../../src/formats/store-log.ts";

/** What the attacker knows about the cluster when it builds a request. */
export interface Observations {
  readonly lastIndex: LogIndex;
  readonly term: number;
  readonly configurationIndex: LogIndex;
  readonly bootIds: readonly string[];
  /** The latest sessions in the log, each with the sequence number that it will use next. */
  readonly sessions: readonly { readonly clientId: string; readonly firstSequence: number }[];
}

/** A function for each type in a union, so that a new type does not compile without a generator. */
type Generators<Union extends { readonly type: string }> = {
  readonly [Type in Union["type"]]: () => Omit<Extract<Union, { type: Type }>, "type">;
};

const MAX = Number.MAX_SAFE_INTEGER;
const KEYS = ["", "\0", "a", "a\0", "b", "honest", "z".repeat(300)];
const LEASE_IDS = [0n, 1n, 2n, -1n, 2n ** 63n - 1n, -(2n ** 63n), 2n ** 63n, 2n ** 80n];

/** The source of one attacker's requests. Its output depends only on the random numbers. */
export class HostileRequests {
  readonly #random: Random;
  readonly #observe: () => Observations;
  #seen: Observations;

  constructor(random: Random, observe: () => Observations) {
    this.#random = random;
    this.#observe = observe;
    this.#seen = observe();
  }

  /** The names of all request types. */
  get types(): readonly string[] {
    return Object.keys(this.#requests);
  }

  /** Returns a request of any type. Most requests concern the store. */
  next(): Request {
    this.#seen = this.#observe();
    const type = this.#pick(["serviceAppend", "storeAppend", "store", null] as const);
    if (type === null) return this.#generate<Request>(this.#requests);
    return { type, ...this.#requests[type]() } as Request;
  }

  readonly #requests: Generators<Request> = {
    append: () => this.#appendFields(() => this.#key()),
    serviceAppend: () => {
      const kind = this.#pick(["command", "command", "command", "chunk", "snapshot"] as const);
      const payload = () => (kind === "snapshot" ? this.#snapshotRecord() : this.#command());
      return { ...this.#appendFields(payload), ifLast: null, kind };
    },
    storeAppend: () => ({ ...this.#appendFields(() => this.#command()), ifLast: null }),
    read: () => ({
      ...{ from: this.#index(), maxBytes: this.#unsigned(), waitMs: this.#unsigned() },
      consistency: this.#pick(["linearizable", "stale"] as const),
    }),
    readEntries: () => ({ indexes: this.#list(() => this.#index() || 1) }),
    readIndex: () => ({}),
    sessions: () => ({}),
    reportBackup: () => ({ lastIndex: this.#index() || 1 }),
    revocations: () => ({
      known: this.#pick([null, { term: this.#unsigned(), index: this.#index() }]),
      consistency: this.#pick(["linearizable", "stale"] as const),
    }),
    changeRevocations: () => ({
      change: this.#pick([
        { type: "undo", index: this.#index() },
        {
          type: "revoke",
          certificate: { serial: "AA", issuer: null, name: null, expiresMs: null },
        },
      ] as const),
    }),
    status: () => ({ targetId: this.#pick([null, 0, 1, 2, MAX]) }),
    leader: () => ({}),
    trace: () => ({ bootId: this.#pick(this.#seen.bootIds), fromSequence: this.#unsigned() }),
    storeState: () => ({}),
    clearStore: () => ({ knownIndex: this.#index(), knownRevision: this.#unsigned() }),
    store: () => ({
      waitMs: this.#unsigned(),
      body: this.#maybeCorrupt(encodeQueries(this.#list(() => this.#query()))),
      consistency: this.#pick(["stale", "linearizable", "leader"] as const),
    }),
    members: () => ({
      configurationIndex: this.#seen.configurationIndex,
      change: { type: this.#pick(["remove", "demote"] as const), id: this.#pick([1, 2, 3]) },
    }),
    transfer: () => ({ term: this.#seen.term, to: this.#pick([null, 1, 2, 3]) }),
    retention: () => ({ replacesIndex: 0, policy: { bytes: 1e9, ageMs: null } }),
    trim: () => ({ firstEntry: this.#pick([2, 3]) }),
    resume: () => ({ successors: [this.#id()] }),
    stop: () => ({
      ...{ bootId: this.#pick(this.#seen.bootIds), kill: this.#boolean() },
      ...{ by: "eve", asLeader: false },
    }),
  };

  readonly #commands: Generators<StoreCommand> = {
    put: () => ({ request: this.#put() }),
    deleteRange: () => ({ request: this.#deleteRange() }),
    txn: () => ({ request: this.#txn(2) }),
    compact: () => ({ revision: this.#signed() }),
    grant: () => ({ id: this.#pick(LEASE_IDS), ttl: this.#signed() }),
    renew: () => ({ id: this.#pick(LEASE_IDS) }),
    revoke: () => ({ id: this.#pick(LEASE_IDS) }),
    expire: () => ({ id: this.#pick(LEASE_IDS), renewalIndex: this.#index() }),
    checkpoint: () => ({
      sinceIndex: this.#index(),
      elapsedMs: this.#unsigned(),
      availableAtMs: this.#unsigned(),
    }),
    register: () => ({
      member: {
        ...{ id: 7n, name: "eve", version: "2.0.0", loopbackId: "", incarnation: "" },
        clientUrls: ["http://10.9.9.9:2379"],
      },
    }),
    unregister: () => ({ registrationIndex: this.#index() }),
    setQuota: () => ({ quotaBytes: this.#pick([8e6, 2e9, MAX]) }),
    import: () => ({
      request: {
        ...{ step: this.#pick([0, 1, 2, 3]), id: 1, sequence: 0 },
        ...{ revision: this.#unsigned(), compactRevision: 0, data: this.#key() },
      },
    }),
  };

  readonly #queries: Generators<StoreQuery> = {
    range: () => ({
      ...{ key: this.#key(), rangeEnd: this.#key(), keysOnly: this.#boolean() },
      ...{ revision: this.#unsigned(), limit: this.#unsigned() },
    }),
    txn: () => ({ command: this.#command() }),
    lease: () => ({
      id: this.#pick(LEASE_IDS),
      isForwarded: this.#boolean(),
      owner: this.#pick(["", "app"]),
    }),
    renew: () => ({
      id: this.#pick(LEASE_IDS),
      isForwarded: this.#boolean(),
      owner: this.#pick(["", "app"]),
    }),
    result: () => ({ index: this.#index(), skip: this.#unsigned() }),
    watch: () => ({
      ...{ key: this.#key(), rangeEnd: this.#key() },
      ...{ from: this.#unsigned(), skip: this.#unsigned() },
    }),
    snapshot: () => ({}),
    quota: () => ({}),
  };

  #generate<Union extends { readonly type: string }>(generators: Generators<Union>): Union {
    const type = this.#pick(Object.keys(generators)) as Union["type"];
    return { type, ...generators[type]() } as unknown as Union;
  }

  /** Returns the fields of an append, either in a new session or in that of another process. */
  #appendFields(payload: () => Uint8Array) {
    const entries = this.#random() < 0.8 ? [payload()] : [payload(), payload()];
    const own = { clientId: this.#id(), firstSequence: 1 };
    const { sessions, lastIndex } = this.#seen;
    return {
      ...(this.#random() < 0.1 ? this.#pick([own, ...sessions]) : own),
      count: entries.length,
      sessionStartIndex: lastIndex,
      ifLast: this.#pick([null, null, this.#index()]),
      payloads: encodePayloads(entries),
    };
  }

  #snapshotRecord(): Uint8Array {
    const sizes = { lastIncludedIndex: this.#index(), bytes: this.#unsigned() };
    return encode(snapshotPayload, { ...sizes, attemptId: 1, revision: 1 });
  }

  #command(): Uint8Array {
    return this.#maybeCorrupt(encodeCommand(this.#generate<StoreCommand>(this.#commands)));
  }

  #query(): StoreQuery {
    return this.#generate<StoreQuery>(this.#queries);
  }

  #put() {
    return {
      ...{ key: this.#key(), value: this.#key(), prevKv: this.#boolean() },
      lease: this.#random() < 0.7 ? 0n : this.#pick(LEASE_IDS),
      ...{ ignoreValue: this.#random() < 0.1, ignoreLease: this.#random() < 0.1 },
    };
  }

  #deleteRange() {
    return { key: this.#key(), rangeEnd: this.#key(), prevKv: this.#boolean() };
  }

  #txn(depth: number): TxnRequest {
    const rarely = () => (this.#random() < 0.8 ? 0 : this.#signed());
    const operations: (() => RequestOp)[] = [
      () => ({ requestPut: this.#put() }),
      () => ({ requestDeleteRange: this.#deleteRange() }),
      () => ({
        requestRange: {
          ...{ key: this.#key(), rangeEnd: this.#key(), limit: rarely(), revision: rarely() },
          ...{ sortOrder: rarely(), sortTarget: rarely(), serializable: this.#boolean() },
          ...{ keysOnly: this.#boolean(), countOnly: this.#boolean() },
          ...{ minModRevision: rarely(), maxModRevision: rarely() },
          ...{ minCreateRevision: rarely(), maxCreateRevision: rarely() },
        },
      }),
      ...(depth > 0 ? [() => ({ requestTxn: this.#txn(depth - 1) })] : []),
    ];
    const compare = () => ({
      ...{ key: this.#key(), rangeEnd: this.#key(), result: rarely(), target: rarely() },
      ...{ version: rarely(), createRevision: rarely(), modRevision: rarely() },
      ...{ value: this.#key(), lease: this.#pick(LEASE_IDS.slice(0, 6)) },
    });
    const branch = () => this.#list(() => this.#pick(operations)());
    return { compare: this.#list(compare), success: branch(), failure: branch() };
  }

  /** Returns the bytes unchanged, or sometimes truncated, extended or with one byte replaced. */
  #maybeCorrupt(bytes: Uint8Array): Uint8Array {
    if (this.#random() < 0.8 || bytes.length === 0) return bytes;
    const at = Math.floor(this.#random() * bytes.length);
    const byte = Math.floor(this.#random() * 256);
    return this.#pick([bytes.slice(0, at), Uint8Array.of(...bytes, byte), bytes.with(at, byte)]);
  }

  #index(): LogIndex {
    const { lastIndex } = this.#seen;
    return this.#pick([0, lastIndex, lastIndex + 1, Math.floor(this.#random() * lastIndex), MAX]);
  }

  #unsigned(): number {
    return this.#pick([0, 1, 2, 5, 100, 2 ** 31, 2 ** 32, MAX]);
  }

  #signed(): number {
    return this.#unsigned() * this.#pick([1, 1, -1]);
  }

  #id(): string {
    return Array.from({ length: 32 }, () => Math.floor(this.#random() * 16).toString(16)).join("");
  }

  #key(): Uint8Array {
    return new TextEncoder().encode(this.#pick(KEYS));
  }

  #boolean(): boolean {
    return this.#random() < 0.5;
  }

  #list<Item>(item: () => Item): Item[] {
    return Array.from({ length: this.#pick([0, 1, 1, 1, 2, 3]) }, item);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.#random() * items.length)]!;
  }
}
