/** Tests how `HangDetector` tells a hung process from a busy one. */

import { describe, expect, it } from "vitest";
import {
  HangDetector,
  MAX_IDLE_PROBES,
  MAX_UNOBSERVED_PROBES,
} from "../../../src/service/hang-detector.ts";

/** Returns the number of missed probes until the verdict, or null if there is none in an hour. */
function probesUntilHung({
  isActive = true,
  cpuMsPerProbe = 1_000,
  memoryBytes = 50e6,
  progressEvery = Infinity,
  isObserved = true,
}): number | null {
  const detector = new HangDetector();
  for (let probe = 1; probe <= 3_600; probe++) {
    if (probe % progressEvery === 0) detector.handleProgress();
    const activity = { isActive, cpuMs: 1e9 + probe * cpuMsPerProbe, memoryBytes };
    if (detector.handleMissedProbe(isObserved ? activity : null) !== null) return probe;
  }
  return null;
}

describe("HangDetector", () => {
  it.each([
    ["gives up on a suspended process", { isActive: false, cpuMsPerProbe: 0 }, MAX_IDLE_PROBES],
    ["gives up on an endless loop", {}, 19],
    ["waits longer for a large process", { memoryBytes: 2e9 }, 136],
    ["waits longer on an overloaded machine", { cpuMsPerProbe: 10 }, 1_801],
    ["treats a throttled process as busy", { isActive: false, cpuMsPerProbe: 100 }, 181],
    ["never gives up on a process that waits for the disk", { cpuMsPerProbe: 0 }, null],
    ["never gives up on a process that makes progress", { progressEvery: 15 }, null],
    ["falls back to a long timeout without /proc", { isObserved: false }, MAX_UNOBSERVED_PROBES],
  ])("%s", (_, process, expected) => {
    expect(probesUntilHung(process)).toBe(expected);
  });

  it("reports a busy process as unresponsive until it responds", () => {
    const detector = new HangDetector();
    const reports = [1, 2, 3].map(() => {
      detector.handleMissedProbe(null);
      detector.handleProgress();
      return detector.isUnresponsive;
    });
    detector.handleResponse();
    expect([...reports, detector.isUnresponsive]).toEqual([false, false, true, false]);
  });
});
