/** The next segment is filled ahead of need, and without haste: flushes of the log wait for the
 *  disk behind every chunk of zeros. */

import { expect, it } from "vitest";
import type { DiskError } from "../../../src/os/disk.ts";
import { preparingName } from "../../../src/storage/log/file-names.ts";
import { Preallocator } from "../../../src/storage/log/preallocation.ts";
import { drainMicrotasks } from "../../support/storage/log-fixture.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";

const MIB = 1_048_576;
const CHUNK = MIB / 4;

async function prepared(usedShare = 0) {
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
    for (let turn = 0; turn < 100; turn++) await drainMicrotasks();
    if (!disk.exists(preparingName(1))) return ready > 0 ? 4 * MIB : 0;
    const file = disk.open(preparingName(1), false);
    return file.size();
  };
  preallocator.request(4 * MIB, usedShare);
  return { preallocator, filled, ready: () => ready, steps: () => steps };
}

it("rests between two chunks while the segment in use has room", async () => {
  const { preallocator, filled } = await prepared();
  const begun = await filled();
  expect(begun).toBe(MIB);
  expect(await filled()).toBe(begun);
  preallocator.tick(100);
  expect(preallocator.nextDeadlineMs()).toBe(104);
  preallocator.tick(103);
  expect(await filled()).toBe(begun);
  preallocator.tick(104);
  expect(await filled()).toBe(begun + CHUNK);
});

it("stays ahead of what is used, and does not rest when the log waits", async () => {
  const { preallocator, filled, ready } = await prepared();
  await filled();
  preallocator.request(4 * MIB, 0.2);
  expect(await filled()).toBe(8 * CHUNK);
  expect(ready()).toBe(0);
  preallocator.request(4 * MIB, 1);
  expect(await filled()).toBe(4 * MIB);
  expect(ready()).toBe(1);
});

it("takes the rest at once where writing has overtaken it: no zeros are written", async () => {
  const { preallocator, filled, ready, steps } = await prepared();
  await filled();
  const before = steps();
  preallocator.request(4 * MIB, 1);
  await filled();
  expect(ready()).toBe(1);
  // A sync of the segment, with nothing to write before it, and one of the directory.
  expect(steps() - before).toBe(3);
});

it("writes zeros where little is used yet: a sync then costs less", async () => {
  const { filled, ready } = await prepared(0.01);
  expect([await filled(), ready()]).toEqual([2 * MIB, 0]);
});
