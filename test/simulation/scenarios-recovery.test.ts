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

describe("a recovered cluster", () => {
  it.each(MAJORITY_LOSS_MODES)(
    "stays separate from the original majority, which was only %s",
    async (loss) => {
      // With this seed, a delayed message from the old leader reaches a partitioned node.
      const stage = await ScenarioFixture.bootstrapped({ seed: 2 });
      await runDisasterRecovery(stage.cluster, stage.violations, { loss });
      expect(stage.violations).toEqual([]);
    },
  );

  it("stays separate from the original's only voter, which was off while its learner was recovered", async () => {
    const stage = await ScenarioFixture.bootstrapped({ nodes: 1 });
    stage.cluster.addMachine(2).start();
    const client = await stage.connectClient(stage.machine(1).host);
    await stage.waitFor("node 2 is added", client.addMember(2, { learner: true }));
    await stage.runUntil(
      "node 2 has the log",
      () => (stage.replicas()[1]?.core.commitIndex ?? 0) > 1,
    );
    await runDisasterRecovery(stage.cluster, stage.violations, { loss: "off", from: 2 });
    expect(stage.violations).toEqual([]);
  });
});
