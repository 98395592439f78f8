/**
 * Bundles the page's source. `html.ts` imports this file as a Bun macro, so the bundler calls this
 * function while it builds the executable, and the executable contains only its results.
 */

import { execFileSync } from "node:child_process";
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
  const cwd = fileURLToPath(new URL(".", import.meta.url));
  const args = ["../../build/browser-bundle.ts", file];
  const options = { cwd, encoding: "utf8", stdio: "pipe", maxBuffer: Infinity } as const;
  return JSON.parse(execFileSync(process.execPath, args, options)) as Bundle;
}
