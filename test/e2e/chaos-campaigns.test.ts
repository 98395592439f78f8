/**
 * Tests the tools on which the chaos campaigns rely: the check of the key-value store, the
 * simulated power cut and the detection of unexpected exits.
 *
 * The mutation tests show that the campaigns detect real bugs.
 */
import { closeSync, fdatasyncSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import { SafetyViolation } from "../chaos/campaign.ts";
import { checkUnderFaults, isolateMachine } from "../chaos/campaigns/kv.ts";
import {
  keepSomeSectors,
  LoopDisk,
  loopDiskSkipReason,
  readRecentFiles,
} from "../chaos/loop-disk.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { noLanReason } from "../support/e2e/lan-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

describe.skipIf(noLanReason !== null)("the campaign for the key-value store", () => {
  it("detects the stale results of serializable gets during a partition", async () => {
    const error = await checkUnderFaults(1, [isolateMachine], true).catch(
      (cause: unknown) => cause,
    );
    const [, saved] = /saved in (\S+)\)/.exec(String(error)) ?? [];
    if (saved !== undefined) rmSync(saved, { recursive: true });
    expect(String(error)).toMatch(
      /read revision \d+, although .* had returned before it was called/,
    );
    expect(error).toBeInstanceOf(SafetyViolation);
  });
});

const SECTOR_BYTES = 512;
const SECTOR_COUNT = 2_000;
const noLoopDisk = loopDiskSkipReason(tmpdir());
if (noLoopDisk !== null) console.warn(`skipped: simulated power cuts (${noLoopDisk})`);

describe("LoopDisk (a loop device that simulates power cuts)", () => {
  it.skipIf(noLoopDisk !== null)(
    "keeps synced data and loses unsynced data after a power cut",
    async () => {
      const disk = LoopDisk.create(temporaryDirectory("loop"), 16);
      onTestFinished(() => disk.removeSync());
      const path = join(disk.path, "file");
      const size = SECTOR_COUNT * SECTOR_BYTES;
      const fill = (file: number, value: number) =>
        writeSync(file, new Uint8Array(size).fill(value), 0, size, 0);
      const countSectorsWith = (value: number) => {
        const bytes = readFileSync(path);
        expect(bytes).toHaveLength(size);
        const firstBytes = Array.from(
          { length: SECTOR_COUNT },
          (_, sector) => bytes[sector * SECTOR_BYTES],
        );
        return firstBytes.filter((item) => item === value).length;
      };
      let file = openSync(path, "w");
      fill(file, 1);
      fdatasyncSync(file);
      fill(file, 2);
      expect(countSectorsWith(2)).toBe(SECTOR_COUNT);
      const unsynced = readRecentFiles(disk.path);
      disk.cutPower();
      expect(() => fill(file, 3)).toThrow(/EIO/);
      closeSync(file);
      await disk.restart();
      expect(countSectorsWith(1)).toBe(SECTOR_COUNT);
      const { lost, kept } = keepSomeSectors(unsynced, seededRandom(1));
      expect(lost + kept).toBe(SECTOR_COUNT);
      expect(Math.min(lost, kept)).toBeGreaterThan(0);
      expect([countSectorsWith(1), countSectorsWith(2)]).toEqual([lost, kept]);
      // Cut the power again, this time after syncing all writes.
      file = openSync(path, "r+");
      fill(file, 3);
      fdatasyncSync(file);
      disk.cutPower();
      closeSync(file);
      await disk.restart();
      expect(countSectorsWith(3)).toBe(SECTOR_COUNT);
    },
  );
});

describe("RunningProcess", () => {
  it("reports a child process's exit as unexpected unless the test called stop() or kill()", async () => {
    const fixture = await startCluster(3);
    await fixture.node(1).kill();
    expect(await fixture.node(2).stop()).toBe(0);
    // Simulate an external SIGKILL, such as the kernel sends when memory runs out.
    fixture.node(3).signal("SIGKILL");
    await until("node 3 has exited", () => !fixture.node(3).isRunning);
    expect(fixture.nodes.map(({ unexpectedExit }) => unexpectedExit)).toEqual([
      ...[null, null, expect.stringMatching(/^ended with SIGKILL: /)],
    ]);
    const restarted = fixture.restart(2);
    await restarted.waitForLine(/./);
    restarted.signal("SIGTERM");
    await restarted.exited;
    expect(restarted.unexpectedExit).toMatch(/^ended with (0|SIGTERM): /);
  });
});
