/** Tests the tracking of processes with ps(1), without real processes or signals. */

import { constants } from "node:os";
import { beforeEach, describe, expect, it, vi } from "vitest";
import { ProcessTracker } from "../../../../../src/base/os/posix/process-tracker.ts";

const { spawnSync, sendSignal } = vi.hoisted(() => ({ spawnSync: vi.fn(), sendSignal: vi.fn() }));
vi.mock("node:child_process", () => ({ spawnSync }));
vi.mock("../../../../../src/base/os/posix/signals.ts", () => ({ sendSignal }));
vi.mock("../../../../../src/base/os/posix/libc.ts", () => ({ IS_LINUX: false }));

const { SIGCONT, SIGSTOP } = constants.signals;

/** Sets the output of ps(1). Each process has its ID, its parent's ID and its year of birth. */
function setProcesses(...rows: (readonly [number, number, number])[]): void {
  const lines = rows.map(
    ([pid, parent, year]) => `${pid} ${parent} S Tue Jan 5 09:42:30 ${year} sh`,
  );
  spawnSync.mockReturnValue({ status: 0, stdout: lines.join("\n") });
}

describe("ProcessTracker", () => {
  beforeEach(() => void vi.resetAllMocks());

  it("suspends the known processes without a listing, and resumes one that has reused an ID", () => {
    const tracker = new ProcessTracker("MARKER");
    tracker.addCommand(10);
    setProcesses([10, 1, 2020], [11, 10, 2020]);
    tracker.listAll();
    tracker.suspendKnown();
    expect(spawnSync).toHaveBeenCalledTimes(1);
    expect(sendSignal.mock.calls).toEqual([
      [10, SIGSTOP],
      [11, SIGSTOP],
    ]);

    setProcesses([10, 1, 2020], [11, 1, 2021], [12, 10, 2021]);
    expect(tracker.listAll()).toEqual([10, 12]);
    expect(sendSignal.mock.calls.slice(2)).toEqual([[11, SIGCONT]]);
  });

  it("gives ps only the time that is left, and keeps the previous listing if none is", () => {
    let timeLeftMs = 300.5;
    const tracker = new ProcessTracker("MARKER", () => timeLeftMs);
    tracker.addCommand(10);
    setProcesses([10, 1, 2020]);
    tracker.listAll();
    timeLeftMs = 0.5;
    expect(tracker.listAll()).toEqual([10]);
    expect(spawnSync.mock.calls.map((call) => call[2] as unknown)).toMatchObject([
      { timeout: 300 },
    ]);
  });
});
