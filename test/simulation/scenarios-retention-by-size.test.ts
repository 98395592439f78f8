/** Tests retention by size in a simulated cluster, including leader changes and full disks. */

import { describe, expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { SMALL_LOG_LIMITS } from "../support/simulator/plan.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let fixture: ScenarioFixture;

/** Bootstraps a cluster. Returns a client, and a function that sends `count` entries of 2 KB. */
async function startCluster() {
  fixture = await ScenarioFixture.bootstrapped();
  // A cluster without a key accepts administrative requests only from the machine of a member.
  const client = await fixture.connectClient(fixture.machine(1).host);
  let sent = 0;
  const send = async (count = 1): Promise<void> => {
    for (const end = sent + count; sent < end; sent++)
      await fixture.send(client, `entry ${sent} ${".".repeat(2_000)}`);
  };
  return { client, send };
}

describe("retention by size", () => {
  it("keeps the log at or just above the size limit across idle periods and leader changes", async () => {
    const { client, send } = await startCluster();
    await send(40);
    const bytes = 30_000;
    const policy = { bytes, ageMs: null };
    expect(await fixture.waitFor("a policy", client.setRetention(policy))).toBeGreaterThan(10);
    for (let round = 0; round < 5; round++) {
      // Stay idle for a while. Each trim starts a new segment, so a policy that counted file sizes
      // instead of record sizes would eventually trim every entry.
      await fixture.runFor(30);
      for (const id of [1, 2, 3]) {
        const { recordBytes } = fixture.replica(id).log;
        expect(recordBytes).toBeGreaterThanOrEqual(bytes);
        expect(recordBytes).toBeLessThan(bytes + 2 * SMALL_LOG_LIMITS.minSegmentBytes);
      }
      await fixture.replaceLeader();
      await send(15);
    }
    const retention = await fixture.waitFor("the retention status", client.retention());
    expect(retention).toMatchObject({ policy });
    const read = client.log({ from: retention.firstIndex - 1 }).next();
    await expect(fixture.waitFor("the read is rejected", read)).rejects.toMatchObject({
      code: "TRIMMED",
      details: { firstIndex: retention.firstIndex },
    });
    expect(fixture.exits).toEqual([]);
  });

  it("can be set while full disks block appends, and then frees space on every node", async () => {
    const { client, send } = await startCluster();
    await send(20);
    const followers = fixture.cluster.others(fixture.leader()!);
    const [almostFull, lagging] = followers as [FaultyMachine, FaultyMachine];
    // One follower has almost no free space. The other has some, but not enough to catch up.
    lagging.kill();
    await send(40);
    almostFull.disk.capacityBytes = almostFull.disk.usedBytes() + 60_000;
    lagging.disk.capacityBytes = lagging.disk.usedBytes() + 200_000;
    lagging.start();
    await fixture.runFor(10);
    const trySend = async (): Promise<string | null> =>
      send().then(
        () => null,
        (error: Error) => error.message,
      );
    let rejection: string | null = null;
    // The headers of segments take space too, so a disk can fill up just before the leader expects
    // it.
    for (let tries = 0; !rejection?.includes("not appended") && tries < 300; tries++)
      rejection = await trySend();
    expect(rejection).toMatch(
      /^the entr.* not appended: .* enough free disk space\n.*odes \d and \d /,
    );
    for (const { disk } of followers) expect(disk.space().freeBytes).toBeGreaterThan(0);
    const policy = { bytes: 40_000, ageMs: null };
    const first = await fixture.waitFor("a policy", client.setRetention(policy));
    await send();
    // A follower that had no space for the trim entry must still learn of the trim.
    await fixture.runUntil("all nodes have trimmed and caught up", () =>
      [1, 2, 3].every((id) => {
        const { log, core } = fixture.replica(id);
        return (
          log.firstReadableIndex >= first &&
          core.commitIndex === fixture.replica(1).core.commitIndex
        );
      }),
    );
    await send();
    expect(fixture.exits).toEqual([]);
  });
});
