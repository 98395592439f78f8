/** A cluster that was told how much to keep of its log, over the years of a simulation. */

import { expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { SMALL_LOG_LIMITS } from "../support/simulator/plan.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

/** A new stage, and a client that sends so many entries of 2 KB. */
async function founded() {
  stage = await ScenarioFixture.bootstrapped();
  // From elsewhere an open cluster takes no orders.
  const client = await stage.connectClient(stage.machine(1).host);
  let sent = 0;
  const send = async (count = 1): Promise<void> => {
    for (const end = sent + count; sent < end; sent++)
      await stage.send(client, `entry ${sent} ${".".repeat(2_000)}`);
  };
  return { client, send };
}

it("a log keeps what its rule says, busy or quiet, whoever leads, and never less", async () => {
  const { client, send } = await founded();
  await send(40);
  const bytes = 30_000;
  const rule = { bytes, ageMs: null };
  expect(await stage.waitFor("a rule", client.setRetention(rule))).toBeGreaterThan(10);
  for (let round = 0; round < 5; round++) {
    // Each record that lets entries go begins a segment: a size by files would let all of them go.
    await stage.runFor(30);
    for (const id of [1, 2, 3]) {
      const { recordBytes } = stage.replica(id).log;
      expect(recordBytes).toBeGreaterThanOrEqual(bytes);
      expect(recordBytes).toBeLessThan(bytes + 2 * SMALL_LOG_LIMITS.minSegmentBytes);
    }
    await stage.replaceLeader();
    await send(15);
  }
  const kept = await stage.waitFor("what is kept", client.retention());
  expect(kept).toMatchObject({ policy: rule });
  const read = client.log({ from: kept.firstIndex - 1 }).next();
  await expect(stage.waitFor("it is refused", read)).rejects.toMatchObject({
    code: "TRIMMED",
    details: { firstIndex: kept.firstIndex },
  });
  expect(stage.exits).toEqual([]);
});

it("disks that fill up are never too full for the rule that cures them, nor for whom it helps", async () => {
  const { client, send } = await founded();
  await send(20);
  const followers = stage.cluster.others(stage.leader()!);
  const [near, behind] = followers as [FaultyMachine, FaultyMachine];
  // One has hardly any room. The other has some, but not for all that it lacks.
  behind.kill();
  await send(40);
  near.disk.capacityBytes = near.disk.usedBytes() + 60_000;
  behind.disk.capacityBytes = behind.disk.usedBytes() + 200_000;
  behind.start();
  await stage.runFor(10);
  const refusal = async (): Promise<string | null> =>
    send().then(
      () => null,
      (error: Error) => error.message,
    );
  let refused: string | null = null;
  for (let tries = 0; refused === null && tries < 300; tries++) refused = await refusal();
  expect(refused).toMatch(/^the entr.* not appended: .* enough free disk space\n.*odes \d and \d /);
  for (const { disk } of followers) expect(disk.space().freeBytes).toBeGreaterThan(0);
  const rule = { bytes: 40_000, ageMs: null };
  const first = await stage.waitFor("a rule", client.setRetention(rule));
  await send();
  // Whoever had no room for the record that lets entries go hears of it all the same.
  await stage.runUntil("all have let them go, and go on", () =>
    [1, 2, 3].every((id) => {
      const { log, core } = stage.replica(id);
      return log.firstEntry >= first && core.commitIndex === stage.replica(1).core.commitIndex;
    }),
  );
  await send();
  expect(stage.exits).toEqual([]);
});
