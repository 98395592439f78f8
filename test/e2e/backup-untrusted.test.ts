/** Tests the commands that use a backup, if another user has planted things in its directory. */
import * as fs from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { mustRun, ProcessFixture } from "../support/e2e/cluster-fixture.ts";

/** The names that a backup has, and those that a command creates or looks for in it. */
const NAMES = [
  ...["0000000001.log", "0000000002.log", "manifest.json", "manifest.json.new"],
  ...["identity", "lock", "lock.holder", "wiping"],
];
const VICTIM_TEXT = "a file of the user who runs the backup";

describe.skipIf(process.platform === "win32")("a backup directory", () => {
  let fixture: ProcessFixture;
  let original: string;
  /** A directory outside the backup, which contains only the file "victim". */
  let outside: string;

  const PLANTS: Record<string, (path: string) => void> = {
    "a link to a missing file": (path) => fs.symlinkSync(join(outside, "new"), path),
    "a link to a file": (path) => fs.symlinkSync(join(outside, "victim"), path),
    "a hard link": (path) => fs.linkSync(join(outside, "victim"), path),
    "a link to a device": (path) => fs.symlinkSync("/dev/zero", path),
    "a named pipe": (path) => mustRun("mkfifo", [path]),
    "a sparse file of 100 GB": (path) => (fs.writeFileSync(path, ""), fs.truncateSync(path, 1e11)),
  };

  /** Returns a copy of the backup in which `plant` has replaced one name. */
  function plantedCopy(name: string, plant: (path: string) => void): string {
    const share = fs.mkdtempSync(join(fixture.directory, "share-"));
    fs.cpSync(original, share, { recursive: true });
    fs.rmSync(join(share, name), { force: true });
    plant(join(share, name));
    return share;
  }

  beforeAll(async () => {
    fixture = new ProcessFixture({ env: { RAFT_TIMEOUT: "20s" } });
    [original, outside] = [join(fixture.directory, "backup"), join(fixture.directory, "outside")];
    fs.mkdirSync(outside);
    fs.writeFileSync(join(outside, "victim"), VICTIM_TEXT);
    await fixture.bootstrap(1);
    await fixture.mustRun(["kv", "put", "a", "1"]);
    await fixture.mustRun(["backup", original]);
    await fixture.mustRun(["send", "not in the backup yet"]);
  });
  afterAll(() => fixture.end());

  it.each(Object.keys(PLANTS))("with %s harms no command and no other file", async (kind) => {
    for (const name of NAMES) {
      const share = plantedCopy(name, PLANTS[kind]!);
      const restore = ["restore", share, "--id", "1", "--data-dir", `${share}-restored`];
      for (const args of [
        ["verify", share],
        ["log", "--offline", share],
        restore,
        ["backup", share],
      ]) {
        const { timedOut, stderr } = await fixture.run(args);
        const label = `raft ${args[0]} with ${name}: ${stderr}`;
        expect(timedOut, label).toBe(false);
        expect(stderr, label).not.toMatch(/internal error|unknown option/);
        expect(fs.readdirSync(outside), label).toEqual(["victim"]);
        expect(fs.readFileSync(join(outside, "victim"), "utf8"), label).toBe(VICTIM_TEXT);
      }
    }
  });

  it("is extended although a link has the name of a temporary file", async () => {
    const share = plantedCopy("manifest.json.new", PLANTS["a link to a missing file"]!);
    await fixture.mustRun(["backup", share]);
    await fixture.mustRun(["verify", share]);
  });

  it("is not created behind a link that leads nowhere, as to a share that is not mounted", async () => {
    const link = join(fixture.directory, "link");
    fs.symlinkSync(join(outside, "share"), link);
    const { stderr } = await fixture.run(["backup", link]);
    expect(stderr).toContain("a symbolic link whose target does not exist");
    expect(fs.readdirSync(outside)).toEqual(["victim"]);
  });

  it("fails its test with the name of the file that is not a regular one", async () => {
    const share = plantedCopy("0000000002.log", PLANTS["a named pipe"]!);
    const { code, stderr } = await fixture.run(["verify", share]);
    expect(stderr).toContain("0000000002.log: not a regular file");
    expect(code).toBe(7);
  });
});
