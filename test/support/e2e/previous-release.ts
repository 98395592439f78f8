/** Provides the sources and executables of earlier releases, from this repository's history. */
import { spawnSync } from "node:child_process";
import { existsSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { temporaryDirectory } from "../temporary-directory.ts";
import { mustRun } from "./process-fixture.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));

/** The last commit of each release. */
const COMMITS = {
  "1.0.0": "3cc803af8b0ed0c122fc0fbaf41064ea76cbd4a2",
  "1.1.0": "6e30c442aca81fb9d72e6fcc41a3d929f4c527e0",
};

type Release = keyof typeof COMMITS;

/** The Git command. CI runs as root in a clone that another user owns, which Git would refuse. */
const GIT = ["-c", "safe.directory=*", "-C", root];

/** The reason why the earlier releases cannot be built, or null if they can. */
export const noPreviousReleaseReason: string | null =
  spawnSync("git", [...GIT, "cat-file", "-e", `${COMMITS["1.0.0"]}^{commit}`]).status === 0
    ? null
    : "Git cannot find the commit of release 1.0.0; in a shallow clone, run 'git fetch --unshallow'";

/**
 * Returns a temporary directory with the sources of a release and the installed dependencies. The
 * library of that release is `src/index.ts` in the directory.
 *
 * package.json must therefore keep the dependencies of these releases, such as `sorted-btree`.
 */
export function extractRelease(release: Release): string {
  const directory = temporaryDirectory("previous");
  const archive = join(directory, "sources.tar");
  const paths = ["src", "package.json", "tsconfig.json"];
  mustRun("git", [...GIT, "archive", "--output", archive, COMMITS[release], ...paths]);
  mustRun("tar", ["-xf", archive, "-C", directory]);
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  return directory;
}

/**
 * Returns the path of the executable of a release. The first call builds it, and stores it under
 * `build/out`. It uses the current build script, because the script of an earlier release needs the
 * version of Bun that was installed then.
 */
export function buildRelease(release: Release): string {
  const out = join(root, "build", "out", "previous", `raft-${release}`);
  if (existsSync(out)) return out;
  const entry = join(extractRelease(release), "src", "cli", "main.ts");
  // The script renames the finished file into place, so concurrent tests never run a partial one.
  mustRun(process.execPath, [join(root, "build", "build.ts"), "--entry", entry, "--out", out]);
  return out;
}
