/** Tests how real nodes handle corrupt segment headers and entries. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { startCluster, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";

/** Flips a bit in the header of a node's oldest segment. */
function corruptFirstHeader(fixture: ProcessFixture, id: number): void {
  const [name = ""] = readdirSync(fixture.dataDirOf(id))
    .filter((file) => file.endsWith(".log"))
    .toSorted();
  const path = join(fixture.dataDirOf(id), name);
  const bytes = readFileSync(path);
  bytes[100] = (bytes[100] ?? 0) ^ 1;
  writeFileSync(path, bytes, { flag: "r+" });
}

describe("a corrupt header in a log segment file", () => {
  it("is repaired by a leader while it runs, and by a follower at startup", async () => {
    const fixture = await startCluster(3);
    await fixture.runUntil(["transfer-leader", "1"], 0);
    await fixture.node(3).stop();
    const client = await fixture.client({ timeoutMs: 30_000 });
    for (let count = 0; count < 6; count += 1) await client.send("x".repeat(900_000));
    const { index } = await client.send("last");
    await client.trim(index);
    const oldest = join(fixture.dataDirOf(1), "0000000001.log");
    await until("node 3 needs a snapshot", () => !existsSync(oldest));
    corruptFirstHeader(fixture, 1);
    fixture.restart(3);
    await fixture.runUntil(["log", "--node", "3", "--stale", "--raw"], /^last$/m);
    await fixture.waitUntilHealthy();

    await fixture.node(2).stop();
    corruptFirstHeader(fixture, 2);
    const verified = await fixture.run(["verify", fixture.dataDirOf(2)]);
    expect(verified.stdout).toMatch(/from its spare copy, start the node\./);
    expect(verified.code).toBe(7);
    await fixture.restart(2).waitForLine(/repaired a corrupt header/);
    await fixture.waitUntilHealthy();
    await fixture.node(2).stop();
    await fixture.mustRun(["verify", fixture.dataDirOf(2)]);
  });
});

describe("raft status on a single-node cluster with a corrupt log entry", () => {
  it("suggests a working command for reading the entries that are still intact", async () => {
    const fixture = await startCluster(1);
    for (const entry of ["first", "second", "third"]) await fixture.mustRun(["send", entry]);
    await fixture.node(1).stop();
    const path = join(fixture.dataDirOf(1), "0000000001.log");
    const bytes = readFileSync(path);
    bytes.write("S", bytes.indexOf("second"));
    writeFileSync(path, bytes, { flag: "r+" });
    await fixture.restart(1).waitForLine(/cannot be read/);

    const status = await fixture.runUntil(["status"], /The log of node 1 is corrupt/);
    expect(status).not.toMatch(/ trim |no acknowledged entry is lost/);
    expect(status).toContain("troubleshooting the-log-is-corrupt");
    await fixture.node(1).stop();
    const command = ["log", "--offline", fixture.dataDirOf(1)];
    expect((await fixture.run(command)).stdout).toContain("first");
    expect(await fixture.mustRun([...command, "--from", "4"])).toContain("third");
  });
});
