/** The steps that `raft trim` and `raft retention` share: confirmation and the final report. */

import type { LogIndex } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { RaftError, isRaftError } from "../../client/errors.ts";
import type { LogOptions } from "../../client/options.ts";
import type { RetentionInfo } from "../../client/types.ts";
import type { CommandContext } from "../command.ts";
import { confirmAction } from "../confirmation.ts";
import {
  type RetainedLog,
  type DatedEntry,
  formatRetained,
  formatTrimmed,
  formatWritten,
} from "../output/retained-log.ts";

/**
 * Determines whether trimming before `firstIndex` deletes any user entries. If it does, shows them
 * and asks for confirmation, unless `isConfirmed` is set.
 *
 * @param deletesMoreLater - Whether a policy will delete user entries from `firstIndex` on as soon
 *   as the store or a state machine releases them. That also needs confirmation.
 * @returns False if the user has declined.
 */
export async function confirmTrim(
  { client, cluster }: { readonly client: Pick<RaftClient, "log">; readonly cluster: string },
  current: RetentionInfo,
  firstIndex: LogIndex,
  isConfirmed: boolean,
  context: CommandContext,
  deletesMoreLater = false,
): Promise<boolean> {
  const oldest = await readFirstEntryFrom(client, current.firstIndex);
  // Do not limit the range to `current.lastIndex`, because the log keeps growing and a new leader
  // may report an index that is too low.
  const deletesNow = oldest !== null && oldest.index < firstIndex;
  if (isConfirmed || !(deletesNow || deletesMoreLater)) return true;
  if (deletesNow) await announceDeletion(client, cluster, oldest, firstIndex, context);
  if (deletesMoreLater)
    context.terminal.printMessage(
      `The entries of cluster "${cluster}" that exceed the new limits but are needed by the key-value store or a state machine will be permanently deleted as soon as it has a newer snapshot, which can be within seconds.`,
    );
  context.terminal.printMessage(
    "An existing state machine will then fail to start, unless it has snapshots.",
  );
  return confirmAction("Continue?", "Nothing was changed.", cluster, context);
}

/** Shows which user entries a trim before `firstIndex` deletes. */
async function announceDeletion(
  client: Pick<RaftClient, "log">,
  cluster: string,
  oldest: DatedEntry,
  firstIndex: LogIndex,
  context: CommandContext,
): Promise<void> {
  const to = firstIndex - 1;
  const newest = (await readFirstEntry(client, { to, last: 1 }, to)) ?? oldest;
  context.terminal.printMessage(
    `This will permanently delete all log entries before index ${firstIndex}${formatWritten(oldest, newest)} from cluster "${cluster}".`,
  );
}

/**
 * Returns the first user entry at or after `from`, or null if there is none. A corrupt entry is not
 * an error, because trimming is the remedy if no member has an intact copy.
 */
export function readFirstEntryFrom(
  client: Pick<RaftClient, "log">,
  from: LogIndex,
): Promise<DatedEntry | null> {
  return readFirstEntry(client, { from }, from);
}

/**
 * Returns the first user entry of a range, or null if it has none. If the range is corrupt, returns
 * `fallbackIndex` without a time.
 */
async function readFirstEntry(
  client: Pick<RaftClient, "log">,
  range: LogOptions,
  fallbackIndex: LogIndex,
): Promise<DatedEntry | null> {
  try {
    const next = await client.log(range).next();
    return next.done === true ? null : next.value;
  } catch (error) {
    if (isRaftError(error, "CORRUPT_LOG") || isRaftError(error, "CORRUPT_RESPONSE"))
      return { index: fallbackIndex, timeMs: null };
    throw error;
  }
}

/**
 * Describes the retained log after a successful change. A failed read must not fail the command,
 * because its error would say that nothing was changed.
 */
export async function formatAfterChange(
  client: Pick<RaftClient, "log">,
  log: RetainedLog,
): Promise<string> {
  try {
    return formatRetained(log, await readFirstEntryFrom(client, log.firstIndex));
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    return `${formatTrimmed(log.firstIndex)}The command succeeded, but the oldest entry could not be read afterward: ${error.summary}`;
  }
}
