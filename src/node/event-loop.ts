/**
 * The event loop, which connects the pure Raft core to the disk and the network.
 *
 * Input is handled as soon as it arrives (dispatcher.ts) and schedules an iteration. The iteration
 * then performs the resulting writes, sends and responses in a fixed order.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";
import type { CoreEvent } from "../raft/ready.ts";
import type { Endpoint } from "../transport/endpoint.ts";
import { Announcer } from "./announcer.ts";
import type { Emit } from "./events.ts";
import type { Maintenance } from "./maintenance.ts";
import type { PauseMonitor } from "./pause-monitor.ts";
import { CATCH_UP_BYTES_A_TURN } from "./replica/catch-up.ts";
import type { Replica } from "./replica/replica.ts";
import type { LoopScheduler } from "./scheduler.ts";

/** The dependencies of `EventLoop`. */
export interface EventLoopDependencies {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly endpoint: Pick<Endpoint, "tick" | "flush" | "flushBackground" | "nextDeadlineMs">;
  readonly scheduler: Pick<LoopScheduler, "schedule" | "scheduleBy">;
  readonly pauses: Pick<PauseMonitor, "recordIteration">;
  readonly maintenance: Pick<Maintenance, "tick" | "nextDeadlineMs">;
  readonly announcer: Pick<Announcer, "tick">;
  /** Returns the replica, or null until this node has bootstrapped or joined a cluster. */
  readonly replica: () => Replica | null;
  /** Receives each event of the Raft core, after the replica has handled it. */
  readonly onCoreEvent: (event: CoreEvent, nowMs: MonotonicMs) => void;
  readonly emit: Emit;
}

/** Runs the iterations that `LoopScheduler` schedules. */
export class EventLoop {
  readonly #deps: EventLoopDependencies;

  constructor(deps: EventLoopDependencies) {
    this.#deps = deps;
  }

  runIteration(): void {
    const { endpoint, scheduler, pauses, maintenance, announcer, emit } = this.#deps;
    const nowMs = this.#deps.clock.monotonicMs();

    // Time has passed: for those who fell silent, and for what waits.
    endpoint.tick(nowMs);

    let replica = this.#deps.replica();
    if (replica !== null) this.#advanceCore(replica, nowMs);
    maintenance.tick(nowMs);
    // The maintenance check may have completed the bootstrap.
    replica ??= this.#deps.replica();
    announcer.tick(nowMs);

    // Everything that was sent since the last turn leaves, in as few datagrams as possible. Only
    // then comes what nobody else waits for.
    endpoint.flush(nowMs);
    if (replica !== null) this.#writeAndCatchUp(replica, nowMs);

    scheduler.scheduleBy(this.#nextDeadlineMs(nowMs), nowMs);
    const text = pauses.recordIteration(nowMs, this.#deps.clock.monotonicMs(), replica !== null);
    if (text !== null) emit({ type: "notice", topic: "paused", text });
  }

  /** The core has taken in what arrived. Now it answers, until it has nothing more to say. */
  #advanceCore(replica: Replica, nowMs: MonotonicMs): void {
    replica.tick(nowMs);
    while (this.#processReady(replica, nowMs) || replica.appends.release(nowMs));
  }

  /** One answer of the core, in this order. What depends on a write is not in it: the core holds
   *  that back until the write has ended. */
  #processReady(replica: Replica, nowMs: MonotonicMs): boolean {
    const ready = replica.core.takeReady();
    // What is written. Entries follow at the end of the turn, all in one batch.
    if (ready.hardState !== null) replica.writeHardState(ready.hardState);
    if (ready.internalEntry !== null) replica.appendOfCore(ready.internalEntry);
    // What is sent.
    for (const message of ready.messages) replica.send(message);
    for (const action of ready.sends) replica.sendEntries(action, nowMs);
    for (const order of ready.snapshots) replica.sendHead(order);
    // Who is told: people, then whoever waits for an entry or for a read.
    for (const event of ready.events) {
      replica.leaderChanged(event, nowMs);
      this.#deps.onCoreEvent(event, nowMs);
    }
    if (ready.committed !== null) replica.committed(ready.committed, nowMs);
    for (const { readId, index } of ready.reads) replica.reads.indexKnown(readId, index, nowMs);
    return ready.sends.length > 0;
  }

  /** Behind the flush: others wait for what that sends, and nobody for this disk alone, nor for old
   *  entries. */
  #writeAndCatchUp(replica: Replica, nowMs: MonotonicMs): void {
    const { endpoint, scheduler } = this.#deps;
    replica.writeRecords(nowMs);
    if (replica.owesOld) {
      this.#sendCatchUp(replica, nowMs);
      endpoint.flush(nowMs);
    }
    // Parts of old entries, a few a turn; whatever arrived meanwhile goes first.
    if (endpoint.flushBackground(nowMs)) scheduler.schedule();
    replica.log.releaseReadBuffers();
  }

  #sendCatchUp(replica: Replica, nowMs: MonotonicMs): void {
    for (let bytes = 0; replica.owesOld;) {
      bytes += replica.sendOld(nowMs);
      if (bytes >= CATCH_UP_BYTES_A_TURN) return this.#deps.scheduler.schedule();
      this.#processReady(replica, nowMs);
    }
  }

  #nextDeadlineMs(nowMs: MonotonicMs): MonotonicMs {
    return Math.min(
      this.#deps.endpoint.nextDeadlineMs(),
      this.#deps.replica()?.nextDeadlineMs() ?? Infinity,
      this.#deps.maintenance.nextDeadlineMs(nowMs),
    );
  }
}
