/** Extends the simulated machine with disk faults, power cuts, and crashes at disk operations. */

import type { Random } from "../../../src/base/random.ts";
import { type Disk, DiskFailure, type DiskSpace } from "../../../src/base/os/disk.ts";
import { SimMachine, type MachineOptions } from "../../../src/teaching/simulator/machine.ts";
import type { SimProcess } from "../../../src/teaching/simulator/process.ts";
import { FakeDisk, observeDisk } from "../storage/fake-disk.ts";

/** The latency of a machine's disk, in simulated milliseconds. */
export interface DiskQuality {
  readonly minSyncMs: number;
  readonly maxSyncMs: number;
  /**
   * The probability that a sync is slow. A slow sync takes a random time of up to `maxSlowSyncMs`.
   */
  readonly slowProbability: number;
  readonly maxSlowSyncMs: number;
}

/** A disk whose syncs take 0.1 to 0.5 ms and are never slow. */
export const FAST_DISK: DiskQuality = {
  minSyncMs: 0.1,
  maxSyncMs: 0.5,
  slowProbability: 0,
  maxSlowSyncMs: 0,
};

/** The callbacks through which a machine reports the activity of its disk. */
interface DiskObserver {
  /** Called after a sync has made a file durable. The path "." means the directory. */
  readonly onSync: (path: string) => void;
  readonly onSlowSync: () => void;
}

/** A simulated machine whose disk can fail, lose unsynced data in a power cut, or be replaced. */
export class FaultyMachine extends SimMachine {
  disk = this.createDisk();
  diskQuality = FAST_DISK;
  /** The name of a file that the node has no permission to open or create, or null. */
  forbiddenFile: string | null = null;
  /**
   * The number of disk operations until the process crashes. Infinity means that it does not crash.
   */
  operationsUntilCrash = Infinity;
  /** A callback that runs when `operationsUntilCrash` reaches 0, just before the process dies. */
  onCrashPoint: () => void = () => undefined;
  readonly #observer: DiskObserver;

  constructor(options: MachineOptions, observer: DiskObserver) {
    super(options);
    this.#observer = observer;
  }

  /** Creates an empty disk whose sync latency follows this machine's `diskQuality`. */
  createDisk(): FakeDisk {
    return new FakeDisk({ schedule: (run) => this.#scheduleSync(run) });
  }

  #scheduleSync(run: () => void): void {
    const { scheduler, diskRandom } = this.options;
    const { process } = this;
    const delayMs = drawSyncMs(this.diskQuality, diskRandom, this.#observer.onSlowSync);
    process?.at(scheduler.nowMs + delayMs, run);
  }

  /** Starts a node process, which crashes at its disk operation number `operationsUntilCrash`. */
  override start(operationsUntilCrash = Infinity): void {
    if (!this.running) this.operationsUntilCrash = operationsUntilCrash;
    super.start();
  }

  /** Kills the process, as SIGKILL does. Unsynced writes stay in the page cache. */
  override kill(): void {
    if (this.process !== null) this.disk.crash();
    super.kill();
  }

  /**
   * Kills the process and discards a random part of the unsynced writes, as a power cut does.
   *
   * @param survivalProbability - The probability that each unsynced sector survives.
   */
  cutPower(random: Random, survivalProbability: number): void {
    this.kill();
    this.disk.powerCut(random, survivalProbability);
  }

  /** Kills the process, writes the page cache to the disk, and empties the cache. */
  reboot(): void {
    this.kill();
    this.disk.writeBack();
  }

  /** Kills the process and replaces the disk with an empty one. */
  wipe(): void {
    this.kill();
    this.disk = this.createDisk();
  }

  /**
   * Kills the process and replaces the disk with a copy of the disk of `machine`. The copied files
   * have new file IDs, as they would after `cp`.
   */
  copyDisk(machine: FaultyMachine = this): void {
    this.kill();
    this.disk = machine.disk.copy((run) => this.#scheduleSync(run));
  }

  protected override openDisk(process: SimProcess): Disk {
    const disk = observeDisk(this.disk, {
      beforeOperation: () => this.#beforeDiskOperation(process),
      onSynced: this.#observer.onSync,
    });
    const open = disk.open.bind(disk);
    disk.open = (path, create) => {
      if (path === this.forbiddenFile) throw new DiskFailure("EACCES", path, "permission denied");
      return open(path, create);
    };
    return disk;
  }

  protected override diskSpace(): DiskSpace {
    return this.disk.space();
  }

  /**
   * Counts down to the planned crash, and returns whether the disk operation may proceed. After the
   * crash, the rest of the process's current event has no effect.
   */
  #beforeDiskOperation(process: SimProcess): boolean {
    if (!process.alive) return false;
    this.operationsUntilCrash -= 1;
    if (this.operationsUntilCrash > 0) return true;
    this.operationsUntilCrash = Infinity;
    this.onCrashPoint();
    process.exit();
    return false;
  }
}

/** Returns a random duration for one sync, in milliseconds. */
function drawSyncMs(quality: DiskQuality, random: Random, onSlowSync: () => void): number {
  if (quality.slowProbability > 0 && random() < quality.slowProbability) {
    onSlowSync();
    return quality.maxSlowSyncMs * random();
  }
  return quality.minSyncMs + random() * (quality.maxSyncMs - quality.minSyncMs);
}
