/** Creates identity files and member directories for tests of the data directory. */

import { seededRandom } from "../../../src/base/random.ts";
import { expect } from "vitest";
import { type Disk } from "../../../src/base/os/disk.ts";
import type { Identity } from "../../../src/storage/directory/identity-file.ts";
import { openIdentity, writeIdentity } from "../../../src/storage/directory/identity.ts";
import { FakeDisk } from "./fake-disk.ts";
import {
  createTestStorage,
  BOOTSTRAP_RECORD,
  INCARNATION,
  openTestStorage,
  appendAndFlush,
} from "./log-fixture.ts";

/** The arguments of `openIdentity` for the first start of node 1. */
export const FIRST_START = {
  cluster: "raft",
  id: 1,
  nowMs: 1_700_000_000_000,
  freshIncarnation: INCARNATION,
};

/** The arguments of `openIdentity` for a later start, which offers a different incarnation. */
export const LATER_START = { ...FIRST_START, freshIncarnation: "2".repeat(32) };

/** Creates the identity of an unused directory, and returns it. */
export function createIdentity(disk: Disk): Identity {
  const opened = openIdentity(disk, FIRST_START);
  expect(opened).toMatchObject({ ok: true, fresh: true });
  if (!opened.ok) throw new Error("the identity could not be created");
  return opened.identity;
}

/** Runs `change` with an EIO injected after `seed % 3` operations, and then cuts the power. */
export function failThenCutPower(
  disk: FakeDisk,
  operation: "sync" | "syncDirectory",
  seed: number,
  change: () => void,
): void {
  disk.faults.push({ operation, path: "", code: "EIO", after: seed % 3 });
  try {
    change();
  } catch {}
  disk.faults.length = 0;
  disk.powerCut(seededRandom(seed));
}

/** Returns the directory of a member with two entries after a clean shutdown. */
export async function createMemberDisk(): Promise<FakeDisk> {
  const disk = new FakeDisk();
  writeIdentity(disk, {
    ...createIdentity(disk),
    bootstrapRecord: BOOTSTRAP_RECORD,
    createdAtMs: 7,
    member: true,
  });
  createTestStorage(disk);
  const storage = openTestStorage(disk);
  await appendAndFlush(storage.log, 3, ["a", "b"]);
  storage.log.close();
  storage.hardStateFile.close();
  return disk;
}
