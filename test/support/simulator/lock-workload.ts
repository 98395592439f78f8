/**
 * Runs simulated clients that use locks and run-once jobs, and checks mutual exclusion.
 *
 * The clients follow the lease rules in src/client/client.ts, and their clock rates differ by up to
 * 10%. A client acquires a lock and renews it every TTL/10. After a successful renewal, its command
 * may run until 0.9 TTL after that renewal was sent. The client stops its command if a renewal
 * reports that the lock is lost, or if no renewal has succeeded for TTL/2.
 */

import { DEFAULT_TTL_MS } from "../../../src/base/limits.ts";
import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, MonotonicMs } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { AcquireResult, AcquireOptions } from "../../../src/client/leases.ts";
import { MIN_TTL_ELECTION_TIMEOUTS } from "../../../src/node/replica/lease-manager.ts";
import { type HeldLock, type Lease } from "../../../src/protocol/leases.ts";
import type { SimClient } from "../../../src/sim/client.ts";
import { between, pick } from "../../../src/sim/random-streams.ts";
import { LeaseTable, NO_LEASES } from "../../../src/state/lease-table.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { Operation } from "./history.ts";
import type { Observations } from "./invariants/invariant.ts";
import { clockRate } from "./nemesis/clocks.ts";
import { type DurableRecord, payloadHash } from "./record-tree.ts";
import { recordSend } from "./workload.ts";

/** Two different locks, although their names differ only in case. */
const LOCK_NAMES = ["vip", "VIP"];
const CLIENT_COUNT = 3;

/** A simulated command that a client runs while it holds a lock. */
interface RunningCommand {
  readonly host: string;
  readonly token: LogIndex;
  /** The simulated time until which the command may still be running. */
  untilMs: MonotonicMs;
}

/** A workload of clients that compete for locks and run-once jobs, and that crash at random. */
export class LockWorkload {
  /**
   * The number of commands that were started under a lock, plus the number of jobs that were run.
   */
  tasksStarted = 0;
  readonly #cluster: FaultyCluster;
  readonly #operations: Operation[];
  readonly #random: Random;
  readonly #untilMs: MonotonicMs;
  readonly #ttlMs: number;
  /** An idle client process that is used only to sleep in simulated time. */
  readonly #timer: SimClient;
  /** The most recent command of each lock, by lock name. */
  readonly #commands = new Map<string, RunningCommand>();
  /** The host that ran each job, by job name. */
  readonly #jobs = new Map<string, string>();
  /** The lock under which each entry was sent, by the hash of the entry. */
  readonly #entries = new Map<string, HeldLock>();
  readonly #violations: string[] = [];
  #holderCount = 0;

  /**
   * Creates a workload that runs until `untilMs` and adds its sends to the shared history
   * `operations`.
   */
  constructor(cluster: FaultyCluster, untilMs: MonotonicMs, operations: Operation[]) {
    this.#cluster = cluster;
    this.#operations = operations;
    this.#random = cluster.randomStream("lock users");
    this.#untilMs = untilMs;
    this.#ttlMs = Math.max(DEFAULT_TTL_MS, MIN_TTL_ELECTION_TIMEOUTS * cluster.electionTimeoutMs);
    this.#timer = cluster.addClient();
  }

  /**
   * Starts the clients if the plan enables locks. Does nothing if the clock rate nemesis is active,
   * because leases are not safe when a clock runs at half speed.
   */
  start(): void {
    const { plan, machines } = this.#cluster;
    if (!plan.locks || plan.nemeses.includes(clockRate.name)) return;
    for (const machine of machines.values()) machine.clockRate = this.#drawClockRate();
    for (let at = 0; at < CLIENT_COUNT; at++) this.#spawn(this.#runClientLoop());
  }

  /**
   * Returns all lock violations of the run. This includes every committed entry that was sent under
   * a lock which had already been lost.
   */
  check({ committed }: Observations): readonly string[] {
    const records: DurableRecord[] = [];
    for (let at = committed.tip; at !== null; at = at.previous) records.push(at);
    const table = new LeaseTable(NO_LEASES);
    const violations = [...this.#violations];
    for (const { header, payloads, leaseChange } of records.reverse()) {
      if (leaseChange !== null) table.apply(leaseChange, header.firstIndex, header.timeMs);
      for (const payload of payloads) {
        const lock = this.#entries.get(payload ?? "");
        if (lock === undefined || table.isHeld(lock)) continue;
        violations.push(
          `entry ${header.firstIndex} was appended under lock ${lock.name} after token ${lock.token} had lost it`,
        );
      }
    }
    return violations;
  }

  #drawClockRate(): number {
    return 0.955 + this.#random() * 0.09;
  }

  /** Runs `work` in the background, and records any exception as a violation. */
  #spawn(work: Promise<void>): void {
    work.catch((error: unknown) => {
      this.#violations.push(error instanceof Error ? (error.stack ?? error.message) : "thrown");
    });
  }

  /** Starts a client, kills it after a few TTLs, and repeats this until the workload ends. */
  async #runClientLoop(): Promise<void> {
    while (this.#cluster.nowMs < this.#untilMs) {
      const simClient = this.#cluster.addClient();
      const rate = this.#drawClockRate();
      simClient.process.setClockRate(rate);
      const client = await simClient.connect();
      this.#spawn(this.#contendForLock(simClient, client, rate));
      await this.#timer.sleep(this.#ttlMs * between(this.#random, 1, 6));
      simClient.kill();
    }
  }

  /**
   * Acquires a lock and runs a job, over and over. Each attempt at the lock uses a new holder ID,
   * because a token that was released can never be held again.
   */
  async #contendForLock(simClient: SimClient, client: RaftClient, rate: number): Promise<void> {
    const jobHolderId = this.#newHolderId();
    const name = pick(this.#random, LOCK_NAMES);
    for (let lastConflict: Lease | null = null; ;) {
      const waiting = lastConflict === null ? {} : { waitForToken: lastConflict.token };
      const holder = { holderId: this.#newHolderId(), ...waiting };
      const result = await this.#acquire(simClient, client, name, "lock", holder);
      if (result?.acquired === true) await this.#hold(simClient, client, result.lease, rate);
      lastConflict = result?.acquired === false ? result.current : null;
      await this.#runJob(simClient, client, jobHolderId);
      await simClient.sleep(this.#ttlMs * this.#random() * 0.3);
    }
  }

  #newHolderId(): string {
    return String(++this.#holderCount).padStart(32, "0");
  }

  #acquire(
    { host }: SimClient,
    client: RaftClient,
    name: string,
    kind: "lock" | "once",
    holder: Pick<AcquireOptions, "holderId" | "waitForToken">,
  ): Promise<AcquireResult | null> {
    const timeoutMs = this.#cluster.electionTimeoutMs * pick(this.#random, [0.3, 2, 8]);
    const rest = { userHost: host, ttlMs: this.#ttlMs, timeoutMs };
    return orNullOnError(client.acquire(name, kind, { ...holder, ...rest }));
  }

  /** Renews `lock` for up to four TTLs or until the renewals fail, and then releases it. */
  async #hold(
    simClient: SimClient,
    client: RaftClient,
    lock: HeldLock,
    rate: number,
  ): Promise<void> {
    const { name, token } = lock;
    const { clock } = simClient.process;
    const endMs = clock.monotonicMs() + this.#ttlMs * this.#random() * 4;
    let confirmedMs = -Infinity;
    let command: RunningCommand | null = null;
    for (
      let renewalStartMs = clock.monotonicMs();
      renewalStartMs < endMs;
      renewalStartMs = clock.monotonicMs()
    ) {
      const timeoutMs = this.#ttlMs / 2;
      const isHeld = await orNullOnError(
        client.renew(name, token, { ttlMs: this.#ttlMs, timeoutMs }),
      );
      if (isHeld === true) confirmedMs = renewalStartMs;
      const nowMs = clock.monotonicMs();
      if (isHeld === false || nowMs - confirmedMs > this.#ttlMs / 2) break;
      command ??= this.#startCommand(name, { host: simClient.host, token, untilMs: 0 });
      command.untilMs = this.#cluster.nowMs + (confirmedMs + 0.9 * this.#ttlMs - nowMs) / rate;
      if (this.#random() < 0.2) await this.#send(client, lock);
      await simClient.sleep(this.#ttlMs / 10);
    }
    // Half of the commands keep running until their deadline. The lock is released only afterward.
    const remainingMs = (command?.untilMs ?? 0) - this.#cluster.nowMs;
    if (remainingMs > 0 && this.#random() < 0.5) await this.#timer.sleep(remainingMs);
    else if (command !== null) command.untilMs = this.#cluster.nowMs;
    // Sometimes append under a lock that may be lost, as a client would that was paused.
    if (this.#random() < 0.5) await this.#send(client, lock);
    await orNullOnError(client.release(name, token));
    if (this.#random() < 0.5) await this.#send(client, lock);
  }

  /**
   * Records that a command starts under the lock `name`. Reports a violation if the previous
   * command may still be running or if the fencing token did not increase.
   */
  #startCommand(name: string, command: RunningCommand): RunningCommand {
    const other = this.#commands.get(name);
    if (other !== undefined && other.untilMs > this.#cluster.nowMs)
      this.#violations.push(
        `${command.host} (${command.token}) and ${other.host} (${other.token}) both run a command under lock ${name}`,
      );
    if (other !== undefined && other.token >= command.token)
      this.#violations.push(
        `the fencing token of lock ${name} did not increase: ${other.token}, then ${command.token}`,
      );
    this.#commands.set(name, command);
    this.tasksStarted += 1;
    return command;
  }

  async #send(client: RaftClient, { name, token }: HeldLock): Promise<void> {
    const text = `${name} ${token} ${this.#entries.size}`;
    const lock = { name, token };
    const payload = payloadHash(new TextEncoder().encode(text));
    this.#entries.set(payload, lock);
    const request = { client: text, requestId: null, ifLast: null, payloads: [payload] };
    const timeoutMs = this.#cluster.electionTimeoutMs * 2;
    await recordSend(this.#cluster, this.#operations, request, () =>
      client.send(text, { lock, timeoutMs }),
    );
  }

  /**
   * Tries to run the current run-once job. All clients derive the same job name from the time, like
   * machines that have the same crontab.
   */
  async #runJob(simClient: SimClient, client: RaftClient, jobHolderId: string): Promise<void> {
    const job = `job ${Math.floor(this.#cluster.nowMs / this.#ttlMs)}`;
    const result = await this.#acquire(simClient, client, job, "once", { holderId: jobHolderId });
    if (result?.acquired !== true || this.#jobs.get(job) === simClient.host) return;
    const other = this.#jobs.get(job);
    if (other !== undefined)
      this.#violations.push(`${job} was run by both ${other} and ${simClient.host}`);
    this.#jobs.set(job, simClient.host);
    this.tasksStarted += 1;
    await simClient.sleep(this.#ttlMs * this.#random() * 0.5);
    await orNullOnError(client.completeJob(job, result.lease.token, { exit: 0, tookMs: 1 }));
  }
}

/** Returns the result of `call`, or null if the call fails with a `RaftError`. */
async function orNullOnError<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof RaftError) return null;
    throw error;
  }
}
