/** The commands that replace a running cluster with a restored one, and keep its old data. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";
import { bootstrapLan, createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { canTrace } from "../support/e2e/strace.ts";
import { commandsOf, readDocument, sectionOf } from "../support/guides.ts";
import { freePort } from "../support/sockets.ts";

if (!canTrace) console.warn("skipped: --save-old with a bad sector (needs root and strace)");

/** Returns a wrapper in which every read of a file fails, by default as with a bad sector. */
function withReadError(path: string, code = "EIO"): readonly string[] {
  return ["strace", "-f", "-o", "/dev/null", "-P", path, "-e", `inject=pread64,read:error=${code}`];
}

/** Returns the arguments of the commands that a message suggests. */
function suggestedCommands(text: string): string[][] {
  return [...text.matchAll(/^ +\S*raft (.+)$/gm)].map(([, args]) => args!.split(" "));
}

describe.skipIf(noLanReason !== null)("a restore onto three machines with old data", () => {
  it("takes eight commands, which the messages and the guide name", async () => {
    const machines = createLan(3);
    const first = machines[0]!;
    for (const machine of machines) machine.env["RAFT_TIMEOUT"] = "20s";
    await bootstrapLan(machines);
    const backup = join(first.directory, "backup");
    await first.mustRun(["send", "good"]);
    await first.mustRun(["backup", backup]);
    await first.mustRun(["send", "bad"]);
    for (const machine of machines)
      await machine.runUntil(["log", "--stale", "--raw", "--node", `${machine.id}`], /bad/);

    const restore = ["restore", backup, "--id", "1", "--save-old", "old-node-1"];
    const [stop] = suggestedCommands((await first.run(restore)).stderr);
    expect(stop!.slice(0, 4)).toEqual(["stop", "1", "2", "3"]);
    await first.mustRun(stop!);
    const restored = await first.mustRun(restore);
    expect(restored).toContain("--join-only");
    expect(suggestedCommands(restored)).toEqual([["help", "operations", "add-the-other-nodes"]]);
    const guide = sectionOf(readDocument("src/docs/operations.md"), "Add the other nodes");
    const rest = [["up", ...restored.match(/--id .*/)![0].split(" ")], ...commandsOf(guide)];
    expect(rest.map(([name]) => name)).toEqual(["up", "wipe", "wipe", "up", "up", "members"]);
    for (const [step, id] of [1, 2, 3, 2, 3, 1].entries()) {
      const [machine, args] = [machines[id - 1]!, rest[step]!];
      if (args[0] === "up") await machine.start(args).waitForLine(/ready|members add/i);
      else await machine.mustRun(args[0] === "wipe" ? [...args, "--yes"] : args);
    }

    await first.runUntil(["status", "--check"], 0);
    for (const machine of machines) {
      expect(await machine.mustRun(["log", "--raw", "--node", `${machine.id}`])).toBe("good\n");
      const saved = ["log", "--raw", "--offline", `old-node-${machine.id}`];
      expect(await machine.mustRun(saved)).toBe("good\nbad\n");
    }
  });
});

describe.skipIf(noLanReason !== null)("a cluster whose majority has lost its disks", () => {
  /** Kills the nodes, deletes their data, and starts them again one after the other. */
  async function loseDisks(machines: readonly LanHost[]): Promise<void> {
    await Promise.all(machines.map((machine) => machine.node(machine.id).kill()));
    for (const machine of machines) {
      rmSync(machine.dataDirOf(machine.id), { recursive: true });
      await machine.up(machine.id).waitForLine(/node\.started/);
    }
  }

  it("keeps the empty nodes 1, 2 and 3 waiting beside the later members 4 and 5", async () => {
    const machines = createLan(5);
    const [initial, survivor] = [machines.slice(0, 3), machines[3]!];
    await bootstrapLan(initial);
    for (const machine of machines.slice(3)) machine.up(machine.id);
    await initial[0]!.mustRun(["members", "add", "4", "5", "--timeout", "30s"]);
    await survivor.mustRun(["send", "precious"]);
    await survivor.runUntil(["log", "--stale", "--node", "4"], /precious/);

    await loseDisks(initial);
    for (const machine of initial) {
      const outcome = /nodes 1, 2 and 3 have none|bootstrap\.completed/;
      const [line] = await machine.node(machine.id).waitForLine(outcome);
      expect(line).toBe("nodes 1, 2 and 3 have none");
    }
    // No member runs during the recovery.
    await machines[4]!.node(5).stop();
    await survivor.mustRun(["recover", "--yes"]);
    await survivor.up(4).ready();
    await survivor.mustRun(["members", "add", "1", "2", "3", "--timeout", "30s"]);
    expect(await survivor.mustRun(["log", "--raw", "--node", "3"])).toBe("precious\n");
  });

  it("gives an empty node the current members, even after the survivor has restarted", async () => {
    const machines = createLan(3);
    const [first, survivor, empty] = machines as [LanHost, LanHost, LanHost];
    await first.up(1, "--size", "1").ready();
    survivor.up(4);
    empty.up(5);
    await first.mustRun(["members", "add", "4", "5", "--timeout", "30s"]);
    await survivor.mustRun(["members", "remove", "1", "--timeout", "30s"]);
    await survivor.mustRun(["send", "after the removal"]);
    await Promise.all(machines.flatMap(({ nodes }) => nodes.map((node) => node.kill())));

    rmSync(empty.dataDirOf(5), { recursive: true });
    await survivor.up(4).waitForLine(/node\.started/);
    const [advice] = await empty.up(5).waitForLine(/\[(cluster\.old_data|member\.\w+)].*/);
    expect(advice).toContain("node 4 has data from an earlier run, but node 5 has none");
  });
});

describe.skipIf(noLanReason !== null)("a cluster that has grown from --size 1", () => {
  it("is not split when its first node restarts without data", async () => {
    const [first, ...others] = createLan(3) as [LanHost, LanHost, LanHost];
    await first.up(1, "--size", "1").ready();
    for (const machine of others) machine.up(machine.id);
    await first.mustRun(["members", "add", "2", "3", "--timeout", "30s"]);
    await first.node(1).stop();
    rmSync(first.dataDirOf(1), { recursive: true });
    const outcome = /members replace 1|bootstrap\.completed/;
    const [line] = await first.up(1, "--size", "1").waitForLine(outcome);
    expect(line).toBe("members replace 1");
  });
});

describe.skipIf(noLanReason !== null)("a recovery from node 4", () => {
  it("prints an option with which nodes 1, 2 and 3 wait, even if they cannot reach it", async () => {
    const machines = createLan(4);
    const [others, survivor] = [machines.slice(0, 3), machines[3]!];
    const initial = [others[0]!, survivor];
    await Promise.all(initial.map((machine) => machine.up(machine.id, "--voters", "1,4").ready()));
    await survivor.mustRun(["send", "precious"]);
    await survivor.mustRun(["stop", "1", "4"]);
    await others[0]!.mustRun(["wipe", "1", "--yes"]);
    const steps = await survivor.mustRun(["recover", "--yes"]);
    const option = /start every node with (--[\w-]+)/.exec(steps)![1]!;

    for (const machine of others) machine.up(machine.id, option);
    for (const machine of others) {
      const [event] = await machine.node(machine.id).waitForLine(/bootstrap\.\w+/);
      expect(event).toBe("bootstrap.not_initial_member");
    }
    await survivor.up(4).ready();
    await survivor.mustRun(["members", "add", "1", "2", "3", "--timeout", "20s"]);
    expect(await survivor.mustRun(["log", "--raw", "--node", "3"])).toBe("precious\n");
  });
});

describe("a restore of a cluster that served etcd's API", () => {
  it("reminds the operator of --etcd", async () => {
    const fixture = createFixture();
    const port = await freePort();
    const backup = join(fixture.directory, "backup");
    fixture.up(1, "--etcd", String(port));
    for (const id of [2, 3]) fixture.up(id);
    await fixture.ready();
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    let attempt = 0;
    // The server registers its URL in the background.
    const restore = async (): Promise<string> => {
      await fixture.mustRun(["backup", backup]);
      return fixture.mustRun(["restore", backup, "--id", "1", "--cluster", `trial${++attempt}`]);
    };
    const reminders = new RegExp(`API at http://\\S+:${port}\\..* get --etcd again`);
    await expect.poll(restore, { timeout: 30_000 }).toMatch(reminders);
  });
});

describe("raft recover beside a trial restore under the same name", () => {
  it("says which log was restored, and up to which index", async () => {
    const fixture = await startCluster(1);
    const [backup, trial] = [join(fixture.directory, "backup"), join(fixture.directory, "trial")];
    await fixture.mustRun(["send", "in the backup"]);
    await fixture.mustRun(["backup", backup]);
    await fixture.mustRun(["send", "only in the real log"]);
    await fixture.node(1).stop();
    const restored = await fixture.mustRun(["restore", backup, "--id", "1", "--data-dir", trial]);
    const origin = `This log was restored or recovered, and took the entries ${restored.match(/up to index \d+/)![0]} from`;
    await fixture.up(1, "--data-dir", trial).ready();
    // The write waits until the record that skips the indexes is on disk.
    await fixture.mustRun(["send", "only in the trial"]);
    await fixture.node(1).stop();

    const question = await expectFailure(fixture, ["recover", "--yes"], 2, "cannot tell which");
    const [first, second] = question.match(/Node 1 in .*/g)!;
    expect(first).toMatch(new RegExp(`trial: last index \\d{15,}, .* ${origin}`));
    expect(second).toMatch(/: last index \d, (?!.*restored)/);
    const chosen = ["recover", "--data-dir", trial];
    await expectFailure(fixture, chosen, 2, `Directory: ${trial}\n    ${origin}`);
  });
});

describe("--save-old", () => {
  it("says where the old data is if the restore fails after the wipe", async () => {
    const fixture = await startCluster(1);
    const [backup, old] = [join(fixture.directory, "backup"), join(fixture.directory, "old")];
    for (const entry of ["precious", "later"]) {
      await fixture.mustRun(["send", entry]);
      await fixture.mustRun(["backup", backup]);
    }
    await fixture.node(1).stop();
    const file = join(backup, "0000000001.log");
    const bytes = readFileSync(file);
    writeFileSync(file, bytes.fill("x", bytes.indexOf("precious"), bytes.indexOf("precious") + 1));

    const restore = ["restore", backup, "--id", "1", "--save-old", old];
    const message = await expectFailure(fixture, restore, 7, `but only in ${old}.`);
    await fixture.mustRun(suggestedCommands(message).at(-1)!);
    await fixture.restart(1).ready();
    expect(await fixture.mustRun(["log", "--raw"])).toBe("precious\nlater\n");
  });

  it.skipIf(!canTrace).each([
    ["wipe 1 --yes", "0000000001.log"],
    ["wipe 1 --yes", "identity"],
    ["restore backup --id 1", "hardstate"],
  ])("names a way forward if '%s' meets a bad sector in %s", async (command, name) => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["backup", "backup"]);
    await fixture.node(1).stop();
    const wrapper = withReadError(join(fixture.dataDirOf(1), name));
    const args = [...command.split(" "), "--save-old", "old"];
    const advice = /Nothing was deleted\. .* only copy .* without --save-old:/;
    const message = await expectFailure(fixture, args, 4, advice, { wrapper });
    await fixture.mustRun([...suggestedCommands(message)[0]!, "--yes"], { wrapper });
    expect(readdirSync(fixture.dataDirOf(1))).toEqual([]);
  });

  it.skipIf(!canTrace)("offers no plain wipe if only a permission is missing", async () => {
    const fixture = await startCluster(1);
    await fixture.node(1).stop();
    const data = fixture.dataDirOf(1);
    const wrapper = withReadError(join(data, "0000000001.log"), "EACCES");
    const wipe = ["wipe", "1", "--yes"];
    const advice = /Make that file readable, and run the command again\.\n$/;
    await expectFailure(fixture, [...wipe, "--save-old", "old"], 4, advice, { wrapper });
    await expectFailure(fixture, [...wipe, "--data-dir", data], 2, data, { wrapper });
  });

  it.skipIf(!canTrace)("offers no plain wipe if the destination has an I/O error", async () => {
    const fixture = await startCluster(1);
    await fixture.node(1).stop();
    // The path starts with that of the source, so that a comparison of prefixes cannot pass.
    const copy = `${fixture.dataDirOf(1)}-copy`;
    const failing = ["-P", join(copy, "0000000001.log"), "-e", "inject=pwrite64,write:error=EIO"];
    const wrapper = ["strace", "-f", "-o", "/dev/null", ...failing];
    const advice = /Nothing was deleted\. Choose another directory with --save-old\.\n$/;
    const wipe = ["wipe", "1", "--yes", "--save-old", copy];
    await expectFailure(fixture, wipe, 4, advice, { wrapper });
    expect(readdirSync(fixture.dataDirOf(1))).toContain("0000000001.log");
  });

  it.skipIf(!canTrace)("does not wipe a backup that has a bad sector", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    const wrapper = withReadError(join(backup, "0000000001.log"));
    const wipe = ["wipe", "--data-dir", backup, "--yes"];
    await expectFailure(fixture, wipe, 2, "is not a raft data directory", { wrapper });
  });

  it("deletes nothing unless the data is saved and the source is usable", async () => {
    const fixture = await startCluster(1);
    const path = (name: string): string => join(fixture.directory, name);
    const data = fixture.dataDirOf(1);
    await fixture.mustRun(["backup", path("backup")]);
    await fixture.mustRun(["send", "precious"]);
    await fixture.node(1).stop();
    mkdirSync(path("used"));
    writeFileSync(path("used/notes"), "");
    const restore = ["restore", path("backup"), "--id", "1"];
    const saveOld = ["--save-old", path("old")];

    await expectFailure(fixture, restore, 8, /is not empty[^]* --save-old old-node-1$/m);
    mkdirSync(path("work/old-node-1"));
    await expectFailure(fixture, restore, 8, / --save-old old-node-1-2$/m);
    for (const command of [restore, ["wipe", "1", "--yes"]]) {
      await expectFailure(fixture, [...command, "--save-old", path("used")], 8, "is not empty");
      await expectFailure(fixture, [...command, "--save-old", join(data, "old")], 8, "is inside");
      await expectFailure(fixture, [...command, "--save-old", path("used/notes")], 4, "is a file");
    }
    await expectFailure(fixture, [...restore, ...saveOld, "--to", "99"], 8, "the log ends before");
    await expectFailure(fixture, ["restore", data, "--id", "1", ...saveOld], 8, "is not empty");
    const intoBackup = ["restore", data, "--id", "1", "--data-dir", path("backup"), ...saveOld];
    await expectFailure(fixture, intoBackup, 8, "is not empty");
    expect(readdirSync(fixture.directory)).not.toContain("old");
    expect(await fixture.mustRun(["log", "--raw", "--offline", data])).toBe("precious\n");

    expect(await fixture.mustRun([...restore, ...saveOld])).not.toContain("members add");
    await fixture.mustRun(["verify", path("old")]);
    expect(await fixture.mustRun(["log", "--raw", "--offline", path("old")])).toBe("precious\n");
  });
});

describe("the prompt of raft wipe", () => {
  it("calls the log unreadable, and not empty, if the identity file is corrupt", async () => {
    const fixture = await startCluster(1);
    await fixture.node(1).stop();
    writeFileSync(join(fixture.dataDirOf(1), "identity"), "corrupt");
    await expectFailure(fixture, ["wipe", "1"], 2, /Log: +unreadable\n/);
  });
});

describe("raft stop with several IDs", () => {
  it("stops the other nodes if one is not running, and reports that one", async () => {
    const fixture = await startCluster(3);
    await fixture.node(1).kill();
    const { code, stderr } = await fixture.run(["stop", "1", "2", "3"]);
    expect(stderr).toMatch(/Stopped nodes 2 and 3\.[^]*error: .*node 1/);
    expect(code).not.toBe(0);
  });
});
