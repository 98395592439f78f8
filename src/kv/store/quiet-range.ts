/**
 * Lets a watch start before the compaction revision if that loses no event.
 *
 * A client resumes a watch at the last revision that it has seen, which is old if its keys are
 * quiet. etcd then fails the watch. Progress notifications would prevent that, but a client that
 * has not asked for them may print them, or fail on a response without events.
 */

import { toInterval } from "../../formats/kv/keys.ts";
import {
  EVENT_TYPE,
  type KeyRange,
  type Revision,
  type WatchEvent,
} from "../../formats/kv/messages.ts";
import type { KeySpace } from "./key-space.ts";

/** The number of keys above which a range is not examined, because that would delay other calls. */
export const MAX_EXAMINED_KEYS = 100_000;

/**
 * Lets a watch start at the compacted revision `from` if its keys have not changed since. Returns
 * their events up to the compaction revision, or null if the compaction may have discarded any.
 *
 * The result is empty, or is one put at `from` without its previous value. That put is allowed
 * because etcd's Go client resumes at the revision before the start of a watch.
 */
export function compactedEvents(
  keys: KeySpace,
  range: KeyRange,
  from: Revision,
): WatchEvent[] | null {
  const { deletedRanges, compactRevision } = keys;
  if (from < deletedRanges.since || keys.countRetained(range) > MAX_EXAMINED_KEYS) return null;
  const events: WatchEvent[] = [];
  for (const kv of keys.scan(range, compactRevision)) {
    if (kv.modRevision > from) return null;
    if (kv.modRevision === from) events.push({ type: EVENT_TYPE.put, kv, prevKv: null });
    // An older version of a single key proves by itself that the key was not deleted.
    else if (range.rangeEnd.length === 0) return [];
  }
  // The order of several puts within their revision is no longer known.
  return events.length > 1 || deletedRanges.mayInclude(toInterval(range), from) ? null : events;
}
