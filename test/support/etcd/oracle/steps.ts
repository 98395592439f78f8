/**
 * Defines the steps of a history, and generates random ones. The keys, values, leases and revisions
 * come from small sets, so that requests often hit each other's data and the limits between cases.
 */
import type * as rpc from "etcd3";
import { type Random, seededRandom } from "../../../../src/base/random.ts";
import {
  between,
  createRandomStream,
  pick,
} from "../../../../src/teaching/simulator/random-streams.ts";
import type { UnaryMethods } from "../grpc-client.ts";

/** The encoding of a request. The two JSON dialects differ in how they write names and integers. */
export type Encoding = "grpc" | "json" | "camelCaseJson";

/** A method that takes one request, or a renewal, which is one request on a stream. */
export type CallMethod = keyof UnaryMethods | "Lease/LeaseKeepAlive";

/** A request that gets one response. */
export interface CallStep {
  readonly kind: "call";
  readonly method: CallMethod;
  readonly request: object;
  readonly encoding: Encoding;
}

/** One action, which the comparison performs on both systems. */
export type Step =
  | CallStep
  /** Sends a request on the history's gRPC watch stream. */
  | { readonly kind: "watch"; readonly request: rpc.IWatchRequest }
  /** Watches a key through the JSON gateway, and then puts and deletes the key. */
  | { readonly kind: "jsonWatch"; readonly request: rpc.IWatchCreateRequest }
  /** Waits until a lease has expired. */
  | { readonly kind: "expiry"; readonly id: string }
  /** Sends the following calls to another of our servers. */
  | { readonly kind: "switchServer"; readonly server: number };

/** What a step may know about the store. */
export interface StoreView {
  readonly revision: number;
  /** The revision of the latest compaction, or 0. */
  readonly compactRevision: number;
}

/**
 * A list of steps. Each is a function of the store's revisions, so that a history still makes sense
 * on a later store, and after some of its steps have been removed.
 */
export type History = readonly ((store: StoreView) => Step)[];

/** The ID of the lease that gets a short TTL. It has no keys, because it may expire soon. */
export const SHORT_LEASE_ID = "99";

/** The largest number of keys that Go's `sort.Sort` leaves in their order if they are equal. */
const MAX_STABLE_SORT_KEYS = 12;

const FEW_KEYS = ["\0", "a", "a\0", "a/1", "a/2", "a\xff", "b", "b/1", "c", "\x80", "\xff\xff"];
const MANY_KEYS = [...FEW_KEYS, ...Array.from({ length: 40 }, (_, i) => `b/${i + 2}`)];
const VALUES = ["", "\0", "1", "10", "2", "blue", "\xc3\xa9", "\xff", "x".repeat(200)];
const LEASE_IDS = ["1", "2", "-5", "9007199254740993", "9223372036854775807"];
const MAX_INT64 = "9223372036854775807";

/** Returns the bytes of a string whose characters are all below 256. */
export function bytes(text: string): Buffer {
  return Buffer.from(text, "latin1");
}

/** Returns a call that is sent over gRPC, unless `encoding` says otherwise. */
export function call(method: CallMethod, request: object, encoding: Encoding = "grpc"): CallStep {
  return { kind: "call", method, request, encoding };
}

/** Returns a history of `length` random steps, which depends only on the seed. */
export function randomHistory(seed: number, length: number): History {
  const random = createRandomStream(seed, "etcd history");
  const keys = random() < 0.2 ? MANY_KEYS : FEW_KEYS;
  return Array.from({ length }, () => {
    const stepSeed = between(random, 0, 2 ** 31);
    return (store) => new StepGenerator(seededRandom(stepSeed), keys, store).step();
  });
}

interface KeyRange {
  readonly key: Buffer;
  readonly range_end?: Buffer;
}

class StepGenerator {
  readonly #random: Random;
  readonly #keys: readonly string[];
  readonly #store: StoreView;
  /** True once the step has a deletion without an upper bound. */
  #hasUnboundedDeletion = false;

  constructor(random: Random, keys: readonly string[], store: StoreView) {
    this.#random = random;
    this.#keys = keys;
    this.#store = store;
  }

  step(): Step {
    const encoding = this.#chance(0.15) ? this.#pick<Encoding>("json", "camelCaseJson") : "grpc";
    const send = (method: CallMethod, request: object) => call(method, request, encoding);
    return this.#choose<Step>(
      [300, () => send("KV/Range", this.#range())],
      [190, () => send("KV/Put", this.#put())],
      [40, () => send("KV/DeleteRange", this.#deleteRange())],
      [230, () => send("KV/Txn", this.#txn(0))],
      [5, () => send("KV/Txn", this.#longTxn())],
      [14, () => send("KV/Compact", { revision: this.#revision(), physical: this.#chance(0.1) })],
      [45, () => send("Lease/LeaseGrant", this.#grant())],
      [15, () => send("Lease/LeaseRevoke", { ID: this.#leaseId() })],
      [15, () => send("Lease/LeaseKeepAlive", { ID: this.#leaseId() })],
      [25, () => send("Lease/LeaseTimeToLive", { ID: this.#leaseId(), keys: this.#chance(0.7) })],
      [10, () => send("Lease/LeaseLeases", {})],
      [45, () => ({ kind: "watch", request: { create_request: this.#watch() } })],
      [12, () => ({ kind: "watch", request: { cancel_request: { watch_id: this.#watchId() } } })],
      [6, () => ({ kind: "watch", request: { progress_request: {} } })],
      [1, () => ({ kind: "watch", request: {} })],
      [3, () => ({ kind: "jsonWatch", request: this.#jsonWatch() })],
      [40, () => ({ kind: "switchServer", server: between(this.#random, 0, 2) })],
    );
  }

  #range(): rpc.IRangeRequest {
    const canSortByAnyTarget = this.#keys.length <= MAX_STABLE_SORT_KEYS;
    return {
      ...this.#keyRange(),
      ...this.#maybe(0.3, () => ({
        limit: this.#pick<number | string>(1, 2, 3, 9, -1, MAX_INT64),
      })),
      ...this.#maybe(0.3, () => ({ revision: this.#revision() })),
      ...this.#maybe(0.6, () => ({ sort_order: this.#enum(this.#chance(0.05) ? 5 : 3) })),
      ...this.#maybe(canSortByAnyTarget ? 0.6 : 0, () => ({ sort_target: this.#enum(5) })),
      ...this.#flags(0.12, "serializable", "keys_only", "count_only"),
      ...this.#maybe(0.08, () => ({ min_mod_revision: this.#revision() })),
      ...this.#maybe(0.08, () => ({ max_mod_revision: this.#revision() })),
      ...this.#maybe(0.08, () => ({ min_create_revision: this.#revision() })),
      ...this.#maybe(0.08, () => ({ max_create_revision: this.#revision() })),
    };
  }

  #put(): rpc.IPutRequest {
    // etcd crashes if a put needs the previous version of a key that its transaction has deleted.
    const flags = this.#flags(
      this.#hasUnboundedDeletion ? 0 : 0.08,
      "ignore_value",
      "ignore_lease",
    );
    return {
      key: this.#key(),
      ...this.#maybe(flags.ignore_value ? 0.2 : 1, () => ({ value: this.#value() })),
      ...this.#maybe(0.22, () => ({ lease: this.#leaseId() })),
      ...this.#flags(0.4, "prev_kv"),
      ...flags,
    };
  }

  #deleteRange(): rpc.IDeleteRangeRequest {
    const range: KeyRange = this.#chance(0.5) ? { key: this.#key() } : this.#keyRange();
    if (range.range_end?.equals(bytes("\0"))) this.#hasUnboundedDeletion = true;
    return { ...range, ...this.#flags(0.5, "prev_kv") };
  }

  #txn(depth: number): rpc.ITxnRequest {
    const operation = () =>
      this.#choose<rpc.IRequestOp>(
        [70, () => ({ request_range: this.#range() })],
        [70, () => ({ request_put: this.#put() })],
        [20, () => ({ request_delete_range: this.#deleteRange() })],
        [depth < 3 ? 30 : 0, () => ({ request_txn: this.#txn(depth + 1) })],
        [1, () => ({})],
      );
    return {
      compare: this.#list(2, () => this.#compare()),
      success: this.#list(3, operation),
      failure: this.#list(2, operation),
    };
  }

  /** Returns a transaction whose number of operations is close to the limit of 128. */
  #longTxn(): rpc.ITxnRequest {
    const key = bytes("a");
    const reads = (length: number) => Array.from({ length }, () => ({ request_range: { key } }));
    const total = between(this.#random, 127, 130);
    return this.#pick<rpc.ITxnRequest>(
      { success: reads(total) },
      { success: reads(100), failure: reads(total) },
      { compare: Array.from({ length: total }, () => ({ key })) },
      { success: [...reads(59), { request_txn: { failure: reads(total - 60) } }] },
    );
  }

  #compare(): rpc.ICompare {
    const operands = [
      { version: between(this.#random, 0, 3) },
      { create_revision: this.#revision() },
      { mod_revision: this.#revision() },
      { value: this.#value() },
      { lease: this.#leaseId() },
    ];
    const target = this.#enum(this.#chance(0.02) ? 7 : 5);
    return {
      ...(this.#chance(0.7) ? { key: this.#key() } : this.#keyRange()),
      // oxlint-disable typescript/no-unsafe-enum-assignment -- Unknown values are intended.
      target,
      result: this.#enum(this.#chance(0.02) ? 6 : 4),
      // oxlint-enable typescript/no-unsafe-enum-assignment
      // Sometimes the operand is missing, or belongs to another target.
      ...operands[this.#chance(0.9) ? target : between(this.#random, 0, 5)],
    };
  }

  #grant(): rpc.ILeaseGrantRequest {
    if (this.#chance(0.12)) return { ID: SHORT_LEASE_ID, TTL: this.#pick(-1, 0, 1, 2, 3) };
    const TTL = this.#pick<number | string>(600, 600, 3_600, 9e9, 9e9 + 1, MAX_INT64);
    return { ID: this.#leaseId(), TTL };
  }

  #watch(): rpc.IWatchCreateRequest {
    return {
      ...this.#keyRange(),
      ...this.#maybe(0.5, () => ({ start_revision: this.#revision() })),
      ...this.#maybe(0.3, () => ({ filters: this.#list(2, () => this.#enum(3)) })),
      ...this.#maybe(0.3, () => ({ watch_id: this.#watchId() })),
      ...this.#flags(0.5, "prev_kv"),
      ...this.#flags(0.2, "fragment", "progress_notify"),
    };
  }

  #jsonWatch(): rpc.IWatchCreateRequest {
    return {
      key: bytes(pick(this.#random, this.#keys)),
      ...this.#maybe(0.3, () => ({ watch_id: this.#watchId() })),
      ...this.#flags(0.5, "prev_kv"),
    };
  }

  #keyRange(): KeyRange {
    const key = this.#key();
    return this.#choose(
      [2, () => ({ key })],
      [3, () => ({ key, range_end: this.#key() })],
      [2, () => ({ key, range_end: bytes("\0") })],
      [2, () => ({ key: bytes("a"), range_end: bytes(this.#pick("b", "c")) })],
      [2, () => ({ key: bytes("\0"), range_end: bytes("\0") })],
    );
  }

  #key(): Buffer {
    return bytes(this.#chance(0.015) ? "" : pick(this.#random, this.#keys));
  }

  #value(): Buffer {
    return bytes(pick(this.#random, VALUES));
  }

  #leaseId(): string {
    return this.#chance(0.08) ? "0" : pick(this.#random, LEASE_IDS);
  }

  #watchId(): number {
    return between(this.#random, 0, 7);
  }

  #revision(): number | string {
    const { revision, compactRevision } = this.#store;
    return this.#choose<number | string>(
      [10, () => between(this.#random, compactRevision, revision)],
      [5, () => revision + between(this.#random, -2, 2)],
      [3, () => compactRevision + between(this.#random, -1, 1)],
      [1, () => this.#pick<number | string>(0, 1, -1, -7, MAX_INT64)],
    );
  }

  /** Returns the number of a value of an enumeration. */
  #enum(count: number): number {
    return between(this.#random, 0, count - 1);
  }

  #flags<Name extends string>(probability: number, ...names: Name[]): { [N in Name]?: true } {
    const chosen = names.filter(() => this.#chance(probability));
    return Object.fromEntries(chosen.map((name) => [name, true])) as { [N in Name]?: true };
  }

  #list<T>(maxLength: number, create: () => T): T[] {
    return Array.from({ length: between(this.#random, 0, maxLength) }, create);
  }

  #maybe<T>(probability: number, create: () => T): T | undefined {
    return this.#chance(probability) ? create() : undefined;
  }

  #chance(probability: number): boolean {
    return this.#random() < probability;
  }

  #pick<T>(...items: T[]): T {
    return pick(this.#random, items);
  }

  /** Runs one of the functions, with a probability that is proportional to its weight. */
  #choose<T>(...options: (readonly [weight: number, create: () => T])[]): T {
    let rest = this.#random() * options.reduce((sum, [weight]) => sum + weight, 0);
    return options.find(([weight]) => (rest -= weight) < 0)![1]();
  }
}
