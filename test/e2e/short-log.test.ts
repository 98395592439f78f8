/** Tests nodes whose log has lost its end to a bad block, which also held the sync marker. */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { NodeId } from "../../src/base/types.ts";
import { type ProcessFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

const GUIDE = "help operations if-the-surviving-log-is-corrupt";
const RECOVER = ["recover", "--yes", "--timeout", "1s"];

function commitFileOf(fixture: ProcessFixture, id: NodeId): string {
  return join(fixture.dataDirOf(id), ".commit");
}

/** Appends the entry "precious", and returns its index. */
async function sendPrecious(fixture: ProcessFixture): Promise<number> {
  return JSON.parse(await fixture.mustRun(["send", "precious", "--json"])).index;
}

async function waitUntilStored(fixture: ProcessFixture, id: NodeId, index: number): Promise<void> {
  const path = commitFileOf(fixture, id);
  await until(`node ${id} has stored index ${index}`, () => {
    const bytes = existsSync(path) ? readFileSync(path) : Buffer.alloc(0);
    return bytes.length > 0 && bytes.readBigUInt64BE(4) >= index;
  });
}

/** Overwrites the log of a stopped node with garbage, from the entry "precious" on. */
function destroyEnd(fixture: ProcessFixture, id: NodeId): void {
  const directory = fixture.dataDirOf(id);
  const path = readdirSync(directory)
    .filter((name) => name.endsWith(".log"))
    .map((name) => join(directory, name))
    .toSorted()
    .findLast((each) => readFileSync(each).includes("precious"))!;
  const bytes = readFileSync(path);
  const start = bytes.indexOf("precious");
  writeFileSync(path, bytes.fill(0xa5, start, start + 512), { flag: "r+" });
}

/** Returns a cluster of one stopped node, which has kept "before" and lost "precious". */
async function loseOnlyCopy(): Promise<{ fixture: ProcessFixture; missing: string }> {
  const fixture = await startCluster(1);
  await fixture.mustRun(["send", "before"]);
  // Stop at once, so that most likely only the clean stop records the entry.
  const { index } = await (await fixture.client()).send("precious");
  await fixture.node(1).stop();
  destroyEnd(fixture, 1);
  return { fixture, missing: `lost its end to corruption: entry ${index} is missing` };
}

describe("a node whose log has lost its end", () => {
  it("elects no leader that lacks the entry, and gets it back from the intact member", async () => {
    const fixture = await startCluster(3);
    const [leader, damaged, behind] = (await fixture.roles()) as [NodeId, NodeId, NodeId];
    await fixture.node(behind).stop();
    await waitUntilStored(fixture, damaged, await sendPrecious(fixture));
    await Promise.all([fixture.node(damaged).kill(), fixture.node(leader).kill()]);
    destroyEnd(fixture, damaged);

    fixture.restart(behind);
    await fixture.restart(damaged).waitForLine(/lost its end to corruption/);
    expect((await fixture.run(["send", "too early", "--timeout", "2s"])).code).not.toBe(0);
    fixture.restart(leader);
    await fixture.waitUntilHealthy();
    expect(await fixture.mustRun(["log", "--node", `${damaged}`])).toContain("precious");
    await fixture.node(damaged).stop();
    await fixture.mustRun(["verify", fixture.dataDirOf(damaged)]);
  });

  it("gets the entry back from the running leader, without an election", async () => {
    const fixture = await startCluster(3);
    const [leader, damaged] = (await fixture.roles()) as [NodeId, NodeId];
    await waitUntilStored(fixture, damaged, await sendPrecious(fixture));
    await fixture.node(damaged).stop();
    destroyEnd(fixture, damaged);
    await fixture.restart(damaged).waitForLine(/lost its end to corruption/);
    await fixture.waitUntilHealthy();
    expect(await fixture.mustRun(["log", "--node", `${damaged}`])).toContain("precious");
    expect(fixture.node(leader).lines.join("\n")).not.toContain("wipe");
  });

  it("names the recovery if too few voters are left, which keeps the entry", async () => {
    const fixture = await startCluster(3);
    const index = await sendPrecious(fixture);
    for (const id of fixture.ids) await waitUntilStored(fixture, id, index);
    await Promise.all(fixture.nodes.map((node) => node.kill()));
    for (const id of [2, 3]) destroyEnd(fixture, id);
    for (const id of fixture.ids) fixture.restart(id);

    const readStatus = async () => (await fixture.run(["status"])).stdout.replaceAll(/\s+/g, " ");
    await until("the status names the guide", async () => (await readStatus()).includes(GUIDE));
    expect(await readStatus()).not.toContain("no acknowledged entry is lost");
    expect((await fixture.run(["send", "x", "--timeout", "2s"])).stderr).toContain(GUIDE);
    await fixture.mustRun(RECOVER);
    await Promise.all([2, 3].map((id) => fixture.node(id).stop()));
    await fixture.restart(1).ready();
    expect(await fixture.mustRun(["log"])).toContain("precious");
  });

  it("is reported by every offline command before it has started", async () => {
    const { fixture, missing } = await loseOnlyCopy();
    const directory = fixture.dataDirOf(1);
    const target = ["--id", "1", "--data-dir", join(fixture.directory, "restored")];
    for (const args of [
      ["verify", directory],
      ["log", "--offline", directory],
      ["kv", "list", "--offline", directory],
      ["restore", directory, ...target],
      RECOVER,
    ]) {
      const { code, stdout, stderr } = await fixture.run(args);
      expect(code, args[0]).toBe(7);
      expect(stdout + stderr).toContain(missing);
      expect(stdout + stderr).toContain(GUIDE);
      expect(stdout + stderr).not.toContain("never acknowledged");
    }
  });

  it("is still reported in the copy that a wipe saves, until the user gives up the end", async () => {
    const { fixture, missing } = await loseOnlyCopy();
    const copy = join(fixture.directory, "old-node-1");
    await fixture.mustRun(["wipe", "1", "--yes", "--save-old", copy]);
    const restore = ["restore", copy, "--id", "1"];
    expect((await fixture.run(restore)).stderr).toContain(missing);
    rmSync(join(copy, "corruption"));
    await fixture.mustRun(restore);
  });

  it.each(["stopped", "running"])("can be recovered without its end while %s", async (state) => {
    const { fixture, missing } = await loseOnlyCopy();
    if (state === "running") await fixture.restart(1).waitForLine(/does not vote/);
    const { code, stderr } = await fixture.run([...RECOVER, "--discard-corrupt"]);
    expect(code, stderr).toBe(0);
    expect(stderr).toContain(missing);
    expect(stderr).not.toContain("trim");
    await fixture.mustRun(["verify", fixture.dataDirOf(1)]);
    await fixture.restart(1).ready();
    await fixture.mustRun(["send", "after"]);
    expect(await fixture.mustRun(["log"])).toMatch(/^\s*\d+ +before\n\d+ +after\n$/);
  });
});

describe("the file .commit", () => {
  it("is not written by an idle node, nor at its stop", async () => {
    const fixture = await startCluster(1);
    await waitUntilStored(fixture, 1, await sendPrecious(fixture));
    const { mtimeMs } = statSync(commitFileOf(fixture, 1));
    await fixture.node(1).stop();
    expect(statSync(commitFileOf(fixture, 1)).mtimeMs).toBe(mtimeMs);
  });

  it("does not spoil a copy of a running node, although it is newer than the log", async () => {
    const fixture = await startCluster(1);
    const copy = join(fixture.directory, "copy");
    await fixture.mustRun(["send", "before"]);
    cpSync(fixture.dataDirOf(1), copy, { recursive: true, filter: (path) => !/\/lock/.test(path) });
    await waitUntilStored(fixture, 1, await sendPrecious(fixture));
    cpSync(commitFileOf(fixture, 1), join(copy, ".commit"));
    expect(await fixture.mustRun(["log", "--offline", copy])).toContain("before");
  });

  it("changes nothing if it cannot be written", async () => {
    const fixture = await startCluster(1);
    await fixture.node(1).stop();
    rmSync(commitFileOf(fixture, 1), { force: true });
    mkdirSync(commitFileOf(fixture, 1));
    await fixture.restart(1).ready();
    await sendPrecious(fixture);
    await fixture.node(1).stop();
    expect(await fixture.node(1).exited).toMatchObject({ code: 0 });
    await fixture.mustRun(["verify", fixture.dataDirOf(1)]);
    await fixture.mustRun(["wipe", "1", "--yes"]);
  });
});
