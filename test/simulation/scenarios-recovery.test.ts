/** A new cluster is founded on the log of one that may live, or come back: the two never mix, and
 *  the living one goes on with all that it acknowledged. */

import { expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import {
  MAJORITY_LOSS_MODES,
  runDisasterRecovery,
} from "../support/simulator/disaster-recovery.ts";

it.each(MAJORITY_LOSS_MODES)(
  "beside those who were taken for dead while they are %s",
  async (loss) => {
    // Where the others are apart, a late word of the leader that they had reaches one of them.
    const stage = await ScenarioFixture.bootstrapped({ seed: 2 });
    await runDisasterRecovery(stage.cluster, stage.violations, { loss });
    expect(stage.violations).toEqual([]);
  },
);

it("beside its only voter, which was off while a learner was recovered", async () => {
  const stage = await ScenarioFixture.bootstrapped({ nodes: 1 });
  stage.cluster.addMachine(2).start();
  const client = await stage.connectClient(stage.machine(1).host);
  await stage.waitFor("2 is let in", client.addMember(2, { learner: true }));
  await stage.runUntil("2 has the log", () => (stage.replicas()[1]?.core.commitIndex ?? 0) > 1);
  await runDisasterRecovery(stage.cluster, stage.violations, { loss: "off", from: 2 });
  expect(stage.violations).toEqual([]);
});
