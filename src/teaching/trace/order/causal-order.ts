/**
 * Orders the events of a recording by cause (Lamport's "happened before" relation).
 *
 * Each lane keeps its own order. Among the first remaining events of all lanes, the next one is the
 * earliest whose cause has been taken.
 */

import type { NodeId } from "../../../base/types.ts";
import type { TraceEvent } from "../../../formats/trace/events.ts";
import { hasCertainCause, linkCauses } from "./causes.ts";
import { linkClients } from "./clients.ts";
import { type Lanes, type LinkedEvent, laneOf, splitIntoLanes } from "./lanes.ts";
import { alignClocks, timeOutages } from "./times.ts";

/** Returns every event exactly once, in an order in which they could have happened. */
export function orderEvents(events: readonly TraceEvent[]): readonly LinkedEvent[] {
  const lanes = splitIntoLanes(events);
  linkCauses(lanes);
  alignClocks(lanes);
  timeOutages(lanes);
  linkClients(lanes);
  const merge = new LaneMerge(lanes, events.length);
  return events.map(() => merge.takeNext());
}

/**
 * Links events that are known to be in their true order, as those of a simulation are. Later events
 * can then never change the order of earlier ones.
 */
export function linkOrderedEvents(events: readonly TraceEvent[]): readonly LinkedEvent[] {
  const lanes = splitIntoLanes(events);
  linkCauses(lanes);
  const ordered = [...lanes.values()].flat().sort((a, b) => a.position - b.position);
  // A link to a later event is a wrong guess, such as an equal message after a restart.
  for (const linked of ordered) {
    for (const link of ["cause", "likelyCause"] as const)
      if ((linked[link]?.position ?? 0) > linked.position) linked[link] = null;
  }
  return ordered;
}

/** The position of the merge in one lane. */
interface Cursor {
  readonly lane: readonly LinkedEvent[];
  index: number;
}

class LaneMerge {
  readonly #cursors = new Map<NodeId | null, Cursor>();
  /** 1 for each event that has been taken, by its position in the recording. */
  readonly #taken: Uint8Array;

  constructor(lanes: Lanes, eventCount: number) {
    for (const [node, lane] of lanes) this.#cursors.set(node, { lane, index: 0 });
    this.#taken = new Uint8Array(eventCount);
  }

  /** Removes and returns the next event. At least one event must remain. */
  takeNext(): LinkedEvent {
    let earliest: LinkedEvent | undefined;
    let blocked: LinkedEvent | undefined;
    for (const { lane, index } of this.#cursors.values()) {
      const head = lane[index];
      if (head === undefined) continue;
      if (this.#awaitedBy(head) !== null) blocked = head;
      else if (earliest === undefined || isEarlier(head, earliest)) earliest = head;
    }
    const next = earliest ?? this.#breakCycle(blocked!);
    this.#cursors.get(laneOf(next))!.index += 1;
    this.#taken[next.position] = 1;
    return next;
  }

  /** Returns the event that must be taken before `linked`, or null if there is none. */
  #awaitedBy({ cause, likelyCause }: LinkedEvent): LinkedEvent | null {
    if (cause !== null && this.#taken[cause.position] === 0) return cause;
    return likelyCause !== null && this.#taken[likelyCause.position] === 0 ? likelyCause : null;
  }

  /**
   * Chooses an event although all lanes are waiting for each other. One link of the cycle must be
   * wrong: a receipt is linked to a retransmission, because it is a duplicate or because the first
   * send is missing.
   */
  #breakCycle(start: LinkedEvent): LinkedEvent {
    const path: LinkedEvent[] = [];
    let head = start;
    while (!path.includes(head)) {
      path.push(head);
      const { lane, index } = this.#cursors.get(laneOf(this.#awaitedBy(head)!))!;
      head = lane[index]!;
    }
    const cycle = path.slice(path.indexOf(head));
    const duplicates = cycle.filter((linked) => this.#awaitedBy(linked) !== linked.cause);
    const waitMs = (linked: LinkedEvent): number => this.#awaitedBy(linked)!.timeMs - linked.timeMs;
    const doubtful = cycle.filter((linked) => !hasCertainCause(linked));
    const suspects = [duplicates, doubtful, cycle].find((list) => list.length > 0)!;
    return suspects.reduce((a, b) => (waitMs(b) > waitMs(a) ? b : a));
  }
}

function isEarlier(a: LinkedEvent, b: LinkedEvent): boolean {
  return a.timeMs === b.timeMs ? a.position < b.position : a.timeMs < b.timeMs;
}
