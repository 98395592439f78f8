/** Recognizes the commands that the leader accepts although only the headroom is left. */

import type { LogIndex } from "../../base/types.ts";
import { byteArrayIn, PREFIX_BYTES, readPrefix } from "../state-machines.ts";
import { type StoreCommand, tryDecodeCommand } from "./commands.ts";
import type { TxnRequest } from "./messages.ts";

const SHRINKING_TYPES: ReadonlySet<StoreCommand["type"]> = new Set([
  "deleteRange",
  "compact",
  "revoke",
  "setQuota",
]);

/**
 * Reports whether an untrusted payload is a command with which a client can make the store smaller,
 * and cannot add to it.
 */
export function isShrinkingPayload(storeId: LogIndex, payload: Uint8Array): boolean {
  if (readPrefix(payload, 0, payload.length)?.id !== storeId) return false;
  const encoded = byteArrayIn(payload.subarray(PREFIX_BYTES));
  const command = encoded && tryDecodeCommand(encoded);
  if (command === null) return false;
  return command.type === "txn" ? !hasPut(command.request) : SHRINKING_TYPES.has(command.type);
}

function hasPut({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].some(({ requestPut, requestTxn }) =>
    requestTxn ? hasPut(requestTxn) : Boolean(requestPut),
  );
}
