/** Creates the release files for this machine, and uses them with tar, dpkg and systemd. */
import { execFileSync } from "node:child_process";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { version } from "../../package.json";
import { TARGETS } from "../../src/base/os/npm.ts";
import { bootSystemd, noSystemdReason } from "../support/e2e/systemd-fixture.ts";
import { checkInstalled } from "../support/programs.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const TIMEOUT_MS = 240_000;
const scripts = join(import.meta.dirname, "../../build");
const target = `linux-${process.arch}`;
const name = `raft-${version}-${target}`;
const tarball = `raft-lan-${target}-${version}.tgz`;
const debianArchitecture = process.arch === "x64" ? "amd64" : process.arch;
const debianFile = `raft_${version}_${debianArchitecture}.deb`;

const skipReason = checkInstalled("dpkg-deb", "dpkg") ?? checkInstalled("man", "man-db");
if (skipReason !== null) console.warn(`skipped: the release files (${skipReason})`);

/** Returns the `install` command that a message suggests, or else a command that fails. */
function findInstallCommand(message: string): string {
  return /^ +(?:sudo )?install .*/m.exec(message)?.[0] ?? "false";
}

describe.skipIf(skipReason !== null)("npm run release", { timeout: TIMEOUT_MS }, () => {
  const out = temporaryDirectory("release", afterAll);
  const run = (program: string, ...args: readonly string[]) =>
    execFileSync(program, args, { cwd: out, encoding: "utf8", stdio: "pipe", timeout: TIMEOUT_MS });

  beforeAll(() => {
    const earlier = ["raft-0.9.0-linux-x64.tar.gz", "raft-lan-linux-x64-musl-0.9.0.tgz"];
    for (const file of [...earlier, "notes"]) writeFileSync(join(out, file), "");
    run(process.execPath, join(scripts, "release.ts"), "--targets", target, "--out", out);
  }, TIMEOUT_MS);

  it("replaces only earlier release files, and writes the checksums of the new ones", () => {
    expect(readdirSync(out).toSorted()).toEqual([
      "INSTALL.txt",
      "SHA256SUMS",
      "notes",
      `${name}.tar.gz`,
      tarball,
      debianFile,
    ]);
    expect(run("sha256sum", "-c", "SHA256SUMS")).toBe(
      `INSTALL.txt: OK\n${name}.tar.gz: OK\n${tarball}: OK\n${debianFile}: OK\n`,
    );
  });

  it("writes instructions that name every platform, and the files as they are", () => {
    const text = readFileSync(join(out, "INSTALL.txt"), "utf8");
    for (const platform of TARGETS) expect(text).toContain(platform);
    const local = text.replaceAll("linux-x64", target).replace("_amd64", `_${debianArchitecture}`);
    const libraries = [`raft-lan-${version}.tgz`, `raft-lan-server-${version}.tgz`];
    const files = local.match(/raft[\w.-]+\.(tar\.gz|deb|tgz)/g);
    expect(files).toEqual([`${name}.tar.gz`, debianFile, ...libraries, tarball]);
  });

  it("creates an archive whose executable passes the smoke test", () => {
    const directory = temporaryDirectory("archive");
    run("tar", "-xf", `${name}.tar.gz`, "-C", directory);
    const executable = join(directory, name, "raft");
    expect(run(process.execPath, join(scripts, "smoke.ts"), executable)).toContain("test passed");
    const commands = run("grep", "^ *./raft ", join(directory, name, "README.txt"));
    const output = run("sh", "-ec", `cd "$0"\n${commands}`, join(directory, name));
    expect(output).toContain("Getting started");
  });

  it.skipIf(noSystemdReason !== null)(
    "creates a Debian package whose node keeps its data and key through an upgrade and a purge",
    async () => {
      const host = await bootSystemd(join(out, debianFile));
      // The container has no package database, and its systemd does not search /lib.
      const install = `sudo dpkg --force-depends --path-include='*' -i ${debianFile}`;
      const unit = "/lib/systemd/system/raft-raft-1.service";
      const start = `sudo systemctl enable --now ${unit}; sudo raft leader --wait --timeout 30s`;
      const read = () => host.mustRun("sudo raft kv get color --timeout 30s 2>/dev/null");
      const nodePid = () => host.mustRun("sudo systemctl show -P MainPID raft-raft-1");
      const metrics = "curl -fsS http://127.0.0.1:8080/metrics";

      await host.mustRun(install);
      expect(await host.mustRun("man --warnings raft >manual")).toBe("");
      expect(await host.mustRun("cat manual")).toContain("--print-systemd-unit");
      expect(await host.mustRun(`sudo systemd-analyze verify ${unit}`)).toBe("");
      expect(await host.mustRun("raft key show")).toContain("found at /etc/raft/raft/raft.key");
      expect(await host.mustRun("sudo raft key new")).toContain("640 FILE /etc/raft/raft/raft.key");
      expect(await host.mustRun("stat -c '%G %a' /etc/raft/raft/raft.key")).toBe("raft 640\n");
      expect((await host.run("sudo raft status")).output).toContain("help getting-started");
      await host.mustRun(
        "sudo sed -Ei 's/^#(RAFT_(HTTP|ETCD)=)/\\1/; $a RAFT_SIZE=1' /etc/default/raft",
      );
      await host.mustRun(`${start}; sudo raft kv put color blue --timeout 30s; sudo raft status`);
      await host.mustRun(
        `sudo raft key cert app --all-keys --out certs; ${metrics} --retry 5 --retry-connrefused`,
      );

      const installKey = findInstallCommand(await host.mustRun("sudo raft key client"));
      await host.mustRun(`sudo cat /etc/raft/raft/client.key >FILE; ${installKey}`);
      expect(await host.mustRun("raft kv get color --timeout 30s")).toContain("blue");

      const firstPid = await nodePid();
      await host.mustRun(`${install}; grep RAFT_SIZE=1 /etc/default/raft`);
      expect(await nodePid()).not.toBe(firstPid);
      expect(await read()).toBe("blue\n");

      await host.mustRun("sudo dpkg --purge raft; test ! -e /usr/bin/raft");
      expect(await nodePid()).toBe("0\n");
      await host.mustRun(`${install}; ${start}`);
      expect(await read()).toBe("blue\n");
      // The purge has deleted the options.
      expect((await host.run(metrics)).code).not.toBe(0);

      await host.mustRun("sudo raft backup backup; sudo dpkg --remove raft");
      expect(await host.mustRun(install)).toContain("No node has been started");

      // On a new machine, the backup must end up where the service reads it.
      const restore = "sudo raft restore backup --id 1";
      const refusal = await host.run(`sudo rm -r /var/lib/raft; ${restore}`);
      expect(refusal.code).toBe(8);
      await host.mustRun(`${findInstallCommand(refusal.output)}; ${restore}; ${start}`);
      expect(await read()).toBe("blue\n");
    },
  );
});
