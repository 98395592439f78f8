/** What the commands report and advise after a restore or a recovery, and for corrupt backups. */
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectEqualLogs, parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";

/** Starts a cluster whose commands have a timeout that a busy machine can meet. */
async function startClusterWithLongTimeout(size: number): Promise<ProcessFixture> {
  const fixture = await startCluster(size);
  fixture.env["RAFT_TIMEOUT"] = "20s";
  return fixture;
}

function fileName(number: number): string {
  return `${String(number).padStart(10, "0")}.log`;
}

/** Flips one bit in a file, at an offset or at the first occurrence of a text. */
function corrupt(file: string, location: number | string): void {
  const bytes = readFileSync(file);
  const offset = typeof location === "number" ? location : bytes.indexOf(location);
  expect(offset).toBeGreaterThanOrEqual(0);
  bytes[offset] = (bytes[offset] ?? 0) ^ 4;
  writeFileSync(file, bytes, { flag: "r+" });
}

describe("an old member, after raft recover has rebuilt the cluster from a corrupt log", () => {
  it("advises the user to export its log, which may hold the only intact copy of an entry", async () => {
    const fixture = await startClusterWithLongTimeout(3);
    const client = await fixture.client({ timeoutMs: 30_000 });
    await client.send("precious");
    // Append enough data to fill the first segment, so that the node starts a second one.
    for (let count = 0; count < 6; count += 1) await client.send("x".repeat(900_000));
    await expectEqualLogs(fixture, (await client.send("last")).index);
    await Promise.all(fixture.nodes.map((node) => node.kill()));
    corrupt(join(fixture.dataDirOf(3), fileName(1)), "precious");
    // Use a short timeout, because `raft recover` waits for all of it when no node responds.
    await fixture.mustRun([
      "recover",
      "--yes",
      "--discard-corrupt",
      "--timeout",
      "1s",
      "--data-dir",
      fixture.dataDirOf(3),
    ]);
    await fixture.restart(3).ready();

    await fixture.restart(1).waitForLine(/may have the only intact copy of older ones/);
    await fixture.runUntil(["status"], /Node 1 reports: .*\n.* only intact copy.*\n.*was-replaced/);
    await fixture.node(1).stop();
    await fixture.mustRun(["wipe", "1", "--save-old", "old-node-1", "--yes"]);
    const saved = await fixture.mustRun(["log", "--offline", "old-node-1", "--json"]);
    expect(parseLog(saved)[0]?.entry).toBe("precious");
  });
});

describe("a cluster restored from a backup", () => {
  it("is reported as degraded until it has as many voters as the original cluster", async () => {
    const fixture = await startClusterWithLongTimeout(3);
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await Promise.all(fixture.nodes.map((node) => node.kill()));
    await fixture.mustRun(["restore", backup, "--id", "4"]);
    await fixture.up(4).ready();
    for (const id of [5, 6]) {
      const stdout = expect.stringContaining(`has only ${id - 4} voter`);
      expect(await fixture.run(["status", "--check"])).toMatchObject({ code: 6, stdout });
      await fixture.up(id).waitForLine(/members add/);
      await fixture.mustRun(["members", "add", `${id}`]);
    }
    await fixture.runUntil(["status", "--check"], 0);
  });

  it("excludes gaps in the log indexes from its counts of corrupt entries", async () => {
    const fixture = await startClusterWithLongTimeout(1);
    const [first, second] = [join(fixture.directory, "first"), join(fixture.directory, "second")];
    await fixture.mustRun(["send", "before the gap"]);
    await fixture.mustRun(["backup", first]);
    await fixture.node(1).stop();
    await fixture.mustRun(["restore", first, "--id", "2"]);
    await fixture.up(2).ready();
    await fixture.mustRun(["backup", second]);
    await fixture.mustRun(["send", "one", "two"]);
    await fixture.mustRun(["backup", second]);
    await fixture.node(2).stop();

    // Corrupt the record that spans the index gap left by the first restore.
    await fixture.mustRun(["restore", second, "--id", "3"]);
    await fixture.up(3).ready();
    await fixture.node(3).stop();
    const inherited = join(fixture.dataDirOf(3), fileName(1));
    const gapRecordEnd = readFileSync(inherited).indexOf("before the gap") + 60;
    corrupt(inherited, gapRecordEnd);
    const [, count] = await fixture
      .restart(3)
      .waitForLine(/(\d+) entr\w+ on the disk of .* corrupt/);
    expect(Number(count)).toBeLessThan(20);
    await fixture.node(3).stop();
  });
});

describe("raft restore of a corrupt backup", () => {
  it("fails, and tells the user which parts of the backup are still usable", async () => {
    const fixture = await startClusterWithLongTimeout(1);
    const backup = join(fixture.directory, "backup");
    for (const entry of ["alpha", "beta", "gamma"]) {
      await fixture.mustRun(["send", entry]);
      await fixture.mustRun(["backup", backup]);
    }
    await fixture.node(1).stop();
    let directories = 0;
    const newDirectory = (): string => join(fixture.directory, `copy-${(directories += 1)}`);
    const restore = (from: string) => [
      "restore",
      from,
      "--id",
      "2",
      "--ignore-incomplete",
      "--data-dir",
      newDirectory(),
    ];
    const read = async (args: string[]) => (await fixture.mustRun([...args, "--raw"])).trim();

    /**
     * Corrupts a copy of the backup, follows each suggestion that `raft restore` prints, and
     * returns the entries that each suggestion recovers.
     */
    async function followAdvice(corruptFiles: (file: (number: number) => string) => void) {
      const copy = newDirectory();
      cpSync(backup, copy, { recursive: true });
      corruptFiles((number) => join(copy, fileName(number)));
      const advice = await expectFailure(fixture, restore(copy), 7, /an intact copy/);
      const groups = [...advice.matchAll(/^ +(\d+\.log)(?: to (\d+\.log))? \(entries/gm)];
      const restored = groups.map(async ([, from = "", to = from]) => {
        const subset = newDirectory();
        mkdirSync(subset);
        for (const name of readdirSync(copy))
          if (from <= name && name <= to) cpSync(join(copy, name), join(subset, name));
        const command = restore(subset);
        await fixture.mustRun(command);
        return read(["log", "--offline", command.at(-1)!]);
      });
      const commands = [...advice.matchAll(/^ +\S*raft (log --offline .*)$/gm)];
      const readable = commands.map(([, args = ""]) => read(args.split(" ")));
      return { restored: await Promise.all(restored), read: await Promise.all(readable) };
    }

    expect(await followAdvice((file) => corrupt(file(1), "alpha"))).toEqual({
      restored: ["beta\ngamma"],
      read: expect.arrayContaining(["beta\ngamma"]),
    });
    expect(await followAdvice((file) => corrupt(file(2), "beta"))).toEqual({
      restored: ["alpha", "gamma"],
      read: ["alpha", "gamma"],
    });
    expect(await followAdvice((file) => corrupt(file(3), "gamma"))).toEqual({
      restored: ["alpha\nbeta"],
      read: ["alpha\nbeta"],
    });
    const withoutMiddle = { restored: ["alpha", "gamma"], read: [] };
    expect(await followAdvice((file) => rmSync(file(2)))).toEqual(withoutMiddle);
    expect(await followAdvice((file) => corrupt(file(2), 40))).toEqual(withoutMiddle);
    const onlyFile = await followAdvice((file) => {
      for (const number of [2, 3]) rmSync(file(number));
      corrupt(file(1), "alpha");
    });
    expect(onlyFile.restored).toEqual([]);
  });
});

/** Returns the arguments of each command that a message prints on a line of its own. */
function printedCommands(text: string): string[][] {
  return [...text.matchAll(/^ +\S*raft (.+)$/gm)].map(([, args]) => args!.split(" "));
}

describe("the retention policy of the old cluster", () => {
  it.each([
    ["restore backup --id 1 --save-old old", "1234.5MB 36h"],
    ["recover --yes --timeout 1s", "30GB 30d"],
  ])("is printed with the command that sets it again (%s)", async (command, limits) => {
    const fixture = await startClusterWithLongTimeout(1);
    await fixture.mustRun(["retention", ...limits.split(" "), "--yes"]);
    const readPolicy = async () => (await fixture.mustRun(["retention"])).split("\n")[0];
    const policy = await readPolicy();
    await fixture.mustRun(["backup", "backup"]);
    await fixture.node(1).stop();
    const output = await fixture.mustRun(command.split(" "));
    expect(output).toContain(`had the retention policy "${limits}"`);
    await fixture.restart(1).ready();
    expect(await readPolicy()).toContain("unlimited");
    await fixture.mustRun(printedCommands(output)[0]!);
    expect(await readPolicy()).toBe(policy);
  });

  it("is not mentioned if it has been removed", async () => {
    const fixture = await startClusterWithLongTimeout(1);
    for (const limit of ["30GB", "unlimited"]) await fixture.mustRun(["retention", limit]);
    await fixture.node(1).stop();
    const output = await fixture.mustRun(["recover", "--yes", "--timeout", "1s"]);
    expect(output).not.toContain("retention");
  });
});

describe("a restore under a new name", () => {
  it("prints commands that start and delete the trial, and spare the real node", async () => {
    const fixture = await startClusterWithLongTimeout(1);
    await fixture.mustRun(["send", "real"]);
    await fixture.mustRun(["backup", "backup"]);
    const output = await fixture.mustRun(["restore", "backup", "--id", "1", "--cluster", "trial"]);
    const commands = printedCommands(output);
    expect(commands.map(([name]) => name)).toEqual(["up", "stop", "wipe"]);
    const [up, stop, wipe] = commands;
    await fixture.start(up!).ready();
    expect(await fixture.mustRun(["log", "--raw", "--cluster", "trial"])).toBe("real\n");
    await fixture.mustRun(stop!);
    await fixture.mustRun([...wipe!, "--yes"]);
    expect(await fixture.run(["log", "--offline", wipe!.at(-1)!])).not.toMatchObject({ code: 0 });
    expect(await fixture.mustRun(["log", "--raw"])).toBe("real\n");
  });
});
