/**
 * Tests `raft recover` while the original cluster is still running or comes back later. The two
 * clusters must never mix, and the original must keep all entries that it has acknowledged.
 */

import { describe, expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import {
  MAJORITY_LOSS_MODES,
  runDisasterRecovery,
} from "../support/simulator/disaster-recovery.ts";

describe("a cluster that raft recover created from one node's log", () => {
  it.each(MAJORITY_LOSS_MODES)(
    "stays separate from the original cluster if the supposedly lost nodes return (mode: %s)",
    async (loss) => {
      // With this seed, a delayed message from the old leader reaches a partitioned node.
      const fixture = await ScenarioFixture.bootstrapped({ seed: 2 });
      await runDisasterRecovery(fixture.cluster, fixture.violations, { loss });
      expect(fixture.violations).toEqual([]);
    },
  );

  it("stays separate from the original cluster even if the recovered node was only a learner", async () => {
    const fixture = await ScenarioFixture.bootstrapped({ nodes: 1 });
    fixture.cluster.addMachine(2).start();
    const client = await fixture.connectClient(fixture.machine(1).host);
    await fixture.waitFor("node 2 is added", client.addMember(2, { learner: true }));
    await fixture.runUntil(
      "node 2 has the log",
      () => (fixture.replicas()[1]?.core.commitIndex ?? 0) > 1,
    );
    await runDisasterRecovery(fixture.cluster, fixture.violations, { loss: "off", from: 2 });
    expect(fixture.violations).toEqual([]);
  });
});
