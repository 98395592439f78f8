/** Defines what the watches of `client.kv` and of etcd's clients have in common. */

import type { Store } from "../store/store.ts";

/** The number of past events that all watches together examine before other work runs. */
export const CATCH_UP_STEP_EVENTS = 10_000;

/** The part of the store that watches read. */
export type WatchHistory = Pick<
  Store,
  "revision" | "compactRevision" | "eventsFrom" | "compactedEvents" | "eventsAt"
>;
