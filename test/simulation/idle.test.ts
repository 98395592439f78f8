/**
 * Counts the work that an idle node does in simulated time. `npm run bench -- idle` measures the
 * cost on a real machine.
 */

import { describe, expect, it, vi } from "vitest";
import { MemberWatch } from "../../src/node/member-watch.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const PERIOD_MS = 20_000;

async function startIdleCluster(): Promise<ScenarioFixture> {
  const fixture = await ScenarioFixture.bootstrapped();
  await fixture.cluster.run(fixture.cluster.nowMs + 10_000, () => false);
  return fixture;
}

/** Starts to count the timers that fire on a node. Returns a function that reads the count. */
function countWakeups(machine: FaultyMachine): () => number {
  const clock = machine.process?.clock;
  if (clock === undefined) throw new Error("the node is not running");
  const { after } = clock;
  let wakeups = 0;
  vi.spyOn(clock, "after").mockImplementation((delayMs, run) =>
    after(delayMs, () => {
      wakeups += 1;
      run();
    }),
  );
  return () => wakeups;
}

describe("an idle cluster", () => {
  it("wakes a follower's process fewer than three times per second", async () => {
    const fixture = await startIdleCluster();
    const wakeups = countWakeups(fixture.follower());
    const checks = vi.spyOn(MemberWatch.prototype, "check");
    await fixture.cluster.run(fixture.cluster.nowMs + PERIOD_MS, () => false);
    const seconds = PERIOD_MS / 1_000;
    // Followers acknowledge each other's disk and clock reports, which are sent once a second.
    expect(wakeups() / seconds).toBeLessThan(3);
    expect(checks.mock.calls.length / 3 / seconds).toBeLessThan(1.1);
    checks.mockRestore();
  });

  it.each([0, 250, 500, 750])(
    "reports a crashed follower about one election timeout after the crash (crash at %i ms)",
    async (delayMs) => {
      const fixture = await startIdleCluster();
      const { cluster } = fixture;
      await cluster.run(cluster.nowMs + delayMs, () => false);
      let isReported = false;
      fixture.onEvent = (event) => {
        isReported ||= event.type === "diagnostic" && event.diagnostic.type === "unreachable";
      };
      const crashMs = cluster.nowMs;
      fixture.follower().kill();
      await fixture.runUntil("the leader reports the crash", () => isReported);
      expect(cluster.nowMs - crashMs).toBeLessThan(cluster.plan.timings.electionMaxMs + 150);
    },
  );
});
