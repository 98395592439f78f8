/**
 * Bundles the page's source. `html.ts` imports this file as a Bun macro, so the bundler calls these
 * functions while it builds the executable, and the executable contains only their results.
 */

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { readTail } from "../os/file-system.ts";

/**
 * Returns one file of the folder `page`, minified and with everything that it imports.
 *
 * @throws {Error} If the bundler fails.
 */
export function bundle(file: "main.tsx" | "style.css"): string {
  const cwd = fileURLToPath(new URL("page", import.meta.url));
  const args = ["build", "--production", "--target=browser", file];
  return execFileSync(process.execPath, args, { cwd, encoding: "utf8" });
}

/** Returns the license of Preact, which must accompany every copy of the page. */
export function readPreactLicense(): string {
  const path = fileURLToPath(new URL("../../node_modules/preact/LICENSE", import.meta.url));
  return new TextDecoder().decode(readTail(path, 0, Infinity));
}
