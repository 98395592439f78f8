/** Tests `raft retention` and `raft trim`, which permanently delete old entries on every node. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** An entry so large that a few of them fill a segment, which is 4 MiB while the log is short. */
const LARGE_ENTRY = "x".repeat(900_000);

describe("raft retention", () => {
  it("permanently deletes the oldest entries on every node once a size limit is set", async () => {
    const fixture = await startCluster(3);
    const client = await fixture.client({ timeoutMs: 20_000 });
    const sent: number[] = [];
    while (sent.length < 20) sent.push((await client.send(LARGE_ENTRY)).index);
    const unlimitedPolicy =
      /^Retention policy: unlimited .*\nOld internal entries.*\nThe log covers indexes 1 to \d+ \(18 MB on each node\)/;
    expect(await fixture.mustRun(["retention"])).toMatch(unlimitedPolicy);
    const deletion = /delete all log entries before index \d+ \(written on /;
    const prompt = await expectFailure(fixture, ["retention", "5MB"], 2, deletion);
    expect(prompt).toMatch(
      /^This will permanently delete .*\n.*state machine.*\nerror: [^]* retention .*--yes/,
    );
    const confirmation =
      /^Retention policy: keep up to 5 MB\.\nEntries before index \d+ have been trimmed/;
    expect(await fixture.mustRun(["retention", "5MB", "--yes"])).toMatch(confirmation);
    const commonFirstIndex = async (): Promise<number | null> => {
      const firstIndexes = new Set(
        (await client.status()).nodes.map(({ firstIndex }) => firstIndex),
      );
      const [first = null] = firstIndexes;
      return firstIndexes.size === 1 && (first ?? 0) > 1 ? first : null;
    };
    const first = await until("every node has trimmed its log", commonFirstIndex);
    const sizes = (): number[] =>
      readdirSync(fixture.dataDirOf(1)).map(
        (name) => statSync(join(fixture.dataDirOf(1), name), { throwIfNoEntry: false })?.size ?? 0,
      );
    await until("the disk space is freed", () => sizes().reduce((sum, size) => sum + size) < 18e6);

    const entries = parseLog(await fixture.mustRun(["log", "--json"]));
    expect(entries.map(({ index }) => index)).toEqual(sent.filter((index) => index >= first));
    const trimmedError = `cannot read from index 2: entries before index ${first} have been trimmed`;
    await expectFailure(fixture, ["log", "--from", "2"], 8, trimmedError);
    await expectFailure(
      fixture,
      ["trim", "--before", "4711", "--yes"],
      8,
      /before index 4711 because the last committed/,
    );

    await fixture.node(1).kill();
    await fixture.restart(1).ready();
    // A new leader trims at the boundaries of its own segments, so it may trim a little more.
    expect(
      await until("node 1 reports its first index again", commonFirstIndex),
    ).toBeGreaterThanOrEqual(first);
    await Promise.all([2, 3].map((id) => fixture.node(id).kill()));
    await expectFailure(
      fixture,
      ["retention", "unlimited"],
      4,
      /(no leader|not respond)[^]*Nothing was changed/,
    );
  });

  it("says that state machines need snapshots whenever it sets a limit", async () => {
    const fixture = await startCluster(1);
    const stderrOf = async (...args: string[]) => {
      const { code, stderr } = await fixture.run(["retention", ...args]);
      expect(code).toBe(0);
      return stderr;
    };
    for (const args of [["30d"], ["30GB", "30d", "--yes"], ["30GB", "--json"]])
      expect(await stderrOf(...args)).toMatch(/state machines need snapshots[^]*help state-mach/);
    expect(await stderrOf()).toBe("");
    expect(await stderrOf("unlimited")).toBe(`This command ran on cluster "${fixture.cluster}".\n`);
  });
});

describe("raft trim", () => {
  it("deletes entries only after confirmation, and leaves the retention policy unchanged", async () => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["retention", "30d"]);
    const { index } = await (await fixture.client()).send(["first", "second", "third"]);
    const trim = ["trim", "--before", String(index + 2)];
    await expectFailure(
      fixture,
      trim,
      2,
      new RegExp(
        `all log entries before index ${index + 2} \\(written [^]*state machine.*snapshot`,
      ),
    );
    expect(await fixture.mustRun(["log", "--raw"])).toBe("first\nsecond\nthird\n");

    expect(await fixture.mustRun([...trim, "--yes"])).toContain(
      `before index ${index + 2} have been`,
    );
    expect(await fixture.mustRun(["log", "--raw"])).toBe("third\n");
    // A repeated trim deletes nothing, so it needs no confirmation.
    const repeated: unknown = JSON.parse(await fixture.mustRun([...trim, "--json"]));
    expect(repeated).toMatchObject({ first: index + 2, bytes: null, ageMs: 30 * 86_400_000 });
    expect(await fixture.mustRun(["retention", "unlimited"])).toMatch(
      /^Retention policy: unlimited/,
    );
  });
});
