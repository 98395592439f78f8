/**
 * Checks that the in-memory disks and the real disk return the same results for random operations.
 * For the real disk, `node:fs` is mocked so that reads and writes are partial and asynchronous
 * calls are delayed.
 */

import { existsSync, mkdtempSync, rmSync } from "node:fs";
import type * as Fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { seededRandom } from "../../../../src/base/random.ts";
import type { Disk, DiskError, DiskFile } from "../../../../src/base/os/disk.ts";
import { openRealDisk } from "../../../../src/base/os/real-disk.ts";
import { SimDisk } from "../../../../src/teaching/simulator/disk.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import { drainMicrotasks } from "../../../support/storage/log-fixture.ts";

/** The parent of the test directories. Shared memory is preferred because its syncs are fast. */
const FAST_DIRECTORY = existsSync("/dev/shm") ? "/dev/shm" : tmpdir();
const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 8);

const system = vi.hoisted(() => ({ openFiles: 0 }));

vi.mock("node:fs", async (load) => {
  const fs = await load<typeof Fs>();
  const partialLength = (length: number): number => Math.min(Math.ceil(length / 3), 5_000);
  const overrides = {
    openSync: (...args: Parameters<typeof fs.openSync>) => {
      const fd = fs.openSync(...args);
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
      fs.readSync(fd, into, offset, partialLength(length), position),
    writeSync: (fd: number, bytes: Uint8Array, offset: number, length: number, position: number) =>
      fs.writeSync(fd, bytes, offset, partialLength(length), position),
    write: (
      fd: number,
      bytes: Uint8Array,
      offset: number,
      length: number,
      position: number,
      done: (error: Error | null, writtenBytes: number) => void,
    ) => setTimeout(() => fs.write(fd, bytes, offset, partialLength(length), position, done), 1),
  };
  return { ...fs, ...overrides, default: { ...fs, ...overrides } };
});

/** Waits until at most `openFiles` file descriptors are open. */
async function waitForRealClose(openFiles: number): Promise<void> {
  while (system.openFiles > openFiles) await drainMicrotasks();
}

const NAMES = ["a", "b", "c"];
const PAGE_BYTES = 4_096;
const STEPS = 60;
/**
 * The number of page-aligned offsets at which a write can start. Writes never start past the end of
 * a file, because this test does not cover holes.
 */
const PAGES = 6;

type Done = (error: DiskError | null) => void;

/**
 * Performs random operations on `disk`, and returns a transcript with one line per result.
 *
 * @param waitForClose - Waits until only the given number of files are open. A closed file keeps
 *   its descriptor until its pending operations finish.
 */
async function runRandomOperations(
  disk: Disk,
  seed: number,
  waitForClose: (openFiles: number) => Promise<void>,
): Promise<string[]> {
  const random = seededRandom(seed);
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
  const files: DiskFile[] = [];
  const openFiles = new Set<DiskFile>();
  const transcript: string[] = [];
  const record = (label: string, result: () => unknown): void => {
    try {
      transcript.push(`${label}: ${String(result())}`);
    } catch (thrown) {
      transcript.push(`${label}: ${(thrown as DiskError).code}`);
    }
  };
  /** Starts an asynchronous operation three times concurrently, and records the results. */
  const runConcurrently = async (label: string, begin: (done: Done) => void): Promise<void> => {
    const reports: string[] = [];
    let pending = 0;
    await new Promise<void>((resolve) => {
      for (const i of [1, 2, 3]) {
        const done: Done = (error) => {
          reports.push(`${i} ${error?.code ?? "durable"}`);
          pending -= 1;
          if (pending === 0) resolve();
        };
        record(`${label} ${i}`, () => {
          begin(done);
          pending += 1;
        });
      }
      if (pending === 0) resolve();
    });
    transcript.push(reports.sort().join(", "));
  };
  for (let step = 0; step < STEPS; step++) {
    const name = pick(NAMES);
    const file = pick(files) as DiskFile | undefined;
    const wanted = Math.floor(random() * PAGES) * PAGE_BYTES;
    const isOpen = file !== undefined && openFiles.has(file);
    const position = isOpen ? Math.min(wanted, file.size()) : 0;
    const bytes = new Uint8Array(PAGE_BYTES * pick([1, 2, 3])).fill(1 + step);
    const choice = random();
    if (file === undefined || choice < 0.15) {
      const create = random() < 0.7;
      record(`open ${name}`, () => {
        const opened = disk.open(name, create);
        files.push(opened);
        openFiles.add(opened);
      });
    } else if (choice < 0.35) {
      record(`write ${file.path}`, () => file.writeSync(position, bytes));
    } else if (choice < 0.5) {
      await runConcurrently(`write ${file.path} async`, (done) =>
        file.writeDurablyAsync(position, bytes, done),
      );
    } else if (choice < 0.6) {
      await runConcurrently(`sync ${file.path}`, (done) => file.fsyncAsync(done));
    } else if (choice < 0.65) {
      record(`sync ${file.path} blocking`, () => file.fsyncSync());
      // If the file system cannot allocate space, write zeros instead.
      const oldSize = isOpen ? file.size() : 0;
      const zeros = new Uint8Array(Math.max(0, position + PAGE_BYTES - oldSize));
      record(`allocate ${file.path}`, () => {
        if (!file.allocate(oldSize + zeros.length)) file.writeSync(oldSize, zeros);
      });
    } else if (choice < 0.7) {
      // Skip a truncation that would not change the size, because the test could not detect its
      // completion.
      record(`truncate ${file.path}`, () => position < file.size() && file.truncateAsync(position));
      if (isOpen) await waitForTruncation(file, position);
    } else if (choice < 0.78) {
      const reports = (): unknown => transcript.push("a closed file invoked a callback");
      // Closing the file may interrupt a write partway. Write the existing bytes again, so that the
      // outcome is the same either way.
      const existing = isOpen ? file.readSync(PAGE_BYTES, PAGE_BYTES) : bytes;
      const work = pick([
        () => file.fsyncAsync(reports),
        () => file.writeDurablyAsync(PAGE_BYTES, existing, reports),
        () => file.truncateAsync(position),
      ]);
      record(`close ${file.path} with a pending operation`, () => {
        work();
        file.close();
      });
      openFiles.delete(file);
      // Open another file. If the closed file's descriptor was released too early, the new file
      // reuses it and receives the pending operation.
      record(`open ${name}`, () => {
        const opened = disk.open(name, true);
        opened.writeSync(0, bytes);
        files.push(opened);
        openFiles.add(opened);
      });
      await waitForClose(openFiles.size);
    } else if (choice < 0.83) {
      record(`close ${file.path}`, () => file.close());
      openFiles.delete(file);
    } else if (choice < 0.88) {
      record(`remove ${name}`, () => disk.remove(name));
    } else if (choice < 0.94) {
      const to = pick(NAMES);
      record(`rename ${name} ${to}`, () => disk.rename(name, to));
    } else {
      await runConcurrently("sync the directory", (done) => disk.syncDirectoryAsync(done));
    }
    record("files", () => disk.list().join(" "));
    for (const open of files) {
      record(
        open.path,
        () => `${open.size()} ${formatContents(open.readSync(PAGE_BYTES, 1 << 16))}`,
      );
    }
  }
  for (const file of files) file.close();
  return transcript;
}

async function waitForTruncation(file: DiskFile, size: number): Promise<void> {
  while (file.size() > size) await sleep(1);
}

/** Summarizes file contents as the first byte of each page. */
function formatContents(bytes: Uint8Array): string {
  return Array.from({ length: Math.ceil(bytes.length / PAGE_BYTES) }, (_, page) => {
    return bytes[page * PAGE_BYTES];
  }).join(" ");
}

describe("the real disk, FakeDisk and SimDisk", () => {
  it.each(["linux", "darwin"])(
    "return the same results for the same random file operations (platform: %s)",
    async (platform) => {
      const realPlatform = process.platform;
      onTestFinished(
        () => void Object.defineProperty(process, "platform", { value: realPlatform }),
      );
      Object.defineProperty(process, "platform", { value: platform });
      for (let seed = 1; seed <= SEEDS; seed++) {
        const directory = mkdtempSync(join(FAST_DIRECTORY, "raft-disk-"));
        onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
        const real = await runRandomOperations(
          openRealDisk(directory, false),
          seed,
          waitForRealClose,
        );
        for (const disk of [new FakeDisk(), new SimDisk(queueMicrotask)])
          expect(await runRandomOperations(disk, seed, drainMicrotasks), `seed ${seed}`).toEqual(
            real,
          );
      }
    },
  );
});
