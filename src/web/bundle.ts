/**
 * Bundles the page's source. The executable contains only the results, because the build evaluates
 * the module that calls `bundle` (see build/build.ts).
 */

import { resolve } from "node:path";
import { runBuildScript } from "../base/os/build-script.ts";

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
  return JSON.parse(
    runBuildScript("browser-bundle.ts", resolve(import.meta.dirname, file)),
  ) as Bundle;
}
