/**
 * Tests how real nodes handle corrupt segment headers and entries, and how they delete old entries.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectEqualLogs, parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";

/** Flips a bit in the header of a node's oldest segment. */
function corruptFirstHeader(made: ProcessFixture, id: number): void {
  const [name = ""] = readdirSync(made.dataDirOf(id))
    .filter((file) => file.endsWith(".log"))
    .toSorted();
  const path = join(made.dataDirOf(id), name);
  const bytes = readFileSync(path);
  bytes[100] = (bytes[100] ?? 0) ^ 1;
  writeFileSync(path, bytes, { flag: "r+" });
}

async function entriesOf(
  made: ProcessFixture,
  ...flags: string[]
): Promise<readonly (string | undefined)[]> {
  return parseLog(await made.mustRun(["log", "--json", ...flags])).map(({ entry }) => entry);
}

describe("a corrupt segment header", () => {
  it("is repaired by a running leader, and by a follower when it starts", async () => {
    const made = await startCluster(3);
    await made.mustRun(["transfer-leader", "1"]);
    await made.node(3).stop();
    const client = await made.client({ timeoutMs: 30_000 });
    for (let count = 0; count < 6; count += 1) await client.send("x".repeat(900_000));
    const { index } = await client.send("last");
    await client.trim(index);
    const oldest = join(made.dataDirOf(1), "0000000001.log");
    await until("node 3 needs a snapshot", () => !existsSync(oldest));
    corruptFirstHeader(made, 1);
    made.restart(3);
    await made.runUntil(["log", "--node", "3", "--stale", "--raw"], /^last$/m);
    await made.waitUntilHealthy();

    await made.node(2).stop();
    corruptFirstHeader(made, 2);
    const verified = await made.run(["verify", made.dataDirOf(2)]);
    expect(verified.stdout).toMatch(/start the node:\n +\S+ up --id 2/);
    expect(verified.code).toBe(7);
    await made.restart(2).waitForLine(/repaired a corrupt header/);
    await made.waitUntilHealthy();
    await made.node(2).stop();
    await made.mustRun(["verify", made.dataDirOf(2)]);
  });
});

describe("a single voter with a corrupt entry in its newest segment", () => {
  it("suggests a working offline read, and does not claim that no entry is lost", async () => {
    const made = await startCluster(1);
    for (const entry of ["first", "second", "third"]) await made.mustRun(["send", entry]);
    await made.node(1).stop();
    const path = join(made.dataDirOf(1), "0000000001.log");
    const bytes = readFileSync(path);
    bytes.write("S", bytes.indexOf("second"));
    writeFileSync(path, bytes, { flag: "r+" });
    await made.restart(1).waitForLine(/cannot be read/);

    const status = await made.runUntil(["status"], /The log of node 1 is corrupt/);
    expect(status).not.toMatch(/ trim |no acknowledged entry is lost/);
    const [, advised = ""] = /after the corruption:\n +\S+ (.*)/.exec(status) ?? [];
    await made.node(1).stop();
    const command = advised.split(" ").map((word) => (word === "DIR" ? made.dataDirOf(1) : word));
    expect((await made.run(command)).stdout).toContain("first");
    expect(await made.mustRun([...command, "--from", "4"])).toContain("third");
  });
});

describe("raft trim and raft retention", () => {
  it("removes the deleted entries from online reads, offline reads and backups of an idle log", async () => {
    const made = await startCluster(1);
    const client = await made.client();
    const { index } = await client.send(["first", "second", "third"]);
    await expectEqualLogs(made, index + 2);
    const backup = (name: string) => made.mustRun(["backup", join(made.directory, name)]);
    const offline = (name: string) => entriesOf(made, "--offline", join(made.directory, name));

    await made.mustRun(["trim", "--before", String(index + 1), "--yes"]);
    expect(await entriesOf(made)).toEqual(["second", "third"]);
    expect(await backup("trimmed")).toContain(`entries ${index + 1} to `);
    expect(await offline("trimmed")).toEqual(["second", "third"]);

    const rule = { bytes: null, ageMs: 3_600 };
    const hasExpired = async () => (await client.setRetention(rule, { dryRun: true })) > index + 2;
    await until("the entries expire", hasExpired);
    await made.node(1).stop();
    await made.restart(1).ready();
    await expectFailure(
      made,
      ["retention", "0.001h"],
      2,
      `delete all log entries before index ${index + 4} (`,
    );
    const { first } = JSON.parse(
      await made.mustRun(["retention", "0.001h", "--yes", "--json"]),
    ) as {
      first: number;
    };
    expect(first).toBeGreaterThan(index + 2);
    expect(await entriesOf(made)).toEqual([]);
    await backup("expired");
    expect(await offline("expired")).toEqual([]);
    await made.node(1).stop();
    expect(await entriesOf(made, "--offline", made.dataDirOf(1))).toEqual([]);
  });
});
