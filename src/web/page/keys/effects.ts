/**
 * Says what a write or a deletion does to a key that a running program may maintain.
 *
 * The page cannot tell which program has written a key, or whether that program still runs, so each
 * sentence names the program to which it applies. ui-running-programs.test.ts performs each action.
 */

import { whyReserved } from "../../portable/keys-api.ts";
import type { Reading } from "./reading.ts";
import { formatCountdown } from "./text.ts";

const KEEPER_WARNING =
  "If a program keeps this key, as “raft kv put --keep” does, it writes its own value again.";

/** The effect of deleting a key below a reserved prefix, by its role in a lock. */
const RESERVED_KEY_EFFECTS = {
  holder:
    "This key holds a lock. If you delete it, any waiter takes over, even if the holder still runs. “raft lock” kills its command when it notices. With --restart, it then waits for the lock and runs the command again.",
  waiting:
    "If a “raft lock” still waits with this key, deleting the key cancels nothing. It later joins the queue again, and runs its command when it gets the lock. To cancel the command, stop it on its machine.",
  other: "A running program may depend on this key, and the page cannot restore it.",
};

/** Says what saving a draft does to the selected key. */
export function describeSave({ current, list }: Reading): string {
  if (current === null) return "Saving creates the key, without a lease.";
  if (!current.hasLease) return "Saving replaces the value below, unless it changes first.";
  const lease = list.selected?.lease;
  const left = lease ? `, with ${formatCountdown(lease.remainingMs)} left` : "";
  return `Saving keeps the lease${left}. The key is deleted when the lease ends. ${KEEPER_WARNING}`;
}

/** Returns the warning for a deletion of the selected key, or null if it needs none. */
export function describeDeletion({ viewport, list, current }: Reading): string | null {
  if (whyReserved(viewport.selected) === null) return current?.hasLease ? KEEPER_WARNING : null;
  return RESERVED_KEY_EFFECTS[list.selected?.lockRole ?? "other"];
}
