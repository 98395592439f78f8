/** Tests when the event loop runs its next iteration. */

import { describe, expect, it } from "vitest";
import { PauseMonitor } from "../../../src/node/pause-monitor.ts";
import { LoopScheduler } from "../../../src/node/scheduler.ts";
import { FakeTime } from "../../support/client/fake-time.ts";

/**
 * Calls `prepare` at time 0, suspends the process until `nowMs`, and then lets it run. A heartbeat
 * is waiting when the process resumes. The first iteration schedules a second one if nothing ran
 * before it.
 *
 * @returns The events in the order in which they ran, and the longest measured pause.
 */
async function runScheduler(prepare: (scheduler: LoopScheduler) => void, nowMs: number) {
  const time = new FakeTime();
  const events: string[] = [];
  const pauses = new PauseMonitor(Infinity, () => 0);
  const scheduler = new LoopScheduler(time.clock, pauses, () => {
    events.push(`iteration at ${time.nowMs}`);
    if (events.length === 1) scheduler.schedule();
    pauses.recordIteration(time.nowMs, time.nowMs, true);
  });
  prepare(scheduler);
  time.nowMs = nowMs;
  time.after(0, () => void events.push("heartbeat"));
  await time.run(1_000);
  return { events, pauseMs: pauses.longestMs };
}

describe("LoopScheduler", () => {
  it.each([
    ["was requested", (scheduler: LoopScheduler) => scheduler.schedule(), 1_200],
    ["became due", (scheduler: LoopScheduler) => scheduler.scheduleBy(200, 0), 1_000],
  ])(
    "processes waiting heartbeats before timeouts when a suspended process resumes (the next run %s)",
    async (_, prepare, pauseMs) => {
      expect(await runScheduler(prepare, 1_200)).toEqual({
        events: ["heartbeat", "iteration at 1200"],
        pauseMs,
      });
    },
  );

  it.each<[string, (scheduler: LoopScheduler) => void, readonly string[]]>([
    [
      "runs the node's main loop immediately on request, and again if that run makes another request",
      (scheduler) => scheduler.schedule(),
      ["iteration at 0", "heartbeat", "iteration at 0"],
    ],
    [
      "wakes the node's main loop at the earliest of several deadlines",
      (scheduler) => [100, 150, 50].forEach((dueMs) => scheduler.scheduleBy(dueMs, 0)),
      ["heartbeat", "iteration at 50"],
    ],
    [
      "does not run the node's main loop after the scheduler has been stopped",
      (scheduler) => {
        scheduler.scheduleBy(100, 0);
        scheduler.schedule();
        scheduler.stop();
        scheduler.scheduleBy(50, 0);
      },
      ["heartbeat"],
    ],
  ])("%s", async (_, prepare, events) => {
    expect(await runScheduler(prepare, 0)).toEqual({ events, pauseMs: 0 });
  });

  it("does not mistake a deadline that was set in the past for a pause of the event loop", async () => {
    expect((await runScheduler((scheduler) => scheduler.scheduleBy(-20_000, 0), 0)).pauseMs).toBe(
      0,
    );
  });
});
