/** Works out how far a node's election timer has run between two of the node's events (§5.2). */

import type { NodeState, NodeTraceEvent } from "../../formats/trace/events.ts";
import type { LinkedNodeEvent } from "./order/lanes.ts";

/**
 * Returns the election timer at `nowMs` of a node whose latest event is `last`.
 *
 * Heartbeats that were not recorded reset the timer at unknown times. The timer then stays as it
 * was last seen, until the node's next event reveals when the last reset happened.
 */
export function timerAt(last: LinkedNodeEvent, nowMs: number): NodeState["timer"] {
  const { timer, leader } = last.event.state;
  const { next } = last;
  if (timer === null) return null;
  const isUndisturbed =
    next === null ? leader === null : next.event.folded === 0 && next.event.skipped === 0;
  if (isUndisturbed) {
    const remainingMs = Math.max(0, timer.remainingMs - Math.max(0, nowMs - last.timeMs));
    return { timeoutMs: timer.timeoutMs, remainingMs };
  }
  if (next === null) return timer;
  const silenceMs = silenceBefore(next.event);
  const later =
    silenceMs === null ? next.event.state.timer : { timeoutMs: silenceMs, remainingMs: 0 };
  if (later === null) return timer;
  const remainingMs = later.remainingMs + Math.max(0, next.timeMs - nowMs);
  return remainingMs < later.timeoutMs ? { timeoutMs: later.timeoutMs, remainingMs } : timer;
}

/**
 * Returns the milliseconds without a heartbeat that the core gave as the reason for an election
 * timeout, in the wording of `formatElectionTimeout`. Returns null for any other event.
 */
export function silenceBefore(event: NodeTraceEvent): number | null {
  if (event.type !== "timer") return null;
  for (const change of event.changes) {
    const match =
      "reason" in change ? /for (\d+) ms \(election timeout\)/.exec(change.reason) : null;
    if (match !== null) return Number(match[1]);
  }
  return null;
}
