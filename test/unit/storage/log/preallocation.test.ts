/**
 * Tests the pace at which `Preallocator` fills the next segment with zeros. It must finish in time
 * but avoid haste, because each chunk of zeros delays the log's own syncs.
 */

import { describe, expect, it } from "vitest";
import type { DiskError } from "../../../../src/base/os/disk.ts";
import { preparingName } from "../../../../src/storage/log/file-names.ts";
import { Preallocator } from "../../../../src/storage/log/preallocation.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import { drainMicrotasks } from "../../../support/storage/log-fixture.ts";

const MIB = 1_048_576;
const CHUNK_BYTES = MIB / 4;

/**
 * Starts to preallocate a segment of 4 MiB. `usedFraction` is the used part of the active segment.
 */
async function startPreallocation(usedFraction = 0) {
  let steps = 0;
  const schedule = (step: () => void): void => {
    steps += 1;
    queueMicrotask(step);
  };
  const disk = new FakeDisk({ schedule });
  let ready = 0;
  const fatal = ({ message }: DiskError): void => expect.unreachable(message);
  const events = { canAllocate: () => true, onChange: () => ready++, onFatal: fatal };
  const preallocator = new Preallocator(disk, 1, null, events);
  const filled = async (): Promise<number> => {
    for (let round = 0; round < 100; round++) await drainMicrotasks();
    if (!disk.exists(preparingName(1))) return ready > 0 ? 4 * MIB : 0;
    const file = disk.open(preparingName(1), false);
    return file.size();
  };
  preallocator.request(4 * MIB, usedFraction);
  return { preallocator, filled, ready: () => ready, steps: () => steps };
}

describe("preallocation of the next log segment", () => {
  it("pauses between writes while the current segment still has plenty of space", async () => {
    const { preallocator, filled } = await startPreallocation();
    const initialBytes = await filled();
    expect(initialBytes).toBe(MIB);
    expect(await filled()).toBe(initialBytes);
    preallocator.tick(100);
    expect(preallocator.nextDeadlineMs()).toBe(104);
    preallocator.tick(103);
    expect(await filled()).toBe(initialBytes);
    preallocator.tick(104);
    expect(await filled()).toBe(initialBytes + CHUNK_BYTES);
  });

  it("speeds up as the current segment fills, and stops pausing once that segment is full", async () => {
    const { preallocator, filled, ready } = await startPreallocation();
    await filled();
    preallocator.request(4 * MIB, 0.2);
    expect(await filled()).toBe(8 * CHUNK_BYTES);
    expect(ready()).toBe(0);
    preallocator.request(4 * MIB, 1);
    expect(await filled()).toBe(4 * MIB);
    expect(ready()).toBe(1);
  });

  it("skips zero-filling the file if appends are already waiting for the new segment", async () => {
    const { preallocator, filled, ready, steps } = await startPreallocation();
    await filled();
    const before = steps();
    preallocator.request(4 * MIB, 1);
    await filled();
    expect(ready()).toBe(1);
    // The three steps are an empty write, a sync of the file and a sync of the directory.
    expect(steps() - before).toBe(3);
  });

  it("zero-fills the file if the current segment is still nearly empty", async () => {
    const { filled, ready } = await startPreallocation(0.01);
    expect([await filled(), ready()]).toEqual([2 * MIB, 0]);
  });
});
