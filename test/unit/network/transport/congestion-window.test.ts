/** Tests what the congestion window remembers of its connection's past. */

import { describe, expect, it } from "vitest";
import { CongestionWindow } from "../../../../src/network/transport/congestion-window.ts";

const CHUNK_BYTES = 1_000;
const RTT_MS = 80;
const MAX_BYTES = 1e6;

/** Sends up to `maxBytes` in each round trip from `fromMs` to `toMs`, without loss or delay. */
function send(window: CongestionWindow, fromMs: number, toMs: number, maxBytes = Infinity): void {
  for (let nowMs = fromMs; nowMs < toMs; nowMs += RTT_MS) {
    window.limit(MAX_BYTES, nowMs);
    const bytes = Math.min(window.bytes, maxBytes);
    window.handleSent(bytes, nowMs);
    for (let acked = 0; acked < bytes; acked += CHUNK_BYTES)
      window.handleAck(CHUNK_BYTES, RTT_MS, nowMs + RTT_MS);
  }
}

describe("CongestionWindow", () => {
  it("opens quickly after a pause, although an earlier loss has ended slow start", () => {
    const window = new CongestionWindow();
    window.handleLoss(1, CHUNK_BYTES, RTT_MS, 0);
    send(window, 5_000, 5_600);
    expect(window.bytes).toBeGreaterThanOrEqual(MAX_BYTES);
  });

  it("shrinks under steady traffic that uses little of it", () => {
    const window = new CongestionWindow();
    send(window, 0, 1_000);
    send(window, 1_000, 9_000, 5_000);
    expect(window.bytes).toBeLessThan(20_000);
  });
});
