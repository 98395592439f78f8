/** Converts a failed search for the cluster and its key into the error of a command. */

import { formatList } from "../../base/lists.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import { LookupError } from "../../lookup/lookup-error.ts";
import { CommandError, EXIT, UsageError } from "../exit-codes.ts";

/** Adds the advice and the exit code, which is 8 for an insecure key file and otherwise 2. */
export function explainLookupError({ message, problem }: LookupError): CommandError {
  if (problem === null) return new UsageError(message, false);
  if (problem.type === "several clusters") {
    const options = problem.names.map((name) => `--cluster ${name}`);
    return new UsageError(`${message}\nChoose one with ${formatList(options, "or")}.`, false);
  }
  const path = shellQuote(problem.path);
  const remedy =
    problem.type === "exposed key file"
      ? advice("To restrict it to its owner:", `chmod 600 ${path}`)
      : `If you trust the file, add --key-file ${path} to the command. Otherwise, copy the raft executable to a directory that you own.`;
  return new CommandError(`${message}\n${remedy}`, EXIT.rejected);
}

/** Runs `lookUp`, and throws a `CommandError` in place of a `LookupError`. */
export function withLookupErrors<T>(lookUp: () => T): T {
  try {
    return lookUp();
  } catch (error) {
    throw error instanceof LookupError ? explainLookupError(error) : error;
  }
}
