/** Explains the errors with which the operating system refuses a resource. They are not bugs. */

import { CommandError, type ExitCode } from "../exit-codes.ts";

const REMEDY_BY_CODE = new Map<unknown, string>([
  ["EMFILE", "Raise the limit on open files (ulimit -n, LimitNOFILE=)."],
  ["ENFILE", "The machine has too many open files. Stop other programs, or raise that limit."],
  ["EAGAIN", "Check the limit on processes and threads (ulimit -u, TasksMax=)."],
  ["ENOMEM", "Free some memory, or raise the limit on it (ulimit -v, MemoryMax=)."],
  ["ENOSPC", "Free some disk space."],
  ["EDQUOT", "Free some disk space, or raise the quota."],
]);

/** Returns an error that names the exhausted resource, or null if `error` has another cause. */
export function explainSystemLimit(error: unknown, exitCode: ExitCode): CommandError | null {
  if (!(error instanceof Error && "code" in error)) return null;
  const remedy = REMEDY_BY_CODE.get(error.code);
  if (remedy === undefined) return null;
  return new CommandError(`the system refused a resource: ${error.message}\n${remedy}`, exitCode);
}
