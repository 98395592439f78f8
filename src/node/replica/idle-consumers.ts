/**
 * Keeps a trim from stranding a consumer that has missed no user entry. Performs no I/O.
 *
 * A consumer fails if the entry after its saved offset has been trimmed, because it cannot know
 * what that entry was. If a log has few internal entries, the leader simply retains them
 * (`retainForConsumers`). The commands of a state machine are too many for that, so the leader
 * instead moves the consumer's offset over them before it trims them (`offsetsToAdvance`).
 */

import type { LogIndex } from "../../base/types.ts";
import type { LeaseChange } from "../../protocol/leases.ts";
import type { LogStore } from "../../storage/log/store.ts";

/** The maximum number of expired internal records that are retained for an idle consumer. */
const MAX_RECORDS_RETAINED_FOR_CONSUMER = 10_000;

type Log = Pick<LogStore, "state" | "closedSegments" | "firstRetainedIndex">;

/**
 * Moves a trim point back so that it does not pass the saved offset of a consumer that has already
 * processed every user entry before that point.
 */
export function retainForConsumers(firstEntry: LogIndex, log: Log): LogIndex {
  const last = log.closedSegments.find(({ lastIndex }) => lastIndex === firstEntry - 1);
  if (last === undefined) return firstEntry;
  const minOffset = Math.max(last.lastClientIndex, firstEntry - MAX_RECORDS_RETAINED_FOR_CONSUMER);
  const offsets = [...log.state.leases.active].flatMap(({ offset }) => offset ?? []);
  return Math.min(
    firstEntry,
    ...offsets.filter((offset) => offset >= minOffset).map((offset) => offset + 1),
  );
}

/**
 * Returns a new offset for each consumer that certainly misses no user entry if the entries before
 * `firstEntry` are trimmed.
 *
 * @param lastClientIndex - An upper bound for the last user entry that the trim deletes.
 */
export function offsetsToAdvance(
  firstEntry: LogIndex,
  lastClientIndex: LogIndex,
  log: Log,
): readonly LeaseChange[] {
  const lastTrimmed = firstEntry - 1;
  return consumersOf(log)
    .filter(({ offset }) => offset >= lastClientIndex && offset < lastTrimmed)
    .map(({ name, token }) => ({ type: "offset", name, token, offset: lastTrimmed }));
}

/**
 * Returns the index of the last user entry up to the end of the segment that has the entry before
 * `firstEntry`. If the result is below `firstEntry`, it is the last user entry before `firstEntry`.
 */
export function lastClientIndexNear(firstEntry: LogIndex, log: Log): LogIndex {
  const segment = log.closedSegments.find(({ lastIndex }) => lastIndex >= firstEntry - 1);
  return (segment ?? log.state.summary).lastClientIndex;
}

/**
 * Reports whether a consumer has yet to process a user entry. `lastClientIndexNear` is then exact
 * only for a trim that ends with a segment or with a user entry.
 */
export function hasConsumerBacklog(log: Log): boolean {
  return consumersOf(log).some(({ offset }) => offset < log.state.summary.lastClientIndex);
}

/**
 * Returns the consumers that can continue. An earlier trim or a restore may have deleted user
 * entries that any other consumer has not processed, so its offset must stay as it is.
 */
function consumersOf({ state, firstRetainedIndex }: Log) {
  return [...state.leases.active].flatMap(({ name, token, offset }) =>
    offset === null || offset + 1 < firstRetainedIndex ? [] : { name, token, offset },
  );
}
