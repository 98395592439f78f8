/** Words the errors that no command has handled, and chooses their exit codes. */

import { DiskFailure, isDiskFull } from "../base/os/disk.ts";
import { quoted, shellQuote } from "../base/text.ts";
import { didYouMean, suggestCommand } from "../cli/args/suggestions.ts";
import {
  type CommandContext,
  formatCommandLine,
  formatPermissionAdvice,
  formatRetryCommand,
} from "../cli/command.ts";
import { CommandError, EXIT, UsageError } from "../cli/exit-codes.ts";
import { explainLookupError } from "../cli/host/lookup-failure.ts";
import { onlyServiceClusterAt } from "../cli/host/paths.ts";
import { explainSystemLimit } from "../cli/host/system-limits.ts";
import { LookupError } from "../client/lookup/lookup-error.ts";
import { advice } from "../diagnostics/format.ts";
import { ListenError } from "../service/listen.ts";
import { COMMAND_NAMES } from "./registry.ts";

/** The system error codes that mean that the user chose a wrong path. Others are disk failures. */
const BAD_PATH_ERROR_CODES = new Set(
  "EACCES EPERM EROFS ENOENT ENOTDIR EISDIR ENAMETOOLONG ENOTSUP".split(" "),
);

/** What the advice needs to know about the command that has failed. */
export interface FailedCommand {
  readonly context: CommandContext;
  /** True if the command changes something, so that it must not be repeated on another cluster. */
  readonly hasSideEffects: boolean;
  /** The value of `--cluster` or its variable, if the command has one. */
  readonly specifiedCluster: string | null;
}

/** Converts an error that no command has handled. An unknown kind of error is a bug. */
export function toCommandError(
  error: unknown,
  argv: readonly string[],
  failed: FailedCommand,
): CommandError {
  const { hasSideEffects } = failed;
  const { machine, signal, version } = failed.context;
  if (signal.aborted) return new CommandError("", EXIT.interrupted);
  if (error instanceof LookupError) return explainLookupError(error);
  if (error instanceof ListenError) return new CommandError(error.message, EXIT.rejected);
  if (error instanceof DiskFailure) {
    const prefix = error.owner === null ? "cannot access " : "";
    const message = `${prefix}${error.message}${formatPermissionAdvice(error, retryCommandAfter(error, failed), machine)}`;
    if (isDiskFull(error)) return new CommandError(message, EXIT.notApplied);
    return new CommandError(
      message,
      BAD_PATH_ERROR_CODES.has(error.code) ? EXIT.usage : EXIT.corrupt,
    );
  }
  const limit = explainSystemLimit(error, hasSideEffects ? EXIT.outcomeUnknown : EXIT.notApplied);
  if (limit !== null) return limit;
  const stack = error instanceof Error ? (error.stack ?? error.message) : String(error);
  const wantsStack = argv.some((argument) => /^(--verbose$|-[a-z]*v)/.test(argument));
  const first = error instanceof Error ? error.message.split("\n")[0] : String(error);
  const details = wantsStack
    ? stack
    : "To see the stack trace, run the command again with --verbose.";
  const report = `This is a bug in raft ${version}. Please report it.`;
  return new CommandError(`internal error: ${first}\n${report}\n${details}`, EXIT.internalError);
}

/** Returns the error for a command line that starts with no known command. */
export function unknownCommandError(
  first: string,
  rest: readonly string[],
  executable: string,
): UsageError {
  if (first.startsWith("-")) {
    const usage = advice(
      "Options go after the command:",
      `${executable} COMMAND ${shellQuote(first)}`,
    );
    const suggestions = first === "-v" ? didYouMean([`${executable} --version`]) : `\n${usage}`;
    return new UsageError(
      `expected a command, but found the option ${shellQuote(first)}${suggestions}`,
    );
  }
  const guesses = suggestCommand([first, ...rest], ["help", ...COMMAND_NAMES]);
  const question = didYouMean(guesses.map((line) => `${executable} ${line}`));
  return new UsageError(`unknown command ${quoted(first)}${question}`);
}

/**
 * Returns the command line to run again as the owner of a file. The command may have failed before
 * it chose a cluster. Returns null if it changes something and its cluster is uncertain.
 */
function retryCommandAfter(
  { path }: DiskFailure,
  { context, hasSideEffects, specifiedCluster }: FailedCommand,
): string | null {
  if (!hasSideEffects) return formatCommandLine(context);
  const cluster = specifiedCluster ?? onlyServiceClusterAt(context.machine, path);
  return cluster === null ? null : formatRetryCommand(context, cluster);
}
