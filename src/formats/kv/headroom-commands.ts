/** Recognizes the commands that the leader accepts although only the headroom is left. */

import { isKeyOfSave } from "../snapshot-head.ts";
import { type StoreCommand, tryDecodeCommand } from "./commands.ts";
import { toKeyString } from "./keys.ts";
import type { PutRequest, TxnRequest } from "./messages.ts";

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
  return command !== null && isShrinking(command);
}

/**
 * Reports whether an untrusted payload is a command that a replica may send while it saves the
 * snapshot of a user's state machine. That includes the commands that shrink the store.
 */
export function isSavePayload(payload: Uint8Array): boolean {
  const command = tryDecodeCommand(payload);
  if (command === null) return false;
  // A grant does not name its lock, so accept every lease that, like a lock's, has no grace period.
  if (command.type === "grant") return command.noGrace === true;
  if (command.type !== "put" && command.type !== "txn") return isShrinking(command);
  const puts = command.type === "put" ? [command.request] : putsOf(command.request);
  return puts.every(({ key }) => isKeyOfSave(toKeyString(key)));
}

function isShrinking(command: StoreCommand): boolean {
  return command.type === "txn"
    ? putsOf(command.request).length === 0
    : SHRINKING_TYPES.has(command.type);
}

function putsOf({ success, failure }: TxnRequest): readonly PutRequest[] {
  return [...success, ...failure].flatMap(({ requestPut, requestTxn }) =>
    requestTxn ? putsOf(requestTxn) : (requestPut ?? []),
  );
}
