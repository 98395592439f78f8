/** Tests when and how a node reports that its event loop was unresponsive. */

import { describe, expect, it } from "vitest";
import { PauseMonitor } from "../../../src/node/pause-monitor.ts";

/**
 * Simulates a pause from 1,000 to 1,500 ms, and returns the resulting warning.
 *
 * @param startMs - The time at which the delayed iteration of the event loop starts.
 * @param cpuMs - The CPU time that the process uses during the pause.
 */
function warningFor(startMs: number, cpuMs: number): string | null {
  let totalCpuMs = 40;
  const pauses = new PauseMonitor(200, () => totalCpuMs);
  pauses.recordIteration(-9_000, -9_000, true);
  pauses.recordDue(950);
  expect(pauses.recordIteration(950, 951, true)).toBeNull();
  totalCpuMs += cpuMs;
  pauses.recordDue(1_200);
  pauses.recordDue(1_000);
  const text = pauses.recordIteration(startMs, 1_500, true);
  expect(pauses.longestMs).toBe(500);
  return text;
}

/** Simulates a pause from `fromMs` to `toMs`, and returns true if the monitor reports it. */
function isReported(pauses: PauseMonitor, fromMs: number, toMs: number, isMember = true): boolean {
  pauses.recordDue(fromMs);
  return pauses.recordIteration(toMs, toMs, isMember) !== null;
}

describe("PauseMonitor", () => {
  it.each([
    [1_499, 3, "Its process was suspended or got no CPU time."],
    [1_400, 450, "It was busy processing incoming messages."],
    [1_010, 490, "It was busy processing its log."],
    [1_010, 3, "It was waiting for the disk or for a CPU."],
  ])(
    "infers the cause of an event loop pause from its timing and CPU use (resumed at %i ms, %i ms of CPU): %s",
    (startMs, cpuMs, cause) => {
      expect(warningFor(startMs, cpuMs)).toBe(
        `this node was unresponsive for 0.50 s, which is long enough to trigger an election\n${cause}`,
      );
    },
  );

  it("warns about an event loop pause only if the pause is long and exceeds recently reported pauses", () => {
    const pauses = new PauseMonitor(200, () => 0);
    expect(isReported(pauses, -9_900, -9_000, false)).toBe(false);
    expect(isReported(pauses, 1_000, 1_199)).toBe(false);
    expect(isReported(pauses, 2_000, 2_300)).toBe(true);
    expect(isReported(pauses, 3_000, 3_200)).toBe(false);
    expect(isReported(pauses, 4_000, 4_400)).toBe(true);
    expect(isReported(pauses, 70_000, 70_300)).toBe(true);
    expect(pauses.longestMs).toBe(900);
  });

  it("does not report an event loop pause just after the node has started or become a member", () => {
    const pauses = new PauseMonitor(200, () => 0);
    expect(isReported(pauses, 0, 700)).toBe(false);
    expect(isReported(pauses, 2_000, 2_700)).toBe(false);
    expect(isReported(pauses, 8_000, 8_700, false)).toBe(false);
    expect(isReported(pauses, 10_000, 10_700)).toBe(false);
    expect(isReported(pauses, 14_000, 14_700)).toBe(true);
  });
});
