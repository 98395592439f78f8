/** A machine whose disk can fail, forget and be lost, and whose process can end in the middle of a
 *  turn. */

import type { Random } from "../../../src/base/random.ts";
import type { Disk, DiskSpace } from "../../../src/os/disk.ts";
import { SimMachine, type MachineOptions } from "../../../src/sim/machine.ts";
import type { SimProcess } from "../../../src/sim/process.ts";
import { FakeDisk, observeDisk } from "../storage/fake-disk.ts";

/** How a machine's disk behaves. Times are of the world. */
export interface DiskQuality {
  readonly minSyncMs: number;
  readonly maxSyncMs: number;
  /** Probability that a sync takes `maxSlowSyncMs`. */
  readonly slowProbability: number;
  readonly maxSlowSyncMs: number;
}

export const FAST_DISK: DiskQuality = {
  minSyncMs: 0.1,
  maxSyncMs: 0.5,
  slowProbability: 0,
  maxSlowSyncMs: 0,
};

/** What looks on at the disk. */
interface DiskObserver {
  /** A file, or the directory ("."), became durable. */
  readonly onSync: (path: string) => void;
  readonly onSlowSync: () => void;
}

export class FaultyMachine extends SimMachine {
  disk = this.createDisk();
  diskQuality = FAST_DISK;
  /** Disk operations until the process ends in the middle of its turn; Infinity: it does not. */
  operationsUntilCrash = Infinity;
  /** What happens when they are used up. */
  onCrashPoint: () => void = () => undefined;
  readonly #observer: DiskObserver;

  constructor(options: MachineOptions, observer: DiskObserver) {
    super(options);
    this.#observer = observer;
  }

  /** An empty disk that takes this machine's time. */
  createDisk(): FakeDisk {
    return new FakeDisk({ schedule: (run) => this.#scheduleSync(run) });
  }

  #scheduleSync(run: () => void): void {
    const { scheduler, diskRandom } = this.options;
    const { process } = this;
    const delayMs = drawSyncMs(this.diskQuality, diskRandom, this.#observer.onSlowSync);
    process?.at(scheduler.nowMs + delayMs, run);
  }

  /** `operationsUntilCrash`: on its disk, until the process ends in the middle of a turn. */
  override start(operationsUntilCrash = Infinity): void {
    if (!this.running) this.operationsUntilCrash = operationsUntilCrash;
    super.start();
  }

  /** SIGKILL: the page cache stays. */
  override kill(): void {
    if (this.process !== null) this.disk.crash();
    super.kill();
  }

  /** The power goes: some part of what was not synced is lost. `random` decides; `keptFraction` is the part
   *  that stays. */
  cutPower(random: Random, keptFraction: number): void {
    this.kill();
    this.disk.powerCut(random, keptFraction);
  }

  /** The disk is gone with everything on it; an empty one is in its place. */
  wipe(): void {
    this.kill();
    this.disk = this.createDisk();
  }

  /** Its disk holds what that of `machine` does, its own by default, in other files. */
  copyDisk(machine: FaultyMachine = this): void {
    this.kill();
    this.disk = machine.disk.copy((run) => this.#scheduleSync(run));
  }

  protected override openDisk(process: SimProcess): Disk {
    return observeDisk(this.disk, {
      before: () => this.#beforeDiskOperation(process),
      synced: this.#observer.onSync,
    });
  }

  protected override diskSpace(): DiskSpace {
    return this.disk.space();
  }

  /** Each operation can be the last one of its process: the rest of its turn happens nowhere. */
  #beforeDiskOperation(process: SimProcess): boolean {
    if (!process.alive) return false;
    this.operationsUntilCrash -= 1;
    if (this.operationsUntilCrash > 0) return true;
    this.operationsUntilCrash = Infinity;
    this.onCrashPoint();
    process.alive = false;
    return false;
  }
}

/** When a sync that starts now is done, ms from now. */
function drawSyncMs(quality: DiskQuality, random: Random, onSlowSync: () => void): number {
  if (quality.slowProbability > 0 && random() < quality.slowProbability) {
    onSlowSync();
    return quality.maxSlowSyncMs * random();
  }
  return quality.minSyncMs + random() * (quality.maxSyncMs - quality.minSyncMs);
}
