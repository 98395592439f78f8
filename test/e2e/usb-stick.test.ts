/** Tests key files on a USB stick, whose file system has neither permissions nor hard links. */
import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

const run = (command: string) => spawnSync("sh", ["-c", command], { encoding: "utf8" });

/** The commands that create and mount the file systems that are common on USB sticks. */
const FILE_SYSTEMS = [
  ["mkfs.vfat", "mount -t vfat -o umask=022"],
  ["mkfs.exfat", "mount -i -t exfat -o umask=022"],
  ["mkfs.exfat", "mount.exfat-fuse -o umask=022"],
] as const;

/**
 * Mounts a 16 MiB FAT or exFAT image at `directory` until the test ends. Returns false if this
 * machine cannot create or mount the image.
 */
function mountStick(directory: string): boolean {
  const image = `${directory}.image`;
  writeFileSync(image, "");
  truncateSync(image, 16 << 20);
  mkdirSync(directory);
  const { status, stdout } = run(`losetup --find --show ${image}`);
  if (status !== 0) return false;
  const device = stdout.trim();
  onTestFinished(() => void run(`umount ${directory}; losetup --detach ${device}`));
  return FILE_SYSTEMS.some(
    ([mkfs, mount]) => run(`${mkfs} ${device} && ${mount} ${device} ${directory}`).status === 0,
  );
}

describe("a key file on a FAT or exFAT file system", () => {
  it("can be created and used although its permissions cannot be restricted", async (context) => {
    const fixture = createFixture();
    const stick = join(fixture.directory, "stick");
    if (!mountStick(stick)) {
      // Skip at run time, because only an attempt shows whether this machine can mount the image.
      const reason = "a USB stick (needs root, loop devices, exfatprogs and exfat-fuse)";
      console.warn(`skipped: ${reason}`);
      return context.skip(reason);
    }
    const key = join(stick, "raft.key");
    await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, "--key-file", key]);
    chmodSync(key, 0o600);
    expect(statSync(key).mode & 0o077).not.toBe(0);
    await fixture.bootstrap(1, "--key-file", key);
    expect(await fixture.mustRun(["send", "carried", "--key-file", key])).toMatch(/^2 /);
  });
});
