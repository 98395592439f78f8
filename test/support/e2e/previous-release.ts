/** Builds the executable of the previous release from the history of this repository. */
import { spawnSync } from "node:child_process";
import { existsSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { temporaryDirectory } from "../temporary-directory.ts";
import { mustRun } from "./process-fixture.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));

/** The last commit of release 1.0.0. */
const COMMIT = "3cc803af8b0ed0c122fc0fbaf41064ea76cbd4a2";

/** The Git command. CI runs as root in a clone that another user owns, which Git would refuse. */
const GIT = ["-c", "safe.directory=*", "-C", root];

/** The reason why the previous release cannot be built, or null if it can. */
export const noPreviousReleaseReason: string | null =
  spawnSync("git", [...GIT, "cat-file", "-e", `${COMMIT}^{commit}`]).status === 0
    ? null
    : `Git cannot find commit ${COMMIT.slice(0, 8)}; in a shallow clone, run 'git fetch --unshallow'`;

/**
 * Returns the path of the executable of release 1.0.0. The first call builds it with that release's
 * own build script and the installed dependencies, and stores it under `build/out`.
 */
export function buildPreviousRelease(): string {
  const out = join(root, "build", "out", "previous", `raft-${COMMIT.slice(0, 8)}`);
  if (existsSync(out)) return out;
  const directory = temporaryDirectory("previous");
  const archive = join(directory, "sources.tar");
  const paths = ["src", "build", "package.json", "package-lock.json", "tsconfig.json"];
  mustRun("git", [...GIT, "archive", "--output", archive, COMMIT, ...paths]);
  mustRun("tar", ["-xf", archive, "-C", directory]);
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  // The script renames the finished file into place, so concurrent tests never run a partial one.
  mustRun(process.execPath, [join(directory, "build", "build.ts"), "--out", out]);
  return out;
}
