/**
 * Checks at run time that the Raft core agrees with the storage. Each of them tracks the log, the
 * term and the vote by itself, so a bug in one, or in the code between them, shows as a difference.
 */

import { assert } from "../../base/assert.ts";
import type { Core } from "../../raft/core.ts";
import type { Ready } from "../../raft/ready.ts";
import type { HardState } from "../../raft/types.ts";
import type { OpenedStorage } from "../../storage/open.ts";

/** Asserts that the storage is in the state on which the core's output `ready` relies. */
export function assertStorageMatches(core: Core, ready: Ready, storage: OpenedStorage): void {
  const { log, hardStateFile } = storage;
  assert(
    core.lastIndex === log.lastIndex + (ready.coreEntry === null ? 0 : 1),
    "the Raft core and the stored log end at different indexes",
  );
  assert(
    core.durableIndex <= log.durableIndex,
    "the Raft core counts an entry as durable that the log has not synced",
  );
  assert(
    log.commitIndex <= core.commitIndex,
    "the log counts an entry as committed that the Raft core has not committed",
  );
  for (const outgoing of ready.messages) assertDurable(outgoing, hardStateFile.durable);
}

/** Asserts that the term and the vote on which a message depends are on disk (Figure 2). */
function assertDurable({ to, message }: Ready["messages"][number], durable: HardState): void {
  // The messages of a pre-vote name a term that may not have begun.
  if (message.type === "preVote" || message.type === "preVoteReply") return;
  assert(message.term <= durable.term, "a message was sent before its term was durable");
  if (message.type !== "voteReply" || message.result !== "granted") return;
  assert(
    message.term < durable.term || durable.votedFor?.id === to,
    "a vote was sent before it was durable",
  );
}
