/** Checks an untrusted append request, so that every member can process the resulting record. */

import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import { decodeControlCommand, hasControlCommand } from "../../formats/control-command.ts";
import { isSavePayload, isShrinkingPayload } from "../../formats/kv/headroom-commands.ts";
import { checkPayloads, firstPayloadOf, RECORD_KIND, payloadsIn } from "../../formats/record.ts";
import { appendKindOf, type AppendRequest } from "../../formats/requests.ts";

/** Returns the reason why the leader must not append a request, or null if the request is valid. */
export function validateAppend(request: AppendRequest): string | null {
  const count = checkPayloads(request.payloads, MAX_ENTRY_BYTES);
  if (typeof count === "string") return count;
  if (count !== request.count) return "wrong entry count";
  const kind = RECORD_KIND[appendKindOf(request)];
  if (kind === RECORD_KIND.client) return null;
  if (request.ifLast !== null) return "only user entries can have a condition";
  if (!hasControlCommand(kind)) return null;
  const isSnapshot =
    count === 1 && decodeControlCommand(kind, firstPayloadOf(request.payloads)) !== null;
  return isSnapshot ? null : "invalid snapshot record";
}

/**
 * Reports whether a valid request helps to free disk space. That is true for a part of a snapshot,
 * and for commands that cannot make the key-value store larger.
 */
export function mayUseHeadroom(request: AppendRequest): boolean {
  const kind = appendKindOf(request);
  if (kind !== "command") return kind !== "client";
  return payloadsIn(request.payloads).every(isShrinkingPayload);
}

/** Reports whether a valid request has only commands that save a state machine's snapshot. */
export function isPartOfSave(request: AppendRequest): boolean {
  return appendKindOf(request) === "command" && payloadsIn(request.payloads).every(isSavePayload);
}
