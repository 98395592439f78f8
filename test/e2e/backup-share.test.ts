/**
 * `raft backup` on file systems that refuse operations, as SMB, NFS, sshfs and exFAT do. strace
 * injects the errors.
 */
import { chmodSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { canTrace } from "../support/e2e/strace.ts";

if (!canTrace) console.warn("skipped: backups on network shares (needs root and strace)");

/** Runs a command while the given system calls fail, optionally only for some paths. */
function withFailingSyscalls(errors: Record<string, string>, ...paths: string[]) {
  const injections = Object.entries(errors).map(([calls, error]) => `inject=${calls}:${error}`);
  const expressions = [`trace=${Object.keys(errors).join()}`, ...injections];
  const filters = paths.flatMap((path) => ["-P", path]);
  const options = [...filters, ...expressions.flatMap((expression) => ["-e", expression])];
  return { wrapper: ["strace", "-f", "-qq", "-o", "/dev/null", ...options] };
}

describe.skipIf(!canTrace)("raft backup on a network share", () => {
  let fixture: ProcessFixture;
  let shareCount = 0;

  function newShare(): string {
    const share = join(fixture.directory, `share-${++shareCount}`);
    mkdirSync(share);
    return share;
  }

  async function expectComplete(share: string): Promise<void> {
    const offline = await fixture.mustRun(["log", "--raw", "--offline", share]);
    expect(offline).toBe(await fixture.mustRun(["log", "--raw"]));
  }

  beforeAll(async () => {
    fixture = new ProcessFixture({ env: { RAFT_TIMEOUT: "20s" } });
    await fixture.bootstrap(1);
    await fixture.mustRun(["send", "first"]);
  });
  afterAll(() => fixture.end());

  it.each(["EINVAL", "EOPNOTSUPP"])(
    "succeeds if the share rejects optional system calls such as fsync and flock (error %s)",
    async (code) => {
      const share = newShare();
      const calls = "fsync,fdatasync,fallocate,flock,ftruncate,fchmod,fchmodat,linkat,symlinkat";
      const options = withFailingSyscalls({ [calls]: `error=${code}` });
      await fixture.mustRun(["backup", share], options);
      await fixture.mustRun(["send", code]);
      await fixture.mustRun(["backup", share], options);
      await fixture.mustRun(["verify", share], options);
      await expectComplete(share);
    },
  );

  it("succeeds if the file system does not support file locks", async () => {
    const share = newShare();
    await fixture.mustRun(
      ["backup", share],
      withFailingSyscalls({ fcntl: "error=ENOLCK" }, join(share, "lock")),
    );
    await expectComplete(share);
  });

  it("ignores files that a file server or file manager has added to the backup directory", async () => {
    const share = newShare();
    for (const name of [".DS_Store", "Thumbs.db", ".nfs0001"]) writeFileSync(join(share, name), "");
    for (const name of ["@eaDir", "#recycle", ".snapshot"]) mkdirSync(join(share, name));
    await fixture.mustRun(["backup", share]);
    await expectComplete(share);
  });

  it("extends, verifies and restores a backup whose files are write-protected", async () => {
    const share = newShare();
    const options = { wrapper: ["setpriv", "--bounding-set=-dac_override"] };
    await fixture.mustRun(["backup", share]);
    chmodSync(join(share, "0000000001.log"), 0o444);
    await fixture.mustRun(["send", "protected"]);
    await fixture.mustRun(["backup", share], options);
    await fixture.mustRun(["verify", share], options);
    await fixture.mustRun(["restore", share, "--id", "1", "--cluster", "trial"], options);
  });

  it.each([
    ["EIO", 7],
    ["ENOSPC", 4],
    ["ESTALE", 4],
  ])(
    "fails and leaves no partial file if syncing the backup fails (error %s)",
    async (error, code) => {
      const share = newShare();
      const result = await fixture.run(
        ["backup", share],
        withFailingSyscalls({ fdatasync: `error=${error}` }),
      );
      expect(result).toMatchObject({ code, stderr: expect.stringContaining(error) });
      expect(readdirSync(share)).toEqual([]);
    },
  );

  it("does not require directory fsync, unlike raft up and raft restore", async () => {
    const [backup, share] = [newShare(), newShare()];
    const options = withFailingSyscalls({ fsync: "error=EINVAL" }, share);
    const nodeFlags = ["--id", "1", "--cluster", "strict", "--data-dir", share];
    await fixture.mustRun(["backup", backup]);
    for (const command of [["restore", backup], ["up"]]) {
      const result = await fixture.run([...command, ...nodeFlags], options);
      expect(result).toMatchObject({ timedOut: false, stderr: expect.stringContaining("EINVAL") });
      expect(result.code).not.toBe(0);
    }
  });
});
