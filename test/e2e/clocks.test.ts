/**
 * Tests real nodes whose wall clocks are wrong. libfaketime gives each process its own clock. The
 * simulator covers clocks that run at different rates.
 */
import { existsSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure, parseLog } from "../support/e2e/assertions.ts";
import {
  sleep,
  type ProcessFixture,
  createFixture,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

const HOUR_MS = 3_600_000;
const HOURS_PER_YEAR = 8_766;

/** Returns the offset in hours that sets a clock to the middle of a year. */
function hoursUntil(year: number): number {
  return Math.round((Date.UTC(year, 6) - Date.now()) / 3_600_000);
}
const IDS = [1, 2, 3];
const library = findLibrary();
if (library === null) console.warn("skipped: clocks that jump (needs libfaketime: faketime)");

/** Returns the path of libfaketime, or null if it is not installed. */
function findLibrary(): string | null {
  const folders = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].filter((path) => existsSync(path));
  const candidates = folders.flatMap((folder) => [
    folder,
    ...readdirSync(folder).map((name) => join(folder, name)),
  ]);
  const files = candidates.map((candidate) => join(candidate, "faketime", "libfaketimeMT.so.1"));
  return files.find((file) => existsSync(file)) ?? null;
}

/**
 * Returns the environment variables that give a node a fake wall clock, which `setClock` can change
 * while the node runs. The node's monotonic clock is not affected.
 */
function fakeClockEnv(fixture: ProcessFixture, id: number, hours: number): Record<string, string> {
  setClock(fixture, id, hours);
  return {
    FAKETIME_TIMESTAMP_FILE: join(fixture.directory, `clock-${id}`),
    FAKETIME_NO_CACHE: "1",
    DONT_FAKE_MONOTONIC: "1",
  };
}

/** Sets the wall clock of a node to `hours` ahead of the real time. */
function setClock(fixture: ProcessFixture, id: number, hours: number): void {
  const file = join(fixture.directory, `clock-${id}`);
  writeFileSync(`${file}.new`, `${hours < 0 ? "-" : "+"}${Math.abs(hours)}h\n`);
  renameSync(`${file}.new`, file);
}

describe("a cluster with wrong wall clocks", () => {
  it.skipIf(library === null)(
    "keeps working while the nodes' clocks differ by decades and jump by hours",
    async () => {
      // Simulate a machine without a clock battery, a correct clock, and a mistyped year.
      const hours = [hoursUntil(1970), 0, hoursUntil(2125)];
      const fixture = createFixture();
      for (const id of IDS) {
        const clock = fakeClockEnv(fixture, id, hours[id - 1]!);
        const env = { LD_PRELOAD: library ?? "", NO_FAKE_STAT: "1", ...clock };
        // A short stall of the machine must not look like an election that the clock has caused.
        fixture.start(["up", "--id", String(id), "--election-timeout", "1s"], { env });
      }
      await fixture.ready();
      expect(fixture.node(1).lines[0]).toMatch(/^1970-/);
      expect(fixture.node(3).lines[0]).toMatch(/^2125-/);
      for (const id of IDS) {
        await fixture.runUntil(["transfer-leader", String(id)], 0);
        const leader = await fixture.leader();
        for (const offsetHours of [7, hours[id - 1]!]) {
          setClock(fixture, id, offsetHours);
          await sleep(700);
        }
        await fixture.mustRun(["send", `while ${id} leads`, "--timeout", "20s"]);
        expect(await fixture.leader()).toEqual(leader);
        await fixture.node(id).stop();
        await fixture.restart(id).ready();
      }
      for (const id of IDS)
        expect(await fixture.mustRun(["log", "--raw", "--node", String(id)])).toBe(
          "while 1 leads\nwhile 2 leads\nwhile 3 leads\n",
        );
      await fixture.waitUntilHealthy();
      // No entry may have a timestamp in a later year, because age-based retention would keep it
      // and all later entries until then. Allow seven hours, because that offset was the median
      // clock at times and nodes compare their clocks only once a second.
      const log = parseLog(await fixture.mustRun(["log", "--all", "--json"]));
      expect(Math.max(...log.map(({ timeMs }) => timeMs))).toBeLessThan(Date.now() + 8 * HOUR_MS);
      expect(fixture.formatNodeOutput()).not.toMatch(/a bug in raft|corrupt|NaN|Invalid/);
    },
  );
});

describe.skipIf(library === null || Bun.which("curl") === null)("a node with a wrong clock", () => {
  const withClock = (fixture: ProcessFixture, hours: number) => ({
    env: { LD_PRELOAD: library ?? "", NO_FAKE_STAT: "1", ...fakeClockEnv(fixture, 1, hours) },
  });

  it("serves clients over TLS as long as it can, and raft status names the clock", async () => {
    const fixture = createFixture();
    const port = await freePort();
    fixture.env["RAFT_KEY_FILE"] = join(fixture.directory, "raft.key");
    await fixture.mustRun(["key", "new"]);
    const options = withClock(fixture, hoursUntil(1970));
    await fixture.mustRun(["key", "cert", "app", "--all-keys", "--out", fixture.directory]);
    await fixture.mustRun(
      ["key", "cert", "early", "--all-keys", "--out", fixture.directory],
      options,
    );
    fixture.start(["up", "--id", "1", "--size", "1", "--etcd", `0.0.0.0:${port}`], options);
    const serves = async (name: string) => {
      const files = ["--cacert", "ca.crt", "--cert", `${name}.crt`, "--key", `${name}.key`];
      const args = ["--noproxy", "*", "-sf", ...files, `https://127.0.0.1:${port}/health`];
      return (await fixture.run(args, { program: "curl", cwd: fixture.directory })).code === 0;
    };
    await until("a certificate that was issued in 1970 works", () => serves("early"));
    for (const [years, code, message] of [
      [-56, 0, /^healthy[^]*The clock of node 1 is \d+ days behind/m],
      [2, 0, /^healthy[^]*The clock of node 1 is 730 days ahead/m],
      [20, 6, /^degraded.* wrong clock[^]*certificates are rejected/m],
    ] as const) {
      setClock(fixture, 1, years * HOURS_PER_YEAR);
      expect(await fixture.runUntil(["status", "--check"], code)).toMatch(message);
      expect(await serves("app")).toBe(code === 0);
    }
    setClock(fixture, 1, 0);
    expect(await serves("app")).toBe(true);
    expect(await fixture.mustRun(["status", "--check"])).not.toContain("clock");
  });

  it("is found out by its log if the command has the same wrong clock", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    await fixture.node(1).stop();
    const options = withClock(fixture, -200 * 24);
    const node = fixture.start(["up", "--id", "1"], options);
    const message = /clock of node 1 is earlier than an entry of the log/;
    await node.waitForLine(message);
    expect(await fixture.mustRun(["status", "--check"], options)).toMatch(message);
    setClock(fixture, 1, 0);
    expect(await fixture.mustRun(["status"], options)).not.toContain("clock");
  });
});

describe.skipIf(library === null)("raft restore and raft recover with a wrong clock", () => {
  it("refuse to run without --ignore-clock", async () => {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    await fixture.node(1).stop();
    const withClock = (hours: number) => ({
      env: { LD_PRELOAD: library ?? "", NO_FAKE_STAT: "1", ...fakeClockEnv(fixture, 1, hours) },
    });
    const restore = ["restore", fixture.dataDirOf(1), "--id", "2"];
    const recover = ["recover", "--yes", "--timeout", "200ms"];
    await expectFailure(fixture, restore, 8, "outside the years", withClock(99 * HOURS_PER_YEAR));
    for (const args of [recover, restore])
      await expectFailure(
        fixture,
        args,
        8,
        /is earlier than the last entry[^]* --ignore-clock/,
        withClock(-1),
      );
    for (const args of [recover, restore])
      await fixture.mustRun([...args, "--ignore-clock"], withClock(-50 * HOURS_PER_YEAR));
    await fixture.up(2).ready();
    expect(await fixture.mustRun(["send", "a", "--timeout", "20s"])).toMatch(/^1000000002 /);
    const put = await fixture.mustRun(["kv", "put", "a", "1", "--json", "--timeout", "20s"]);
    // An unused store skips a billion revisions, plus a share of the billion skipped indexes.
    expect(JSON.parse(put)).toMatchObject({ revision: 1_012_500_001 });
  });
});
