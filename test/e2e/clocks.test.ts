/** Wall clocks that are wrong, under real nodes: libfaketime gives each process one of its own.
 *  Clocks that run at another rate are the simulator's (test/support/simulator/nemesis/processes.ts). */
import { existsSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { parseLog } from "../support/e2e/assertions.ts";
import { sleep, type ProcessFixture, createFixture } from "../support/e2e/cluster-fixture.ts";

const HOUR_MS = 3_600_000;
const HOURS_A_YEAR = 8_766;
const IDS = [1, 2, 3];
const library = findLibrary();
if (library === null) console.warn("skipped: clocks that jump (needs libfaketime: faketime)");

/** Where Debian and others keep it; null when it is not installed. */
function findLibrary(): string | null {
  const folders = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].filter((path) => existsSync(path));
  const places = folders.flatMap((folder) => [
    folder,
    ...readdirSync(folder).map((name) => join(folder, name)),
  ]);
  const files = places.map((place) => join(place, "faketime", "libfaketimeMT.so.1"));
  return files.find((file) => existsSync(file)) ?? null;
}

/** A wall clock that `setClock` sets while the node runs; its monotonic clock stays right. */
function wallClock(made: ProcessFixture, id: number, hours: number): Record<string, string> {
  setClock(made, id, hours);
  return {
    FAKETIME_TIMESTAMP_FILE: join(made.directory, `clock-${id}`),
    FAKETIME_NO_CACHE: "1",
    DONT_FAKE_MONOTONIC: "1",
  };
}

/** So many hours ahead of the true time from now on. */
function setClock(made: ProcessFixture, id: number, hours: number): void {
  const file = join(made.directory, `clock-${id}`);
  writeFileSync(`${file}.new`, `${hours < 0 ? "-" : "+"}${Math.abs(hours)}h\n`);
  renameSync(`${file}.new`, file);
}

it.skipIf(library === null)(
  "wall clocks that are years apart, and jump, hinder nobody: three found a cluster, take entries, elect another leader and start again",
  async () => {
    // A board without a battery, the true time, and a year that was typed wrongly.
    const hours = [-56, 0, 99].map((years) => years * HOURS_A_YEAR);
    const made = createFixture();
    for (const id of IDS) {
      const clock = wallClock(made, id, hours[id - 1]!);
      const env = { LD_PRELOAD: library ?? "", NO_FAKE_STAT: "1", ...clock };
      made.start(["up", "--id", String(id)], { env });
    }
    await made.ready();
    expect(made.node(1).lines[0]).toMatch(/^1970-/);
    expect(made.node(3).lines[0]).toMatch(/^212\d-/);
    for (const id of IDS) {
      await made.mustRun(["transfer-leader", String(id)]);
      const leader = await made.leader();
      for (const ahead of [7, hours[id - 1]!]) {
        setClock(made, id, ahead);
        await sleep(700);
      }
      await made.mustRun(["send", `while ${id} leads`, "--timeout", "20s"]);
      expect(await made.leader()).toEqual(leader);
      await made.node(id).stop();
      await made.restart(id).ready();
    }
    for (const id of IDS)
      expect(await made.mustRun(["log", "--raw", "--node", String(id)])).toBe(
        "while 1 leads\nwhile 2 leads\nwhile 3 leads\n",
      );
    await made.waitUntilHealthy();
    // What has a later year would be kept until then, with all behind it. Seven hours ahead was the
    // middle clock at times, and clocks are compared once a second.
    const log = parseLog(await made.mustRun(["log", "--all", "--json"]));
    expect(Math.max(...log.map(({ timeMs }) => timeMs))).toBeLessThan(Date.now() + 8 * HOUR_MS);
    expect(made.formatNodeOutput()).not.toMatch(/a bug in raft|corrupt|NaN|Invalid/);
  },
);
