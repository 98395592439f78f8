/** Tests the reports on the directory of a stopped node. */

import { describe, expect, it } from "vitest";
import { inspectDisk } from "../../../../src/storage/offline/inspect.ts";
import { verifyDisk } from "../../../../src/storage/offline/verify.ts";
import type { FakeDisk } from "../../../support/storage/fake-disk.ts";
import { createMemberDisk, FIRST_START } from "../../../support/storage/identity-tools.ts";
import { SMALL_LIMITS, tryOpenTestStorage } from "../../../support/storage/log-fixture.ts";

describe("inspectDisk and verifyDisk", () => {
  it("report the identity, the number of entries and the intact files of a stopped member", async () => {
    const disk = await createMemberDisk();
    expect(inspectDisk(disk)).toMatchObject({
      identity: { createdAtMs: 7, lastUsedMs: FIRST_START.nowMs },
      entries: 2,
      lastIndex: 2,
    });
    const { ok, files } = verifyDisk(disk, SMALL_LIMITS);
    expect(ok).toBe(true);
    expect(files).toContainEqual(expect.objectContaining({ state: "intact", entries: 2 }));
  });

  it.each<[string, (disk: FakeDisk) => void]>([
    ["is corrupt", (disk) => disk.flipBit("identity", 200)],
    ["is missing", (disk) => disk.remove("identity")],
  ])("do not call a log empty if the identity file %s", async (_, spoil) => {
    const disk = await createMemberDisk();
    spoil(disk);
    expect(inspectDisk(disk)).toMatchObject({ identity: null, entries: null, lastIndex: null });
  });

  it("report a flipped bit in a segment header as corruption only if the node could not start", async () => {
    const intact = await createMemberDisk();
    const counts = { intact: 0, corrupt: 0 };
    for (let bit = 0; bit < 120 * 8; bit += 3) {
      const disk = intact.copy();
      disk.flipBit("0000000001.log", bit);
      const { ok } = verifyDisk(disk, SMALL_LIMITS);
      expect(tryOpenTestStorage(disk).ok, `bit ${bit}`).toBe(ok);
      counts[ok ? "intact" : "corrupt"] += 1;
    }
    expect(counts.corrupt).toBeGreaterThan(300);
  });
});
