/** Tests that the simulator's checks for false alarms can fail, and that random runs use them. */

import { describe, expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { noFalseDamage, noNeedlessExit } from "../support/simulator/invariants/false-alarms.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { DEFAULT_PLAN, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { simulate } from "../support/simulator/simulation.ts";

describe("the simulator's check for false reports of damage", () => {
  it("reports lost data that no fault explains", async () => {
    const fixture = await ScenarioFixture.bootstrapped({}, [noFalseDamage]);
    const follower = fixture.follower();
    const older = follower.disk.fork();
    await fixture.sendAll(["a"]);
    await fixture.runFor(2);
    follower.kill();
    follower.disk = older;
    follower.start();
    await expect(fixture.runFor(10)).rejects.toThrow(`node ${follower.id} lost entry`);
  });

  it("reports a log that is called diverged", async () => {
    const fixture = await ScenarioFixture.bootstrapped({}, [noFalseDamage]);
    const { core } = fixture.replica(fixture.leader()!.id);
    const { id, incarnation } = core.configuration.members.find(
      (it) => it.id === fixture.follower().id,
    )!;
    const position = { prevLogIndex: 1, matchIndex: 1, hintIndex: 0, hintTerm: 0, durableIndex: 1 };
    const reply = { type: "appendReply", term: core.term, round: 0, result: "diverged" } as const;
    core.step({ id, incarnation, bootId: "" }, { ...reply, ...position }, core.nowMs);
    await expect(fixture.runFor(2)).rejects.toThrow(`differs from node ${id} at index 1`);
  });

  it("reports corruption that no fault explains", async () => {
    const fixture = await ScenarioFixture.bootstrapped({}, [noFalseDamage]);
    await fixture.sendAll(["a", "b"]);
    await fixture.runFor(2);
    const follower = fixture.follower();
    follower.kill();
    const { file, offset } = corruptibleRecords(follower.disk, fixture.cluster.plan.limits)[0]!;
    follower.disk.flipBit(file, offset * 8);
    follower.disk.isDamaged = false;
    follower.start();
    await expect(fixture.runFor(10)).rejects.toThrow("reports corruption");
  });
});

describe("the simulator's check of exits", () => {
  it.each([
    ["disk", "write failed (EIO)", true],
    ["refused", "no space left (ENOSPC)", true],
    ["disk", "no space left (ENOSPC)", false],
    ["disk", "no such file", false],
    ["refused", "the file is truncated", false],
    ["id in use", "another node has the same ID", false],
  ] as const)("judges the exit %s: %s", (type, text, isAllowed) => {
    const fixture = new ScenarioFixture();
    const check = noNeedlessExit.createCheck(fixture.observations);
    expect(check.onExit!(fixture.machine(1), { type, text }) === null).toBe(isAllowed);
  });

  it("allows a refusal to start after a fault has changed the disk", () => {
    const fixture = new ScenarioFixture();
    const check = noNeedlessExit.createCheck(fixture.observations);
    fixture.machine(1).disk.isDamaged = true;
    expect(check.onExit!(fixture.machine(1), { type: "refused", text: "corrupt" })).toBeNull();
  });
});

describe("a random run", () => {
  /** Returns the violations of a run without nemeses, in which `tamper` gets the first leader. */
  async function violationsAfter(tamper: (leader: FaultyMachine) => void): Promise<string> {
    let hasTampered = false;
    const { violations } = await simulate(
      { ...DEFAULT_PLAN, faultPhaseMs: 5_000 },
      {
        onEvent(machine, event) {
          if (hasTampered || event.type !== "leader changed" || event.leader !== machine.id) return;
          hasTampered = true;
          tamper(machine);
        },
      },
    );
    return violations.join("\n");
  }

  it("fails if a node reports damage that no fault explains", async () => {
    const violations = await violationsAfter(({ node }) => {
      node!.replica!.log.headerScrubber.repaired += 1;
    });
    expect(violations).toMatch(/^No false damage at .* reports corruption/);
  });

  it("fails if a node exits for a reason that no fault explains", async () => {
    const violations = await violationsAfter(({ disk }) => {
      disk.faults.push({ operation: "sync", path: "", code: "EROFS", after: 0 });
    });
    expect(violations).toMatch(/^No needless exit at .*EROFS/);
  });
});
