/** The disks in memory and the real one answer alike, whatever is asked of them; the real one under
 *  a system that reads and writes less than it was asked for, and later. */

import { existsSync, mkdtempSync, rmSync } from "node:fs";
import type * as Fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as passed } from "node:timers/promises";
import { expect, it, onTestFinished, vi } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import type { Disk, DiskError, DiskFile } from "../../../src/os/disk.ts";
import { openRealDisk } from "../../../src/os/real-disk.ts";
import { SimDisk } from "../../../src/sim/disk.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import { drainMicrotasks } from "../../support/storage/log-fixture.ts";

/** Where a sync costs nothing, if there is such a place. */
const FAST = existsSync("/dev/shm") ? "/dev/shm" : tmpdir();
const LIVES = Number(process.env["RAFT_SEEDS"] ?? 8);

const system = vi.hoisted(() => ({ openFiles: 0 }));

vi.mock("node:fs", async (load) => {
  const fs = await load<typeof Fs>();
  const some = (length: number): number => Math.min(Math.ceil(length / 3), 5_000);
  const changed = {
    openSync: (...how: Parameters<typeof fs.openSync>) => {
      const fd = fs.openSync(...how);
      system.openFiles += 1;
      return fd;
    },
    closeSync: (fd: number) => {
      system.openFiles -= 1;
      fs.closeSync(fd);
    },
    ftruncate: (fd: number, size: number, done: (error: Error | null) => void) =>
      setTimeout(() => fs.ftruncate(fd, size, done), 1),
    readSync: (fd: number, into: Uint8Array, offset: number, length: number, position: number) =>
      fs.readSync(fd, into, offset, some(length), position),
    writeSync: (fd: number, bytes: Uint8Array, offset: number, length: number, position: number) =>
      fs.writeSync(fd, bytes, offset, some(length), position),
    write: (
      fd: number,
      bytes: Uint8Array,
      offset: number,
      length: number,
      position: number,
      done: (error: Error | null, put: number) => void,
    ) => setTimeout(() => fs.write(fd, bytes, offset, some(length), position, done), 1),
  };
  return { ...fs, ...changed, default: { ...fs, ...changed } };
});

async function closed(openFiles: number): Promise<void> {
  while (system.openFiles > openFiles) await drainMicrotasks();
}

// ---------------------------------------------------------------------------------------------
// One life of a disk under a seed, told line by line.

const NAMES = ["a", "b", "c"];
const PAGE_BYTES = 4_096;
const STEPS = 60;
/** Where writes begin at most; what a file has behind its end is no matter for this test. */
const PAGES = 6;

type Done = (error: DiskError | null) => void;

/** `settled` waits until so many files are open: a closed one stays so while it is at work. */
async function lifeOf(
  disk: Disk,
  seed: number,
  settled: (openFiles: number) => Promise<void>,
): Promise<string[]> {
  const random = seededRandom(seed);
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
  const files: DiskFile[] = [];
  const openFiles = new Set<DiskFile>();
  const told: string[] = [];
  const tell = (what: string, result: () => unknown): void => {
    try {
      told.push(`${what}: ${String(result())}`);
    } catch (thrown) {
      told.push(`${what}: ${(thrown as DiskError).code}`);
    }
  };
  /** Several at once, some of a file that is closed before they end. */
  const together = async (what: string, begin: (done: Done) => void): Promise<void> => {
    const reports: string[] = [];
    let waiting = 0;
    await new Promise<void>((resolve) => {
      for (const at of [1, 2, 3]) {
        const done: Done = (error) => {
          reports.push(`${at} ${error?.code ?? "durable"}`);
          waiting -= 1;
          if (waiting === 0) resolve();
        };
        tell(`${what} ${at}`, () => {
          begin(done);
          waiting += 1;
        });
      }
      if (waiting === 0) resolve();
    });
    told.push(reports.sort().join(", "));
  };
  for (let step = 0; step < STEPS; step++) {
    const name = pick(NAMES);
    const file = pick(files) as DiskFile | undefined;
    const wanted = Math.floor(random() * PAGES) * PAGE_BYTES;
    const isOpen = file !== undefined && openFiles.has(file);
    const position = isOpen ? Math.min(wanted, file.size()) : 0;
    const bytes = new Uint8Array(PAGE_BYTES * pick([1, 2, 3])).fill(1 + step);
    const turn = random();
    if (file === undefined || turn < 0.15) {
      const create = random() < 0.7;
      tell(`open ${name}`, () => {
        const opened = disk.open(name, create);
        files.push(opened);
        openFiles.add(opened);
      });
    } else if (turn < 0.35) {
      tell(`write ${file.path}`, () => file.writeSync(position, bytes));
    } else if (turn < 0.5) {
      await together(`write ${file.path} soon`, (done) =>
        file.writeDurablyAsync(position, bytes, done),
      );
    } else if (turn < 0.6) {
      await together(`sync ${file.path}`, (done) => file.fsyncAsync(done));
    } else if (turn < 0.65) {
      tell(`sync ${file.path} now`, () => file.fsyncSync());
      // Where the system cannot, zeros are written.
      const had = isOpen ? file.size() : 0;
      const room = new Uint8Array(Math.max(0, position + PAGE_BYTES - had));
      tell(`allocate ${file.path}`, () => {
        if (!file.allocate(had + room.length)) file.writeSync(had, room);
      });
    } else if (turn < 0.7) {
      // One that changes nothing could not be waited for.
      tell(`cut ${file.path}`, () => position < file.size() && file.truncateAsync(position));
      if (isOpen) await cutTo(file, position);
    } else if (turn < 0.78) {
      const reports = (): unknown => told.push("a closed file reported");
      // Of a write only a part may be done then: here it changes nothing.
      const same = isOpen ? file.readSync(PAGE_BYTES, PAGE_BYTES) : bytes;
      const work = pick([
        () => file.fsyncAsync(reports),
        () => file.writeDurablyAsync(PAGE_BYTES, same, reports),
        () => file.truncateAsync(position),
      ]);
      tell(`close ${file.path} at work`, () => {
        work();
        file.close();
      });
      openFiles.delete(file);
      // Whatever was closed too early is this one now.
      tell(`open ${name}`, () => {
        const opened = disk.open(name, true);
        opened.writeSync(0, bytes);
        files.push(opened);
        openFiles.add(opened);
      });
      await settled(openFiles.size);
    } else if (turn < 0.83) {
      tell(`close ${file.path}`, () => file.close());
      openFiles.delete(file);
    } else if (turn < 0.88) {
      tell(`remove ${name}`, () => disk.remove(name));
    } else if (turn < 0.94) {
      const to = pick(NAMES);
      tell(`rename ${name} ${to}`, () => disk.rename(name, to));
    } else {
      await together("sync the directory", (done) => disk.syncDirectoryAsync(done));
    }
    tell("files", () => disk.list().join(" "));
    for (const open of files) {
      tell(open.path, () => `${open.size()} ${contents(open.readSync(PAGE_BYTES, 1 << 16))}`);
    }
  }
  for (const file of files) file.close();
  return told;
}

async function cutTo(file: DiskFile, size: number): Promise<void> {
  while (file.size() > size) await passed(1);
}

/** The first byte of each page. */
function contents(bytes: Uint8Array): string {
  return Array.from({ length: Math.ceil(bytes.length / PAGE_BYTES) }, (_, page) => {
    return bytes[page * PAGE_BYTES];
  }).join(" ");
}

it.each(["linux", "darwin"])("all disks tell the same, synced as on %s", async (platform) => {
  const own = process.platform;
  onTestFinished(() => void Object.defineProperty(process, "platform", { value: own }));
  Object.defineProperty(process, "platform", { value: platform });
  for (let seed = 1; seed <= LIVES; seed++) {
    const directory = mkdtempSync(join(FAST, "raft-disk-"));
    onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
    const real = await lifeOf(openRealDisk(directory, false), seed, closed);
    for (const disk of [new FakeDisk(), new SimDisk(queueMicrotask)])
      expect(await lifeOf(disk, seed, drainMicrotasks), `seed ${seed}`).toEqual(real);
  }
});
