/** Converts a failed search for the cluster and its key into the error of a command. */

import { formatList } from "../../base/lists.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import { LookupError, type LookupProblem } from "../../client/lookup/lookup-error.ts";
import { CommandError, EXIT, UsageError } from "../exit-codes.ts";

/** Adds the advice and the exit code, which is 8 for an insecure file and otherwise 2. */
export function explainLookupError({ message, problem }: LookupError): CommandError {
  if (problem === null) return new UsageError(message, false);
  if (problem.type === "several clusters") {
    const options = problem.names.map((name) => `--cluster ${name}`);
    return new UsageError(`${message}\nChoose one with ${formatList(options, "or")}.`, false);
  }
  return new CommandError(`${message}\n${formatRemedy(problem)}`, EXIT.rejected);
}

function formatRemedy(problem: Exclude<LookupProblem, { type: "several clusters" }>): string {
  if (problem.type === "untrusted env file")
    return "Copy the raft executable to a directory that you own, together with that file if you trust it.";
  const path = shellQuote(problem.path);
  if (problem.type === "untrusted key file")
    return `If you trust the file, add --key-file ${path} to the command. Otherwise, copy the raft executable to a directory that you own.`;
  return problem.type === "exposed key file"
    ? advice("To restrict it to its owner:", `chmod 600 ${path}`)
    : advice("Check its content, and then protect it:", `chmod o-w ${path}`);
}

/** Runs `lookUp`, and throws a `CommandError` in place of a `LookupError`. */
export function withLookupErrors<T>(lookUp: () => T): T {
  try {
    return lookUp();
  } catch (error) {
    throw error instanceof LookupError ? explainLookupError(error) : error;
  }
}
