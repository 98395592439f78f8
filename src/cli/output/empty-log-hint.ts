/** Tells the user why `raft log` prints nothing. */

import { shellQuote } from "../../base/text.ts";
import type { LogIndex } from "../../base/types.ts";
import { ignoreRaftError } from "../../client/errors.ts";
import type { LogOptions } from "../../client/options.ts";
import type { LogPage } from "../../client/types.ts";
import { advice } from "../../diagnostics/format.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import type { CommandContext } from "../command.ts";

/** The time for which `--follow` prints nothing before it gives the hint. */
const FOLLOW_DELAY_MS = 1_000;

/**
 * Passes the pages on. If they have no entry, prints a hint to standard error.
 *
 * @param findHint - Returns the hint, or null if there is none. It receives the last page, whose
 *   entries it must not read. Without `--follow`, an error that it throws ends the read.
 */
export async function* withEmptyLogHint(
  pages: AsyncIterable<LogPage>,
  findHint: (lastPage: LogPage) => Promise<string | null>,
  args: ArgumentReader<"follow">,
  { terminal, clock }: CommandContext,
): AsyncIterable<LogPage> {
  let isEmpty = true;
  let lastPage: LogPage | null = null;
  const maybePrintHint = async (): Promise<void> => {
    const hint = isEmpty && lastPage !== null ? await findHint(lastPage) : null;
    if (isEmpty && hint !== null) terminal.printMessage(hint);
  };
  let needsTimer = args.isEnabled("follow");
  for await (const page of pages) {
    // Wait for the first page, because `--tail` may search a long log for its entries.
    if (needsTimer)
      clock.after(FOLLOW_DELAY_MS, () => void maybePrintHint().catch(ignoreRaftError));
    needsTimer = false;
    isEmpty &&= page.entries().length === 0;
    lastPage = page;
    yield page;
  }
  await maybePrintHint();
}

/**
 * Reports whether the hint about the store suits the options. It does not if they select a range
 * or the store's writes, or if the output is meant for a program.
 */
export function wantsStoreHint(
  args: ArgumentReader<"json" | "raw" | "from" | "to" | "tail" | "all">,
): boolean {
  const isForPerson = !args.isEnabled("json") && !args.isEnabled("raw");
  const isRange = args.isSpecified("from") || args.isSpecified("to") || args.text("tail") === "0";
  return isForPerson && !isRange && !args.isEnabled("all");
}

/**
 * Returns the hint for a log that has only writes to the key-value store.
 *
 * @param formatCommand - Completes a command with the options that select the same log.
 */
export function formatStoreHint(formatCommand: (command: string) => string): string {
  return advice(
    "No entries to show. This command omits the writes to the key-value store.\nTo list the keys, or to see those writes:",
    formatCommand("kv list"),
    formatCommand("log --all"),
  );
}

/**
 * Explains why a node that does not know the commit index has returned no entry. That happens after
 * a restart without a quorum, because the commit index is volatile (Figure 2).
 *
 * @param next - The index at which the read would continue.
 * @returns Null if the node has no further entries in the requested range.
 */
export function formatUnknownCommit(
  reports: readonly NodeReport[],
  { node, to = Infinity }: Pick<LogOptions, "node" | "to">,
  next: LogIndex,
  executable: string,
): string | null {
  const candidates = reports.filter(
    ({ id, lastIndex }) => id === (node ?? id) && next <= Math.min(lastIndex, to),
  );
  // The node may have found a leader since the read.
  const report = candidates.find(({ leader }) => leader === null) ?? candidates[0];
  if (report === undefined) return null;
  return advice(
    `node ${report.id} has entries up to index ${report.lastIndex}, but does not know which are committed\nThe committed ones appear once it hears from a leader. To read the entries without a quorum, stop the node, and run this on its machine:`,
    `${executable} log --offline ${shellQuote(report.dataPath)}`,
  );
}
