/**
 * Refuses to start a node whose `raft.key` or `raft.env` has been saved under a slightly different
 * name. The node would otherwise start without its key, or in another cluster.
 */

import { formatList } from "../../base/lists.ts";
import { listNames } from "../../base/os/file-system.ts";
import { printable } from "../../base/text.ts";
import { ENV_FILE_NAME } from "../../client/lookup/env-file.ts";
import { type HostEnvironment, platformPath, searchPaths } from "../../client/lookup/paths.ts";
import { ENV_FILE_VARIABLE, readVariable } from "../../client/lookup/variables.ts";
import { UsageError } from "../exit-codes.ts";

/**
 * Looks for a missing file under its name with `.txt` added, as editors do, or in another letter
 * case.
 *
 * @param keyPaths - The paths at which a key was searched for in vain.
 * @throws {UsageError} If there is such a file.
 */
export function checkFileNames(keyPaths: readonly string[], machine: HostEnvironment): void {
  const { basename, dirname, join } = platformPath(machine);
  const lacksEnvFile =
    machine.envFile === undefined && readVariable(machine.environment, ENV_FILE_VARIABLE) === "";
  const paths = [...keyPaths, ...(lacksEnvFile ? searchPaths(machine, ENV_FILE_NAME) : [])];
  const misnamed = paths.flatMap((path) => {
    const [directory, expected] = [dirname(path), basename(path)];
    return listNames(directory)
      .filter((name) => name !== expected && name.toLowerCase().replace(/\.txt$/, "") === expected)
      .map((name) => ({ path: printable(join(directory, name)), name, expected }));
  });
  if (misnamed.length === 0) return;
  const found = misnamed.map(({ path }) => path);
  const renames = misnamed.map(({ name, expected }) => `${name} to ${expected}`);
  throw new UsageError(
    `cannot start a node, because it would ignore ${formatList(found, "and")}\nRename ${formatList(renames, "and")}. Your file manager may hide the ending of a name. If a file is not meant for this node, move it away.`,
    false,
  );
}
