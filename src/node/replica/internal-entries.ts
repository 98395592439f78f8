/** Types shared by the components that append internal entries, such as trims and cleanings. */

import type { LogIndex } from "../../base/types.ts";
import type { RecordKind } from "../../formats/record.ts";
import type { Response } from "../../formats/responses.ts";
import { rejection } from "../responses.ts";

/**
 * Appends an internal entry to the leader's log and returns its index. Returns null if this node is
 * not the leader or cannot accept an entry now.
 */
export type AppendInternal = (kind: RecordKind, payload: Uint8Array) => LogIndex | null;

/** A response that may be sent only after a certain log entry is committed. */
export interface PendingResponse {
  /** The index that must be committed first, or 0 if the response can be sent immediately. */
  readonly index: LogIndex;
  readonly response: Response;
}

/** Builds a rejection that can be sent without waiting for a commit. */
export function immediateRejection(...args: Parameters<typeof rejection>): PendingResponse {
  return { index: 0, response: rejection(...args) };
}
