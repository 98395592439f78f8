/** Applies the options of a watch to its events: the filters, `prevKv` and `fragment`. */

import {
  EVENT_TYPE,
  WATCH_FILTER,
  type WatchCreateRequest,
  type WatchEvent,
} from "../../../protocol/kv/messages.ts";
import { sizeOf } from "../../store/key-space.ts";
import { BufferUsage } from "../../store/unpin.ts";
import { MIN_SHARED_EVENTS } from "../../store/writes.ts";

/** The size of the events at which a fragment ends. gRPC clients accept 4 MB by default. */
export const RESPONSE_BYTES = 1_000_000;

/** The events of consecutive responses. There are several only if the client allows fragments. */
export type Fragments = readonly (readonly WatchEvent[])[];

/** The cached results of `toFragments`, by the list of events and the options of the watch. */
const sharedFragments = new WeakMap<readonly WatchEvent[], Map<string, Fragments>>();

/**
 * Returns the events that a watch sends, which may be none. Watches with the same options share the
 * result for a long list, so that the cost of a large deletion does not grow with their number.
 */
export function toFragments(request: WatchCreateRequest, events: readonly WatchEvent[]): Fragments {
  if (events.length < MIN_SHARED_EVENTS) return createFragments(request, events);
  const options = [request.prevKv, request.fragment, ...request.filters].join();
  const byOptions = sharedFragments.get(events) ?? new Map<string, Fragments>();
  const fragments = byOptions.get(options) ?? createFragments(request, events);
  sharedFragments.set(events, byOptions.set(options, fragments));
  return fragments;
}

/** Returns true if a watch wants events of this type. */
export function passesFilters({ filters }: WatchCreateRequest, { type }: WatchEvent): boolean {
  return !filters.includes(type === EVENT_TYPE.put ? WATCH_FILTER.noPut : WATCH_FILTER.noDelete);
}

/** Returns the approximate size of an event in the responses of a watch, in bytes. */
export function sizeOfEvent(request: WatchCreateRequest, { kv, prevKv }: WatchEvent): number {
  return sizeOf(kv) + (request.prevKv && prevKv !== null ? sizeOf(prevKv) : 0);
}

function createFragments(request: WatchCreateRequest, events: readonly WatchEvent[]): Fragments {
  const wanted = events.filter((event) => passesFilters(request, event));
  // A response may wait for a slow client, so it must not pin the store's buffers.
  const usage = new BufferUsage();
  for (const { kv, prevKv } of wanted) {
    usage.add(kv);
    if (request.prevKv && prevKv !== null) usage.add(prevKv);
  }
  const fragments: WatchEvent[][] = [];
  let fragment: WatchEvent[] | null = null;
  let bytes = 0;
  for (const event of wanted) {
    if (fragment === null || bytes >= RESPONSE_BYTES) {
      fragments.push((fragment = []));
      bytes = 0;
    }
    const prevKv = request.prevKv && event.prevKv !== null ? usage.unpin(event.prevKv) : null;
    fragment.push({ type: event.type, kv: usage.unpin(event.kv), prevKv });
    if (request.fragment) bytes += sizeOfEvent(request, event);
  }
  return fragments;
}
