/** Tells a user of the key-value store why `raft log` prints nothing. */

import { ignoreRaftError } from "../../client/errors.ts";
import type { LogPage } from "../../client/types.ts";
import { advice } from "../../diagnostics/format.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";

/** The time for which `--follow` prints nothing before it gives the hint. */
const FOLLOW_DELAY_MS = 1_000;

/**
 * Passes the pages on. If they have no entry although the store has been used, prints a hint to
 * standard error. Output that is meant for a program gets no hint.
 *
 * @param formatCommand - Completes a command with the options that select the same log.
 */
export async function* withEmptyLogHint(
  pages: AsyncIterable<LogPage>,
  isStoreUsed: () => Promise<boolean>,
  formatCommand: (command: string) => string,
  args: ArgumentReader,
  { terminal, clock }: CommandContext,
): AsyncIterable<LogPage> {
  const isForPerson = !args.isEnabled("json") && !args.isEnabled("raw");
  const isRange = args.isSpecified("from") || args.isSpecified("to") || args.text("tail") === "0";
  let isDue = isForPerson && !isRange && !args.isEnabled("all");
  const maybePrintHint = async (): Promise<void> => {
    const isUsed = isDue && (await isStoreUsed().catch(ignoreRaftError));
    if (!isDue || isUsed !== true) return;
    terminal.printMessage(
      advice(
        "No entries to show. This command omits the writes to the key-value store.\nTo list the keys, or to see those writes:",
        formatCommand("kv list"),
        formatCommand("log --all"),
      ),
    );
  };
  let needsTimer = args.isEnabled("follow");
  for await (const page of pages) {
    // Wait for the first page, because `--tail` may search a long log for its entries.
    if (needsTimer) clock.after(FOLLOW_DELAY_MS, () => void maybePrintHint());
    needsTimer = false;
    isDue &&= page.entries().length === 0;
    yield page;
  }
  await maybePrintHint();
}
