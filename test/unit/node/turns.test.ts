/** When a node takes a turn, and what it says of the time in which nothing left it. */

import { describe, expect, it } from "vitest";
import { PauseMonitor } from "../../../src/node/pause-monitor.ts";
import { LoopScheduler } from "../../../src/node/scheduler.ts";
import { VirtualTime } from "../../support/client/fake-clock.ts";

/** A pause from 1,000 to 1,500 ms: the turn begins at `startMs`, and this process used so much
 *  processor time meanwhile. */
function told(startMs: number, usedMs: number): string | null {
  let processorMs = 40;
  const pauses = new PauseMonitor(200, () => processorMs);
  pauses.recordIteration(-9_000, -9_000, true);
  pauses.recordDue(950);
  expect(pauses.recordIteration(950, 951, true)).toBeNull();
  processorMs += usedMs;
  pauses.recordDue(1_200);
  pauses.recordDue(1_000);
  const text = pauses.recordIteration(startMs, 1_500, true);
  expect(pauses.longestMs).toBe(500);
  return text;
}

it.each([
  [1_499, 3, "Its process was suspended or got no CPU time."],
  [1_400, 450, "It was busy processing incoming messages."],
  [1_010, 490, "It was busy processing its log."],
  [1_010, 3, "It was waiting for the disk or for a CPU."],
])("a turn that began at %i and used %i ms: %s", (startMs, usedMs, why) => {
  expect(told(startMs, usedMs)).toBe(
    `this node was unresponsive for 0.50 s, which is long enough to trigger an election\n${why}`,
  );
});

function isTold(pauses: PauseMonitor, fromMs: number, toMs: number, isMember = true): boolean {
  pauses.recordDue(fromMs);
  return pauses.recordIteration(toMs, toMs, isMember) !== null;
}

it("nothing is said of what was no danger, or no worse than what was said just now", () => {
  const pauses = new PauseMonitor(200, () => 0);
  expect(isTold(pauses, -9_900, -9_000, false)).toBe(false);
  expect(isTold(pauses, 1_000, 1_199)).toBe(false);
  expect(isTold(pauses, 2_000, 2_300)).toBe(true);
  expect(isTold(pauses, 3_000, 3_200)).toBe(false);
  expect(isTold(pauses, 4_000, 4_400)).toBe(true);
  expect(isTold(pauses, 70_000, 70_300)).toBe(true);
  expect(pauses.longestMs).toBe(900);
});

it("nothing is said while a node starts, nor just after it became a member", () => {
  const pauses = new PauseMonitor(200, () => 0);
  expect(isTold(pauses, 0, 700)).toBe(false);
  expect(isTold(pauses, 2_000, 2_700)).toBe(false);
  expect(isTold(pauses, 8_000, 8_700, false)).toBe(false);
  expect(isTold(pauses, 10_000, 10_700)).toBe(false);
  expect(isTold(pauses, 14_000, 14_700)).toBe(true);
});

/** The node of a process that stands still until `nowMs`, after `begin`: what happens then, and for
 *  how long it kept others waiting. */
async function happens(begin: (turns: LoopScheduler) => void, nowMs: number) {
  const time = new VirtualTime();
  const said: string[] = [];
  const pauses = new PauseMonitor(Infinity, () => 0);
  const turns = new LoopScheduler(time.clock, pauses, () => {
    said.push(`turn at ${time.nowMs}`);
    if (said.length === 1) turns.schedule();
    pauses.recordIteration(time.nowMs, time.nowMs, true);
  });
  begin(turns);
  time.nowMs = nowMs;
  time.after(0, () => void said.push("heartbeat"));
  await time.run(1_000);
  return { said, pauseMs: pauses.longestMs };
}

describe("a turn", () => {
  it.each([
    ["was asked for", (turns: LoopScheduler) => turns.schedule(), 1_200],
    ["was due", (turns: LoopScheduler) => turns.scheduleBy(200, 0), 1_000],
  ])("that %s while the process was stopped waits for what arrived", async (_, begin, pauseMs) => {
    expect(await happens(begin, 1_200)).toEqual({ said: ["heartbeat", "turn at 1200"], pauseMs });
  });

  it.each<[string, (turns: LoopScheduler) => void, readonly string[]]>([
    [
      "comes at once where nothing was stopped, and again when one is asked for in it",
      (turns) => turns.schedule(),
      ["turn at 0", "heartbeat", "turn at 0"],
    ],
    [
      "comes by the earliest deadline",
      (turns) => [100, 150, 50].forEach((dueMs) => turns.scheduleBy(dueMs, 0)),
      ["heartbeat", "turn at 50"],
    ],
    [
      "does not come once the node has ended",
      (turns) => {
        turns.scheduleBy(100, 0);
        turns.schedule();
        turns.stop();
        turns.scheduleBy(50, 0);
      },
      ["heartbeat"],
    ],
  ])("%s", async (_, begin, said) => {
    expect(await happens(begin, 0)).toEqual({ said, pauseMs: 0 });
  });

  it("makes nobody wait for a deadline that was over when it was set", async () => {
    expect((await happens((turns) => turns.scheduleBy(-20_000, 0), 0)).pauseMs).toBe(0);
  });
});
