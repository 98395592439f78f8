/** Finds the main file of a user's program. */

import { readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { isDirectory, realPath } from "./file-system.ts";

/**
 * Returns the real directory of the file that `node PATH` runs, or null if there is no such file.
 * The path may lack its extension, as in `node main`, or name a package, as in `node .`.
 *
 * `require.resolve` follows the same rules, but bundlers replace it.
 */
export function mainFileDirectory(path: string): string | null {
  const file = findFile(path) ?? findPackageMain(path) ?? findFile(join(path, "index"));
  return file === null ? null : dirname(file);
}

function findFile(path: string): string | null {
  // Launchers such as tsx also complete the extension of TypeScript.
  const files = ["", ".js", ".ts"].map((extension) => realPath(path + extension));
  return files.find((file) => file !== null && !isDirectory(file)) ?? null;
}

function findPackageMain(directory: string): string | null {
  try {
    const manifest = readFileSync(join(directory, "package.json"), "utf8");
    const path = resolve(directory, (JSON.parse(manifest) as { main: string }).main);
    return findFile(path) ?? findFile(join(path, "index"));
  } catch {
    // There is no package.json, or it has no field "main".
    return null;
  }
}
