/** Provides a fixed Raft status for tests of code that reports on the status. */

import type { CoreStatus } from "../../../src/raft/status.ts";

const members = [1, 2, 3].map((id) => ({ id, incarnation: `${id}a`, role: "voter" as const }));

/** The status of node 1 as the leader of three voters in term 2, with nine committed entries. */
export const leaderOfThree: CoreStatus = {
  role: "leader",
  term: 2,
  votedFor: null,
  leader: 1,
  lastIndex: 9,
  durableIndex: 9,
  commitIndex: 9,
  configuration: { index: 0, members },
  peers: [],
  votingDisabledReason: null,
  hasLostData: false,
  votes: [],
  electionTimeout: { currentMs: 300, configuredMs: 300, reason: null },
  electionTimer: null,
  longestContactGapMs: 0,
};
