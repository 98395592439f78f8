/**
 * Simulates power loss for an ext4 file system on a loop device.
 *
 * A power cut is the EXT4_IOC_SHUTDOWN ioctl without a journal flush. Unsynced data is lost, and
 * all later I/O fails with EIO, as on a dead disk. Mounting the file system again simulates a
 * reboot. This requires Linux, root, `mount` and `mkfs.ext4`.
 */
import { dlopen, FFIType } from "bun:ffi";
import { execFile, spawnSync } from "node:child_process";
import {
  closeSync,
  constants,
  existsSync,
  fdatasyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Random } from "../../src/base/random.ts";
import { onProcessExit, mustRun } from "../support/e2e/process-fixture.ts";
import { until } from "../support/e2e/wait.ts";

/** The ioctl request number, defined by the kernel as `_IOR('X', 125, u32)`. */
const EXT4_IOC_SHUTDOWN = 0x8004_587dn;
/** The ioctl flag that discards even the part of the journal that is still in memory. */
const EXT4_GOING_FLAGS_NOLOGFLUSH = 2;
/** The unit that a disk writes atomically. */
const SECTOR_BYTES = 512;
/** The age beyond which a file's last write is assumed to have been synced. */
const MAX_UNSYNCED_AGE_MS = 2_000;
/**
 * The time limit for unmounting. A process that has just exited may keep the mount busy briefly.
 */
const UNMOUNT_TIMEOUT_MS = 15_000;

/** The mounted disks, which are removed when this process exits. */
const mounted = new Set<LoopDisk>();
const removeAll = () => mounted.forEach((disk) => disk.removeSync());

/** Loads libc on demand, because the file libc.so.6 exists only on Linux. */
const libc = () =>
  dlopen("libc.so.6", {
    ioctl: { args: [FFIType.i32, FFIType.u64, FFIType.ptr], returns: FFIType.i32 },
  }).symbols;

/**
 * Returns the reason why loop disks do not work on this machine, or null if they do. Creates a
 * trial disk in `directory`, because a container may forbid any of the steps.
 */
export function loopDiskSkipReason(directory: string): string | null {
  if (process.platform !== "linux") return "needs Linux";
  if (process.getuid?.() !== 0) return "needs root";
  if (Bun.which("mkfs.ext4") === null) return "needs mkfs.ext4 (apt-get install e2fsprogs)";
  if (Bun.which("mount") === null || Bun.which("losetup") === null)
    return "needs mount and losetup (apt-get install mount)";
  const trialDirectory = join(directory, `raft-try-loop-${process.pid}`);
  let disk: LoopDisk | undefined;
  try {
    disk = LoopDisk.create(trialDirectory, 16);
    disk.cutPower();
    return null;
  } catch (error) {
    return `loop devices cannot be mounted here (${String(error)})`;
  } finally {
    disk?.removeSync();
    rmSync(trialDirectory, { recursive: true, force: true });
  }
}

/** An ext4 file system in an image file, whose power a test can cut. */
export class LoopDisk {
  /** The mount point. */
  readonly path: string;
  readonly #image: string;
  #descriptor: number | null = null;

  private constructor(directory: string) {
    this.#image = join(directory, "image");
    this.path = join(directory, "disk");
  }

  /**
   * Creates a sparse image in `directory`, formats it and mounts it.
   *
   * @throws {Error} If formatting or mounting fails.
   */
  static create(directory: string, mebibytes: number): LoopDisk {
    const disk = new LoopDisk(directory);
    mkdirSync(disk.path, { recursive: true });
    writeFileSync(disk.#image, "");
    truncateSync(disk.#image, mebibytes * 1_048_576);
    mustRun("mkfs.ext4", ["-q", "-F", "-m", "0", disk.#image]);
    mustRun("mount", disk.#mountArguments());
    disk.#handleMounted();
    return disk;
  }

  /** Cuts the power immediately. Unsynced data is lost, and later I/O fails with EIO. */
  cutPower(): void {
    if (this.#descriptor === null) throw new Error(`${this.path} is not mounted`);
    const flags = new Uint32Array([EXT4_GOING_FLAGS_NOLOGFLUSH]);
    if (libc().ioctl(this.#descriptor, EXT4_IOC_SHUTDOWN, flags) !== 0)
      throw new Error(`${this.path}: EXT4_IOC_SHUTDOWN was refused`);
  }

  /**
   * Simulates a reboot by remounting the disk. Processes with open files on the disk must have
   * exited.
   */
  async restart(): Promise<void> {
    this.#closeDescriptor();
    let error: string | null = "";
    const tryRemount = async (): Promise<boolean> => {
      error = (await tryCommand("umount", [this.path])) ?? (await this.#remount());
      return error === null;
    };
    await until(() => `${this.path}: ${error}`, tryRemount, UNMOUNT_TIMEOUT_MS);
  }

  /**
   * Mounts the disk and checks that it is writable. The check is needed because a mount namespace
   * that another process has created keeps the dead file system alive. In that case, `mount`
   * returns the dead file system again.
   *
   * @returns The reason why the disk is not usable yet, or null on success.
   */
  async #remount(): Promise<string | null> {
    mounted.delete(this);
    const error = await tryCommand("mount", this.#mountArguments());
    if (error !== null) throw new Error(error);
    this.#handleMounted();
    try {
      const probe = join(this.path, "alive");
      writeFileSync(probe, "");
      rmSync(probe);
      return null;
    } catch {
      this.#closeDescriptor();
      return "another mount namespace still holds the failed disk";
    }
  }

  /** Unmounts the disk, even if it is busy, and deletes its image. */
  removeSync(): void {
    this.#closeDescriptor();
    if (mounted.delete(this)) spawnSync("umount", ["-l", this.path]);
    rmSync(this.#image, { force: true });
  }

  /**
   * Returns the arguments for `mount`. The `loop` option frees the loop device on the last unmount.
   */
  #mountArguments(): string[] {
    return ["-t", "ext4", "-o", "loop,noatime", this.#image, this.path];
  }

  #handleMounted(): void {
    onProcessExit(removeAll);
    mounted.add(this);
    this.#descriptor = openSync(this.path, constants.O_RDONLY | constants.O_DIRECTORY);
  }

  #closeDescriptor(): void {
    if (this.#descriptor !== null) closeSync(this.#descriptor);
    this.#descriptor = null;
  }
}

/**
 * Reads the recently written files in a directory, including their unsynced data. Only these files
 * can differ from what is on the disk. The writer must stay paused from this call until the power
 * cut.
 *
 * @returns The content of each file, keyed by its path.
 */
export function readRecentFiles(directory: string): ReadonlyMap<string, Uint8Array> {
  const files = readdirSync(directory).map((name) => join(directory, name));
  const isRecent = (file: string) => {
    const stat = statSync(file);
    return stat.isFile() && stat.mtimeMs > Date.now() - MAX_UNSYNCED_AGE_MS;
  };
  return new Map(files.filter(isRecent).map((file) => [file, readFileSync(file)]));
}

/**
 * Writes a random subset of the unsynced sectors back to the disk after a power cut.
 *
 * A real disk reorders writes, so any subset of sectors can survive. The power cut alone would
 * hardly ever tear a write, because the kernel writes whole ranges.
 *
 * @param before - The result of `readRecentFiles` from before the power cut.
 * @returns The numbers of unsynced sectors that were lost and kept.
 */
export function keepSomeSectors(
  before: ReadonlyMap<string, Uint8Array>,
  random: Random,
): { readonly lost: number; readonly kept: number } {
  let lost = 0;
  let kept = 0;
  const keepProbability = random();
  for (const [file, written] of before) {
    if (!existsSync(file)) continue;
    const durable = readFileSync(file);
    // A file that grew cannot be torn, because its new size was lost with the journal.
    if (durable.length !== written.length) continue;
    const descriptor = openSync(file, constants.O_RDWR);
    for (let offset = 0; offset < written.length; offset += SECTOR_BYTES) {
      const sector = written.subarray(offset, offset + SECTOR_BYTES);
      if (Buffer.compare(sector, durable.subarray(offset, offset + SECTOR_BYTES)) === 0) continue;
      if (random() < keepProbability) {
        writeSync(descriptor, sector, 0, sector.length, offset);
        kept += 1;
      } else lost += 1;
    }
    fdatasyncSync(descriptor);
    closeSync(descriptor);
  }
  return { lost, kept };
}

/** Runs a command. Returns its error message, or null if it succeeded. */
function tryCommand(command: string, args: readonly string[]): Promise<string | null> {
  return promisify(execFile)(command, args).then(() => null, String);
}
