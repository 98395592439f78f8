/** Tests the upgrade of a state machine to a new version, on a simulated cluster. */

import { beforeEach, describe, expect, it } from "vitest";
import { JOURNAL, type Journal, JournalFixture } from "../support/simulator/journal-fixture.ts";

const UPGRADED = { code: "STATE_MACHINE_UPGRADED", details: { version: 2 } };

let fixture: JournalFixture;

beforeEach(async () => {
  fixture = await JournalFixture.start();
});

/** Returns a journal whose migration adds a line, which shows the snapshot that it started from. */
function journalOf(version: number) {
  const migrate = ({ lines }: Journal, from: number) => ({
    lines: [...lines, `${from} to ${version}`],
  });
  return { ...JOURNAL, version, migrate };
}

async function linesOfVersion(version: number): Promise<string[]> {
  return fixture.lines((await fixture.replicate(journalOf(version))).replica);
}

describe("a replica of an older version", () => {
  it("stops before the first newer command, and cannot read, write a snapshot or start", async () => {
    const applied: string[] = [];
    const old = await fixture.replicate({ ...JOURNAL, apply: (_, line) => applied.push(line) });
    await fixture.propose(old.replica, "old");
    fixture.isolate(old);
    await fixture.propose((await fixture.replicate(journalOf(2))).replica, "new");
    const { client, replica } = old;
    const calls = [
      replica.read(() => 0),
      replica.snapshot(),
      replica.closed,
      client.replicate("journal", JOURNAL),
    ];
    fixture.isolate(old, "heal");
    expect(await fixture.wait(Promise.allSettled(calls))).toMatchObject(
      calls.map(() => ({ reason: UPGRADED })),
    );
    expect(applied).toEqual(["old"]);
    expect(await linesOfVersion(2)).toEqual(["old", "new"]);
  });

  it("reports that a proposal in flight was not applied", async () => {
    const old = await fixture.replicate();
    fixture.isolate(old);
    const proposal = old.replica.propose("late");
    await fixture.replicate(journalOf(2));
    fixture.isolate(old, "heal");
    expect(await fixture.failure(proposal)).toMatchObject(UPGRADED);
    expect(await linesOfVersion(2)).toEqual([]);
  });

  it("has no effect with a late command, even if the upgrade record has been trimmed", async () => {
    const { replica } = await fixture.replicate(journalOf(2));
    await fixture.appendCommand(replica.id, "late");
    await fixture.wait(replica.snapshot());
    await fixture.trim();
    await fixture.appendCommand(replica.id, "later");
    expect(await fixture.lines(replica)).toEqual([]);
    expect(await linesOfVersion(2)).toEqual([]);
  });

  it.each(["before", "after"])(
    "has no effect with a late snapshot of the state %s the upgrade",
    async (when) => {
      const old = (await fixture.replicate()).replica;
      await fixture.propose(old, "old");
      const { replica } = await fixture.replicate(journalOf(2));
      await fixture.propose(replica, "new");
      const lastIncludedIndex = (when === "before" ? old : replica).appliedIndex;
      for (const step of fixture.snapshotSteps({ id: old.id, attemptId: 1, lastIncludedIndex }, [
        "old",
      ]))
        await step();
      expect(fixture.row.snapshot).toBeNull();
      expect(await linesOfVersion(2)).toEqual(["old", "new"]);
    },
  );

  it("keeps running if another state machine is upgraded", async () => {
    const { client, replica } = await fixture.replicate();
    await fixture.wait(client.replicate("other", journalOf(2)));
    expect(await fixture.propose(replica, "a")).toEqual([1]);
  });
});

describe("a replica of a newer version", () => {
  it("migrates only an older snapshot, and applies the commands of every version since", async () => {
    const old = (await fixture.replicate()).replica;
    await fixture.propose(old, "a");
    await fixture.wait(old.snapshot());
    await fixture.propose(old, "b");
    await fixture.propose((await fixture.replicate(journalOf(2))).replica, "c");
    const { replica } = await fixture.replicate(journalOf(65_535));
    await fixture.propose(replica, "d");
    await fixture.wait(replica.snapshot());
    expect(await linesOfVersion(65_535)).toEqual(["a", "1 to 65535", "b", "c", "d"]);
  });

  it("migrates a snapshot that an older replica completes just before the upgrade", async () => {
    const { id } = (await fixture.replicate()).replica;
    const lastIncludedIndex = await fixture.appendCommand(id, "a");
    const program = await fixture.connect();
    let isPaused = false;
    const apply = (state: Journal, line: string): number => {
      if (!isPaused) fixture.isolate(program);
      isPaused = true;
      return JOURNAL.apply(state, line);
    };
    const starting = program.client.replicate("journal", { ...journalOf(2), apply });
    await fixture.until("the trial has applied the log", () => isPaused);
    for (const step of fixture.snapshotSteps({ id, attemptId: 1, lastIncludedIndex }, ["a"]))
      await step();
    fixture.isolate(program, "heal");
    expect(await fixture.lines(await fixture.wait(starting))).toEqual(["a", "1 to 2"]);
  });

  it("tells restore which version wrote the values", async () => {
    const snapshot = ({ lines }: Journal) => lines;
    const restore = (_: unknown[], version: number) => ({ lines: [`values of ${version}`] });
    const old = await fixture.replicate({ ...journalOf(2), snapshot, restore });
    await fixture.wait(old.replica.snapshot());
    const { replica } = await fixture.replicate({ ...journalOf(3), snapshot, restore });
    expect(await fixture.lines(replica)).toEqual(["values of 2", "2 to 3"]);
  });

  it.each([
    ["migrate", "SNAPSHOT_FAILED"],
    ["apply", "APPLY_FAILED"],
  ])("leaves the old version running if its %s fails on the existing state", async (name, code) => {
    const { client, replica } = await fixture.replicate();
    await fixture.propose(replica, "a");
    await fixture.wait(replica.snapshot());
    await fixture.propose(replica, "b");
    const broken = { ...journalOf(2), [name]: () => JSON.parse("{") as never };
    expect(await fixture.failure(client.replicate("journal", broken))).toMatchObject({ code });
    expect(await fixture.propose(replica, "c")).toEqual([3]);
  });

  it("needs a version from 1 to 65,535", async () => {
    for (const version of [0, 1.5, 65_536, "2" as never]) {
      const error = await fixture.failure(fixture.admin.replicate("journal", journalOf(version)));
      expect(error.message).toContain("definition.version must be an integer from 1 to 65535");
    }
  });
});
