/** Chooses the directory that a message suggests for `--save-old`. */

import { realPath } from "../../base/os/file-system.ts";
import { absolutePath, type HostEnvironment } from "../../client/lookup/paths.ts";

/**
 * Returns `name`, or `name-2`, `name-3` and so on, whichever is the first that does not exist in
 * the working directory. `--save-old` refuses a directory that already holds a copy.
 *
 * @param suggested - The names that the same message suggests for other nodes, which are skipped.
 */
export function suggestSaveDirectory(
  name: string,
  machine: HostEnvironment,
  suggested: readonly string[] = [],
): string {
  for (let number = 1; ; number++) {
    const candidate = number === 1 ? name : `${name}-${number}`;
    if (!suggested.includes(candidate) && realPath(absolutePath(machine, candidate)) === null)
      return candidate;
  }
}
