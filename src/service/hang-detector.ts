/**
 * Decides whether a service that does not respond is hung or only busy. Performs no I/O.
 *
 * It counts probes and the service's CPU time, and never reads a clock. A pause of the node or an
 * overloaded machine therefore does not count against the service.
 */

import type { ProcessActivity } from "../base/os/process.ts";

/**
 * The interval between probes, which are the requests by which a node checks that a service's
 * process still responds.
 */
export const PROBE_INTERVAL_MS = 1_000;
/** The number of missed probes after which a service is reported as down. */
export const UNRESPONSIVE_PROBES = 3;
/**
 * The number of unanswered health probes after which a service counts as hung if its process is
 * idle, for example because it is suspended.
 */
export const MAX_IDLE_PROBES = 10;
/**
 * The CPU time that a service may use without responding or reporting progress before it counts as
 * hung. `CPU_BUDGET_MS_PER_GB` adds to it.
 */
const BASE_CPU_BUDGET_MS = 15_000;
/**
 * The additional CPU time for each gigabyte of memory, because a single step, such as restoring a
 * snapshot or deleting all keys, takes longer in a larger store.
 */
const CPU_BUDGET_MS_PER_GB = 60_000;
/**
 * The CPU time between two health probes up to which a process still counts as idle. It is not
 * zero, because the runtime's background threads use some.
 */
const IDLE_CPU_MS = 20;
/**
 * The number of unanswered health probes after which a service counts as hung if the operating
 * system does not reveal whether its process is busy.
 */
export const MAX_UNOBSERVED_PROBES = 120;

/** Tracks the missed probes of one process. */
export class HangDetector {
  #missedProbes = 0;
  /** The observations since the last sign of progress, or null if there are none. */
  #stall: { probes: number; idleProbes: number; cpuMs: number; peakBytes: number } | null = null;
  #previous: ProcessActivity | null = null;

  /** Whether the service has missed so many probes that its clients are affected. */
  get isUnresponsive(): boolean {
    return this.#missedProbes >= UNRESPONSIVE_PROBES;
  }

  /** Records the response to a probe. */
  handleResponse(): void {
    this.#missedProbes = 0;
    this.handleProgress();
  }

  /** Records that the service has completed some work, such as a command of the store. */
  handleProgress(): void {
    this.#stall = null;
    this.#previous = null;
  }

  /**
   * Records that the probe has been pending for another interval.
   *
   * @param activity - The state of the process, or null if the system does not reveal it.
   * @returns The evidence that the process is hung, or null if it may still respond.
   */
  handleMissedProbe(activity: ProcessActivity | null): string | null {
    this.#missedProbes++;
    const stall = (this.#stall ??= { probes: 0, idleProbes: 0, cpuMs: 0, peakBytes: 0 });
    stall.probes++;
    if (activity === null)
      return stall.probes >= MAX_UNOBSERVED_PROBES
        ? `made no progress for ${stall.probes} s`
        : null;
    const usedMs = activity.cpuMs - (this.#previous ?? activity).cpuMs;
    this.#previous = activity;
    stall.cpuMs += usedMs;
    stall.peakBytes = Math.max(stall.peakBytes, activity.memoryBytes);
    stall.idleProbes = activity.isActive || usedMs > IDLE_CPU_MS ? 0 : stall.idleProbes + 1;
    if (stall.idleProbes >= MAX_IDLE_PROBES)
      return `was suspended or blocked for ${stall.idleProbes} s`;
    const budgetMs = BASE_CPU_BUDGET_MS + (CPU_BUDGET_MS_PER_GB * stall.peakBytes) / 1e9;
    if (stall.cpuMs < budgetMs) return null;
    return `used ${Math.round(stall.cpuMs / 1_000)} s of CPU time without progress`;
  }
}
