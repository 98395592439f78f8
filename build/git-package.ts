/**
 * Turns npm's temporary clone of the repository into the package `raft-lan`, with the `raft`
 * command and an executable for this machine. It is the `prepare` script of package.json.
 *
 * npm also runs that script after `npm ci`, and for an installation from a folder. It then does
 * nothing, because it would overwrite files that Git tracks.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, cpSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import manifest from "../package.json";
import { executableNameOf, hostTarget } from "../src/base/os/npm.ts";

const root = resolve(import.meta.dir, "..");

/** npm sets this variable while it installs the dependencies of such a clone. */
const CLONE_VARIABLE = "_PACOTE_NO_PREPARE_";

function runScript(...args: string[]): void {
  execFileSync(process.execPath, args, { cwd: root, stdio: "inherit" });
}

function buildPackage(): void {
  const directory = join(root, dirname(manifest.main));
  const launcher = join(root, manifest.bin.raft);
  const name = executableNameOf(hostTarget());
  runScript("build/build.ts");
  runScript("build/package.ts");
  cpSync(join(root, "build/out/package"), directory, { recursive: true });
  cpSync(join(root, "build/out", name), join(directory, name));
  cpSync(join(root, "build/out/server-package/raft.cjs"), launcher);
  chmodSync(launcher, 0o755);
}

if (process.env[CLONE_VARIABLE] !== undefined) buildPackage();
