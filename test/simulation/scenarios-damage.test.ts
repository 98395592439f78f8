/** A node whose disk lost entries that it had acknowledged, in scripted worlds: it must not help to
 *  elect a leader that lacks them, however often it ends. */

import { expect, it } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import { FAST_DISK, type FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

/** Who leads the second term, one that acknowledges with it, and one that is away meanwhile; the
 *  log is the same on all three up to `common`. */
interface Cast {
  readonly leader: FaultyMachine;
  readonly other: FaultyMachine;
  readonly away: FaultyMachine;
  readonly common: number;
}

async function secondTerm(): Promise<Cast> {
  // By this seed what was guessed is truncated before it is healed.
  stage = await ScenarioFixture.bootstrapped({ seed: 2 });
  await stage.sendAll(numberedEntries(1, 3));
  await stage.replaceLeader();
  await stage.runFor(4);
  const leader = stage.leader()!;
  // Whoever heals asks the lower id first: that one is away.
  const [away, other] = stage.cluster.others(leader) as [FaultyMachine, FaultyMachine];
  for (const machine of [other, away]) stage.keptDown.add(machine);
  return { leader, other, away, common: stage.replica(away.id).log.lastIndex };
}

/** Power is cut there, and all that is of the second term rots: its terms are a guess then. */
function cutAndRot({ other, common }: Cast): void {
  other.cutPower(seededRandom(1), 0);
  for (const place of corruptibleRecords(other.disk, stage.cluster.plan.limits)) {
    if (place.to >= common) other.disk.flipBit(place.file, (place.offset + place.bytes - 1) * 8);
  }
}

// The seed decides which unsynced writes survive the power cut. More than half of all seeds keep a
// premature removal of the corruption marker and lose the batch, which the planted bug
// damage-forgotten-by-commit-index relies on. Eight seeds keep that true when timing changes.
it.each([1, 2, 3, 4, 5, 6, 7, 8])(
  "has no vote when power is cut (%d) with what rotted known committed and not yet durable",
  async (seed) => {
    const cast = await secondTerm();
    const { leader, other, away } = cast;
    const { cluster } = stage;
    cluster.partition([away], [leader, other]);
    const entries = numberedEntries(1, 12).map((entry) => entry.padEnd(900, "."));
    await stage.sendAll(entries);
    await stage.runFor(0.6);
    const held = stage.replica(leader.id).log.lastIndex;
    cutAndRot(cast);
    // Alone, the leader steps down, and knows what is committed all the same. The third one
    // elects it again and is sent nothing by it.
    await stage.runUntil("it steps down", () => stage.replica(leader.id).core.role !== "leader");
    cluster.partition([away], [leader, other], "heal");
    await stage.runUntil("it leads", () => stage.replica(leader.id).core.role === "leader");
    cluster.network.cut(leader.host, away.host);
    other.diskQuality = { ...FAST_DISK, minSyncMs: 3, maxSyncMs: 4 };
    other.start();
    await stage.runUntil("it knows what is committed", () => {
      const core = other.node?.replica?.core;
      return core !== undefined && core.commitIndex >= held - 1;
    });
    // To the end of the turn.
    await stage.runFor(0.001);
    expect(stage.replica(other.id).core.durableIndex).toBeLessThan(held - 1);
    other.cutPower(seededRandom(seed), 0.5);
    leader.kill();
    cluster.network.healAll();
    other.start();
    await stage.runFor(20);
    expect(stage.replica(other.id).core.status().votingDisabledReason).toMatch(
      /must first learn that index \d+/,
    );
    expect(stage.leader()?.running ?? false).toBe(false);
    leader.start();
    await stage.runUntil("all have all", () =>
      [leader, other, away].every(({ id }) => stage.replica(id).core.commitIndex > held),
    );
    expect(stage.entries(other.id).slice(3)).toEqual(entries);
    expect(stage.entries(away.id).slice(3)).toEqual(entries);
    expect(stage.violations).toEqual([]);
  },
);

it("does not go on leading when an entry has rotted that nobody else ever had", async () => {
  stage = await ScenarioFixture.bootstrapped();
  await stage.sendAll(numberedEntries(1, 3));
  const leader = stage.leader()!;
  const [one, two] = stage.cluster.others(leader) as [FaultyMachine, FaultyMachine];
  const client = await stage.connectClient();
  await stage.send(client, "entry 4");
  const common = stage.replica(leader.id).log.lastIndex;
  for (const machine of [one, two]) machine.kill();
  client.send("never acknowledged").catch(() => {});
  await stage.runFor(25);
  leader.kill();
  leader.start();
  await stage.runFor(2);
  expect(stage.replica(leader.id).log.lastIndex).toBe(common + 1);
  for (const place of corruptibleRecords(leader.disk, stage.cluster.plan.limits))
    if (place.to > common) leader.disk.flipBit(place.file, (place.offset + place.bytes - 1) * 8);
  one.start();
  await stage.runUntil("it leads", () => stage.replica(leader.id).core.role === "leader");
  two.start();
  await stage.runUntil("somebody commits", () => stage.leader() !== null, 1_000);
  await stage.sendAll(["entry 5"]);
  await stage.runFor(4);
  expect(stage.entries(leader.id)).toEqual(numberedEntries(1, 5));
  expect(stage.replica(leader.id).core.status().votingDisabledReason).toBeNull();
});
