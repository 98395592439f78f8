/** Keys on a USB stick: its file system has neither permissions nor hard links. */
import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";

const run = (command: string) => spawnSync("sh", ["-c", command], { encoding: "utf8" });

/** What sticks are formatted with, and how this machine may mount it. */
const FILE_SYSTEMS = [
  ["mkfs.vfat", "mount -t vfat -o umask=022"],
  ["mkfs.exfat", "mount -i -t exfat -o umask=022"],
  ["mkfs.exfat", "mount.exfat-fuse -o umask=022"],
] as const;

/** Mounts a stick of 16 MiB there until the test ends; false where the machine cannot. */
function insertStick(directory: string): boolean {
  const image = `${directory}.image`;
  writeFileSync(image, "");
  truncateSync(image, 16 << 20);
  mkdirSync(directory);
  const { status, stdout } = run(`losetup --find --show ${image}`);
  if (status !== 0) return false;
  const device = stdout.trim();
  onTestFinished(() => void run(`umount ${directory}; losetup --detach ${device}`));
  return FILE_SYSTEMS.some(
    ([make, mount]) => run(`${make} ${device} && ${mount} ${device} ${directory}`).status === 0,
  );
}

it("a key can be made on a USB stick and used from there", async (context) => {
  const made = createFixture();
  const stick = join(made.directory, "stick");
  if (!insertStick(stick)) {
    // Finished, and skipped on purpose: only trying tells whether this machine can make one.
    const reason = "a USB stick (needs root, loop devices, exfatprogs and exfat-fuse)";
    console.warn(`skipped: ${reason}`);
    return context.skip(reason);
  }
  const key = join(stick, "raft.key");
  await made.mustRun(["key", "new", "--cluster", made.cluster, "--key-file", key]);
  chmodSync(key, 0o600);
  expect(statSync(key).mode & 0o077).not.toBe(0);
  await made.bootstrap(1, "--key-file", key);
  expect(await made.mustRun(["send", "carried", "--key-file", key])).toMatch(/^2 /);
});
