/**
 * Tests bit rot in the files of a node. `raft verify` must detect the corruption. The node must
 * repair it from another member or exit with an error, and never discard data silently.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import {
  expectEqualLogs,
  expectAcknowledgedEntries,
  expectFailure,
} from "../support/e2e/assertions.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import { startCluster, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";

const OLD_ENTRY_BYTES = 100_000;

/**
 * Starts a cluster, appends 45 entries of `bytes` bytes and the entry "the last", and stops all
 * nodes. With `OLD_ENTRY_BYTES`, the entries fill the first segment.
 */
async function createStoppedCluster(size: number, bytes = 10): Promise<ProcessFixture> {
  const fixture = await startCluster(size);
  const client = await fixture.client({ timeoutMs: 30_000 });
  const oldEntries = Array.from({ length: 45 }, (_, number) =>
    `old ${number}; `.padEnd(bytes, "x"),
  );
  await Promise.all(oldEntries.map((entry) => client.send(entry)));
  await expectEqualLogs(fixture, (await client.send("the last")).index);
  await Promise.all(fixture.nodes.map((node) => node.stop()));
  return fixture;
}

/** Flips one bit in a file. A second call with the same offset restores the file. */
function flipBit(file: string, offset: number): void {
  const bytes = readFileSync(file);
  bytes[offset] = (bytes[offset] ?? 0) ^ 4;
  // Overwrite the file in place, because the identity file records its own inode number.
  writeFileSync(file, bytes, { flag: "r+" });
}

/**
 * Flips one bit in the last occurrence of `text` in the first segment of a node that contains the
 * text. Returns the segment's file name.
 */
function corruptText(fixture: ProcessFixture, id: number, text: string): string {
  const files = readdirSync(fixture.dataDirOf(id)).filter((file) => file.endsWith(".log"));
  const offsetIn = (name: string) =>
    readFileSync(join(fixture.dataDirOf(id), name)).lastIndexOf(text);
  const name = files.find((file) => offsetIn(file) >= 0) ?? "";
  flipBit(join(fixture.dataDirOf(id), name), offsetIn(name));
  return name;
}

/** Runs `raft verify` on the data directory of a node, and checks the exit code and the output. */
async function expectVerifyResult(
  fixture: ProcessFixture,
  id: number,
  code: number,
  expected: RegExp,
): Promise<void> {
  const verified = await fixture.run(["verify", fixture.dataDirOf(id)]);
  expect(verified.stdout + verified.stderr).toMatch(expected);
  expect(verified.code).toBe(code);
}

/** Returns all entries in the log of the given node, one per line. */
function readLogAt(fixture: ProcessFixture, id: number): Promise<string> {
  return fixture.runUntil(["log", "--node", String(id), "--raw", "--timeout", "10s"], 0);
}

describe("a corrupt record in an old log segment", () => {
  it("is detected and repaired even if no client reads it", async () => {
    const fixture = await createStoppedCluster(3, OLD_ENTRY_BYTES);
    corruptText(fixture, 2, "old 20; ");
    await expectVerifyResult(fixture, 2, 7, /Otherwise, the node repairs them/);
    for (const id of [1, 2, 3]) fixture.restart(id);
    await fixture.node(2).waitForLine(/with intact copies from other members/);
    const repairReport =
      /Node 2 reports: repaired \d+ corrupt \w+ with intact copies from other members/;
    await until("the status reports the repair", async () =>
      repairReport.test(await fixture.mustRun(["status"])),
    );
    await expectVerifyResult(
      fixture,
      2,
      0,
      /^Node 2 of .* \(running\)[^]*0000000001\.log +intact +1 to \d+$[^]*^\d{10}\.log +in use[^]*^No corruption found\. Files that are in use were not checked\.$/m,
    );
    // Without a path, `raft verify` covers all local nodes, including a new node that has no log
    // yet.
    await fixture.up(9).waitForLine(/Data directory: /);
    const fresh = /^Node 9 of .* \(running\) in .*\nNothing was checked/m;
    expect((await fixture.run(["verify"])).stdout).toMatch(fresh);
  });

  it("is repaired during continuous appends, and no acknowledged entry is lost", async () => {
    const fixture = await startCluster(3);
    const writer = new BackgroundWriter(await fixture.client(), (i) =>
      `new ${i}; `.padEnd(OLD_ENTRY_BYTES, "x"),
    );
    const verify = () => fixture.run(["verify", fixture.dataDirOf(2)]);
    await until("a segment is no longer written to", async () =>
      /0000000001\.log +intact/.test((await verify()).stdout),
    );
    expect(corruptText(fixture, 2, "new 20; ")).toBe("0000000001.log");
    // Read repeatedly, because the entry may still be cached. The scrub may also find it first.
    const index = String([...writer.acknowledged.values()][20]);
    await until("the segment is intact again", async () => {
      await fixture.run(["log", "--node", "2", "--from", index, "--to", index]);
      return (await verify()).code === 0;
    });
    await fixture.node(2).waitForLine(/with intact copies from other members/);
    await writer.stop();
    await expectAcknowledgedEntries(fixture, writer.acknowledged);
  });

  it("is repaired even if both running nodes are corrupt, each in a different record", async () => {
    const fixture = await createStoppedCluster(3, OLD_ENTRY_BYTES);
    for (const id of [1, 2]) {
      expect(corruptText(fixture, id, `old ${id * 10}; `)).toBe("0000000001.log");
      await expectVerifyResult(fixture, id, 7, /entr.* (is|are) corrupt/);
      fixture.restart(id);
    }
    await fixture.ready([1, 2]);
    const logs = [await readLogAt(fixture, 1), await readLogAt(fixture, 2)];
    expect(logs[0] === logs[1]).toBe(true);
    expect(logs[0]?.split("\n")).toHaveLength(47);
    for (const id of [1, 2]) {
      await fixture.node(id).waitForLine(/with intact copies from other members/);
      expect(await fixture.node(id).stop()).toBe(0);
      await expectVerifyResult(fixture, id, 0, /No corruption found/);
    }
  });
});

describe("raft recover (which creates a new cluster from a surviving node's log)", () => {
  it("accepts a corrupt log only if --discard-corrupt is given", async () => {
    const fixture = await createStoppedCluster(3, OLD_ENTRY_BYTES);
    corruptText(fixture, 3, "old 0; ");
    const recover = ["recover", "--yes", "--data-dir", fixture.dataDirOf(3)];
    await expectFailure(
      fixture,
      recover,
      7,
      /entries 2 to \d+ are corrupt[^]* help operations if-the-surviving-log-is-corrupt/,
    );
    await fixture.mustRun([...recover, "--discard-corrupt"]);
    const [, from = ""] = await fixture.restart(3).waitForLine(/trim --before (\d+)/);
    await expectFailure(fixture, ["trim", "--before", from], 2, /will permanently delete/);
    await fixture.mustRun(["trim", "--before", from, "--yes"]);
    await fixture.up(4).waitForLine(/members add 4/);
    await fixture.mustRun(["members", "add", "4", "--timeout", "20s"]);
    expect(await fixture.mustRun(["status"])).not.toMatch(
      /corrupt entr|corrupt and cannot be read/,
    );
  });
});

describe("corruption in the last write to a stopped node's log", () => {
  it("is reported and repaired, not discarded as an incomplete write", async () => {
    const fixture = await createStoppedCluster(3);
    corruptText(fixture, 2, "the last");
    await expectVerifyResult(fixture, 2, 7, /entr.* (is|are) corrupt/);
    const corrupted = fixture.restart(2);
    await corrupted.waitForLine(/log entry \d+ is corrupt/);
    for (const id of [1, 3]) fixture.restart(id);
    await fixture.ready();
    await corrupted.waitForLine(/with intact copies from other members/);
    expect(await readLogAt(fixture, 2)).toMatch(/\nthe last\n$/);
    expect(fixture.formatNodeOutput()).not.toMatch(/incomplete write/);
    expect(await corrupted.stop()).toBe(0);
    await expectVerifyResult(fixture, 2, 0, /No corruption found/);
  });
});

describe("a node with a corrupt metadata file or segment header", () => {
  it("starts only if at least one of the two copies of its term and vote is intact", async () => {
    const fixture = await createStoppedCluster(1);
    const file = join(fixture.dataDirOf(1), "hardstate");
    const offsets = [20, 4_096 + 20];
    const termsOf = () => offsets.map((offset) => readFileSync(file).readUInt32BE(offset));
    const [term = 0] = termsOf();
    expect(termsOf()).toEqual([term, term]);
    for (const offset of offsets) {
      flipBit(file, offset);
      await expectVerifyResult(fixture, 1, 0, /hardstate.*one of the two copies/);
      const node = fixture.restart(1);
      await node.waitForLine(
        /hardstate file, one of the two copies of the term and vote is invalid/,
      );
      await node.ready();
      expect(await node.stop()).toBe(0);
      expect(Math.min(...termsOf())).toBeGreaterThanOrEqual(term);
    }
    for (const offset of offsets) flipBit(file, offset);
    await expectVerifyResult(fixture, 1, 7, /term and vote are missing or unreadable/);
    expect((await fixture.restart(1).exited).code).toBe(7);
    expect(fixture.node(1).lines.join("\n")).toMatch(
      /corrupt data in .*hardstate.*\n.* might vote twice in the same term/,
    );
  });

  it.each([
    ["identity", 30, /corrupt data in .*: checksum mismatch in the identity file/],
    [
      "0000000001.log",
      40,
      /corrupt data in .*0000000001\.log at byte 0: .*\n.*Nothing was changed/,
    ],
  ] as const)(
    "exits with code 7 and does not modify a file that it cannot repair (file: %s)",
    async (name, offset, expected) => {
      const fixture = await createStoppedCluster(1);
      const file = join(fixture.dataDirOf(1), name);
      // Delete the copy of the segment header, from which the node would otherwise repair the
      // header.
      rmSync(join(fixture.dataDirOf(1), ".0000000001.header"));
      flipBit(file, offset);
      const corrupted = readFileSync(file);
      await expectVerifyResult(fixture, 1, 7, new RegExp(name));
      expect((await fixture.restart(1).exited).code).toBe(7);
      expect(fixture.node(1).lines.join("\n")).toMatch(expected);
      expect(readFileSync(file).equals(corrupted)).toBe(true);
      flipBit(file, offset);
      await expectVerifyResult(fixture, 1, 0, /No corruption found/);
      await fixture.restart(1).ready();
      expect(await readLogAt(fixture, 1)).toMatch(/\nthe last\n$/);
    },
  );
});
