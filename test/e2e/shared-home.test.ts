/** Tests a home directory that several machines share, and whose file locks are local to each. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { bootstrapLan, createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { hideLock, IN_USE, shareHome } from "../support/e2e/shared-home.ts";

function readHolderFile(host: LanHost, id: number): string {
  return readFileSync(join(host.dataDirOf(id), "lock.holder"), "utf8");
}

describe.skipIf(noLanReason !== null)("a shared home directory without file locks", () => {
  it("refuses to change the data of a node that runs on another machine", async () => {
    const [owner, visitor] = createLan(2) as [LanHost, LanHost];
    const options = shareHome(owner, visitor);
    for (const host of [owner, visitor]) host.dropMulticastAndBroadcast();
    // The visitor has neither this key nor any other way to discover the node.
    owner.env["RAFT_KEY_FILE"] = join(owner.directory, "raft.key");
    await owner.mustRun(["key", "new"]);
    await owner.up(1, "--size", "1", "--listen", owner.address).ready();
    await owner.mustRun(["send", "one"]);
    const backup = join(owner.directory, "backup");
    await owner.mustRun(["backup", backup]);
    hideLock(owner, 1);
    const holder = readHolderFile(owner, 1);
    const directory = owner.dataDirOf(1);
    owner.setPacketLoss(30);
    for (const command of [
      "wipe all --yes",
      "wipe 1",
      `wipe --data-dir ${directory} --yes`,
      "up --id 1 --key-file off",
      "up --id 1 --key-file off -d",
      `up --id 1 --key-file off --cluster other --data-dir ${directory}`,
      `restore ${backup} --id 1 --cluster other --data-dir ${directory} --save-old old`,
      `restore ${directory} --id 2 --cluster other`,
      "recover --yes --timeout 1s",
    ]) {
      const { code, stderr } = await visitor.run(command.split(" "), options);
      expect(stderr, command).toMatch(IN_USE);
      expect(code, command).toBe(8);
      expect(readHolderFile(owner, 1), command).toBe(holder);
    }
    expect(existsSync(`${directory}.log`)).toBe(false);
    expect(await owner.mustRun(["log"])).toContain("one");
  });

  it("wipes no node if one of them runs, and finds that node at its second address", async () => {
    const [owner, visitor] = createLan(2) as [LanHost, LanHost];
    const options = shareHome(owner, visitor);
    for (const host of [owner, visitor]) host.addNatInterface();
    await owner.bootstrap(3);
    await owner.node(1).stop();
    await owner.node(2).kill();
    hideLock(owner, 3);
    const { stderr } = await visitor.run(["wipe", "all", "--yes"], options);
    expect(stderr).toMatch(IN_USE);
    for (const id of [1, 2, 3])
      expect(existsSync(join(owner.dataDirOf(id), "identity"))).toBe(true);
  });

  it("records every address of the machine, also one on which the node has no peer", async () => {
    const [owner, peer] = createLan(2) as [LanHost, LanHost];
    owner.joinOtherNetwork("192.168.5.2/24");
    await bootstrapLan([owner, peer]);
    await owner.node(1).stop();
    await owner.up(1).ready();
    expect(readHolderFile(owner, 1)).toContain("192.168.5.2");
  });

  it("refuses if another node takes the directory while the previous holder is queried", async () => {
    const [owner, visitor] = createLan(2) as [LanHost, LanHost];
    await owner.up(1, "--size", "1").ready();
    await owner.node(1).kill();
    // Stand in for the crashed node, and replace its holder file when the first query arrives.
    const holder = { ...JSON.parse(readHolderFile(owner, 1)), sinceMs: Date.now() } as object;
    const write = [join(owner.dataDirOf(1), "lock.holder"), JSON.stringify(holder)];
    const script = `require("node:dgram").createSocket("udp4")
      .on("message", () => require("node:fs").writeFileSync(...${JSON.stringify(write)}))
      .bind(7401, () => console.log("listening"))`;
    const standIn = owner.start(["-e", script], { program: process.execPath });
    await standIn.waitForLine(/listening/);
    const wipe = ["wipe", "--data-dir", owner.dataDirOf(1), "--yes"];
    expect((await visitor.run(wipe, shareHome(owner, visitor))).stderr).toMatch(IN_USE);
  });

  it("does not list a node that runs on another machine among the stopped nodes", async () => {
    const [owner, visitor] = createLan(2) as [LanHost, LanHost];
    await owner.bootstrap(1);
    hideLock(owner, 1);
    const node = visitor.start(["up", "--id", "2"], shareHome(owner, visitor));
    await node.waitForLine(/node\.started/);
    expect(node.lines.join("\n")).not.toContain("storage.other_data_found");
  });

  it("takes over the data of a crashed node, although another node has its address", async () => {
    const [owner, visitor] = createLan(2) as [LanHost, LanHost];
    const options = shareHome(owner, visitor);
    await owner.up(1, "--size", "1").ready();
    await owner.mustRun(["send", "one"]);
    await owner.node(1).kill();
    await owner.up(1, "--size", "1", "--cluster", "other", "--data-dir", "other").ready();
    await visitor.start(["up", "--id", "1"], options).ready();
    expect(await visitor.mustRun(["log"])).toContain("one");
  });
});

describe.skipIf(noLanReason !== null)("a shared home directory with file locks", () => {
  /** Returns a machine, and a function that runs a command line on a second one with its home. */
  function createMachines() {
    const [owner, visitor] = createLan(2) as [LanHost, LanHost];
    const shared = shareHome(owner, visitor);
    const visit = (line: string, RAFT_CLUSTER = "") =>
      visitor.run(line.split(" "), { ...shared, env: { ...shared.env, RAFT_CLUSTER } });
    return { owner, visitor, shared, visit };
  }

  it("selects the cluster that runs on another machine, and protects its data", async () => {
    const { owner, visit } = createMachines();
    await owner.up(1, "--size", "1").ready();
    expect(await visit("send hello")).toMatchObject({ code: 0 });
    expect((await visit("wipe all --yes")).stderr).toMatch(IN_USE);
    expect((await visit("key new")).stderr).toContain("is running without a cluster key");
  });

  it("lets a demo get in the way only on its own machine", async () => {
    const { owner, visitor, shared, visit } = createMachines();
    await owner.start(["up", "--local", "1", "--cluster", "demo"]).ready();
    const elsewhere = /is running on another machine/;
    expect((await visit("status --timeout 2s")).stderr).toMatch(elsewhere);
    expect((await visit("up --local 1 --cluster demo")).stderr).toMatch(elsewhere);
    expect((await visit("wipe all --cluster demo --yes")).stderr).toMatch(IN_USE);
    await visitor.start(["up", "--id", "1", "--size", "1"], shared).ready();
    for (const name of ["", visitor.cluster])
      expect(await visit("send hello", name)).toMatchObject({ code: 0 });
    expect((await owner.run(["send", "hello"])).stderr).toContain("needs --cluster");
  });
});
