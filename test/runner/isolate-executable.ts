/** Makes the tests independent of the folder that contains the executable. */
import { spawnSync } from "node:child_process";
import { chmodSync, cpSync, existsSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

const FILE_NAME = process.platform === "win32" ? "raft.exe" : "raft";

/** The path at which `npm run build` creates the executable. */
export const BUILT_EXECUTABLE = join(import.meta.dirname, "../../build/out", FILE_NAME);

/**
 * Copies the executable into an empty temporary directory, and sets `RAFT_EXECUTABLE` to the copy,
 * unless that variable is already set. In build/out, the executable would read a user's `raft.key`
 * and `raft.env`, and its messages would depend on the characters in the path of the checkout.
 *
 * If the temporary directory is mounted with noexec, the copy goes into a new folder in build/out.
 *
 * @returns A function that deletes the copy.
 */
export default function isolateExecutable(): () => void {
  if (process.env["RAFT_EXECUTABLE"] || !existsSync(BUILT_EXECUTABLE)) return () => {};
  for (const parent of [tmpdir(), dirname(BUILT_EXECUTABLE)]) {
    const directory = realpathSync(mkdtempSync(join(parent, "raft-bin-")));
    const remove = () => rmSync(directory, { recursive: true, force: true });
    // Some tests run the executable as another user.
    chmodSync(directory, 0o755);
    const copy = join(directory, FILE_NAME);
    cpSync(BUILT_EXECUTABLE, copy, { preserveTimestamps: true });
    // Only an attempt to run the copy reveals noexec.
    if (spawnSync(copy, ["version"]).error === undefined) {
      process.env["RAFT_EXECUTABLE"] = copy;
      return remove;
    }
    remove();
  }
  return () => {};
}
