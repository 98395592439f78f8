/** Programs that run commands under locks and jobs once, by the rules that src/client/client.ts has
 *  for them, on clocks whose rates differ by a tenth; and whether two ever ran at once.
 *
 *      claim ──mine──> asks every T/10 ──yes──> the command lives until 9T/10 after that call began
 *        ^                 └──no, or nothing for T/2──> it is told to end, and dies by then
 *        └──another's, or a rest─┘ */

import type { Random } from "../../../src/base/random.ts";
import type { LogIndex, MonotonicMs } from "../../../src/base/types.ts";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { AcquireResult, AcquireOptions } from "../../../src/client/leases.ts";
import { MIN_TTL_ELECTION_TIMEOUTS } from "../../../src/node/replica/lease-manager.ts";
import { type HeldLock, DEFAULT_TTL_MS } from "../../../src/protocol/leases.ts";
import { between, pick } from "../../../src/sim/random-streams.ts";
import { LeaseTable, NO_LEASES } from "../../../src/state/lease-table.ts";
import type { Cluster, SimClient } from "./cluster.ts";
import { type DurableRecord, payloadHash } from "./durable-state.ts";
import type { Operation } from "./history.ts";
import type { Evidence } from "./invariant-monitor.ts";
import { clockRate } from "./nemesis/processes.ts";
import { noted } from "./workload.ts";

/** Two different locks, although their names differ only in case. */
const LOCKS = ["vip", "VIP"];
const PROGRAMS = 3;

/** What runs under a lock. */
interface Command {
  readonly by: string;
  readonly token: LogIndex;
  /** It may live until then, ms of the world. */
  untilMs: MonotonicMs;
}

export class LockUsers {
  /** Commands that were begun while they were alone, and jobs. */
  begun = 0;
  readonly #cluster: Cluster;
  readonly #operations: Operation[];
  readonly #random: Random;
  readonly #untilMs: MonotonicMs;
  readonly #ttlMs: number;
  readonly #somebody: SimClient;
  readonly #commands = new Map<string, Command>();
  /** Who ran a job. */
  readonly #jobs = new Map<string, string>();
  /** Entries that were sent under a lock, by their hashes. */
  readonly #entries = new Map<string, HeldLock>();
  readonly #contradictions: string[] = [];
  #processes = 0;

  /** `operations`: what all clients did. */
  constructor(cluster: Cluster, untilMs: MonotonicMs, operations: Operation[]) {
    this.#cluster = cluster;
    this.#operations = operations;
    this.#random = cluster.stream("lock users");
    this.#untilMs = untilMs;
    this.#ttlMs = Math.max(DEFAULT_TTL_MS, MIN_TTL_ELECTION_TIMEOUTS * cluster.electionMs);
    this.#somebody = cluster.addClient();
  }

  /** Where clocks run at half speed nobody can count on a lock. */
  start(): void {
    const { plan, machines } = this.#cluster;
    if (!plan.locks || plan.nemeses.includes(clockRate.name)) return;
    for (const machine of machines.values()) machine.clockRate = this.#nearlyOne();
    for (let at = 0; at < PROGRAMS; at++) this.#mind(this.#live());
  }

  /** What must never be: as sentences. */
  judge({ committed }: Evidence): readonly string[] {
    const records: DurableRecord[] = [];
    for (let at = committed.tip; at !== null; at = at.before) records.push(at);
    const table = new LeaseTable(NO_LEASES);
    const found = [...this.#contradictions];
    for (const { head, payloads, change } of records.reverse()) {
      if (change !== null) table.apply(change, head.firstIndex, head.timeMs);
      for (const payload of payloads) {
        const lock = this.#entries.get(payload ?? "");
        if (lock === undefined || table.isHeld(lock)) continue;
        found.push(`entry ${head.firstIndex} was added under ${lock.name} ${lock.token}, too late`);
      }
    }
    return found;
  }

  #nearlyOne(): number {
    return 0.955 + this.#random() * 0.09;
  }

  #mind(work: Promise<void>): void {
    work.catch((error: unknown) => {
      this.#contradictions.push(error instanceof Error ? (error.stack ?? error.message) : "thrown");
    });
  }

  /** A program, and after its crash another one. */
  async #live(): Promise<void> {
    while (this.#cluster.nowMs < this.#untilMs) {
      const simClient = this.#cluster.addClient();
      const rate = this.#nearlyOne();
      simClient.life.setRate(rate);
      const client = await simClient.connect();
      this.#mind(this.#use(simClient, client, rate));
      await this.#somebody.sleep(this.#ttlMs * between(this.#random, 1, 6));
      simClient.end();
    }
  }

  /** Each command has a process of its own, for a token that was given up is nobody's again. */
  async #use(simClient: SimClient, client: RaftClient, rate: number): Promise<void> {
    const process = this.#newProcess();
    const name = pick(this.#random, LOCKS);
    for (let another: AcquireResult | null = null; ;) {
      const waiting = another === null ? {} : { waitForToken: another.lease.token };
      const who = { holderId: this.#newProcess(), ...waiting };
      const claimed = await this.#claim(simClient, client, name, "lock", who);
      if (claimed?.acquired === true) await this.#hold(simClient, client, claimed.lease, rate);
      another = claimed?.acquired === false ? claimed : null;
      await this.#runJob(simClient, client, process);
      await simClient.sleep(this.#ttlMs * this.#random() * 0.3);
    }
  }

  #newProcess(): string {
    return String(++this.#processes).padStart(32, "0");
  }

  #claim(
    { host }: SimClient,
    client: RaftClient,
    name: string,
    kind: "lock" | "once",
    who: Pick<AcquireOptions, "holderId" | "waitForToken">,
  ): Promise<AcquireResult | null> {
    const timeoutMs = this.#cluster.electionMs * pick(this.#random, [0.3, 2, 8]);
    const rest = { userHost: host, ttlMs: this.#ttlMs, timeoutMs };
    return told(client.acquire(name, kind, { ...who, ...rest }));
  }

  /** Holds it for some periods, or until nobody confirms it. */
  async #hold(
    simClient: SimClient,
    client: RaftClient,
    lock: HeldLock,
    rate: number,
  ): Promise<void> {
    const { name, token } = lock;
    const { clock } = simClient.life;
    const endMs = clock.monotonicMs() + this.#ttlMs * this.#random() * 4;
    let confirmedMs = -Infinity;
    let command: Command | null = null;
    for (let askedMs = clock.monotonicMs(); askedMs < endMs; askedMs = clock.monotonicMs()) {
      const timeoutMs = this.#ttlMs / 2;
      const holds = await told(client.renew(name, token, { ttlMs: this.#ttlMs, timeoutMs }));
      if (holds === true) confirmedMs = askedMs;
      const nowMs = clock.monotonicMs();
      if (holds === false || nowMs - confirmedMs > this.#ttlMs / 2) break;
      command ??= this.#begin(name, { by: simClient.host, token, untilMs: 0 });
      command.untilMs = this.#cluster.nowMs + (confirmedMs + 0.9 * this.#ttlMs - nowMs) / rate;
      if (this.#random() < 0.2) await this.#send(client, lock);
      await simClient.sleep(this.#ttlMs / 10);
    }
    // It was told to end, and some take their time: until then the token is not given back.
    const restMs = (command?.untilMs ?? 0) - this.#cluster.nowMs;
    if (restMs > 0 && this.#random() < 0.5) await this.#somebody.sleep(restMs);
    else if (command !== null) command.untilMs = this.#cluster.nowMs;
    // One that was frozen does not know yet that it is over.
    if (this.#random() < 0.5) await this.#send(client, lock);
    await told(client.release(name, token));
    if (this.#random() < 0.5) await this.#send(client, lock);
  }

  #begin(name: string, command: Command): Command {
    const other = this.#commands.get(name);
    if (other !== undefined && other.untilMs > this.#cluster.nowMs)
      this.#contradictions.push(
        `${command.by} (${command.token}) and ${other.by} (${other.token}) both run ${name}`,
      );
    if (other !== undefined && other.token >= command.token)
      this.#contradictions.push(`${name} was held by ${other.token}, then by ${command.token}`);
    this.#commands.set(name, command);
    this.begun += 1;
    return command;
  }

  async #send(client: RaftClient, { name, token }: HeldLock): Promise<void> {
    const text = `${name} ${token} ${this.#entries.size}`;
    const lock = { name, token };
    const payload = payloadHash(new TextEncoder().encode(text));
    this.#entries.set(payload, lock);
    const ask = { client: text, requestId: null, ifLast: null, payloads: [payload] };
    const timeoutMs = this.#cluster.electionMs * 2;
    await noted(this.#cluster, this.#operations, ask, () => client.send(text, { lock, timeoutMs }));
  }

  /** All run the same one, as by the same line in each machine's crontab. */
  async #runJob(simClient: SimClient, client: RaftClient, process: string): Promise<void> {
    const job = `job ${Math.floor(this.#cluster.nowMs / this.#ttlMs)}`;
    const claimed = await this.#claim(simClient, client, job, "once", { holderId: process });
    if (claimed?.acquired !== true || this.#jobs.get(job) === simClient.host) return;
    const other = this.#jobs.get(job);
    if (other !== undefined)
      this.#contradictions.push(`${job} was run by ${other}, and by ${simClient.host}`);
    this.#jobs.set(job, simClient.host);
    this.begun += 1;
    await simClient.sleep(this.#ttlMs * this.#random() * 0.5);
    await told(client.completeJob(job, claimed.lease.token, { exit: 0, tookMs: 1 }));
  }
}

/** Null: it failed, as a call may. */
async function told<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof RaftError) return null;
    throw error;
  }
}
