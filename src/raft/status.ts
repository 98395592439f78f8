/** Status. */

import type { LogIndex, NodeId, Term } from "../base/types.ts";
import { votingDisabledReason } from "./eligibility.ts";
import type { Progress } from "./progress.ts";
import type { CoreState } from "./state.ts";
import type { Configuration, Role, Vote } from "./types.ts";

export interface CoreStatus {
  readonly role: Role;
  readonly term: Term;
  readonly votedFor: Vote | null;
  readonly leader: NodeId | null;
  readonly lastIndex: LogIndex;
  readonly durableIndex: LogIndex;
  readonly commitIndex: LogIndex;
  readonly configuration: Configuration;
  readonly peers: readonly PeerProgress[];
  /** Why this node does not vote, or null. */
  readonly votingDisabledReason: string | null;
  /** It does not vote because its disk lost what it had acknowledged: it must be replaced. */
  readonly hasLostData: boolean;
  /** The longest time that the leader of this term was silent here between two of its messages, ms;
   *  0 while this node leads. */
  readonly longestContactGapMs: number;
}

/** What `status` shows of one peer, as the leader sees it. */
type PeerProgress = Readonly<
  Pick<Progress, "id" | "state" | "matchIndex" | "nextIndex" | "lastContactMs">
>;

/** A copy: it does not change when the core goes on. */
export function statusOf(state: CoreState): CoreStatus {
  const peers = [...(state.leadership?.peers.values() ?? [])].map((peer) => ({
    id: peer.id,
    state: peer.state,
    matchIndex: peer.matchIndex,
    nextIndex: peer.nextIndex,
    lastContactMs: peer.lastContactMs,
  }));
  return {
    role: state.role,
    term: state.hardState.term,
    votedFor: state.hardState.votedFor,
    leader: state.leader?.id ?? null,
    lastIndex: state.log.lastIndex,
    durableIndex: state.durability.durableIndex,
    commitIndex: state.commitIndex,
    configuration: state.configurations.latest,
    peers,
    votingDisabledReason: votingDisabledReason(state),
    hasLostData: state.lostRange !== null,
    longestContactGapMs: state.following.longestContactGapMs,
  };
}
