/** Tests the window of recent counters with which a session detects replayed datagrams. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  REPLAY_WINDOW_SIZE,
  ReplayWindow,
} from "../../../../src/network/transport/replay-window.ts";

describe("ReplayWindow", () => {
  it("rejects a datagram that is a duplicate or is older than the window", async () => {
    // Generate each counter at a distance from the highest counter so far. Many distances are near
    // the boundary of a 32-bit word of the bitmap, or near the end of the window.
    const edge = fc.constantFrom(
      0,
      32,
      REPLAY_WINDOW_SIZE - 32,
      REPLAY_WINDOW_SIZE,
      REPLAY_WINDOW_SIZE + 32,
    );
    const distance = fc.oneof(
      fc
        .tuple(edge, fc.integer({ min: -2, max: 2 }))
        .map(([boundary, offset]) => boundary + offset),
      fc.nat(40),
      fc.nat(3 * REPLAY_WINDOW_SIZE),
    );
    const steps = fc.array(fc.tuple(fc.constantFrom(1, -1, -1), distance), {
      maxLength: 400,
      size: "max",
    });
    const starts = fc.constantFrom(0, 2 ** 31 - 9_000, 2 ** 32 - 9_000, 2 ** 48);
    await fc.assert(
      fc.property(starts, steps, (start, moves) => {
        const window = new ReplayWindow();
        const seen = new Set<number>();
        let highest = 0;
        for (const [direction, delta] of moves) {
          const counter = Math.max(1, (highest || start) + direction * delta);
          const fresh = !seen.has(counter) && counter + REPLAY_WINDOW_SIZE > highest;
          expect(window.isFresh(counter)).toBe(fresh);
          if (!fresh) continue;
          window.record(counter);
          seen.add(counter);
          highest = Math.max(highest, counter);
        }
      }),
      { numRuns: 100 },
    );
  });

  it("rejects a datagram whose counter is 0", () => {
    expect(new ReplayWindow().isFresh(0)).toBe(false);
  });
});
