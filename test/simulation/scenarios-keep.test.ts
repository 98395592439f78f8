/** Tests retention by size in a simulated cluster, including leader changes and full disks. */

import { describe, expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { SMALL_LOG_LIMITS } from "../support/simulator/plan.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

/** Bootstraps a cluster. Returns a client, and a function that sends `count` entries of 2 KB. */
async function founded() {
  stage = await ScenarioFixture.bootstrapped();
  // A cluster without a key accepts administrative requests only from the machine of a member.
  const client = await stage.connectClient(stage.machine(1).host);
  let sent = 0;
  const send = async (count = 1): Promise<void> => {
    for (const end = sent + count; sent < end; sent++)
      await stage.send(client, `entry ${sent} ${".".repeat(2_000)}`);
  };
  return { client, send };
}

describe("retention by size", () => {
  it("keeps the log at or just above the size limit across idle periods and leader changes", async () => {
    const { client, send } = await founded();
    await send(40);
    const bytes = 30_000;
    const rule = { bytes, ageMs: null };
    expect(await stage.waitFor("a policy", client.setRetention(rule))).toBeGreaterThan(10);
    for (let round = 0; round < 5; round++) {
      // Stay idle for a while. Each trim starts a new segment, so a policy that counted file sizes
      // instead of record sizes would eventually trim every entry.
      await stage.runFor(30);
      for (const id of [1, 2, 3]) {
        const { recordBytes } = stage.replica(id).log;
        expect(recordBytes).toBeGreaterThanOrEqual(bytes);
        expect(recordBytes).toBeLessThan(bytes + 2 * SMALL_LOG_LIMITS.minSegmentBytes);
      }
      await stage.replaceLeader();
      await send(15);
    }
    const kept = await stage.waitFor("the retention status", client.retention());
    expect(kept).toMatchObject({ policy: rule });
    const read = client.log({ from: kept.firstIndex - 1 }).next();
    await expect(stage.waitFor("the read is rejected", read)).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: kept.firstIndex },
    });
    expect(stage.exits).toEqual([]);
  });

  it("can be set while full disks block appends, and then frees space on every node", async () => {
    const { client, send } = await founded();
    await send(20);
    const followers = stage.cluster.others(stage.leader()!);
    const [near, behind] = followers as [FaultyMachine, FaultyMachine];
    // One follower has almost no free space. The other has some, but not enough to catch up.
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
    expect(refused).toMatch(
      /^the entr.* not appended: .* enough free disk space\n.*odes \d and \d /,
    );
    for (const { disk } of followers) expect(disk.space().freeBytes).toBeGreaterThan(0);
    const rule = { bytes: 40_000, ageMs: null };
    const first = await stage.waitFor("a policy", client.setRetention(rule));
    await send();
    // A follower that had no space for the trim entry must still learn of the trim.
    await stage.runUntil("all nodes have trimmed and caught up", () =>
      [1, 2, 3].every((id) => {
        const { log, core } = stage.replica(id);
        return log.firstEntry >= first && core.commitIndex === stage.replica(1).core.commitIndex;
      }),
    );
    await send();
    expect(stage.exits).toEqual([]);
  });
});
