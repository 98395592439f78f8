/** Tests that no kind of read returns entries that were trimmed or have expired. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectEqualLogs, parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";

/** Returns the entries that `raft log --json` prints with the given flags. */
async function readEntries(
  fixture: ProcessFixture,
  ...flags: string[]
): Promise<readonly (string | undefined)[]> {
  return parseLog(await fixture.mustRun(["log", "--json", ...flags])).map(({ entry }) => entry);
}

describe("raft trim and raft retention", () => {
  it("hide deleted entries from reads and backups, even on an idle cluster", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client();
    const { index } = await client.send(["first", "second", "third"]);
    await expectEqualLogs(fixture, index + 2);
    const backup = (name: string) => fixture.mustRun(["backup", join(fixture.directory, name)]);
    const offline = (name: string) =>
      readEntries(fixture, "--offline", join(fixture.directory, name));

    await fixture.mustRun(["trim", "--before", String(index + 1), "--yes"]);
    expect(await readEntries(fixture)).toEqual(["second", "third"]);
    expect(await backup("trimmed")).toContain(`entries ${index + 1} to `);
    expect(await offline("trimmed")).toEqual(["second", "third"]);

    const policy = { bytes: null, ageMs: 3_600 };
    const hasExpired = async () =>
      (await client.setRetention(policy, { dryRun: true })) > index + 2;
    await until("the entries expire", hasExpired);
    await fixture.node(1).stop();
    await fixture.restart(1).ready();
    await expectFailure(
      fixture,
      ["retention", "0.001h"],
      2,
      `delete all log entries before index ${index + 4} (`,
    );
    const { first } = JSON.parse(
      await fixture.mustRun(["retention", "0.001h", "--yes", "--json"]),
    ) as {
      first: number;
    };
    expect(first).toBeGreaterThan(index + 2);
    expect(await readEntries(fixture)).toEqual([]);
    await backup("expired");
    expect(await offline("expired")).toEqual([]);
    await fixture.node(1).stop();
    expect(await readEntries(fixture, "--offline", fixture.dataDirOf(1))).toEqual([]);
  });
});
