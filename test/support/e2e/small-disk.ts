/** Mounts small disks in memory, and fills them. Needs root on Linux. */
import { spawnSync } from "node:child_process";
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { mustRun, type ProcessFixture } from "./process-fixture.ts";

/** Reports whether this process may mount a tmpfs. */
export function canMountTmpfs(): boolean {
  if (process.getuid?.() !== 0 || process.platform !== "linux") return false;
  const directory = mkdtempSync("/tmp/raft-try-");
  const { status } = spawnSync("mount", ["-t", "tmpfs", "-o", "size=1m", "raft-try", directory]);
  if (status === 0) spawnSync("umount", [directory]);
  rmSync(directory, { recursive: true });
  return status === 0;
}

/**
 * Mounts a tmpfs in the fixture's directory until the test ends, and returns the mount point.
 *
 * @param option - A further mount option. By default, the number of files is unlimited.
 */
export function mountSmallDisk(
  fixture: ProcessFixture,
  mebibytes: number,
  option = "nr_inodes=0",
): string {
  const disk = join(fixture.directory, "small");
  mkdirSync(disk);
  mustRun("mount", ["-t", "tmpfs", "-o", `size=${mebibytes}m,${option}`, "raft-test", disk]);
  onTestFinished(() => void spawnSync("umount", ["-l", disk]));
  return disk;
}

/** Appends to the file "filling" on `disk` until the disk is full. */
export function fillDisk(disk: string): void {
  const zeros = Buffer.alloc(4_096);
  expect(() => {
    for (;;) appendFileSync(join(disk, "filling"), zeros);
  }).toThrow(/ENOSPC/);
}
