/** Tests the free space on a file system whose transfers are larger than its blocks. */

import { describe, expect, it, vi } from "vitest";
import type * as Fs from "node:fs";
import { freeSpaceAt, queryDiskSpace } from "../../../../src/base/os/disk-space.ts";

vi.mock("node:fs", async (load) => {
  // These sizes are those of a bind mount of Docker Desktop.
  const sizes = { bsize: 1 << 20, frsize: 4_096 };
  const stats = { ...sizes, blocks: 100, bfree: 10, bavail: 10, files: 0, ffree: 0 };
  return {
    ...(await load<typeof Fs>()),
    statfsSync: () => stats,
    statfs: (_: string, done: (error: null, result: object) => void) => done(null, stats),
  };
});

describe("the space on a disk", () => {
  it("is counted in blocks, and not in transfers", async () => {
    expect(freeSpaceAt("/").bytes).toBe(40_960);
    const space = await new Promise((done) => queryDiskSpace("/", done));
    expect(space).toEqual({ freeBytes: 40_960, diskBytes: 409_600 });
  });
});
