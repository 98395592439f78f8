/** Tests when a node forwards another attempt of a request to the leader. */

import { describe, expect, it } from "vitest";
import type { Endpoint } from "../../../src/network/transport/endpoint.ts";
import type { Connection } from "../../../src/network/transport/types.ts";
import { OutgoingRequests } from "../../../src/node/outgoing-requests.ts";

const LEADER = { rttMs: 1 } as Connection;

/** Forwards a first attempt at time 0. `retry` forwards another, after the given changes. */
function setUp(isLarge = true) {
  const state = { isSending: isLarge, isReceiving: false, awaitsRecord: true, leader: LEADER };
  const outgoing = new OutgoingRequests({
    send() {},
    isSending: () => state.isSending,
    isReceiving: () => state.isReceiving,
  } as unknown as Endpoint);
  const forwarding = { caller: undefined, key: "key", awaitsRecord: () => state.awaitsRecord };
  const retry = (nowMs: number, changes: Partial<typeof state> = {}) => {
    Object.assign(state, changes);
    outgoing.tick(nowMs);
    return outgoing.forward(state.leader, { type: "readIndex" }, forwarding, () => {}, nowMs);
  };
  retry(0);
  return retry;
}

describe("OutgoingRequests", () => {
  it("withholds a retry during an upload of any length, and for a few round trips after it", () => {
    const retry = setUp();
    expect(retry(8_000)).toBe("in transit");
    expect(retry(8_002, { isSending: false })).toBe("in transit");
    expect(retry(8_005)).toBe("sent");
  });

  it("withholds a retry while the record may be arriving, but not once it has arrived", () => {
    const retry = setUp();
    expect(retry(2_000, { isSending: false, isReceiving: true })).toBe("in transit");
    expect(retry(2_005, { awaitsRecord: false })).toBe("sent");
  });

  it("does not let other traffic hide a lost rejection forever", () => {
    expect(setUp()(5_000, { isSending: false, isReceiving: true })).toBe("sent");
  });

  it("forwards every attempt of a small request, which the transport does not retransmit", () => {
    expect(setUp(false)(1, { isReceiving: true })).toBe("sent");
  });

  it("forwards a retry to a new leader immediately", () => {
    expect(setUp()(1, { leader: { ...LEADER } })).toBe("sent");
  });
});
