/** A machine whose disk can fail, forget and be lost, and whose process can end in the middle of a
 *  turn. */

import type { Random } from "../../../src/base/random.ts";
import type { Disk, DiskSpace } from "../../../src/os/disk.ts";
import { Machine as CalmMachine, type MachineOptions } from "../../../src/sim/machine.ts";
import type { Life } from "../../../src/sim/schedule.ts";
import { MemoryDisk, processDisk } from "../storage/fake-disk.ts";

/** How a machine's disk behaves. Times are of the world. */
export interface DiskQuality {
  readonly syncMinMs: number;
  readonly syncMaxMs: number;
  /** Probability that a sync takes `slowMs`. */
  readonly slow: number;
  readonly slowMs: number;
}

export const FAST_DISK: DiskQuality = { syncMinMs: 0.1, syncMaxMs: 0.5, slow: 0, slowMs: 0 };

/** What looks on at the disk. */
interface DiskWatcher {
  /** A file, or the directory ("."), became durable. */
  readonly onSync: (path: string) => void;
  readonly onSlow: () => void;
}

export class Machine extends CalmMachine {
  disk = this.freshDisk();
  diskQuality = FAST_DISK;
  /** Disk operations until the process ends in the middle of its turn; Infinity: it does not. */
  operationsLeft = Infinity;
  /** What happens when they are used up. */
  onLastOperation: () => void = () => undefined;
  readonly #watcher: DiskWatcher;

  constructor(options: MachineOptions, watcher: DiskWatcher) {
    super(options);
    this.#watcher = watcher;
  }

  /** An empty disk that takes this machine's time. */
  freshDisk(): MemoryDisk {
    return new MemoryDisk({ schedule: (run) => this.#syncLater(run) });
  }

  #syncLater(run: () => void): void {
    const { schedule, diskRandom } = this.options;
    const { life } = this;
    const delayMs = syncMs(this.diskQuality, diskRandom, this.#watcher.onSlow);
    life?.at(schedule.nowMs + delayMs, run);
  }

  /** `operations`: on its disk, until the process ends in the middle of a turn. */
  override start(operations = Infinity): void {
    if (!this.running) this.operationsLeft = operations;
    super.start();
  }

  /** SIGKILL: the page cache stays. */
  override kill(): void {
    if (this.life !== null) this.disk.crash();
    super.kill();
  }

  /** The power goes: some part of what was not synced is lost. `random` decides; `keep` is the part
   *  that stays. */
  cutPower(random: Random, keep: number): void {
    this.kill();
    this.disk.powerCut(random, keep);
  }

  /** The disk is gone with everything on it; an empty one is in its place. */
  wipe(): void {
    this.kill();
    this.disk = this.freshDisk();
  }

  /** Its disk holds what that of `machine` does, its own by default, in other files. */
  copyDisk(machine: Machine = this): void {
    this.kill();
    this.disk = machine.disk.copy((run) => this.#syncLater(run));
  }

  protected override openDisk(life: Life): Disk {
    return processDisk(this.disk, {
      before: () => this.#goesOn(life),
      synced: this.#watcher.onSync,
    });
  }

  protected override space(): DiskSpace {
    return this.disk.space();
  }

  /** Each operation can be the last one of its process: the rest of its turn happens nowhere. */
  #goesOn(life: Life): boolean {
    if (!life.alive) return false;
    this.operationsLeft -= 1;
    if (this.operationsLeft > 0) return true;
    this.operationsLeft = Infinity;
    this.onLastOperation();
    life.alive = false;
    return false;
  }
}

/** When a sync that starts now is done, ms from now. */
function syncMs(quality: DiskQuality, random: Random, onSlow: () => void): number {
  if (quality.slow > 0 && random() < quality.slow) {
    onSlow();
    return quality.slowMs * random();
  }
  return quality.syncMinMs + random() * (quality.syncMaxMs - quality.syncMinMs);
}
