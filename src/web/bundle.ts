/**
 * Bundles the page's source, and runs other build scripts. The executable contains only the
 * results, because the build evaluates the modules that call these functions (see build/build.ts).
 */

import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

/** A minified file with everything that it imports. */
export interface Bundle {
  readonly code: string;
  /** The license of each library in the code, by its name. They must accompany every copy. */
  readonly licenses: Readonly<Record<string, string>>;
}

/**
 * Bundles a file for a browser.
 *
 * @param file - A path that is absolute, or relative to this folder.
 * @throws {Error} If the bundler fails, for example because the file needs the operating system.
 */
export function bundle(file: string): Bundle {
  return JSON.parse(runBuildScript("browser-bundle.ts", file)) as Bundle;
}

/**
 * Runs a script of the folder `build`, and returns its standard output.
 *
 * @throws {Error} If the script fails. The message is the script's standard error.
 */
export function runBuildScript(name: string, ...args: readonly string[]): string {
  const cwd = fileURLToPath(new URL(".", import.meta.url));
  const options = { cwd, encoding: "utf8", stdio: "pipe", maxBuffer: Infinity } as const;
  const run = spawnSync(process.execPath, [`../../build/${name}`, ...args], options);
  if (run.status === 0) return run.stdout;
  throw run.error ?? new Error(`build/${name} failed:\n${run.stderr}`);
}
