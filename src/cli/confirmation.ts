/** Asks the user for confirmation before an irreversible action. */

import { advice } from "../diagnostics/format.ts";
import { type CommandContext, formatCommandLine } from "./command.ts";
import { CommandError, EXIT, UsageError } from "./exit-codes.ts";

/**
 * Shows `question` and returns the line that the user enters, or null at the end of the input.
 *
 * @throws {UsageError} If standard input is not a terminal. The message suggests `--yes`.
 * @throws {CommandError} With exit code 130 if the user presses Ctrl-C.
 */
export async function promptUser(
  question: string,
  context: CommandContext,
): Promise<string | null> {
  const { terminal, argv, signal } = context;
  if (!terminal.stdinIsTerminal) {
    const optionsEnd = argv.includes("--") ? argv.indexOf("--") : argv.length;
    const retryCommand = formatCommandLine({
      ...context,
      argv: argv.toSpliced(optionsEnd, 0, "--yes"),
    });
    const problem = "confirmation is required, but standard input is not a terminal";
    throw new UsageError(
      `${problem}\n${advice("To proceed without a prompt:", retryCommand)}`,
      false,
    );
  }
  const interrupted = new Promise<never>((_, reject) => {
    signal.addEventListener("abort", () => reject(new CommandError("", EXIT.interrupted)), {
      once: true,
    });
  });
  return Promise.race([terminal.prompt(question), interrupted]);
}

/**
 * Asks a yes-or-no question and returns true if the user agrees. Otherwise prints `declinedMessage`
 * and returns false.
 *
 * @throws {CommandError} In the same cases as {@link promptUser}.
 */
export async function confirmAction(
  question: string,
  declinedMessage: string,
  context: CommandContext,
): Promise<boolean> {
  const answer = await promptUser(`${question} [y/N] `, context);
  if (/^y(es)?$/i.test(answer ?? "")) return true;
  context.terminal.printMessage(declinedMessage);
  return false;
}
