/** Tests the crash-safe deletion of a node's data. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { openRealDisk } from "../../../../src/base/os/real-disk.ts";
import { openIdentity } from "../../../../src/storage/directory/identity.ts";
import { wipeDisk } from "../../../../src/storage/directory/wipe.ts";
import { wipeDirectory } from "../../../../src/storage/offline/real-directory.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  failThenCutPower,
  FIRST_START,
  LATER_START,
} from "../../../support/storage/identity-tools.ts";
import { createTestStorage } from "../../../support/storage/log-fixture.ts";
import { temporaryDirectory } from "../../../support/temporary-directory.ts";

describe("wiping a data directory", () => {
  it("deletes only the node's own files, including its identity", () => {
    const directory = temporaryDirectory("identity");
    const disk = openRealDisk(directory, true);
    openIdentity(disk, FIRST_START);
    createTestStorage(disk);
    writeFileSync(join(directory, "thesis.txt"), "unrelated");
    wipeDirectory(directory);
    expect(disk.list()).toEqual(["thesis.txt"]);
    expect(openIdentity(disk, LATER_START)).toMatchObject({ ok: false, problem: "other files" });
    disk.remove("thesis.txt");
    const identity = { incarnation: LATER_START.freshIncarnation };
    expect(openIdentity(disk, LATER_START)).toMatchObject({ ok: true, fresh: true, identity });
  });

  it("is all or nothing, even if a power cut interrupts it", () => {
    for (let seed = 0; seed < 200; seed += 1) {
      const disk = new FakeDisk();
      openIdentity(disk, FIRST_START);
      createTestStorage(disk);
      failThenCutPower(disk, "syncDirectory", seed, () => wipeDisk(disk));
      const again = openIdentity(disk, LATER_START);
      expect(again.ok).toBe(true);
      if (again.ok && again.fresh) expect(disk.list()).toEqual(["identity"]);
    }
  });
});
