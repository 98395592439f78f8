/** Parses and runs commands in the test process, without starting the executable. */

import { ArgumentReader, type ParsedArguments } from "../../../src/cli/args/argument-reader.ts";
import { inspectOptions, runStrictly } from "../../../src/cli/args/parser.ts";
import type { CommandContext, RaftCommand } from "../../../src/cli/command.ts";
import { UsageError } from "../../../src/cli/exit-codes.ts";

type ParsedLine =
  | { readonly type: "help" }
  | { readonly type: "ok"; readonly args: ParsedArguments }
  | { readonly type: "invalid"; readonly problems: readonly string[] };

/** Parses the arguments of a command as the executable does, without running the command. */
export async function parseLine(command: RaftCommand, raw: readonly string[]): Promise<ParsedLine> {
  const inspection = inspectOptions(raw, command, "./raft");
  if (inspection.wantsHelp) return { type: "help" };
  try {
    return await runStrictly(command, inspection, "./raft", (args) => ({
      type: "ok",
      args: { ...args },
    }));
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    return { type: "invalid", problems: error.problems };
  }
}

/** Runs `command` with arguments that are already parsed, and returns its exit code. */
export function runCommand(
  command: RaftCommand,
  args: ParsedArguments,
  context: CommandContext,
): Promise<number> {
  return command.run(new ArgumentReader(args, context.machine.environment), context);
}

/**
 * Waits for a command, and returns its exit code. If the command throws, returns a null code and
 * the text of the error.
 */
export function outcomeOf(running: Promise<number>) {
  return running.then(
    (code) => ({ code, error: "" }),
    (error: unknown) => ({ code: null, error: String(error) }),
  );
}
