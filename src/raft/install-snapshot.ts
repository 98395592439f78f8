/** Snapshot. */

import type { NodeIdentity } from "../base/types.ts";
import { acceptLeader } from "./append-entries.ts";
import type { InstallSnapshot } from "./messages.ts";
import { type CoreState, reply } from "./state.ts";
import type { AppendAction } from "./types.ts";

/** Begins the log anew behind the snapshot, unless the log already holds the snapshot's last entry:
 *  a late or doubled snapshot is acknowledged and changes nothing. */
export function handleInstallSnapshot(
  state: CoreState,
  from: NodeIdentity,
  snapshot: InstallSnapshot,
): AppendAction | null {
  const { log, durability } = state;
  const isAccepted = acceptLeader(state, from, snapshot);
  const lostRange = isAccepted ? state.lostRange : null;
  if (!isAccepted || lostRange !== null) {
    reply(state, from, {
      type: "appendReply",
      term: state.hardState.term,
      round: snapshot.round,
      result: lostRange === null ? "conflict" : "lost data",
      prevLogIndex: snapshot.lastIncludedIndex,
      matchIndex: lostRange?.lastIndex ?? 0,
      hintIndex: 0,
      hintTerm: 0,
      durableIndex: durability.durableIndex,
    });
    return null;
  }
  if (state.divergedAt !== null) return null;
  const { lastIncludedIndex, lastIncludedTerm } = snapshot;
  const hasLastEntry =
    lastIncludedIndex <= state.commitIndex || log.termAt(lastIncludedIndex) === lastIncludedTerm;
  if (!hasLastEntry) {
    // Until the head is written the disk still holds the old log, of which only this part is right.
    durability.discardAfter(Math.max(state.commitIndex, state.following.verifiedIndex));
    log.reset(lastIncludedIndex, lastIncludedTerm);
    state.configurations.reset(snapshot.configuration);
    const { configuration } = snapshot;
    state.outbox.addEvent({ type: "configuration", configuration, reason: "committed" });
    state.commitIndex = lastIncludedIndex;
  }
  state.following.verifiedIndex = Math.max(state.following.verifiedIndex, lastIncludedIndex);
  if (hasLastEntry) state.following.isAckDue = true;
  return hasLastEntry ? null : { truncateFrom: null, appendFrom: null, installSnapshot: true };
}
