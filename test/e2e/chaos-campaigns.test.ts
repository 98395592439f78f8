/**
 * Shows that the chaos campaigns can fail: they detect a stale read and a crash, and their power
 * cuts really lose data.
 *
 * The mutation tests show that the campaigns detect real bugs.
 */
import { closeSync, fdatasyncSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import { mayRetry, SafetyViolation } from "../chaos/campaign.ts";
import { killCampaign } from "../chaos/campaigns/kill.ts";
import { checkUnderFaults, isolateMachine } from "../chaos/campaigns/kv.ts";
import { defineClusterCampaign } from "../chaos/cluster-campaign.ts";
import {
  keepSomeSectors,
  LoopDisk,
  loopDiskSkipReason,
  readRecentFiles,
} from "../chaos/loop-disk.ts";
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

describe("a campaign in which a node crashes", () => {
  it("fails and is not retried", async () => {
    const campaign = defineClusterCampaign({
      ...killCampaign,
      maxConcurrentRounds: 1,
      unitsPerWorker: 1,
      unitsPerRound: 1,
      load: { clients: 0, sendersPerClient: 0, readersPerClient: 0, maxDelayMs: 0 },
      createStats: () => null,
      summarize: () => "",
      async prepareFaults({ nodes, recorder }) {
        await recorder.send(await nodes.client(), "one", ["entry"], { timeoutMs: 60_000 });
        return async () => {
          nodes.node(1).signal("SIGABRT");
          await nodes.node(1).exited;
          return 1;
        };
      },
    });
    const result = await campaign.run({ target: 1, seconds: Infinity, seed: 1, progress() {} });
    const [, saved] = /saved in (\S+)\)/.exec(result.failures.join()) ?? [];
    if (saved !== undefined) rmSync(saved, { recursive: true });
    expect(result.failures).toEqual([expect.stringContaining("node 1 ended with SIG")]);
    expect(mayRetry(campaign, result)).toBe(false);
  });
});
