/** Tests the order of hand-written events whose times are misleading. */

import { describe, expect, it } from "vitest";
import type { TraceEvent } from "../../../../../src/formats/trace/events.ts";
import { orderEvents } from "../../../../../src/teaching/trace/order/causal-order.ts";
import {
  heartbeat,
  nodeEvent,
  receiveEvent,
  sendEvent,
  stateEvent,
  timeoutEvent,
} from "../../../../support/trace/sample-events.ts";

/** Returns the names of the events in causal order. */
function order(events: Readonly<Record<string, TraceEvent>>): string {
  const names = Object.keys(events);
  return orderEvents(Object.values(events))
    .map(({ position }) => names[position])
    .join(" ");
}

const preVote = { type: "preVote", term: 2, round: 1, lastLogIndex: 1, lastLogTerm: 1 } as const;
const reply = {
  type: "preVoteReply",
  term: 2,
  round: 1,
  result: "granted",
  requestTerm: 2,
} as const;

describe("orderEvents", () => {
  it("puts a receipt after its send, and shifts the receiver's other events with it", () => {
    const events = {
      receive: receiveEvent([1, 2], 0, heartbeat(1)),
      later: stateEvent(2, 100),
      send: sendEvent([1, 2], 5_000, heartbeat(1)),
      between: stateEvent(1, 5_050),
    };
    expect(order(events)).toBe("send receive between later");
  });

  it("puts the second receipt of a message after its retransmission, also across a restart", () => {
    const events = {
      first: receiveEvent([2, 3], 1, preVote),
      second: receiveEvent([2, 3], 2, preVote),
      send: sendEvent([2, 3], 0, preVote),
      start: nodeEvent(2, 40, { type: "start" }),
      resend: sendEvent([2, 3], 50, preVote),
    };
    expect(order(events)).toBe("send first start resend second");
  });

  it("does not wait for a retransmission that depends on the receipt of a duplicate", () => {
    const events = {
      send: sendEvent([2, 3], 0, preVote),
      answered: receiveEvent([3, 2], 4, reply),
      resend: sendEvent([2, 3], 50, preVote),
      first: receiveEvent([2, 3], 1, preVote),
      duplicate: receiveEvent([2, 3], 2, preVote),
      answer: sendEvent([3, 2], 3, reply),
    };
    expect(order(events)).toBe("send first duplicate answer answered resend");
  });

  it("breaks the cycle that arises if only the retransmission of a message is recorded", () => {
    const events = {
      answered: receiveEvent([3, 2], 4, reply),
      resend: sendEvent([2, 3], 50, preVote),
      receive: receiveEvent([2, 3], 1, preVote),
      answer: sendEvent([3, 2], 3, reply),
    };
    expect(order(events)).toBe("receive answer answered resend");
  });

  it("puts a receipt without a send after the sender's earlier rounds", () => {
    const events = {
      receive: receiveEvent([1, 2], 0, heartbeat(8)),
      round7: sendEvent([1, 3], 1_000, heartbeat(7)),
      round9: sendEvent([1, 3], 1_100, heartbeat(9)),
    };
    expect(order(events)).toBe("round7 receive round9");
  });

  it("puts a late report of a kill after the node's last messages and before the timeout", () => {
    const events = {
      unrecorded: receiveEvent([1, 2], 150, heartbeat(8)),
      timeout: timeoutEvent(2, 400, 250),
      down: { type: "down", node: 1, cause: "killed", timeMs: 90 },
      last: sendEvent([1, 3], 100, heartbeat(7)),
    } as const;
    expect(order(events)).toBe("last unrecorded down timeout");
    const late = { ...events, down: { ...events.down, timeMs: 3_000 } };
    expect(order(late)).toBe("last unrecorded down timeout");
  });

  it("puts a crash in a simulation at its exact time", () => {
    const events = {
      leader: stateEvent(1, 0),
      follower: stateEvent(2, 1),
      timeout: timeoutEvent(2, 400, 250),
      down: { type: "down", node: 1, cause: "crashed", timeMs: 500 },
    } as const;
    expect(order(events)).toBe("leader follower timeout down");
  });

  it("puts an outage before the restart that was reported first", () => {
    const events = {
      last: stateEvent(2, 0),
      start: nodeEvent(2, 900, { type: "start" }),
      down: { type: "down", node: 2, cause: "killed", timeMs: 100 },
    } as const;
    expect(order(events)).toBe("last down start");
  });

  it("puts what an unreachable node has recorded between its outage and its return", () => {
    const events = {
      down: { type: "down", node: 2, cause: "unreachable", timeMs: 100 },
      up: { type: "up", node: 2, timeMs: 900 },
      before: stateEvent(2, 50),
      during: stateEvent(2, 500),
      after: stateEvent(2, 950),
    } as const;
    expect(order(events)).toBe("before down during up after");
  });
});
