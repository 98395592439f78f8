/** Types shared by the components that append internal entries, such as trims and lease changes. */

import type { LogIndex } from "../../base/types.ts";
import type { RecordKind } from "../../protocol/record.ts";
import type { Response } from "../../protocol/responses.ts";
import { rejection } from "../responses.ts";

/**
 * Appends an internal entry to the leader's log and returns its index. Returns null if this node is
 * not the leader or cannot accept an entry now.
 */
export type AppendInternal = (kind: RecordKind, payload: Uint8Array) => LogIndex | null;

/** An answer, and the index that has to be committed before it is true. */
export interface PendingResponse {
  readonly index: LogIndex;
  readonly response: Response;
}

/** Nothing to wait for. */
export function immediateRejection(...args: Parameters<typeof rejection>): PendingResponse {
  return { index: 0, response: rejection(...args) };
}
