/**
 * Tests that the messages of simulated nodes reach the check of messages. Each test gives a running
 * leader an empty disk, on which the check cannot find the term that the leader sends.
 */

import { describe, expect, it } from "vitest";
import { durableMessages } from "../support/simulator/invariants/paper.ts";
import { DEFAULT_PLAN, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { simulate } from "../support/simulator/simulation.ts";

const VIOLATION = /Durable messages.*: node \d sends term \d+; its disk has term 0/;

describe("InvariantMonitor", () => {
  it("reports a message whose term is not on disk in a scenario", async () => {
    const fixture = await ScenarioFixture.bootstrapped({}, [durableMessages]);
    const leader = fixture.leader()!;
    leader.disk = leader.createDisk();
    await expect(fixture.sendAll(["a"])).rejects.toThrow(VIOLATION);
  });

  it("reports a message whose term is not on disk in a random run", async () => {
    const { violations } = await simulate(
      { ...DEFAULT_PLAN, faultPhaseMs: 5_000 },
      {
        // The heartbeat to the second follower is sent before another check can end the run.
        onTraceEvent(machine, event) {
          if (event.type === "send" && event.message.type === "heartbeat")
            machine.disk = machine.createDisk();
        },
      },
    );
    expect(violations.join("\n")).toMatch(VIOLATION);
  });
});
