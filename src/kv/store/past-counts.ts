/**
 * Counts the keys of a range at a past revision, for clients that read the range in pages.
 *
 * Each page reports the number of keys in the rest of its range. Visiting that rest for every page
 * would take quadratic time. No write changes a past count, so this class remembers the count of
 * each client's previous page, and subtracts the keys of that page:
 *
 *     remembered   |-------------------------------|
 *     requested           |------------------------|
 *     visited      |------|
 */

import { fromInterval, type KeyInterval, toInterval } from "../../formats/kv/keys.ts";
import { OVERHEAD_BYTES } from "../../formats/kv/limits.ts";
import type { KeyRange, Revision } from "../../formats/kv/messages.ts";

/** The size of the remembered counts, in bytes. With short keys, it serves about 2,000 clients. */
const MAX_REMEMBERED_BYTES = 256 << 10;

/** A way to count the keys of one range at one revision. */
export interface CountPlan {
  /** The number of keys or writes that `run` visits at most. */
  readonly cost: number;
  readonly run: () => number;
}

interface RememberedCount extends KeyInterval {
  readonly revision: Revision;
  readonly count: number;
}

/** The latest counts of one key space. No result depends on them, so replicas may differ. */
export class PastCounts {
  readonly #plan: (range: KeyRange, revision: Revision) => CountPlan;
  readonly #minCost: number;
  /** The counts, with the most recently used last. */
  readonly #remembered: RememberedCount[] = [];
  #bytes = 0;

  /**
   * @param plan - Returns the way to count a range without this class.
   * @param minCost - The cost up to which a count is not worth remembering.
   */
  constructor(plan: (range: KeyRange, revision: Revision) => CountPlan, minCost: number) {
    this.#plan = plan;
    this.#minCost = minCost;
  }

  /** Counts the keys in a range at a retained revision that is not the current one. */
  count(range: KeyRange, revision: Revision): number {
    const whole = this.#plan(range, revision);
    if (whole.cost <= this.#minCost) return whole.run();
    const interval = toInterval(range);
    const count = this.#subtractPage(interval, revision, whole.cost) ?? whole.run();
    this.#remember({ ...interval, revision, count });
    return count;
  }

  /**
   * Derives a count from that of the previous page, and forgets the latter. Returns null if there
   * is no such page, or if counting it would cost `maxCost` or more.
   */
  #subtractPage(interval: KeyInterval, revision: Revision, maxCost: number): number | null {
    const { start, end } = interval;
    let previous: RememberedCount | null = null;
    // Several clients can read the same range, so choose the nearest of their counts.
    for (const each of this.#remembered) {
      const isCandidate = each.revision === revision && extendsOneSide(each, interval);
      if (isCandidate && (previous === null || extendsOneSide(previous, each))) previous = each;
    }
    if (previous === null) return null;
    // A client that reads in descending order moves the end of its range instead of the start.
    const page =
      previous.start < start
        ? { start: previous.start, end: start }
        : { start: end, end: previous.end };
    const plan = page.start < page.end ? this.#plan(fromInterval(page), revision) : null;
    if (plan !== null && plan.cost >= maxCost) return null;
    this.#forget(this.#remembered.lastIndexOf(previous));
    return previous.count - (plan?.run() ?? 0);
  }

  #remember(count: RememberedCount): void {
    this.#remembered.push(count);
    this.#bytes += sizeOfCount(count);
    while (this.#bytes > MAX_REMEMBERED_BYTES && this.#remembered.length > 1) this.#forget(0);
  }

  #forget(position: number): void {
    this.#bytes -= sizeOfCount(this.#remembered.splice(position, 1)[0]!);
  }
}

/** Returns true if `outer` contains `inner`, and the two share at least one bound. */
function extendsOneSide(outer: KeyInterval, inner: KeyInterval): boolean {
  return outer.end === inner.end
    ? outer.start <= inner.start
    : outer.start === inner.start && outer.end > inner.end;
}

function sizeOfCount({ start, end }: KeyInterval): number {
  return start.length + end.length + OVERHEAD_BYTES;
}
