/** How messages are written in transcripts: with all that decides, unlike what `--trace` shows. */

import type { RaftMessage } from "../../../src/raft/messages.ts";

/** One message on one line. */
export function renderMessage(m: RaftMessage): string {
  const head = `${m.type} t${m.term} r${m.round}`;
  switch (m.type) {
    case "preVote":
      return `${head} last ${m.lastIndex}/${m.lastTerm}`;
    case "vote":
      return `${head} last ${m.lastIndex}/${m.lastTerm}${m.ordered ? " ordered" : ""}`;
    case "preVoteReply":
    case "voteReply":
      return `${head} ${m.answer}`;
    case "append": {
      const records = m.records.map(
        (r) => `${r.firstIndex}${r.lastIndex > r.firstIndex ? `-${r.lastIndex}` : ""}/${r.term}`,
      );
      return `${head} prev ${m.prevIndex}/${m.prevTerm} [${records.join(" ")}] commit ${m.commitIndex}`;
    }
    case "appendReply":
      if (m.result === "matched") return `${head} matched ${m.matchIndex}`;
      return `${head} ${m.result} at ${m.prevIndex} hint ${m.hintIndex}/${m.hintTerm}`;
    case "heartbeat":
      return `${head} commit ${m.commitIndex}`;
    case "heartbeatReply":
      return `${head} durable ${m.durableIndex} commit ${m.commitIndex}`;
    case "lostData":
      return `${head} had ${m.matchIndex}`;
    case "timeoutNow":
      return head;
    case "installSnapshot":
      return `${head} last ${m.lastIndex}/${m.lastTerm}`;
  }
}
