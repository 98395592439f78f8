/**
 * Runs simulated clients of the key-value store against real `EtcdServer`s, and checks their
 * history with the checker of the `kv` campaign.
 */

import type { Random } from "../../../src/base/random.ts";
import type { EtcdApi, EtcdCall } from "../../../src/kv/etcd/api.ts";
import { EtcdError, etcdError, type EtcdErrorName } from "../../../src/formats/kv/errors.ts";
import {
  COMPARE_TARGET,
  type DeleteRangeResponse,
  type LeaseId,
  type LeaseTtlResponse,
  type PutResponse,
  type RangeResponse,
  type RequestOp,
} from "../../../src/formats/kv/messages.ts";
import { MIN_LEASE_TTL_SECONDS, SIZE_LIMITS } from "../../../src/formats/kv/limits.ts";
import { TICK_MS } from "../../../src/kv/leases/lease-timers.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";
import {
  checkKvHistory,
  EMPTY_REVISION,
  type KeyVersion,
  type KvOperation,
  type KvRequest,
  type KvResponse,
  type LeaseRecord,
} from "../../chaos/kv-history.ts";
import { KvRequests, READ_ALL } from "../../chaos/kv-requests.ts";
import { condition, op, rangeRequest, succeeded, txnRequest } from "../etcd/store-fixture.ts";
import { checkCallOrder, type WriteLimits } from "./call-order.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { Observations } from "./invariants/invariant.ts";
import { StoreLog, toVersion } from "./store-log.ts";
import { NativeStoreClient } from "./store-native-client.ts";
import {
  type Outage,
  type RunningServer,
  type StoreEvent,
  type StoreObserver,
  StoreServers,
} from "./store-servers.ts";
import { StoreWatcher } from "./store-watcher.ts";

const CALLERS = 5;
/** The share of the requests and renewals that go through `client.kv`. */
const NATIVE_SHARE = 0.35;
const LEASE_HOLDERS = 3;
const MAX_RENEWALS = 4;
const LEASE_PREFIX = "/lease/";
/** The key of the overlapping puts whose order is checked. */
const ORDERED_KEY = "/ordered";
const WATCHED_PREFIXES = ["/", "/key/", "/key/a", LEASE_PREFIX];
/** The number of recent revisions at which clients read and compact. */
const PAST_REVISIONS = 12;
/** The time that the store has to settle after the faults. It exceeds any grace period. */
const FINAL_DEADLINE_MS = 400_000;

/** Callers, watchers and lease holders. */
export class StoreWorkload {
  /** The number of times that each interesting event has happened. */
  readonly counts = new Map<StoreEvent, number>();
  readonly #cluster: FaultyCluster;
  readonly #report: (violation: string) => void;
  readonly #random: Random;
  readonly #observer: StoreObserver;
  readonly #servers: StoreServers;
  readonly #native: NativeStoreClient;
  readonly #requests: KvRequests;
  readonly #watchers: readonly StoreWatcher[];
  readonly #operations = new Set<KvOperation>();
  readonly #leases: LeaseRecord[] = [];
  readonly #thinkTimeMs: number;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  /** The loops of the callers and lease holders, and the calls that may outlast those loops. */
  readonly #tasks: Promise<unknown>[] = [];

  /** Creates a workload that makes calls until the end of the fault phase. */
  constructor({ cluster, committed }: Observations, report: (violation: string) => void) {
    const random = cluster.randomStream("store");
    // A short history makes the store compact by itself.
    const maxHistoryBytes = pick(random, [1_500, 20_000]);
    const limits = { ...SIZE_LIMITS, maxHistoryBytes, historyShare: 0 };
    const log = new StoreLog(limits);
    this.#cluster = cluster;
    this.#report = report;
    this.#random = random;
    this.#observer = {
      log: () => log.advanceTo(committed.tip),
      nowNs: () => Math.round(cluster.nowMs * 1e6),
      count: (event) => this.counts.set(event, (this.counts.get(event) ?? 0) + 1),
      spawn: (work) => void work.catch((error: Error) => report(error.stack ?? error.message)),
    };
    this.#servers = new StoreServers(cluster, limits, this.#observer);
    this.#requests = new KvRequests(random);
    this.#watchers = WATCHED_PREFIXES.map((each) => new StoreWatcher(each, random, this.#observer));
    this.#thinkTimeMs = cluster.plan.timings.heartbeatMs * pick(random, [1, 3]);
    this.#timer = cluster.addClient();
    const timeoutMs = cluster.electionTimeoutMs * 8;
    this.#native = new NativeStoreClient(cluster.addClient({ timeoutMs }), this.#observer);
  }

  /** The number of sessions in which servers and `client.kv` have appended committed records. */
  get sessionCount(): number {
    return this.#observer.log().sessions.size;
  }

  /** Starts the servers and their clients in the background. */
  start(): void {
    this.#servers.start();
    this.#tasks.push(
      ...Array.from({ length: CALLERS }, () => this.#repeat(() => this.#callAtRandom())),
      ...Array.from({ length: LEASE_HOLDERS }, () => this.#repeat(() => this.#holdLease())),
      this.#repeat(() => this.#holdLeaseSteadily()),
      ...Array.from({ length: LEASE_HOLDERS }, () => this.#repeat(() => this.#reuseOrphan())),
    );
    for (const task of this.#tasks) this.#observer.spawn(task);
    for (const watcher of this.#watchers) {
      const watch = () => this.#servers.call((server) => watcher.watch(server, this.#thinkTimeMs));
      this.#observer.spawn(this.#repeat(watch, Infinity));
    }
    const watchNatively = () => this.#native.call((kv) => this.#native.watch(kv));
    this.#observer.spawn(this.#repeat(watchNatively, Infinity));
  }

  /**
   * Checks on the healed cluster that all leases expire, all servers respond and all watches catch
   * up. Then stops the servers, and checks the history.
   */
  async finish(shouldStop: () => boolean): Promise<void> {
    const cluster = this.#cluster;
    const { log } = this.#observer;
    let waitingFor: string | null = "every call ends";
    const until = async (goal: string, isReached: () => boolean | Promise<boolean>) => {
      waitingFor = goal;
      while (!(await isReached())) await this.#timer.sleep(this.#thinkTimeMs);
    };
    const settle = async (): Promise<void> => {
      await Promise.all(this.#tasks);
      await until("abandoned leases expire with their keys", () => !this.#hasLeases());
      await until("every server responds", async () => {
        for (const server of this.#servers.ofMembers)
          if (server === undefined || !(await this.#send(READ_ALL, 0n, server))) return false;
        return true;
      });
      await until("every watch catches up", () =>
        this.#watchers.every((watcher) => watcher.hasReached(Infinity)),
      );
      await until("the native watch catches up", () => this.#native.hasCaughtUp);
      waitingFor = null;
    };
    this.#observer.spawn(this.#timer.sleep(0).then(settle));
    const untilMs = cluster.nowMs + FINAL_DEADLINE_MS;
    await cluster.run(untilMs, () => waitingFor === null || shouldStop());
    if (waitingFor !== null && !shouldStop())
      this.#report(`all nodes are healed, but timed out waiting until ${waitingFor}`);
    this.#timer.kill();
    this.#native.program.kill();
    this.#servers.stop();
    const violations = checkKvHistory({
      operations: [...this.#operations],
      watches: [...this.#watchers, this.#native].flatMap(({ records }) => records),
      leases: this.#leases,
      changes: log().changes,
    });
    for (const violation of violations) this.#report(violation);
  }

  /** Reports whether the committed store has a lease, or a key that was attached to one. */
  #hasLeases(): boolean {
    const { store } = this.#observer.log();
    const { count } = succeeded(store.range(rangeRequest(LEASE_PREFIX, `${LEASE_PREFIX}\x7f`)));
    return count > 0 || store.leases().length > 0;
  }

  async #repeat(
    step: () => Promise<unknown>,
    untilMs = this.#cluster.plan.faultPhaseMs,
  ): Promise<void> {
    while (this.#cluster.nowMs < untilMs) {
      await step();
      await this.#timer.sleep(2 * this.#random() * this.#thinkTimeMs);
    }
  }

  #drawCall(): EtcdCall {
    const timeoutMs = this.#cluster.electionTimeoutMs * pick(this.#random, [0.3, 2, 2, 8]);
    return { requiresLeader: this.#random() < 0.5, timeoutMs };
  }

  /** Makes one call, but waits only briefly, so that one faulty server cannot stall all callers. */
  async #callAtRandom(): Promise<void> {
    const roll = this.#random();
    const { revision } = this.#observer.log().store;
    const past = Math.max(EMPTY_REVISION, revision - between(this.#random, 0, PAST_REVISIONS));
    const call =
      roll < 0.03
        ? this.#compact(past)
        : roll < 0.13
          ? this.#readAt(past)
          : roll < 0.2
            ? this.#putConcurrently()
            : this.#send(this.#requests.next());
    this.#tasks.push(call);
    this.#observer.spawn(call);
    await Promise.race([call, this.#timer.sleep(this.#cluster.electionTimeoutMs)]);
  }

  /** Sends a request and records it. Returns true if it got a response. */
  async #send(request: KvRequest, lease = 0n, server?: RunningServer): Promise<boolean> {
    const isNative = server === undefined && lease === 0n && this.#random() < NATIVE_SHARE;
    const revision = await this.#record(request, () =>
      isNative
        ? this.#native.send(request, { timeoutMs: this.#drawCall().timeoutMs! })
        : this.#servers.call(({ api }) => send(api, request, lease, this.#drawCall()), server),
    );
    return revision !== null;
  }

  /** Makes overlapping puts through `client.kv`, and checks the order of those that succeed. */
  async #putConcurrently(): Promise<void> {
    const put = (limits: WriteLimits): Promise<number | null> => {
      // The read finds nothing. Its long key makes some requests span several datagrams, so that
      // others can overtake them, without filling the store's short history.
      const key = "/padding".padEnd(pick(this.#random, [0, 4_000]), ".");
      const steps = [this.#requests.put(ORDERED_KEY), { type: "get", key } as const];
      const request = { conditions: [], steps };
      return this.#record(request, () => this.#native.send(request, limits));
    };
    const { electionTimeoutMs } = this.#cluster;
    const violation = await checkCallOrder(
      this.#native.program,
      this.#random,
      electionTimeoutMs,
      put,
    );
    if (violation !== null) this.#report(violation);
  }

  /** Records a call in the history. Returns its response's revision, or null if it got none. */
  async #record(
    request: KvRequest,
    call: () => Promise<Omit<KvResponse, "returnNs"> | Outage>,
  ): Promise<number | null> {
    const { nowNs, count } = this.#observer;
    const operation = { ...request, callNs: nowNs(), response: null as KvResponse | null };
    this.#operations.add(operation);
    const result = await call();
    // If a refused write takes effect, the checker finds a revision that no operation explains.
    if (result === "refused call") this.#operations.delete(operation);
    if (typeof result === "string") return null;
    operation.response = { ...result, returnNs: nowNs() };
    this.#requests.handleResponse(request, operation.response);
    count(result.results.length === 0 ? "failed condition" : "response");
    return result.revision;
  }

  async #compact(revision: number): Promise<void> {
    const result = await this.#servers
      .call(({ api }) => api.compact({ revision, physical: false }, this.#drawCall()))
      .catch(expecting("compacted"));
    if (typeof result !== "string") this.#observer.count("compaction");
  }

  async #readAt(revision: number): Promise<void> {
    const { log, nowNs, count } = this.#observer;
    const request = rangeRequest("/", "/\x7f", { revision });
    const result = await this.#servers
      .call(({ api }) => api.range(request, this.#drawCall()))
      .catch(expecting("compacted"));
    if (result === "compacted") {
      count("read of a compacted revision");
      if (revision >= log().store.compactRevision)
        this.#report(`revision ${revision} was reported as compacted, but is retained`);
    }
    if (typeof result === "string") return;
    count("read of a past revision");
    // To the checker, this is a read that began before all writes.
    const response = { returnNs: nowNs(), revision, results: [result.kvs.map(toVersion)] };
    this.#operations.add({ ...READ_ALL, callNs: 0, response });
  }

  /** Renews a lease through every server several times per TTL, so that it must never expire. */
  async #holdLeaseSteadily(): Promise<void> {
    const { plan } = this.#cluster;
    const ttl = this.#leaseTtl();
    const sentMs = this.#cluster.nowMs;
    const grant = await this.#servers.call(({ api }) =>
      api.leaseGrant({ id: 0n, ttl }, this.#drawCall()),
    );
    // A lease whose grant arrives late may have expired before its holder could renew it.
    if (typeof grant === "string" || this.#cluster.nowMs - sentMs > ttl * 250) return;
    const call = { requiresLeader: false, timeoutMs: null };
    while (this.#cluster.nowMs < plan.faultPhaseMs) {
      for (const server of this.#servers.running)
        this.#observer.spawn(this.#servers.call(({ api }) => renew(api, grant.id, call), server));
      await this.#timer.sleep(ttl * 200);
    }
    this.#observer.count("steadily renewed lease");
    const { store } = this.#observer.log();
    if (store.lease(grant.id) === null)
      this.#report(`lease ${grant.id} has expired although its holder kept renewing it`);
  }

  #leaseTtl(): number {
    return Math.max(MIN_LEASE_TTL_SECONDS, Math.ceil(this.#cluster.electionTimeoutMs / 250));
  }

  /**
   * Puts a key with a TTL and deletes it. Then races with the leader's revocation of that lease, by
   * renewing it or by attaching another key. If either succeeds, the lease must last for its TTL.
   */
  async #reuseOrphan(): Promise<void> {
    const random = this.#random;
    const { log, nowNs, count } = this.#observer;
    const ttl = this.#leaseTtl();
    let validUntilNs = nowNs() + ttl * 1e9;
    const step = this.#requests.put(`${LEASE_PREFIX}put/${this.#leases.length}`);
    const first = { key: step.key, validUntilNs, missingNs: null };
    this.#leases.push(first);
    // This put does not return the previous version, so the checker gets no response.
    this.#operations.add({ conditions: [], steps: [step], callNs: nowNs(), response: null });
    const put = await this.#native.call((kv) => kv.put(step.key, step.value, { ttlMs: ttl * 1e3 }));
    if (typeof put === "string") return;
    const id = BigInt(put.lease!);
    first.validUntilNs = Math.min(validUntilNs, nowNs());
    if (!(await this.#send({ conditions: [], steps: [{ type: "delete", key: step.key }] }))) return;
    await this.#timer.sleep(random() * TICK_MS);

    let isRenewed = false;
    if (random() < 0.5) {
      const sentNs = nowNs();
      const renewal = await this.#native.renew(id);
      isRenewed = typeof renewal !== "string" && renewal.ttl > 0;
      if (isRenewed) validUntilNs = sentNs + ttl * 1e9;
      await this.#timer.sleep(2 * TICK_MS);
    }
    const lease = { key: `${LEASE_PREFIX}${id}`, validUntilNs, missingNs: null as number | null };
    this.#leases.push(lease);
    const attach = { conditions: [], steps: [this.#requests.put(lease.key)] };
    const outcome = await this.#send(attach, id).catch(expecting("leaseNotFound"));
    if (outcome === true) count(isRenewed ? "orphan renewed" : "orphan given a key");
    if (outcome === "leaseNotFound" && isRenewed) lease.missingNs = nowNs();
    if (log().store.lease(id) === null && nowNs() < validUntilNs) count("orphan revoked");
  }

  /** Attaches a key to a new lease, renews the lease a few times, and revokes or abandons it. */
  async #holdLease(): Promise<void> {
    const random = this.#random;
    const { log, nowNs, count } = this.#observer;
    const ttl = this.#leaseTtl();
    const validUntilNs = nowNs() + ttl * 1e9;
    const grant = await this.#servers.call(({ api }) =>
      api.leaseGrant({ id: 0n, ttl }, this.#drawCall()),
    );
    if (typeof grant === "string") return;
    const { id } = grant;
    const lease = { key: `${LEASE_PREFIX}${id}`, validUntilNs, missingNs: null as number | null };
    this.#leases.push(lease);
    const put = { conditions: [], steps: [this.#requests.put(lease.key)] };
    if ((await this.#send(put, id).catch(expecting("leaseNotFound"))) === "leaseNotFound")
      lease.missingNs = nowNs();
    for (
      let left = between(random, 0, MAX_RENEWALS);
      left > 0 && lease.missingNs === null;
      left--
    ) {
      // Half of the renewals are sent at the end of the TTL, where they race with the expiry.
      await this.#timer.sleep(ttl * 1_000 * pick(random, [random() / 2, 0.95 + random() / 10]));
      if (this.#cluster.nowMs >= this.#cluster.plan.faultPhaseMs) return;
      const sentNs = nowNs();
      const renewal = await (random() < NATIVE_SHARE
        ? this.#native.renew(id)
        : this.#servers.call(({ api }) => renew(api, id, this.#drawCall())));
      if (typeof renewal === "string") continue;
      count(renewal.ttl === 0 ? "renewal of an expired lease" : "renewal");
      if (renewal.ttl === 0) lease.missingNs = nowNs();
      else lease.validUntilNs = sentNs + ttl * 1e9;
    }
    if (random() < 0.7) return;
    lease.validUntilNs = Math.min(lease.validUntilNs, nowNs());
    const revocation = await this.#servers
      .call(({ api }) => api.leaseRevoke({ id }, this.#drawCall()))
      .catch(expecting("leaseNotFound"));
    if (typeof revocation === "string") return;
    count("revocation");
    if (log().store.lease(id) !== null) this.#report(`lease ${id} exists after its revocation`);
  }
}

/** Returns an error handler that turns one error of etcd into its name, and throws any other. */
function expecting<Name extends EtcdErrorName>(name: Name): (error: unknown) => Name {
  return (error) => {
    if (error instanceof EtcdError && error.message === etcdError(name).message) return name;
    throw error;
  };
}

/** Renews a lease once, on a stream of its own. */
function renew(api: EtcdApi, id: LeaseId, call: EtcdCall): Promise<LeaseTtlResponse> {
  return new Promise((resolve, reject) => {
    const onResponse = (response: LeaseTtlResponse): boolean => {
      resolve(response);
      handler.handleClose();
      return true;
    };
    const handler = api.leaseKeepAlive({ send: onResponse, end: reject, setPaused() {} }, call);
    handler.handleRequest({ id });
  });
}

/** Sends a request as a Range, Put or DeleteRange if it is one, and otherwise as a Txn. */
async function send(
  api: EtcdApi,
  { conditions, steps }: KvRequest,
  lease: LeaseId,
  call: EtcdCall,
): Promise<Omit<KvResponse, "returnNs">> {
  const success = steps.map((step): RequestOp => {
    if (step.type === "put") return op.put(step.key, step.value, { lease, prevKv: true });
    return step.type === "get"
      ? op.range(step.key, `${step.key}\x7f`)
      : op.delete(step.key, "", true);
  });
  const compare = conditions.map(({ key, modRevision }) =>
    condition(key, { target: COMPARE_TARGET.mod, modRevision }),
  );
  const only = compare.length === 0 && success.length === 1 ? success[0]! : {};
  const response = await (only.requestRange
    ? api.range(only.requestRange, call)
    : only.requestPut
      ? api.put(only.requestPut, call)
      : only.requestDeleteRange
        ? api.deleteRange(only.requestDeleteRange, call)
        : api.txn(txnRequest(success, [], compare), call));
  const parts =
    "responses" in response
      ? response.responses.map(
          (it) => it.responseRange ?? it.responsePut ?? it.responseDeleteRange!,
        )
      : [response];
  return { revision: response.header.revision, results: parts.map(versionsIn) };
}

function versionsIn(
  response: RangeResponse | PutResponse | DeleteRangeResponse,
): readonly KeyVersion[] {
  if ("kvs" in response) return response.kvs.map(toVersion);
  if ("prevKvs" in response) return response.prevKvs.map(toVersion);
  return response.prevKv === null ? [] : [toVersion(response.prevKv)];
}
