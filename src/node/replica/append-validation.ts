/** Checks an untrusted append request, so that every member can process the resulting record. */

import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import type { LogIndex } from "../../base/types.ts";
import { isAdminCommand } from "../../protocol/kv/commands.ts";
import { decodeControlCommand, hasControlCommand } from "../../protocol/control-command.ts";
import { checkPayloads, firstPayloadOf, RECORD_KIND, somePayload } from "../../protocol/record.ts";
import type { AppendRequest } from "../../protocol/requests.ts";
import { byteArrayIn, PREFIX_BYTES, readPrefix } from "../../protocol/state-machines.ts";

/** Returns the reason why the leader must not append a request, or null if the request is valid. */
export function validateAppend(request: AppendRequest): string | null {
  const count = checkPayloads(request.payloads, MAX_ENTRY_BYTES);
  if (typeof count === "string") return count;
  if (count !== request.count) return "wrong entry count";
  if (request.type !== "stateMachineAppend") return null;
  const kind = RECORD_KIND[request.kind];
  if (request.ifLast !== null) return "only user entries can have a condition";
  if (!hasControlCommand(kind)) return null;
  const isSnapshot =
    count === 1 && decodeControlCommand(kind, firstPayloadOf(request.payloads)) !== null;
  return isSnapshot ? null : "invalid snapshot record";
}

/**
 * Reports whether an untrusted request may have a command of the store that needs the cluster key.
 * Every value that is not encoded as the library encodes a `Uint8Array` counts, because MessagePack
 * has other encodings from which a server would decode the same command.
 *
 * @param mayBeStore - Reports whether the state machine with an ID may be the store.
 */
export function mayAdministerStore(
  request: AppendRequest,
  mayBeStore: (id: LogIndex) => boolean,
): boolean {
  return hasCommand(request, mayBeStore, (bytes) => bytes === null || isAdminCommand(bytes));
}

/**
 * Reports whether a request contains a command whose state machine ID passes `testId` and whose
 * content passes `testBytes`. `testBytes` gets null if the command is not a byte array.
 */
function hasCommand(
  request: AppendRequest,
  testId: (id: LogIndex) => boolean,
  testBytes: (bytes: Uint8Array | null) => boolean,
): boolean {
  if (request.type !== "stateMachineAppend" || request.kind !== "command") return false;
  const { payloads } = request;
  return somePayload(payloads, (from, to) => {
    const prefix = readPrefix(payloads, from, to);
    if (prefix === null || !testId(prefix.id)) return false;
    return testBytes(byteArrayIn(payloads.subarray(from + PREFIX_BYTES, to)));
  });
}
