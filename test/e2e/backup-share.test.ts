/** `raft backup` on file systems that refuse operations, as SMB, NFS, sshfs and exFAT do. strace
 *  injects the errors. */
import { chmodSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { canTrace } from "../support/e2e/strace.ts";

if (!canTrace) console.warn("skipped: backups on network shares (needs root and strace)");

/** Runs a command while the given system calls fail, optionally only for some paths. */
function failing(errors: Record<string, string>, ...paths: string[]) {
  const injections = Object.entries(errors).map(([calls, error]) => `inject=${calls}:${error}`);
  const expressions = [`trace=${Object.keys(errors).join()}`, ...injections];
  const filters = paths.flatMap((path) => ["-P", path]);
  const options = [...filters, ...expressions.flatMap((expression) => ["-e", expression])];
  return { wrapper: ["strace", "-f", "-qq", "-o", "/dev/null", ...options] };
}

describe.skipIf(!canTrace)("raft backup on a network share", () => {
  let world: ProcessFixture;
  let shares = 0;

  function newShare(): string {
    const share = join(world.directory, `share-${++shares}`);
    mkdirSync(share);
    return share;
  }

  async function expectComplete(share: string): Promise<void> {
    const offline = await world.mustRun(["log", "--raw", "--offline", share]);
    expect(offline).toBe(await world.mustRun(["log", "--raw"]));
  }

  beforeAll(async () => {
    world = new ProcessFixture({ env: { RAFT_TIMEOUT: "20s" } });
    await world.bootstrap(1);
    await world.mustRun(["send", "first"]);
  });
  afterAll(() => world.end());

  it.each(["EINVAL", "EOPNOTSUPP"])(
    "succeeds if every optional system call fails with %s",
    async (code) => {
      const share = newShare();
      const calls = "fsync,fdatasync,fallocate,flock,ftruncate,fchmod,fchmodat,linkat,symlinkat";
      const options = failing({ [calls]: `error=${code}` });
      await world.mustRun(["backup", share], options);
      await world.mustRun(["send", code]);
      await world.mustRun(["backup", share], options);
      await world.mustRun(["verify", share], options);
      await expectComplete(share);
    },
  );

  it("succeeds if the file system does not support file locks", async () => {
    const share = newShare();
    await world.mustRun(["backup", share], failing({ fcntl: "error=ENOLCK" }, join(share, "lock")));
    await expectComplete(share);
  });

  it("ignores the files that file servers and file managers create in the directory", async () => {
    const share = newShare();
    for (const name of [".DS_Store", "Thumbs.db", ".nfs0001"]) writeFileSync(join(share, name), "");
    for (const name of ["@eaDir", "#recycle", ".snapshot"]) mkdirSync(join(share, name));
    await world.mustRun(["backup", share]);
    await expectComplete(share);
  });

  it("extends, verifies and restores a backup whose files are write-protected", async () => {
    const share = newShare();
    const options = { wrapper: ["setpriv", "--bounding-set=-dac_override"] };
    await world.mustRun(["backup", share]);
    chmodSync(join(share, "0000000001.log"), 0o444);
    await world.mustRun(["send", "protected"]);
    await world.mustRun(["backup", share], options);
    await world.mustRun(["verify", share], options);
    await world.mustRun(["restore", share, "--id", "1", "--cluster", "trial"], options);
  });

  it.each([
    ["EIO", 7],
    ["ENOSPC", 4],
    ["ESTALE", 4],
  ])("fails and leaves no file if a sync fails with %s", async (error, code) => {
    const share = newShare();
    const result = await world.run(["backup", share], failing({ fdatasync: `error=${error}` }));
    expect(result).toMatchObject({ code, stderr: expect.stringContaining(error) });
    expect(readdirSync(share)).toEqual([]);
  });

  it("still rejects a file system without directory sync as a node's data directory", async () => {
    const [backup, share] = [newShare(), newShare()];
    const options = failing({ fsync: "error=EINVAL" }, share);
    const node = ["--id", "1", "--cluster", "strict", "--data-dir", share];
    await world.mustRun(["backup", backup]);
    for (const command of [["restore", backup], ["up"]]) {
      const result = await world.run([...command, ...node], options);
      expect(result).toMatchObject({ timedOut: false, stderr: expect.stringContaining("EINVAL") });
      expect(result.code).not.toBe(0);
    }
  });
});
