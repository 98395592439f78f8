/** What `raft backup` remembers about its destinations. Needs root on Linux. */
import { readdirSync, rmdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";
import { mustRun } from "../support/e2e/process-fixture.ts";
import { canMountTmpfs, mountSmallDisk } from "../support/e2e/small-disk.ts";

const canMount = canMountTmpfs();
if (!canMount) console.warn("skipped: destinations of backups (tmpfs cannot be mounted here)");

describe.skipIf(!canMount)("raft backup to a share that is no longer mounted", () => {
  async function unmountAfterBackup() {
    const fixture = await startCluster(1);
    const share = mountSmallDisk(fixture, 64);
    await fixture.mustRun(["backup", join(share, "monday")]);
    mustRun("umount", [share]);
    return { fixture, share };
  }

  it("writes nothing, whichever path leads below the mount point", async () => {
    const { fixture, share } = await unmountAfterBackup();
    const [link, dangling] = [join(fixture.directory, "link"), join(fixture.directory, "dangling")];
    symlinkSync(share, link);
    symlinkSync(join(share, "monday"), dangling);
    const reason = `nothing is mounted at ${share}\n`;
    const paths = [share, join(share, "monday"), join(share, "2027/tuesday"), join(link, "monday")];
    for (const path of [...paths, dangling, join(dangling, "inner")])
      await expectFailure(fixture, ["backup", "-q", path], 4, reason);
    expect(readdirSync(share)).toEqual([]);
    // A desktop deletes the mount point of a drive that has been ejected.
    rmdirSync(share);
    await expectFailure(fixture, ["backup", "-q", join(share, "monday")], 4, reason);
  });

  it("accepts a path beside the share, the share once it is back, and a retired one", async () => {
    const { fixture, share } = await unmountAfterBackup();
    const backup = ["backup", join(share, "monday")];
    await fixture.mustRun(["backup", `${share}-local`]);
    mustRun("mount", ["-t", "tmpfs", "raft-test", share]);
    await fixture.mustRun(backup);
    mustRun("umount", [share]);
    const message = await expectFailure(fixture, backup, 4, "If you have retired it");
    rmSync(/^ +rm '?(.+?)'?$/m.exec(message)![1]!);
    await fixture.mustRun(backup);
  });
});

describe.skipIf(!canMount)("raft backup of a cluster with a small disk", () => {
  it("warns once for each destination that exceeds a third of that disk", async () => {
    const fixture = createFixture({ env: { RAFT_TIMEOUT: "20s" } });
    const data = join(mountSmallDisk(fixture, 64), "data");
    await fixture.up(1, "--size", "1", "--data-dir", data).ready();
    const backUp = (name: string) => fixture.run(["backup", "-q", join(fixture.directory, name)]);
    const quiet = { code: 0, stderr: "" };
    const warning = {
      code: 0,
      stderr: expect.stringContaining("more than a third of the smallest"),
    };
    expect(await backUp("first")).toMatchObject(quiet);
    const client = await fixture.client({ timeoutMs: 30_000 });
    for (let count = 0; count < 26; count += 1) await client.send("x".repeat(900_000));
    expect(await backUp("first")).toMatchObject(warning);
    expect(await backUp("first")).toMatchObject(quiet);
    expect(await backUp("second")).toMatchObject(warning);
  });
});
