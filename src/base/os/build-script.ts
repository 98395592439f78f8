/**
 * Runs the scripts whose output becomes a part of the executable. The executable contains only that
 * output, because the build evaluates the modules that call them (see build/build.ts).
 */

import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

/**
 * Runs a script of the folder `build`, and returns its standard output.
 *
 * @throws {Error} If the script fails. The message is the script's standard error.
 */
export function runBuildScript(name: string, ...args: readonly string[]): string {
  const cwd = fileURLToPath(new URL("../../../build/", import.meta.url));
  const options = { cwd, encoding: "utf8", stdio: "pipe", maxBuffer: Infinity } as const;
  const run = spawnSync(process.execPath, [`./${name}`, ...args], options);
  if (run.status === 0) return run.stdout;
  throw run.error ?? new Error(`build/${name} failed:\n${run.stderr}`);
}
