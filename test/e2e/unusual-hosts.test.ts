/** Starts the executable on unusual hosts. If it cannot work there, its error must say why. */

import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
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

  // Amazon EFS and gVisor report 8 EiB.
  it.skipIf(!canHideProc).each(["7E", "0"])(
    "works on a file system of the size %s",
    async (size) => {
      const fixture = createFixture({ env: { RAFT_TIMEOUT: "20s" } });
      const disk = join(fixture.directory, "disk");
      mkdirSync(disk);
      const script = `mount -t tmpfs -o size=${size} none "${disk}" && exec "$@"`;
      const wrapper = ["unshare", "-m", "sh", "-c", script, "-"];
      const args = ["up", "--id", "1", "--size", "1", "--data-dir", join(disk, "1")];
      await fixture.start(args, { wrapper }).ready();
      // The node measures its disk once a second, so it has done so when this key expires.
      await fixture.mustRun(["kv", "put", "timer", "", "--ttl", "2s"]);
      await fixture.mustRun(["kv", "watch", "timer", "--from", "3", "--count", "1"]);
      await fixture.mustRun(["send", "hello"]);
      await fixture.mustRun(["status", "--check"]);
      await fixture.mustRun(["backup", join(disk, "backup")], { wrapper });
    },
  );
});
