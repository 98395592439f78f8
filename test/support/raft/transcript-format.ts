/**
 * Formats Raft messages for transcripts. Unlike the output of `--trace`, the format includes the
 * round (sequence number) of each message.
 */

import type { RaftMessage } from "../../../src/raft/messages.ts";

/**
 * Formats a message on one line. "t2 r7" means term 2 and round 7, and "5/2" means the entry with
 * index 5 and term 2.
 */
export function formatMessage(message: RaftMessage): string {
  const prefix = `${message.type} t${message.term} r${message.round}`;
  switch (message.type) {
    case "preVote":
      return `${prefix} last ${message.lastLogIndex}/${message.lastLogTerm}`;
    case "vote":
      return `${prefix} last ${message.lastLogIndex}/${message.lastLogTerm}${message.isLeadershipTransfer ? " transfer" : ""}`;
    case "preVoteReply":
    case "voteReply":
      return `${prefix} ${message.result}`;
    case "append": {
      const records = message.records.map(
        (record) =>
          `${record.firstIndex}${record.lastIndex > record.firstIndex ? `-${record.lastIndex}` : ""}/${record.term}`,
      );
      return `${prefix} prev ${message.prevLogIndex}/${message.prevLogTerm} [${records.join(" ")}] commit ${message.leaderCommit}`;
    }
    case "appendReply":
      if (message.result === "matched") return `${prefix} matched ${message.matchIndex}`;
      return `${prefix} ${message.result} at ${message.prevLogIndex} hint ${message.hintIndex}/${message.hintTerm}`;
    case "heartbeat":
      return `${prefix} commit ${message.leaderCommit}`;
    case "heartbeatReply":
      return `${prefix} durable ${message.durableIndex} commit ${message.commitIndex}`;
    case "lostData":
      return `${prefix} had ${message.matchIndex}`;
    case "timeoutNow":
      return prefix;
    case "installSnapshot":
      return `${prefix} last ${message.lastIncludedIndex}/${message.lastIncludedTerm}`;
  }
}
