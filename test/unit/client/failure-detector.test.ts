/** Tests when a client considers a node unresponsive or down. */

import { describe, expect, it } from "vitest";
import { FailureDetector, isLate } from "../../../src/client/failure-detector.ts";

describe("FailureDetector", () => {
  it("never suspects a node that has acknowledged every datagram", () => {
    const node = { unansweredSinceMs: Infinity, rttMs: 1 };
    const detector = new FailureDetector();
    expect(detector.isAvailable(node, 3_600_000)).toBe(true);
    expect(detector.isDown(node, 3_600_000)).toBe(false);
  });

  it("considers a node unresponsive after 100 ms plus one round trip", () => {
    const node = { unansweredSinceMs: 1_000, rttMs: 30 };
    expect([1_129, 1_130].map((nowMs) => isLate(node, nowMs))).toEqual([false, true]);
    expect(new FailureDetector().isAvailable(node, 1_130)).toBe(false);
  });

  it("considers a node down after one second without an acknowledgment", () => {
    const node = { unansweredSinceMs: 1_000, rttMs: null };
    const detector = new FailureDetector();
    expect([1_999, 2_000].map((nowMs) => detector.isDown(node, nowMs))).toEqual([false, true]);
  });

  it("considers a node down as soon as the node announces its shutdown", () => {
    const node = { unansweredSinceMs: Infinity, rttMs: 1 };
    const detector = new FailureDetector();
    detector.handleShutdown(node);
    expect(detector.isDown(node, 0)).toBe(true);
    expect(detector.isAvailable(node, 0)).toBe(false);
  });

  it("considers a node available again on a new connection after a shutdown", () => {
    const node = { unansweredSinceMs: Infinity, rttMs: 1 };
    const detector = new FailureDetector();
    detector.handleShutdown(node);
    expect(detector.isAvailable({ ...node }, 0)).toBe(true);
  });
});
