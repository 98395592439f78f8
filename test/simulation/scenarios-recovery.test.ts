/**
 * Tests `raft recover` while the original cluster is still running or comes back later. The two
 * clusters must never mix, and the original must keep all entries that it has acknowledged.
 */

import { describe, expect, it } from "vitest";
import { recoverOn } from "../support/simulator/recovery-commands.ts";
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

describe("runRecovery", () => {
  /** Returns a cluster in which only `survivor` runs. The node `behind` lacks the second entry. */
  async function loseQuorum(nodes = 3) {
    // The invariants do not allow a machine to move to another cluster.
    const fixture = await ScenarioFixture.bootstrapped({ nodes }, []);
    await fixture.sendAll(["first"]);
    await fixture.runFor(1);
    const behind = fixture.follower();
    behind.kill();
    await fixture.sendAll(["second"]);
    await fixture.runFor(1);
    const survivor = fixture.follower();
    for (const machine of fixture.cluster.machines.values())
      if (machine !== survivor) machine.kill();
    await fixture.runFor(5);
    const recover = (machine = survivor, overrides: Parameters<typeof recoverOn>[2] = {}) =>
      fixture.waitFor("the recovery", recoverOn(fixture.cluster, machine, overrides));
    return { fixture, survivor, behind, recover };
  }

  it("refuses the older of two surviving logs, and keeps all entries of the newer one", async () => {
    const { fixture, survivor, behind, recover } = await loseQuorum(5);
    behind.start();
    expect(await recover(behind)).toMatchObject({ type: "newer log", newest: { id: survivor.id } });
    expect((await recover()).type).toBe("recovered");
    survivor.start();
    await fixture.runUntil("the new cluster has a leader", () => fixture.leader() === survivor);
    expect(fixture.entries(survivor.id)).toEqual(["first", "second"]);
    expect((await recover(behind)).type).toBe("has leader");
  });

  it("leaves the cluster as it is if a quorum returns while the user confirms", async () => {
    const { fixture, survivor, behind, recover } = await loseQuorum();
    const confirm = async () => {
      behind.start();
      return true;
    };
    expect((await recover(survivor, { confirm })).type).toMatch(/^has (leader|quorum)$/);
    await fixture.sendAll(["third"]);
    expect(fixture.entries(behind.id)).toEqual(["first", "second", "third"]);
  });

  it.each([
    [
      "off network",
      { network: () => ({ localAddresses: [], connected: [] }) },
      { ignoresNetwork: true },
    ],
    ["wrong clock", { clock: { wallMs: () => 1_650_000_000_000 } }, { ignoresClock: true }],
  ])("refuses with %j unless the user accepts the risk", async (type, fault, option) => {
    const { survivor, recover } = await loseQuorum();
    expect((await recover(survivor, fault)).type).toBe(type);
    expect(survivor.running).toBe(true);
    expect((await recover(survivor, { ...fault, ...option })).type).toBe("recovered");
  });
});
