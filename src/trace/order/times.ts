/**
 * Corrects the times of events. Time only decides between events that could come in either order,
 * but a wrong time would show a node's timeout seconds before or after the silence that explains it.
 */

import type { NodeId } from "../../base/types.ts";
import { isNodeEvent, type Lanes, type LinkedEvent, laneOf } from "./lanes.ts";

/** The longest time after the last contact with a node in which its messages still arrive. */
const LAST_MESSAGES_WINDOW_MS = 1_000;

/**
 * Shifts each node's clock just far enough that no message arrives before it is sent. Clocks that
 * already agree stay as they are.
 */
export function alignClocks(lanes: Lanes): void {
  const delays = findShortestDelays(lanes);
  const shifts = new Map<NodeId | null, number>();
  for (const node of lanes.keys()) if (node !== null) shifts.set(node, 0);
  // This is the Bellman-Ford algorithm. It needs one pass for each node of a chain of messages.
  for (let pass = 0; pass < shifts.size; pass++) {
    for (const [to, delaysBySender] of delays) {
      for (const [from, delayMs] of delaysBySender)
        shifts.set(to, Math.max(shifts.get(to)!, shifts.get(from)! - delayMs));
    }
  }
  // The observer's clock is assumed to agree with the median node.
  const medianMs = [...shifts.values()].sort((a, b) => a - b)[shifts.size >> 1] ?? 0;
  for (const [node, shiftMs] of shifts) {
    for (const linked of lanes.get(node)!)
      if (isNodeEvent(linked)) linked.timeMs += shiftMs - medianMs;
  }
}

/** Returns the shortest time from a cause to its receipt, by receiver and then by sender. */
function findShortestDelays(lanes: Lanes): Map<NodeId, Map<NodeId | null, number>> {
  const delays = new Map<NodeId, Map<NodeId | null, number>>();
  for (const [node, lane] of lanes) {
    if (node === null) continue;
    const bySender = new Map<NodeId | null, number>();
    for (const { cause, timeMs } of lane) {
      if (cause === null) continue;
      const sender = laneOf(cause);
      bySender.set(sender, Math.min(bySender.get(sender) ?? Infinity, timeMs - cause.timeMs));
    }
    delays.set(node, bySender);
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
      // Only the simulator reports "crashed", and it knows the exact time.
      if (node === null || down.event.type !== "down" || down.event.cause === "crashed") continue;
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
    for (const linked of lane) {
      const { event, timeMs } = linked;
      if (timeMs < lastEventMs) continue;
      if (timeMs >= endMs) break;
      if (event.type === "receive" && event.from === node && timeMs < windowEndMs)
        lastMessageMs = Math.max(lastMessageMs, timeMs);
      if (hasLostLeader(linked, node)) timeoutMs = Math.min(timeoutMs, timeMs);
    }
  }
  // The margins keep the order independent of how ties are broken.
  return Math.min(Math.max(lastContactMs, lastMessageMs + 0.001), timeoutMs - 0.001);
}

function hasLostLeader({ event, previous }: LinkedEvent, leader: NodeId): boolean {
  return (
    event.type === "timer" &&
    previous?.event.state.leader === leader &&
    event.node !== leader &&
    event.state.leader === null
  );
}
