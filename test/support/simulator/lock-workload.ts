/**
 * Runs simulated clients that use locks, and checks mutual exclusion and fencing.
 *
 * The clients use `LockContender`, and their clock rates differ by up to 10%. After a confirmed
 * renewal, a client's command may run until 0.9 TTL after that renewal was sent. The client stops
 * its command if the lock is reported as lost, or if no renewal has succeeded for TTL/2. Meanwhile
 * the store's services are killed and paused, and the store is full at times.
 */

import { MIN_TTL_MS } from "../../../src/base/limits.ts";
import type { Random } from "../../../src/base/random.ts";
import type { MonotonicMs } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { ignoreRaftError } from "../../../src/client/errors.ts";
import {
  type AcquiredLock,
  type LockContender,
  MIN_TTL_ELECTION_TIMEOUTS,
} from "../../../src/client/lock/contender.ts";
import { type HeldLock, LOCKS_PREFIX, lockPrefix } from "../../../src/client/lock/keys.ts";
import { SIZE_LIMITS } from "../../../src/formats/kv/limits.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import { between, pick } from "../../../src/teaching/simulator/random-streams.ts";
import type { KeyVersion } from "../../chaos/kv-history.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { Observations } from "./invariants/invariant.ts";
import { StoreLog } from "./store-log.ts";
import { type StoreObserver, StoreServers } from "./store-servers.ts";

/** Two different locks, although their names differ only in case. */
const LOCK_NAMES = ["vip", "VIP"];
const CLIENT_COUNT = 3;
/** The prefix of the key that a holder writes under its lock. The value is its token. */
const FENCED_PREFIX = "fenced/";
const LIMITS = { ...SIZE_LIMITS, defaultQuotaBytes: 4_000 };
/** The time within which every lock must be free after the faults have ended, in TTLs. */
const FINAL_DEADLINE_TTLS = 20;

/** A simulated command that a client runs while it holds a lock. */
interface RunningCommand {
  readonly host: string;
  readonly token: number;
  /** The simulated time until which the command may still be running. */
  untilMs: MonotonicMs;
}

/** One client process, and the rate of its clock. */
interface User {
  readonly simClient: SimClient;
  readonly client: RaftClient;
  readonly rate: number;
}

/** A workload of clients that compete for locks, and that crash at random. */
export class LockWorkload {
  /** The number of commands that were started under a lock. */
  tasksStarted = 0;
  readonly #cluster: FaultyCluster;
  readonly #report: (violation: string) => void;
  readonly #random: Random;
  readonly #ttlMs: number;
  readonly #observer: StoreObserver;
  readonly #servers: StoreServers;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  /** The process that fills and empties the store, and takes the locks at the end. */
  readonly #operator: SimClient;
  readonly #contenders = new Set<SimClient>();
  /** The most recent command of each lock, by lock name. */
  readonly #commands = new Map<string, RunningCommand>();

  /** Creates a workload that runs until the end of the fault phase. */
  constructor({ cluster, committed }: Observations, report: (violation: string) => void) {
    const log = new StoreLog(LIMITS);
    this.#cluster = cluster;
    this.#report = report;
    this.#random = cluster.randomStream("lock users");
    this.#ttlMs = Math.max(MIN_TTL_MS, MIN_TTL_ELECTION_TIMEOUTS * cluster.electionTimeoutMs);
    this.#observer = {
      log: () => log.advanceTo(committed.tip),
      nowNs: () => Math.round(cluster.nowMs * 1e6),
      count() {},
      spawn: (work) => void work.catch((error: Error) => report(error.stack ?? error.message)),
    };
    this.#servers = new StoreServers(cluster, LIMITS, this.#observer);
    this.#timer = cluster.addClient();
    this.#operator = cluster.addClient();
  }

  /** The number of sessions in which servers and clients have appended committed records. */
  get sessionCount(): number {
    return this.#observer.log().sessions.size;
  }

  /** Starts the services and the clients in the background. */
  start(): void {
    for (const machine of this.#cluster.machines.values())
      machine.clockRate = this.#drawClockRate();
    this.#servers.start();
    for (let at = 0; at < CLIENT_COUNT; at++) this.#observer.spawn(this.#runClientLoop());
    this.#observer.spawn(this.#fillStoreAtTimes());
  }

  /**
   * Kills the clients, and checks on the healed cluster that their locks become free. Then stops
   * the services, and checks the fenced writes.
   */
  async finish(shouldStop: () => boolean): Promise<void> {
    const cluster = this.#cluster;
    const { log } = this.#observer;
    for (const simClient of this.#contenders) simClient.kill();
    const isFree = (): boolean => log().store.leases().length === 0;
    const untilMs = cluster.nowMs + FINAL_DEADLINE_TTLS * this.#ttlMs;
    await cluster.run(untilMs, () => isFree() || shouldStop());
    if (!isFree() && !shouldStop())
      this.#report("all nodes are healed, but the locks of dead clients do not expire");
    this.#timer.kill();
    this.#operator.kill();
    this.#servers.stop();
    for (const violation of checkFencedWrites(log().changes)) this.#report(violation);
  }

  #drawClockRate(): number {
    return 0.955 + this.#random() * 0.09;
  }

  #isRunning(): boolean {
    return this.#cluster.nowMs < this.#cluster.plan.faultPhaseMs;
  }

  /** Starts a client, kills it after a few TTLs, and repeats this until the workload ends. */
  async #runClientLoop(): Promise<void> {
    while (this.#isRunning()) {
      const simClient = this.#cluster.addClient();
      this.#contenders.add(simClient);
      const rate = this.#drawClockRate();
      simClient.process.setClockRate(rate);
      this.#observer.spawn(this.#contend({ simClient, client: await simClient.connect(), rate }));
      await this.#timer.sleep(this.#ttlMs * between(this.#random, 1, 6));
      simClient.kill();
    }
  }

  /** Now and then, leaves the store no room for the key of another contender. */
  async #fillStoreAtTimes(): Promise<void> {
    const { kv } = await this.#operator.connect();
    for (;;) {
      await this.#operator.sleep(this.#ttlMs * this.#random() * 6);
      if (!this.#isRunning()) return;
      const { dataBytes } = this.#observer.log().store;
      const filling = "x".repeat(Math.max(0, LIMITS.defaultQuotaBytes - dataBytes - 150));
      if (await kv.put("filling", filling).catch(ignoreRaftError))
        this.#cluster.recordFault("full store");
      await this.#operator.sleep(this.#ttlMs * this.#random());
      await kv.delete("filling").catch(ignoreRaftError);
    }
  }

  /** Acquires a lock over and over. After a failed attempt, it mostly keeps its place. */
  async #contend(user: User): Promise<void> {
    const { simClient, client } = user;
    const { clock } = simClient.process;
    const name = pick(this.#random, LOCK_NAMES);
    const contender = client.lockContender(name, this.#ttlMs, () => clock.monotonicMs());
    const { signal } = new AbortController();
    for (;;) {
      const deadlineMs = clock.monotonicMs() + this.#ttlMs * pick(this.#random, [0, 0.5, 4]);
      const result = await contender.acquire({ deadlineMs, signal }).catch(ignoreRaftError);
      if (result?.type === "acquired") await this.#hold(user, contender, result.lock);
      else if (this.#random() < 0.3) await contender.release();
      await simClient.sleep(this.#ttlMs * this.#random() * 0.3);
    }
  }

  /** Holds `lock` for up to four TTLs or until the renewals fail, and then releases it. */
  async #hold(user: User, contender: LockContender, lock: AcquiredLock): Promise<void> {
    const { simClient, client, rate } = user;
    const { name, token, ttlMs } = lock;
    const { clock } = simClient.process;
    const endMs = clock.monotonicMs() + ttlMs * this.#random() * 4;
    let { confirmedMs } = lock;
    const renewals = new AbortController();
    contender.hold(lock, {
      signal: renewals.signal,
      onRenewed: (sentMs) => (confirmedMs = Math.max(confirmedMs, sentMs)),
      onLost: () => renewals.abort(),
    });
    let command: RunningCommand | null = null;
    for (let nowMs = clock.monotonicMs(); nowMs < endMs; nowMs = clock.monotonicMs()) {
      if (renewals.signal.aborted || nowMs - confirmedMs > ttlMs / 2) break;
      command ??= this.#startCommand(name, { host: simClient.host, token, untilMs: 0 });
      command.untilMs = this.#cluster.nowMs + (confirmedMs + 0.9 * ttlMs - nowMs) / rate;
      if (this.#random() < 0.2) this.#observer.spawn(writeUnder(lock, client));
      await simClient.sleep(ttlMs / 10);
    }
    renewals.abort();
    // Half of the commands keep running until their deadline. The lock is released only afterward.
    const remainingMs = (command?.untilMs ?? 0) - this.#cluster.nowMs;
    if (remainingMs > 0 && this.#random() < 0.5) await this.#timer.sleep(remainingMs);
    else if (command !== null) command.untilMs = this.#cluster.nowMs;
    // Sometimes write under a lock that may be lost, as a client would that was paused.
    if (this.#random() < 0.5) await writeUnder(lock, client);
    await contender.release();
    if (this.#random() < 0.5) await writeUnder(lock, client);
  }

  /**
   * Records that a command starts under the lock `name`. Reports a violation if the previous
   * command may still be running or if the fencing token did not increase.
   */
  #startCommand(name: string, command: RunningCommand): RunningCommand {
    const other = this.#commands.get(name);
    if (other !== undefined && other.untilMs > this.#cluster.nowMs)
      this.#report(
        `${command.host} (${command.token}) and ${other.host} (${other.token}) both run a command under lock ${name}`,
      );
    if (other !== undefined && other.token >= command.token)
      this.#report(
        `the fencing token of lock ${name} did not increase: ${other.token}, then ${command.token}`,
      );
    this.#commands.set(name, command);
    this.tasksStarted += 1;
    return command;
  }
}

/** Writes the key of a lock that {@link checkFencedWrites} checks, and ignores a failure. */
export async function writeUnder({ name, token }: HeldLock, { kv }: RaftClient): Promise<void> {
  const options = { lock: { name, token } };
  await kv.put(`${FENCED_PREFIX}${name}`, String(token), options).catch(ignoreRaftError);
}

/** Returns a violation for each write of {@link writeUnder} whose token did not hold the lock. */
export function checkFencedWrites(
  changes: readonly Pick<KeyVersion, "key" | "value" | "createRevision" | "version">[],
): readonly string[] {
  /** The create revision of each key of a lock, oldest first. */
  const contenders = new Map<string, number>();
  return changes.flatMap(({ key, value, createRevision, version }) => {
    if (key.startsWith(LOCKS_PREFIX) && version > 0) contenders.set(key, createRevision);
    else contenders.delete(key);
    if (!key.startsWith(FENCED_PREFIX)) return [];
    const name = key.slice(FENCED_PREFIX.length);
    const [, token] = [...contenders].find(([each]) => each.startsWith(lockPrefix(name))) ?? [];
    return String(token) === value ? [] : `token ${value} wrote after it had lost lock ${name}`;
  });
}
