/** Bytes that rot in the files of nodes: seen by `raft verify`, repaired from the others or refused
 *  with a sentence, and never cut away in silence. */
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

/** A cluster that was idle before it was stopped: 45 old entries of so many bytes, and "the last".
 *  100,000 bytes each: with a segment that is no longer in use. */
async function stopped(size: number, bytes = 10): Promise<ProcessFixture> {
  const made = await startCluster(size);
  const client = await made.client({ timeoutMs: 30_000 });
  const olds = Array.from({ length: 45 }, (_, number) => `old ${number}; `.padEnd(bytes, "x"));
  await Promise.all(olds.map((entry) => client.send(entry)));
  await expectEqualLogs(made, (await client.send("the last")).index);
  await Promise.all(made.nodes.map((node) => node.stop()));
  return made;
}

/** Flips one bit of a byte; twice makes it good again. */
function rot(file: string, offset: number): void {
  const bytes = readFileSync(file);
  bytes[offset] = (bytes[offset] ?? 0) ^ 4;
  // In place: the identity knows its own inode.
  writeFileSync(file, bytes, { flag: "r+" });
}

/** The same in the last copy of a text in the segments of a node; the name of the file. */
function rotText(made: ProcessFixture, id: number, text: string): string {
  const files = readdirSync(made.dataDirOf(id)).filter((each) => each.endsWith(".log"));
  const offsetIn = (name: string) => readFileSync(join(made.dataDirOf(id), name)).lastIndexOf(text);
  const name = files.find((each) => offsetIn(each) >= 0) ?? "";
  rot(join(made.dataDirOf(id), name), offsetIn(name));
  return name;
}

/** What `raft verify` finds in the data of a node: its exit code, and this. */
async function expectVerified(
  made: ProcessFixture,
  id: number,
  code: number,
  says: RegExp,
): Promise<void> {
  const verified = await made.run(["verify", made.dataDirOf(id)]);
  expect(verified.stdout + verified.stderr).toMatch(says);
  expect(verified.code).toBe(code);
}

/** Everything, read at that node. */
function readAt(made: ProcessFixture, id: number): Promise<string> {
  return made.runUntil(["log", "--node", String(id), "--raw", "--timeout", "10s"], 0);
}

describe("one old record that rots", () => {
  it("is found by its node though nobody reads it, repaired, and told by raft status", async () => {
    const made = await stopped(3, OLD_ENTRY_BYTES);
    rotText(made, 2, "old 20; ");
    await expectVerified(made, 2, 7, /repairs them from another member/);
    for (const id of [1, 2, 3]) made.restart(id);
    await made.node(2).waitForLine(/with intact copies from other members/);
    const told = /Node 2 reports: repaired \d+ corrupt \w+ with intact copies from other members/;
    await until("it is told", async () => told.test(await made.mustRun(["status"])));
    await expectVerified(
      made,
      2,
      0,
      /^Node 2 of .* \(running\)[^]*0000000001\.log +intact +1 to \d+$[^]*^\d{10}\.log +in use[^]*^No corruption found\. Files that are in use were not checked\.$/m,
    );
    // Whatever else runs here is checked as well, and a fresh node has nothing yet to check.
    await made.up(9).waitForLine(/Data directory: /);
    const fresh = /^Node 9 of .* \(running\) in .*\nNothing was checked/m;
    expect((await made.run(["verify"])).stdout).toMatch(fresh);
  });

  it("while entries flow is repaired once a read reaches the disk; nothing is lost", async () => {
    const made = await startCluster(3);
    const flow = new BackgroundWriter(await made.client(), (at) =>
      `new ${at}; `.padEnd(OLD_ENTRY_BYTES, "x"),
    );
    const verify = () => made.run(["verify", made.dataDirOf(2)]);
    await until("a segment is no longer written to", async () =>
      /0000000001\.log +intact/.test((await verify()).stdout),
    );
    expect(rotText(made, 2, "new 20; ")).toBe("0000000001.log");
    // Memory still holds the newest entries; the node's own search may come first.
    const index = String([...flow.acknowledged.values()][20]);
    await until("it is sound again", async () => {
      await made.run(["log", "--node", "2", "--from", index, "--to", index]);
      return (await verify()).code === 0;
    });
    await made.node(2).waitForLine(/with intact copies from other members/);
    await flow.stop();
    await expectAcknowledgedEntries(made, flow.acknowledged);
  });

  it("in each of two nodes is repaired by the other one, with the third away", async () => {
    const made = await stopped(3, OLD_ENTRY_BYTES);
    for (const id of [1, 2]) {
      expect(rotText(made, id, `old ${id * 10}; `)).toBe("0000000001.log");
      await expectVerified(made, id, 7, /entr.* (is|are) corrupt/);
      made.restart(id);
    }
    await made.ready([1, 2]);
    const logs = [await readAt(made, 1), await readAt(made, 2)];
    expect(logs[0] === logs[1]).toBe(true);
    expect(logs[0]?.split("\n")).toHaveLength(47);
    for (const id of [1, 2]) {
      await made.node(id).waitForLine(/with intact copies from other members/);
      expect(await made.node(id).stop()).toBe(0);
      await expectVerified(made, id, 0, /No corruption found/);
    }
  });
});

it("a damaged log is recovered only knowingly, and what is advised then lets others in", async () => {
  const made = await stopped(3, OLD_ENTRY_BYTES);
  rotText(made, 3, "old 0; ");
  const recover = ["recover", "--yes", "--data-dir", made.dataDirOf(3)];
  await expectFailure(
    made,
    recover,
    7,
    /entries 2 to \d+ are corrupt[^]* recover .*--discard-corrupt/,
  );
  await made.mustRun([...recover, "--discard-corrupt"]);
  const [, from = ""] = await made.restart(3).waitForLine(/trim --before (\d+)/);
  await expectFailure(made, ["trim", "--before", from], 2, /will permanently delete/);
  await made.mustRun(["trim", "--before", from, "--yes"]);
  await made.up(4).waitForLine(/members add 4/);
  await made.mustRun(["members", "add", "4", "--timeout", "20s"]);
  expect(await made.mustRun(["status"])).not.toMatch(/corrupt entr|corrupt and cannot be read/);
});

it("the last batch of an idle node that rotted is no torn tail: it is told, and repaired", async () => {
  const made = await stopped(3);
  rotText(made, 2, "the last");
  await expectVerified(made, 2, 7, /entr.* (is|are) corrupt/);
  const rotten = made.restart(2);
  await rotten.waitForLine(/log entry \d+ is corrupt/);
  for (const id of [1, 3]) made.restart(id);
  await made.ready();
  await rotten.waitForLine(/with intact copies from other members/);
  expect(await readAt(made, 2)).toMatch(/\nthe last\n$/);
  expect(made.formatNodeOutput()).not.toMatch(/incomplete write/);
  expect(await rotten.stop()).toBe(0);
  await expectVerified(made, 2, 0, /No corruption found/);
});

it("term and vote live in two slots: either may rot, and of both the node says that it has lost them", async () => {
  const made = await stopped(1);
  const file = join(made.dataDirOf(1), "hardstate");
  const places = [20, 4_096 + 20];
  const termsOf = () => places.map((at) => readFileSync(file).readUInt32BE(at));
  const [term = 0] = termsOf();
  expect(termsOf()).toEqual([term, term]);
  for (const place of places) {
    rot(file, place);
    await expectVerified(made, 1, 0, /hardstate.*one of the two copies/);
    const node = made.restart(1);
    await node.waitForLine(/hardstate file, one of the two copies of the term and vote is invalid/);
    await node.ready();
    expect(await node.stop()).toBe(0);
    expect(Math.min(...termsOf())).toBeGreaterThanOrEqual(term);
  }
  for (const place of places) rot(file, place);
  await expectVerified(made, 1, 7, /term and vote are missing or unreadable/);
  expect((await made.restart(1).exited).code).toBe(7);
  expect(made.node(1).lines.join("\n")).toMatch(
    /corrupt data in .*hardstate.*\n.* might vote twice in the same term/,
  );
});

it.each([
  ["identity", 30, /corrupt data in .*: checksum mismatch in the identity file/],
  ["0000000001.log", 40, /corrupt data in .*0000000001\.log at byte 0: .*\n.*Nothing was changed/],
] as const)(
  "rot in the head of %s: exit 7 with a sentence, and nothing is changed",
  async (name, offset, says) => {
    const made = await stopped(1);
    const file = join(made.dataDirOf(1), name);
    // With its copy, the header of a segment would be repaired.
    rmSync(join(made.dataDirOf(1), ".0000000001.header"));
    rot(file, offset);
    const rotten = readFileSync(file);
    await expectVerified(made, 1, 7, new RegExp(name));
    expect((await made.restart(1).exited).code).toBe(7);
    expect(made.node(1).lines.join("\n")).toMatch(says);
    expect(readFileSync(file).equals(rotten)).toBe(true);
    rot(file, offset);
    await expectVerified(made, 1, 0, /No corruption found/);
    await made.restart(1).ready();
    expect(await readAt(made, 1)).toMatch(/\nthe last\n$/);
  },
);
