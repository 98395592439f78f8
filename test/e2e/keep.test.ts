/** Tests `raft retention` and `raft trim`, which permanently delete old entries on every node. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** An entry so large that a few of them fill a segment, which is 4 MiB while the log is short. */
const ENTRY = "x".repeat(900_000);

describe("raft retention", () => {
  it("permanently trims the oldest entries on every node, and reads of those entries fail", async () => {
    const made = await startCluster(3);
    const client = await made.client({ timeoutMs: 20_000 });
    const sent: number[] = [];
    while (sent.length < 20) sent.push((await client.send(ENTRY)).index);
    const everything =
      /^Retention policy: unlimited .*\nThe log covers indexes 1 to \d+ \(18 MB on each node\)/;
    expect(await made.mustRun(["retention"])).toMatch(everything);
    const deletion = /delete all log entries before index \d+ \(written on /;
    const question = await expectFailure(made, ["retention", "5MB"], 2, deletion);
    expect(question).toMatch(/^This will permanently delete .*\nerror: [^]* retention .*--yes/);
    const done = /^Retention policy: keep up to 5 MB\.\nEntries before index \d+ have been trimmed/;
    expect(await made.mustRun(["retention", "5MB", "--yes"])).toMatch(done);
    const firstOf = async (): Promise<number | null> => {
      const firsts = new Set((await client.status()).nodes.map(({ firstIndex }) => firstIndex));
      const [first = null] = firsts;
      return firsts.size === 1 && (first ?? 0) > 1 ? first : null;
    };
    const first = await until("every node has trimmed its log", firstOf);
    const sizes = (): number[] =>
      readdirSync(made.dataDirOf(1)).map((name) => statSync(join(made.dataDirOf(1), name)).size);
    await until("the disk space is freed", () => sizes().reduce((sum, size) => sum + size) < 18e6);

    const shown = parseLog(await made.mustRun(["log", "--json"]));
    expect(shown.map(({ index }) => index)).toEqual(sent.filter((index) => index >= first));
    const told = `cannot read from index 2: entries before index ${first} have been trimmed`;
    await expectFailure(made, ["log", "--from", "2"], 8, told);
    await expectFailure(
      made,
      ["trim", "--before", "4711", "--yes"],
      8,
      /before index 4711 because the last committed/,
    );

    await made.node(1).kill();
    await made.restart(1).ready();
    // A new leader trims at the boundaries of its own segments, so it may trim a little more.
    expect(await until("node 1 reports its first index again", firstOf)).toBeGreaterThanOrEqual(
      first,
    );
    await Promise.all([2, 3].map((id) => made.node(id).kill()));
    await expectFailure(
      made,
      ["retention", "unlimited"],
      4,
      /(no leader|not respond)[^]*Nothing was changed/,
    );
  });
});

describe("raft trim", () => {
  it("deletes entries only after confirmation, and leaves the retention policy unchanged", async () => {
    const made = await startCluster(1);
    await made.mustRun(["retention", "30d"]);
    const { index } = await (await made.client()).send(["first", "second", "third"]);
    const trim = ["trim", "--before", String(index + 2)];
    await expectFailure(
      made,
      trim,
      2,
      `permanently delete all log entries before index ${index + 2} (written `,
    );
    expect(await made.mustRun(["log", "--raw"])).toBe("first\nsecond\nthird\n");

    expect(await made.mustRun([...trim, "--yes"])).toContain(`before index ${index + 2} have been`);
    expect(await made.mustRun(["log", "--raw"])).toBe("third\n");
    // A repeated trim deletes nothing, so it needs no confirmation.
    const repeated: unknown = JSON.parse(await made.mustRun([...trim, "--json"]));
    expect(repeated).toMatchObject({ first: index + 2, bytes: null, ageMs: 30 * 86_400_000 });
    expect(await made.mustRun(["retention", "unlimited"])).toMatch(/^Retention policy: unlimited/);
  });
});
