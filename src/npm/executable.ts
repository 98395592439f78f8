/** Finds the executable that npm has installed for this machine, and explains why it cannot run. */

import { join } from "node:path";
import { version } from "../../package.json";
import { StartError } from "../node/start-error.ts";
import { executableNameOf, findPackage, hostTarget } from "../base/os/npm.ts";
import { platformPackageOf, SERVER_PACKAGE, TARGETS } from "../base/os/npm.ts";

/**
 * Returns the path of the executable.
 *
 * @throws {StartError} `EXECUTABLE_UNAVAILABLE` if its package is missing or of another version.
 */
export function findExecutable(): string {
  const target = hostTarget();
  const name = platformPackageOf(target);
  if (!TARGETS.includes(target))
    throw unavailable(`there is none for ${target}\nThe platforms are ${TARGETS.join(", ")}.`);
  const found = findPackage(name);
  if (found?.version === version) return join(found.directory, executableNameOf(target));
  const install =
    `install it from the registry, if you got ${SERVER_PACKAGE} there:\n    npm install --save-optional ${name}@${version}\n` +
    `If you use a release's files instead, install the one for this machine:\n    npm install ./${name}-${version}.tgz`;
  throw unavailable(
    found === null
      ? `the package ${name} is not installed\nIt has the executable that ${SERVER_PACKAGE} runs. Do not use --omit=optional, copy node_modules from another platform, or bundle ${SERVER_PACKAGE}. To add the package, ${install}`
      : `${name} has version ${found.version}, but ${SERVER_PACKAGE} has version ${version}\nIf you have just upgraded both, restart this program. Otherwise, ${install}`,
  );
}

/** Returns the error for an executable that the operating system has refused to start. */
export function spawnError(executable: string, cause: unknown): StartError {
  const { code = String(cause) } = cause as { code?: string };
  const isFileAtFault = ["ENOENT", "EACCES", "ENOEXEC"].includes(code);
  const advice = isFileAtFault
    ? "\nReinstall its package, on a file system that allows programs to run."
    : "";
  return unavailable(`starting ${executable} failed with ${code}${advice}`, cause);
}

function unavailable(reason: string, cause?: unknown): StartError {
  const summary = `cannot run the raft executable: ${reason}`;
  return new StartError("EXECUTABLE_UNAVAILABLE", summary, cause === undefined ? {} : { cause });
}
