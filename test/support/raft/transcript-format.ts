/** How messages are written in transcripts: with all that decides, unlike what `--trace` shows. */

import type { RaftMessage } from "../../../src/raft/messages.ts";

/** One message on one line. */
export function renderMessage(m: RaftMessage): string {
  const head = `${m.type} t${m.term} r${m.round}`;
  switch (m.type) {
    case "preVote":
      return `${head} last ${m.lastLogIndex}/${m.lastLogTerm}`;
    case "vote":
      return `${head} last ${m.lastLogIndex}/${m.lastLogTerm}${m.isLeadershipTransfer ? " ordered" : ""}`;
    case "preVoteReply":
    case "voteReply":
      return `${head} ${m.result}`;
    case "append": {
      const records = m.records.map(
        (r) => `${r.firstIndex}${r.lastIndex > r.firstIndex ? `-${r.lastIndex}` : ""}/${r.term}`,
      );
      return `${head} prev ${m.prevLogIndex}/${m.prevLogTerm} [${records.join(" ")}] commit ${m.leaderCommit}`;
    }
    case "appendReply":
      if (m.result === "matched") return `${head} matched ${m.matchIndex}`;
      return `${head} ${m.result} at ${m.prevLogIndex} hint ${m.hintIndex}/${m.hintTerm}`;
    case "heartbeat":
      return `${head} commit ${m.leaderCommit}`;
    case "heartbeatReply":
      return `${head} durable ${m.durableIndex} commit ${m.commitIndex}`;
    case "lostData":
      return `${head} had ${m.matchIndex}`;
    case "timeoutNow":
      return head;
    case "installSnapshot":
      return `${head} last ${m.lastIncludedIndex}/${m.lastIncludedTerm}`;
  }
}
