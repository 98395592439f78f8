/** Provides the client's end of a streaming call, and builders for watch requests. */

import type { ResponseStream } from "../../../src/kv/etcd/api.ts";
import {
  EVENT_TYPE,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "../../../src/formats/kv/messages.ts";
import { bytes, formatKvs } from "./store-fixture.ts";

/** Records what a server sends on a stream. */
export class FakeResponseStream<Response> implements ResponseStream<Response> {
  readonly responses: Response[] = [];
  /** "ok" or the message of the error once the call has ended, and null before. */
  outcome: string | null = null;
  /** The number of further responses after which `send` reports that the stream is full. */
  room = Infinity;
  isPaused = false;

  send(response: Response): boolean {
    if (this.outcome === null) this.responses.push(response);
    return --this.room > 0;
  }

  end(error?: Error): void {
    this.outcome ??= error?.message ?? "ok";
  }

  setPaused(isPaused: boolean): void {
    this.isPaused = isPaused;
  }

  /** Removes and returns the responses so far. */
  take(): Response[] {
    return this.responses.splice(0);
  }
}

/** Returns a request that creates a watch. */
export function createWatch(
  key: string,
  rangeEnd = "",
  fields: Partial<WatchCreateRequest> = {},
): WatchRequest {
  return {
    createRequest: {
      ...{ key: bytes(key), rangeEnd: bytes(rangeEnd), startRevision: 0, watchId: 0n },
      ...{ progressNotify: false, filters: [], prevKv: false, fragment: false },
      ...fields,
    },
  };
}

/** Formats a response as its watch ID, the revision of its header and its content. */
export function formatWatchResponse(response: WatchResponse): string {
  const events = response.events.map(({ type, kv, prevKv }) => {
    const change = `${type === EVENT_TYPE.put ? "put" : "delete"} ${formatKvs([kv])[0]}`;
    return prevKv === null ? change : `${change} (was ${formatKvs([prevKv])[0]})`;
  });
  const parts = [
    ...(["created", "canceled", "fragment"] as const).filter((flag) => response[flag]),
    ...(response.compactRevision === 0 ? [] : [`compacted at ${response.compactRevision}`]),
    ...(response.cancelReason === "" ? [] : [response.cancelReason]),
    ...events,
  ];
  return `#${response.watchId} @${response.header.revision}: ${parts.join(", ") || "progress"}`;
}
