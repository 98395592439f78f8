/**
 * Decides whether a command of a limited client may use the leases that it names. The store checks
 * this when it applies the command, because until then another client can attach a key to a lease,
 * or grant a lease with the same ID.
 */

import type { StoreCaller, StoreCommand } from "../../formats/kv/commands.ts";
import { hasAnyPrefix } from "../../formats/kv/keys.ts";
import type { LeaseId, PutRequest, TxnRequest } from "../../formats/kv/messages.ts";
import type { KeySpace } from "./key-space.ts";
import type { LeaseRegistry, StoreLease } from "./lease-registry.ts";

/** Returns false if a command has a `caller`, and uses a lease that this caller may not use. */
export function mayUseLeases(
  keys: KeySpace,
  leases: LeaseRegistry,
  command: StoreCommand,
): boolean {
  const { caller } = command;
  if (caller === undefined) return true;
  const mayUse = (id: LeaseId): boolean => !isForeignLease(leases.get(id), caller.name);
  if (command.type === "revoke")
    return mayUse(command.id) && hasOnlyKeysOf(keys, command.id, caller);
  // A put with `ignoreLease` attaches its new version to the lease of the current one.
  return leasedPutsOf(command).every(({ key, lease, ignoreLease }) =>
    mayUse(ignoreLease ? (keys.get(key)?.lease ?? 0n) : lease),
  );
}

/** Returns true if a lease exists, and the client `name` has not granted it. */
export function isForeignLease(lease: StoreLease | null, name: string): boolean {
  return lease !== null && lease.owner !== name;
}

/** Returns the puts of a command that may attach a key to a lease, in all of its branches. */
export function leasedPutsOf(command: StoreCommand): PutRequest[] {
  const puts =
    command.type === "put"
      ? [command.request]
      : command.type === "txn"
        ? putsOf(command.request)
        : [];
  return puts.filter(({ lease, ignoreLease }) => lease !== 0n || ignoreLease);
}

function hasOnlyKeysOf(keys: KeySpace, id: LeaseId, { prefixes }: StoreCaller): boolean {
  return keys.everyAttached(id, (key) => hasAnyPrefix(key, prefixes));
}

function putsOf({ success, failure }: TxnRequest): PutRequest[] {
  return [...success, ...failure].flatMap(({ requestPut, requestTxn }) =>
    requestTxn ? putsOf(requestTxn) : (requestPut ?? []),
  );
}
