/** Recognizes the commands that the leader accepts although only the headroom is left. */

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
export function isShrinkingPayload(payload: Uint8Array): boolean {
  const command = tryDecodeCommand(payload);
  if (command === null) return false;
  return command.type === "txn" ? !hasPut(command.request) : SHRINKING_TYPES.has(command.type);
}

function hasPut({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].some(({ requestPut, requestTxn }) =>
    requestTxn ? hasPut(requestTxn) : Boolean(requestPut),
  );
}
