/** Tests the delays between the attempts of a call. */

import { describe, expect, it } from "vitest";
import { createAppendRequest } from "../../../src/client/gap-filler.ts";
import { RetryPolicy } from "../../../src/client/retry-policy.ts";
import type { ReadRequest, Request } from "../../../src/formats/requests.ts";

const QUERY: Request = { type: "leader" };
const POSITION = { clientId: "0".repeat(32), firstSequence: 1, sessionStartIndex: 1 };
const APPEND = createAppendRequest(POSITION, [new Uint8Array(1)], {
  kind: "client",
  ifLast: null,
});
const LONG_POLL: ReadRequest = {
  type: "read",
  from: 1,
  maxBytes: 1_000,
  consistency: "stale",
  waitMs: 1_000,
};

function withoutJitter(): RetryPolicy {
  return new RetryPolicy(() => 0);
}

describe("RetryPolicy", () => {
  it("doubles the backoff from 10 ms up to 250 ms", () => {
    const policy = withoutJitter();
    const delaysMs = [0, 1, 2, 4, 5, 5_000].map((retries) => policy.backoffMs(QUERY, retries, 0));
    expect(delaysMs).toEqual([10, 20, 40, 160, 250, 250]);
  });

  it("adds up to 50% of jitter to the backoff", () => {
    expect(new RetryPolicy(() => 0.999).backoffMs(QUERY, 2, 0)).toBeCloseTo(60, 1);
  });

  it("increases the delay between retries as a call gets older, up to 500 ms", () => {
    const policy = withoutJitter();
    const delaysMs = [100, 800, 60_000].map((ageMs) => policy.backoffMs(QUERY, 0, ageMs));
    expect(delaysMs).toEqual([50, 400, 500]);
  });

  it("does not mistake the intended wait of a long poll for a slow response", () => {
    const policy = withoutJitter();
    expect(policy.backoffMs(LONG_POLL, 0, 1_100)).toBe(50);
    policy.recordResponseTime(LONG_POLL, 1_000);
    expect(policy.responseTimeoutMs(LONG_POLL)).toBeNull();
  });

  it("initially retransmits after 100 ms or three round trips, whichever is longer", () => {
    const policy = withoutJitter();
    expect(policy.retransmitDelayMs(QUERY, 0, 0, 0, null)).toBe(100);
    expect(policy.retransmitDelayMs(QUERY, 0, 0, 0, 60)).toBe(180);
  });

  it("retransmits after the measured response time plus a margin, and doubles the delay for the next retry", () => {
    const policy = withoutJitter();
    policy.recordResponseTime(QUERY, 2);
    const delaysMs = [0, 1].map((retries) => policy.retransmitDelayMs(QUERY, retries, 0, 0, 1));
    expect(delaysMs).toEqual([22, 44]);
  });

  it("does not use the response times of appends to compute the timeout of other requests", () => {
    const policy = withoutJitter();
    policy.recordResponseTime(APPEND, 40);
    expect(policy.responseTimeoutMs(APPEND)).toBe(200);
    expect(policy.responseTimeoutMs(QUERY)).toBeNull();
  });

  it("gives a large request additional time to arrive", () => {
    expect(withoutJitter().retransmitDelayMs(APPEND, 0, 0, 1_000_000, null)).toBe(600);
  });
});
