/** A small share of the measures on real processes, so that they cannot rot. That they see what
 *  they look for is shown by planted bugs; that a cut disk forgets what was not synced, and only
 *  that, and that no end of a process is overlooked, is shown here. */
import { closeSync, fdatasyncSync, openSync, readFileSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import { noLanReason } from "../support/e2e/lan-fixture.ts";
import { temporaryFolder } from "../support/temporary-directory.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { suffer } from "../chaos/identity.ts";
import {
  keepSomeSectors,
  LoopDisk,
  loopDisksUnavailable,
  recentFiles,
} from "../chaos/loop-disk.ts";
import { MEASURES } from "../chaos/campaigns.ts";
import { hold, partialLan } from "../chaos/partial.ts";

/** So much of a measure breaks no promise. */
async function expectKept(name: string, target: number, seconds = Infinity): Promise<void> {
  const measure = MEASURES.find((each) => each.name === name)!;
  const why = measure.unavailable?.() ?? null;
  if (why !== null) return console.warn(`skipped: ${measure.title} (${why})`);
  const figure = await measure.run({ target, seconds, seed: 1, progress: () => {} });
  expect(figure.bad, figure.failures.join("\n")).toBe(0);
  expect(figure.done).toBeGreaterThan(0);
  expect(figure.text).toMatch(/\d/);
}

describe.concurrent("a small share of the measure", () => {
  it.each([
    ["kill", 5],
    ["linearizable", 400],
    ["pause", 1],
    ["power-cuts", 3],
    ["disk-faults", 3],
  ])("%s breaks no promise", (name, target) => expectKept(name, target));

  it.each(["wiped disk", "wiped during bootstrap"])("identity mends this: %s", (kind) =>
    suffer(kind, 7),
  );
});

// These look at times.
describe("a small share of the measure", () => {
  it("failover breaks no promise", () => expectKept("failover", 2));

  it("loss breaks no promise", () => expectKept("loss", 1, 0.2));

  it.skipIf(noLanReason !== null)("partial holds one topology", async () => {
    const own = await partialLan(3);
    onTestFinished(() => own.end());
    expect(await hold(own.machines, 5, 3_000)).toBeNull();
  });
});

const SECTOR_BYTES = 512;
const SECTORS = 2_000;
const noLoopDisk = loopDisksUnavailable(tmpdir());
if (noLoopDisk !== null) console.warn(`skipped: a disk whose power is cut (${noLoopDisk})`);

it.skipIf(noLoopDisk !== null)(
  "a disk whose power is cut keeps what was synced, fails from then on, and has lost any part of the rest",
  async () => {
    const disk = LoopDisk.create(temporaryFolder("loop"), 16);
    onTestFinished(() => disk.removeNow());
    const path = join(disk.path, "file");
    const size = SECTORS * SECTOR_BYTES;
    const fill = (file: number, value: number) =>
      writeSync(file, new Uint8Array(size).fill(value), 0, size, 0);
    const sectorsOf = (value: number) => {
      const bytes = readFileSync(path);
      expect(bytes).toHaveLength(size);
      const firsts = Array.from({ length: SECTORS }, (_, at) => bytes[at * SECTOR_BYTES]);
      return firsts.filter((each) => each === value).length;
    };
    let file = openSync(path, "w");
    fill(file, 1);
    fdatasyncSync(file);
    fill(file, 2);
    expect(sectorsOf(2)).toBe(SECTORS);
    const unsynced = recentFiles(disk.path);
    disk.cut();
    expect(() => fill(file, 3)).toThrow(/EIO/);
    closeSync(file);
    await disk.restart();
    expect(sectorsOf(1)).toBe(SECTORS);
    const { lost, kept } = keepSomeSectors(unsynced, seededRandom(1));
    expect(lost + kept).toBe(SECTORS);
    expect(Math.min(lost, kept)).toBeGreaterThan(0);
    expect([sectorsOf(1), sectorsOf(2)]).toEqual([lost, kept]);
    // And once more, synced this time.
    file = openSync(path, "r+");
    fill(file, 3);
    fdatasyncSync(file);
    disk.cut();
    closeSync(file);
    await disk.restart();
    expect(sectorsOf(3)).toBe(SECTORS);
  },
);

it("nodes end as they are told, and any other end is an accident", async () => {
  const made = await startCluster(3);
  await made.node(1).kill();
  expect(await made.node(2).stop()).toBe(0);
  // Somebody else's SIGKILL, as the kernel sends it when memory runs out.
  made.node(3).signal("SIGKILL");
  await until("it has ended", () => !made.node(3).isRunning);
  expect(made.nodes.map(({ unexpectedExit: accident }) => accident)).toEqual([
    ...[null, null, expect.stringMatching(/^ended with SIGKILL: /)],
  ]);
  const again = made.restart(2);
  await again.waitForLine(/./);
  again.signal("SIGTERM");
  await again.exited;
  expect(again.unexpectedExit).toMatch(/^ended with (0|SIGTERM): /);
});
