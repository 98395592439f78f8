/** Starts the executable in ways in which it cannot work, and expects an error that says why. */

import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";

const LOADER = "/lib64/ld-linux-x86-64.so.2";
const WITHOUT_PROC = ["unshare", "-m", "sh", "-c", 'mount -t tmpfs none /proc && exec "$@"', "-"];

const hasLoader = existsSync(LOADER);
if (!hasLoader) console.warn(`skipped: the dynamic loader (there is no ${LOADER})`);
const canHideProc = spawnSync("unshare", [...WITHOUT_PROC.slice(1), "true"]).status === 0;
if (!canHideProc) console.warn("skipped: a machine without /proc (needs root and unshare)");

describe("the executable", () => {
  it.skipIf(!hasLoader)("refuses to run through the dynamic loader", async () => {
    const fixture = createFixture();
    const args = ["up", "--id", "1", "--size", "1"];
    await expectFailure(fixture, args, 8, /through the dynamic loader/, { wrapper: [LOADER] });
    expect(existsSync(fixture.dataDirOf(1))).toBe(false);
    // Lower exit codes belong to the command under the lock.
    const lock = ["lock", "job", "--", "true"];
    await expectFailure(fixture, lock, 125, /through the dynamic loader/, { wrapper: [LOADER] });
  });

  it.skipIf(!canHideProc)("says that only a command under a lock needs /proc", async () => {
    const fixture = await startCluster(1);
    const options = { wrapper: WITHOUT_PROC };
    await expectFailure(
      fixture,
      ["lock", "job", "--", "true"],
      125,
      /\/proc is not mounted/,
      options,
    );
    await fixture.mustRun(["lock"], options);
  });
});
