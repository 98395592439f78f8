/** Asks the user for confirmation before an irreversible action. */

import { advice } from "../diagnostics/format.ts";
import { type CommandContext, formatCommandLine } from "./command.ts";
import { CommandError, UsageError } from "./exit-codes.ts";

/** What a person types who was asked before something is done that nothing brings back; Ctrl-C ends
 *  the command. Throws a UsageError where nobody can be asked: the same command with --yes. */
export async function promptUser(
  question: string,
  context: CommandContext,
): Promise<string | null> {
  const { terminal, argv: typed, signal } = context;
  if (!terminal.inputIsTerminal) {
    const optionsEnd = typed.includes("--") ? typed.indexOf("--") : typed.length;
    const retryCommand = formatCommandLine({
      ...context,
      argv: typed.toSpliced(optionsEnd, 0, "--yes"),
    });
    const problem = "confirmation is required, but standard input is not a terminal";
    throw new UsageError(
      `${problem}\n${advice("To proceed without a prompt:", retryCommand)}`,
      false,
    );
  }
  const interrupted = new Promise<never>((_, reject) => {
    signal.addEventListener("abort", () => reject(new CommandError("", 130)), { once: true });
  });
  return Promise.race([terminal.ask(question), interrupted]);
}

/** Whether a person goes on with it; `declinedMessage` is said to whoever does not. */
export async function confirmAction(
  question: string,
  declinedMessage: string,
  context: CommandContext,
): Promise<boolean> {
  const answer = await promptUser(`${question} [y/N] `, context);
  if (/^y(es)?$/i.test(answer ?? "")) return true;
  context.terminal.say(declinedMessage);
  return false;
}
