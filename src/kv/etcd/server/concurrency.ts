/**
 * Implements etcd's Lock and Election services. Both use the keys of etcd's Go package
 * `concurrency`, so they exclude clients that lock by themselves, such as `etcdctl lock`:
 *
 *     NAME/LEASE    one key for each contender, attached to its lease, whose ID is in hexadecimal
 *
 * The key with the lowest create revision holds the lock or leads. Every other contender waits for
 * the deletion of the key before its own. The queue is therefore in the store, and a client that
 * repeats its call with the same lease, on any server, keeps its position.
 *
 * A call that its client abandons deletes its key. That deletion can be committed after a repeated
 * call has been granted, which would give the lock two holders. A repeated call therefore writes a
 * second version of the key, and the call that created the key deletes only the first version.
 */

import { type Clock, sleep } from "../../../base/os/clock.ts";
import { Pool, type PoolUser } from "../../../service/pool.ts";
import { EMPTY_COMPARE, EMPTY_RANGE } from "../../../formats/kv/commands.ts";
import { deadlineError, EtcdError, etcdError, GRPC_STATUS } from "../../../formats/kv/errors.ts";
import {
  compareBytes,
  contenderRange,
  type KeyInterval,
  NO_BYTES,
  toInterval,
  withSuffix,
} from "../../../formats/kv/keys.ts";
import {
  type CampaignRequest,
  type CampaignResponse,
  COMPARE_RESULT,
  COMPARE_TARGET,
  type ElectionLeaderRequest,
  type ElectionLeaderResponse,
  type EmptyResponse,
  type KeyRange,
  type KeyValue,
  type LeaderKey,
  type LeaseId,
  type LockRequest,
  type LockResponse,
  type ProclaimRequest,
  type RangeRequest,
  type RangeResponse,
  type RequestOp,
  type ResignRequest,
  type ResponseHeader,
  SORT_ORDER,
  SORT_TARGET,
  type TxnResponse,
  type UnlockRequest,
} from "../../../formats/kv/messages.ts";
import type { ConcurrencyApi, EtcdApi, EtcdCall } from "../api.ts";
import type { Store } from "../../store/store.ts";
import type { RevisionEvents } from "../../store/writes.ts";
import { DEFAULT_CALL, MAX_CLUSTER_WAIT_MS } from "./failures.ts";
import { IntervalIndex } from "../../server/interval-index.ts";
import { TurnBudget } from "../../server/turn-budget.ts";

/**
 * The TTL of the lease that the server creates for a Lock or Campaign request that names no lease,
 * as in etcd.
 */
const DEFAULT_TTL_SECONDS = 60;
/** The number of changes that an observer may leave unread. Beyond that, it misses the oldest. */
export const MAX_UNREAD_CHANGES = 64;
/** The bytes of all unread changes above which an observer keeps only the latest. */
const MAX_UNREAD_BYTES = 256_000_000;
/** The pause before the server tries again to delete the key of an abandoned call. */
const WITHDRAWAL_RETRY_DELAY_MS = 250;
/**
 * The total size of the names and values of the pending calls of Lock, Campaign and Observe, in
 * bytes. Each call holds several copies of its name.
 */
const MAX_WAITER_BYTES = 16_000_000;
/** The number of grants that a server remembers. A retry of an older one rewrites its key. */
const MAX_REMEMBERED_GRANTS = 10_000;

// Clients recognize these errors by etcd's texts.
const KEY_LOST = new EtcdError(GRPC_STATUS.unknown, "mutex: session is expired");
const NOT_LEADER = new EtcdError(GRPC_STATUS.unknown, "election: not leader");
const NO_LEADER = new EtcdError(GRPC_STATUS.unknown, "election: no leader");
const MISSING_LEADER = new EtcdError(GRPC_STATUS.unknown, '"leader" field must be provided');

/** The key-value and lease methods on which etcd's Lock and Election services are built. */
type KeyApi = Pick<EtcdApi, "range" | "txn" | "leaseGrant">;

/** The part of the store that the services read without asking the leader. */
type LocalStore = Pick<Store, "range" | "estimateKeys" | "revision">;

/** A function to call after each command that changes a key in an interval. */
interface Subscription extends KeyInterval {
  readonly onChange: () => void;
}

/** A pending call of Lock, Campaign or Observe, which has no timeout but the client's. */
interface Waiter {
  readonly call: EtcdCall;
  /** The error with which the call must end, or null. */
  failure: EtcdError | null;
  /** True if the client has given up, as opposed to the server. */
  isAbandoned: boolean;
  /** Ends the current wait. */
  wake: () => void;
  readonly close: () => void;
}

/** The Lock and Election services of one server. */
export class ConcurrencyServices implements ConcurrencyApi {
  readonly #api: KeyApi;
  readonly #store: LocalStore;
  readonly #clock: Clock;
  /** The budget for searches of a queue, of which one command can cause one for each waiter. */
  readonly #budget: TurnBudget;
  readonly #subscriptions = new IntervalIndex<Subscription>();
  readonly #waiters = new Set<Waiter>();
  /**
   * The create revisions of the keys whose clients this server has told that they hold a lock or
   * lead an election, oldest first. No canceled call will delete such a key, so a retry with the
   * same lease can reuse it without writing it again.
   */
  readonly #granted = new Set<number>();
  readonly #waiterBytes = new Pool(MAX_WAITER_BYTES, "bytes in Lock, Campaign and Observe calls");
  readonly #unreadBytes = new Pool(MAX_UNREAD_BYTES, "bytes that observers have not read");

  constructor(api: KeyApi, store: LocalStore, clock: Clock) {
    this.#api = api;
    this.#store = store;
    this.#clock = clock;
    this.#budget = new TurnBudget(clock);
  }

  /** Whether any call is waiting for a key to change. */
  get isWatching(): boolean {
    return this.#subscriptions.size > 0;
  }

  async lock(request: LockRequest, call: EtcdCall): Promise<LockResponse> {
    const { header, leader } = await this.#acquire(request, null, call);
    return { header, key: leader.key };
  }

  async unlock({ key }: UnlockRequest, call: EtcdCall): Promise<EmptyResponse> {
    const request = { compare: [], success: [deleteOp(key)], failure: [] };
    const { header } = await this.#api.txn(request, call).catch(rethrowLikeEtcd);
    return { header };
  }

  campaign(request: CampaignRequest, call: EtcdCall): Promise<CampaignResponse> {
    return this.#acquire(request, request.value, call);
  }

  async proclaim({ leader, value }: ProclaimRequest, call: EtcdCall): Promise<EmptyResponse> {
    if (leader === null) throw MISSING_LEADER;
    const put = putOp(leader.key, value, await this.#ensureLease(leader.lease, call));
    const { header, succeeded } = await this.#ifCreatedAt(leader, [put], call);
    if (!succeeded) throw NOT_LEADER;
    return { header };
  }

  async resign({ leader }: ResignRequest, call: EtcdCall): Promise<EmptyResponse> {
    if (leader === null) throw MISSING_LEADER;
    const { header } = await this.#ifCreatedAt(leader, [deleteOp(leader.key)], call);
    return { header };
  }

  async leader({ name }: ElectionLeaderRequest, call: EtcdCall): Promise<ElectionLeaderResponse> {
    const { header, kvs } = await this.#api.range(firstContender(name), call);
    if (kvs.length === 0) throw NO_LEADER;
    return { header, kv: kvs[0]! };
  }

  async *observe(
    { name }: ElectionLeaderRequest,
    call: EtcdCall,
  ): AsyncGenerator<ElectionLeaderResponse> {
    const first = firstContender(name);
    const waiter = this.#openWaiter(call, name.length);
    const unread: ElectionLeaderResponse[] = [];
    let latest: KeyValue | undefined;
    // It is null while the observer waits for a turn, in which time it costs a write nothing.
    let unsubscribe = null as (() => void) | null;
    const takeOldest = (): ElectionLeaderResponse => {
      this.#unreadBytes.remove(call.user, bytesOf(unread[0]!.kv));
      return unread.shift()!;
    };
    try {
      // This linearizable read keeps a lagging server from reporting a former leader.
      const { header } = await this.#api.range(oneKey(first.key), call);
      const onChange = (): void => {
        if (this.#budget.nextTurnOf(call.user) !== null) {
          unsubscribe?.();
          unsubscribe = null;
          return waiter.wake();
        }
        unsubscribe ??= this.#subscribe([first], onChange);
        // The oldest key stays the oldest until it is deleted, so only then search all keys.
        const current = latest && this.#find(oneKey(latest.key), call.user);
        const isSameLeader = current && current.createRevision === latest!.createRevision;
        const kv = isSameLeader ? current : this.#find(first, call.user);
        if (kv === undefined || (latest !== undefined && isSameVersion(kv, latest))) return;
        latest = kv;
        while (unread.length > 0 && !this.#unreadBytes.hasRoom(call.user, bytesOf(kv)))
          takeOldest();
        this.#unreadBytes.add(call.user, bytesOf(kv));
        unread.push({ header: { ...header, revision: this.#store.revision }, kv });
        if (unread.length > MAX_UNREAD_CHANGES) takeOldest();
        waiter.wake();
      };
      onChange();
      while (waiter.failure === null) {
        if (unread.length > 0) yield takeOldest();
        else if (unsubscribe !== null) await untilWoken(waiter);
        else await Promise.resolve(this.#budget.nextTurnOf(call.user)).then(onChange);
      }
      throw waiter.failure;
    } finally {
      unsubscribe?.();
      while (unread.length > 0) takeOldest();
      waiter.close();
    }
  }

  /** Wakes the calls that the events of one command concern. */
  publish(events: RevisionEvents): void {
    if (this.#waiters.size === 0) return;
    for (const { onChange } of this.#subscriptions.concernedBy(events)) onChange();
  }

  /**
   * Fails the waiting Lock and Election calls for which `isSelected` is true. Their keys stay in
   * the store, so a client that retries keeps its position in the queue.
   */
  interrupt(error: EtcdError, isSelected: (call: EtcdCall) => boolean = () => true): void {
    for (const waiter of this.#waiters) if (isSelected(waiter.call)) fail(waiter, error, false);
  }

  /**
   * Acquires a lock or wins an election. It creates a key for the caller under the prefix `name/`,
   * and resolves when that key is the oldest one with the prefix.
   *
   * @param value - The value of a candidate in an election, or null for a lock.
   */
  async #acquire(
    { name, lease: requestedLease }: LockRequest,
    value: Uint8Array | null,
    call: EtcdCall,
  ): Promise<{ header: ResponseHeader; leader: LeaderKey }> {
    const waiter = this.#openWaiter(call, name.length + (value?.length ?? 0));
    // Do not apply the client's deadline to the writes below. If the client gives up, the server
    // must still learn whether the client's key was created, in order to delete it.
    const { requiresLeader, client, user } = call;
    const innerCall = { ...DEFAULT_CALL, requiresLeader, client, user };
    try {
      const lease = await this.#ensureLease(requestedLease, innerCall);
      const { leader, joined } = await this.#join({ name, lease }, value, waiter, innerCall);
      const hasWaited = await this.#waitForTurn(leader, waiter);
      // The lease may have expired, also in a command that this server has not applied yet.
      const needsCheck = waiter.failure === null && (hasWaited || !this.#exists(leader));
      const check = needsCheck ? await this.#ifCreatedAt(leader, [], innerCall) : null;
      if (waiter.isAbandoned)
        await this.#withdraw(leader, joined.succeeded, { ...DEFAULT_CALL, user });
      if (waiter.failure !== null) throw waiter.failure;
      if (check?.succeeded === false) throw value === null ? KEY_LOST : NOT_LEADER;
      const own = this.#find(oneKey(leader.key));
      if (own?.createRevision === leader.rev) this.#rememberGrant(leader.rev);
      // Report the current revision even if the call did not wait, because the previous holder may
      // have released the lock after this call created its key.
      const acquired = check?.header ?? { ...joined.header, revision: this.#store.revision };
      // As in etcd, Lock reports the revision at which the client got the lock, whereas Campaign
      // reports the revision at which the candidate joined the queue.
      return { header: value === null ? acquired : joined.header, leader };
    } finally {
      waiter.close();
    }
  }

  /**
   * Adds a client to the queue of a lock or election by creating its key. If an earlier call with
   * the same lease has created the key, it is reused, and `joined.succeeded` is false.
   */
  async #join(
    { name, lease }: LockRequest,
    value: Uint8Array | null,
    waiter: Waiter,
    call: EtcdCall,
  ): Promise<{ leader: LeaderKey; joined: TxnResponse }> {
    const key = withSuffix(name, `/${lease.toString(16)}`);
    const create = putOp(key, value ?? NO_BYTES, lease);
    for (;;) {
      const joined = await this.#ifCreatedAt({ key, rev: 0 }, [create], call);
      const existing = joined.responses[0]!.responseRange?.kvs[0];
      const leader = { name, key, lease, rev: existing?.createRevision ?? joined.header.revision };
      if (existing === undefined || waiter.failure !== null) return { leader, joined };
      const mayBeWithdrawn = existing.version === 1 && !this.#granted.has(existing.createRevision);
      const wanted = value ?? existing.value;
      if (!mayBeWithdrawn && compareBytes(existing.value, wanted) === 0) return { leader, joined };
      const updated = await this.#ifCreatedAt(leader, [putOp(key, wanted, lease)], call);
      if (updated.succeeded) return { leader, joined };
    }
  }

  /**
   * Removes a client that has given up from the queue of a lock or election, by deleting its key.
   *
   * Calls with the same lease share a key, so the key stays if another call may hold the lock
   * through it. If this call created the key, that is possible once the key has been written again.
   * Otherwise it is possible once the key is the first in the queue.
   */
  async #withdraw(own: LeaderKey, isCreator: boolean, call: EtcdCall): Promise<void> {
    const { key, rangeEnd } = firstContender(own.name);
    const isTakenOver = { key: own.key, target: COMPARE_TARGET.version, version: 1 };
    const isFirst = { key, rangeEnd, target: COMPARE_TARGET.create, createRevision: own.rev - 1 };
    const mayBeGranted = {
      ...EMPTY_COMPARE,
      ...(isCreator ? isTakenOver : isFirst),
      result: COMPARE_RESULT.greater,
    };
    const requestTxn = { compare: [mayBeGranted], success: [], failure: [deleteOp(own.key)] };
    // A client can abandon more calls at once than it may have writes in flight.
    for (let waitedMs = 0; ; waitedMs += WITHDRAWAL_RETRY_DELAY_MS) {
      try {
        return void (await this.#ifCreatedAt(own, [{ requestTxn }], call));
      } catch (error) {
        const isRefused = (error as Error).message === etcdError("tooManyRequests").message;
        if (!isRefused || waitedMs >= MAX_CLUSTER_WAIT_MS) throw error;
      }
      await sleep(this.#clock, WITHDRAWAL_RETRY_DELAY_MS);
    }
  }

  /**
   * Waits until the key `own` is the first in the queue of its lock or election, the key is
   * deleted, or the call must end.
   *
   * @returns False if no other key was ahead of it.
   */
  async #waitForTurn(own: LeaderKey, waiter: Waiter): Promise<boolean> {
    const order = { sortOrder: SORT_ORDER.descend, maxCreateRevision: own.rev - 1 };
    const lastEarlier = { ...firstContender(own.name), ...order };
    const { user } = waiter.call;
    for (let hasWaited = false; ; hasWaited = true) {
      while (this.#budget.nextTurnOf(user) !== null) await this.#budget.nextTurnOf(user);
      const predecessor = this.#find(lastEarlier, user);
      if (predecessor === undefined) return hasWaited;
      if (waiter.failure !== null || !this.#exists(own)) return true;
      const keys = [oneKey(predecessor.key), oneKey(own.key)];
      const unsubscribe = this.#subscribe(keys, () => waiter.wake());
      await untilWoken(waiter);
      unsubscribe();
    }
  }

  #rememberGrant(createRevision: number): void {
    this.#granted.add(createRevision);
    if (this.#granted.size > MAX_REMEMBERED_GRANTS)
      this.#granted.delete(this.#granted.values().next().value!);
  }

  #openWaiter(call: EtcdCall, bytes: number): Waiter {
    if (!this.#waiterBytes.hasRoom(call.user, bytes)) throw etcdError("tooManyRequests");
    this.#waiterBytes.add(call.user, bytes);
    const { signal, timeoutMs } = call;
    const cancel = (): void => fail(waiter, signal!.reason as EtcdError, true);
    const expire = (): void => fail(waiter, deadlineError(), true);
    const cancelTimer = timeoutMs === null ? null : this.#clock.after(timeoutMs, expire);
    const close = (): void => {
      cancelTimer?.();
      signal?.removeEventListener("abort", cancel);
      this.#waiters.delete(waiter);
      this.#waiterBytes.remove(call.user, bytes);
    };
    const waiter: Waiter = { call, failure: null, isAbandoned: false, wake: () => {}, close };
    this.#waiters.add(waiter);
    signal?.addEventListener("abort", cancel);
    if (signal?.aborted) cancel();
    return waiter;
  }

  /** Returns a function that ends the subscription. */
  #subscribe(ranges: readonly KeyRange[], onChange: () => void): () => void {
    const subscriptions = ranges.map((range) => ({ ...toInterval(range), onChange }));
    for (const each of subscriptions) this.#subscriptions.add(each);
    return () => subscriptions.forEach((each) => this.#subscriptions.delete(each));
  }

  /** Returns the first result of a range in this server's store, without asking the leader. */
  #find(request: RangeRequest, user?: PoolUser): KeyValue | undefined {
    this.#budget.spend(this.#store.estimateKeys(request), 0, user);
    // A range at the current revision cannot fail.
    return (this.#store.range(request) as RangeResponse).kvs[0];
  }

  #exists({ key, rev }: LeaderKey): boolean {
    return this.#find(oneKey(key))?.createRevision === rev;
  }

  /**
   * Runs `success` if the key has the create revision `rev`, and otherwise reads the key. A `rev`
   * of 0 requires that the key does not exist.
   */
  #ifCreatedAt(
    { key, rev }: Pick<LeaderKey, "key" | "rev">,
    success: RequestOp[],
    call: EtcdCall,
  ): Promise<TxnResponse> {
    const compare = [{ ...EMPTY_COMPARE, key, target: COMPARE_TARGET.create, createRevision: rev }];
    const failure = [{ requestRange: oneKey(key) }];
    return this.#api.txn({ compare, success, failure }, call).catch(rethrowLikeEtcd);
  }

  async #ensureLease(id: LeaseId, call: EtcdCall): Promise<LeaseId> {
    return id === 0n ? (await this.#api.leaseGrant({ id, ttl: DEFAULT_TTL_SECONDS }, call)).id : id;
  }
}

function fail(waiter: Waiter, error: EtcdError, isAbandoned: boolean): void {
  if (waiter.failure !== null) return;
  waiter.failure = error;
  waiter.isAbandoned = isAbandoned;
  waiter.wake();
}

function untilWoken(waiter: Waiter): Promise<void> {
  return new Promise((resolve) => (waiter.wake = resolve));
}

/**
 * Rethrows an error, but replaces the gRPC statuses "not found" and "invalid argument" with
 * "unknown", because etcd's Lock and Election services report these failures that way.
 */
function rethrowLikeEtcd(error: unknown): never {
  const isInvalid =
    error instanceof EtcdError &&
    (error.status === GRPC_STATUS.notFound || error.status === GRPC_STATUS.invalidArgument);
  throw isInvalid ? new EtcdError(GRPC_STATUS.unknown, error.message) : error;
}

function firstContender(name: Uint8Array): RangeRequest {
  const order = { sortTarget: SORT_TARGET.create, sortOrder: SORT_ORDER.ascend };
  return { ...EMPTY_RANGE, ...contenderRange(name), ...order, limit: 1 };
}

function bytesOf({ key, value }: KeyValue): number {
  return key.length + value.length;
}

function isSameVersion(a: KeyValue, b: KeyValue): boolean {
  return a.modRevision === b.modRevision && compareBytes(a.key, b.key) === 0;
}

function oneKey(key: Uint8Array): RangeRequest {
  return { ...EMPTY_RANGE, key };
}

function putOp(key: Uint8Array, value: Uint8Array, lease: LeaseId): RequestOp {
  return {
    requestPut: { key, value, lease, prevKv: false, ignoreValue: false, ignoreLease: false },
  };
}

function deleteOp(key: Uint8Array): RequestOp {
  return { requestDeleteRange: { key, rangeEnd: NO_BYTES, prevKv: false } };
}
