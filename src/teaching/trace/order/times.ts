/**
 * Corrects the times of events. Time only decides between events that could come in either order,
 * but a wrong time would show a node's timeout seconds away from the silence that explains it.
 */

import { partitionPoint } from "../../../base/lists.ts";
import type { NodeId } from "../../../base/types.ts";
import { hasCertainCause } from "./causes.ts";
import { isNodeEvent, isRealOutage, type Lanes, type LinkedEvent, laneOf } from "./lanes.ts";

/** The longest time after the last contact with a node in which its messages still arrive. */
const LAST_MESSAGES_WINDOW_MS = 1_000;
/** The distance of an outage from its neighbors, so that no tie-break decides their order. */
const TIE_MARGIN_MS = 0.001;

/**
 * Shifts each node's clock just far enough that no message arrives before it is sent. Clocks that
 * already agree stay as they are.
 */
export function alignClocks(lanes: Lanes): void {
  const fromAll = findShifts(lanes, () => true);
  // Links contradict each other if a receipt is linked to a retransmission, or if a clock drifts.
  const { shifts } = fromAll.isConsistent ? fromAll : findShifts(lanes, hasCertainCause);
  // The observer's clock is assumed to agree with the median node.
  const medianMs = [...shifts.values()].sort((a, b) => a - b)[shifts.size >> 1] ?? 0;
  for (const [node, shiftMs] of shifts) {
    for (const linked of lanes.get(node)!)
      if (isNodeEvent(linked)) linked.timeMs += shiftMs - medianMs;
  }
}

/** Computes the shift of each node's clock from the chosen receipts (Bellman-Ford algorithm). */
function findShifts(
  lanes: Lanes,
  isChosen: (receipt: LinkedEvent) => boolean,
): { readonly shifts: ReadonlyMap<NodeId, number>; readonly isConsistent: boolean } {
  const shifts = new Map<NodeId, number>();
  const links: { from: NodeId; to: NodeId; delayMs: number }[] = [];
  for (const [to, lane] of lanes) {
    if (to === null) continue;
    shifts.set(to, 0);
    for (const [from, delayMs] of findShortestDelays(lane, isChosen))
      links.push({ from, to, delayMs });
  }
  for (let pass = 0; pass < shifts.size; pass++) {
    let isConsistent = true;
    for (const { from, to, delayMs } of links) {
      const neededMs = shifts.get(from)! - delayMs;
      if (neededMs <= shifts.get(to)!) continue;
      shifts.set(to, neededMs);
      isConsistent = false;
    }
    if (isConsistent) return { shifts, isConsistent };
  }
  return { shifts, isConsistent: false };
}

/** Returns the shortest time from a cause to its receipt in `lane`, by sender. */
function findShortestDelays(
  lane: readonly LinkedEvent[],
  isChosen: (receipt: LinkedEvent) => boolean,
): ReadonlyMap<NodeId, number> {
  const delays = new Map<NodeId, number>();
  for (const linked of lane) {
    const { cause, timeMs } = linked;
    if (cause === null || !isChosen(linked)) continue;
    const sender = laneOf(cause)!;
    delays.set(sender, Math.min(delays.get(sender) ?? Infinity, timeMs - cause.timeMs));
  }
  return delays;
}

/**
 * Estimates when each node that `raft ui` reported as down really went down: after the last
 * messages that other nodes received from it, and before they timed out on it as their leader.
 */
export function timeOutages(lanes: Lanes): void {
  for (const [node, lane] of lanes) {
    for (const [index, down] of lane.entries()) {
      // The simulator knows the exact time.
      if (node === null || !isRealOutage(down.event)) continue;
      const lastEventMs = lane[index - 1]?.timeMs ?? down.timeMs;
      const endMs = lane[index + 1]?.timeMs ?? Infinity;
      down.timeMs = estimateOutageMs(lanes, node, lastEventMs, down.timeMs, endMs);
    }
  }
}

function estimateOutageMs(
  lanes: Lanes,
  node: NodeId,
  lastEventMs: number,
  lastContactMs: number,
  endMs: number,
): number {
  const windowEndMs = Math.min(
    Math.max(lastEventMs, lastContactMs) + LAST_MESSAGES_WINDOW_MS,
    endMs,
  );
  let lastMessageMs = -Infinity;
  let timeoutMs = Infinity;
  for (const lane of lanes.values()) {
    const start = partitionPoint(lane, ({ timeMs }) => timeMs < lastEventMs);
    for (let index = start; index < lane.length; index++) {
      const linked = lane[index]!;
      const { event, timeMs } = linked;
      if (timeMs >= endMs) break;
      if (event.type === "receive" && event.from === node && timeMs < windowEndMs)
        lastMessageMs = Math.max(lastMessageMs, timeMs);
      if (hasLostLeader(linked, node)) timeoutMs = Math.min(timeoutMs, timeMs);
    }
  }
  return Math.min(
    Math.max(lastContactMs, lastMessageMs + TIE_MARGIN_MS),
    timeoutMs - TIE_MARGIN_MS,
  );
}

function hasLostLeader({ event, previous }: LinkedEvent, leader: NodeId): boolean {
  return (
    event.type === "timer" &&
    previous?.event.state.leader === leader &&
    event.node !== leader &&
    event.state.leader === null
  );
}
