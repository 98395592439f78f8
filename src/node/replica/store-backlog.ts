/**
 * Limits the commands of `client.kv` that the leader has appended and its service has not applied.
 *
 * Every service must apply a committed command, so the limit comes before the append. The leader
 * has no store, and could measure a lag only when it is too late. It therefore counts estimated
 * work from the append until its service reports the index. A service that is absent, loading or
 * stuck reports nothing, and so needs no rule of its own.
 *
 * Requests of similar work share a *lane*, and each lane has its own limit. A flood of large or
 * costly requests thus takes no room from a single put, or from the commands of a lock.
 */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import {
  BYTES_PER_WORK,
  MAX_ORDINARY_WORK,
  MAX_REQUEST_WORK,
  MAX_SMALL_WORK,
  MAX_UNAPPLIED_WORK,
  workOf,
} from "../../formats/kv/work.ts";
import { payloadsIn } from "../../formats/record.ts";

/** The most work of a request in each lane. Costly commands have a further lane. */
const LANE_LIMITS = [MAX_SMALL_WORK, 256, 4_096, Infinity];
const COSTLY_LANE = LANE_LIMITS.length;
/** The age of a lane's oldest request at which the lane is full, whatever the estimates say. */
export const MAX_UNAPPLIED_MS = 2_000;
/** The time in which a healthy cluster commits and applies a request that has little work. */
const USUAL_DELAY_MS = 20;

/** The estimated work of a request, and the lane in which it counts. */
export interface RequestWork {
  readonly work: number;
  readonly lane: number;
}

interface Lane {
  /** The unapplied requests, in log order. */
  readonly requests: { lastIndex: LogIndex; work: number; appendedMs: MonotonicMs }[];
  work: number;
  pausedUntilMs: MonotonicMs;
}

/** Estimates the work of valid payloads. Returns null if the client should have split them. */
export function estimateRequest(payloads: Uint8Array): RequestWork | null {
  const commands = payloadsIn(payloads);
  let commandsWork = 0;
  let isCostly = false;
  for (const command of commands) {
    const commandWork = workOf(command);
    commandsWork += commandWork;
    isCostly ||= commandWork > MAX_ORDINARY_WORK;
    if (commandsWork > MAX_REQUEST_WORK && commands.length > 1) return null;
  }
  const work = commandsWork + Math.floor(payloads.length / BYTES_PER_WORK);
  return { work, lane: isCostly ? COSTLY_LANE : LANE_LIMITS.findIndex((limit) => work <= limit) };
}

/** The unapplied requests of one term of a leader. */
export class StoreBacklog {
  readonly #lanes = Array.from({ length: COSTLY_LANE + 1 }, (): Lane => ({
    requests: [],
    work: 0,
    pausedUntilMs: 0,
  }));

  /** Reports whether the leader may append a request. The last one may exceed its lane's limit. */
  hasRoom({ lane }: RequestWork, nowMs: MonotonicMs): boolean {
    const { requests, work, pausedUntilMs } = this.#lanes[lane]!;
    const lagMs = nowMs - (requests[0]?.appendedMs ?? nowMs);
    return work < MAX_UNAPPLIED_WORK && lagMs < MAX_UNAPPLIED_MS && nowMs >= pausedUntilMs;
  }

  /** Counts a request that the leader has appended. */
  add({ lane, work }: RequestWork, lastIndex: LogIndex, nowMs: MonotonicMs): void {
    this.#lanes[lane]!.requests.push({ lastIndex, work, appendedMs: nowMs });
    this.#lanes[lane]!.work += work;
  }

  /**
   * Notes that the service has applied the log up to `index`. The costly lane then pauses for as
   * long as its request has taken, so that slower services keep up, and all have time for others.
   */
  handleApplied(index: LogIndex, nowMs: MonotonicMs): void {
    for (const lane of this.#lanes)
      while ((lane.requests[0]?.lastIndex ?? Infinity) <= index) {
        const { work, appendedMs } = lane.requests.shift()!;
        lane.work -= work;
        if (lane !== this.#lanes[COSTLY_LANE]) continue;
        const pauseMs = Math.min(nowMs - appendedMs - USUAL_DELAY_MS, MAX_UNAPPLIED_MS);
        lane.pausedUntilMs = Math.max(lane.pausedUntilMs, nowMs + pauseMs);
      }
  }
}
