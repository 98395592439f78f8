/** The scenario `figure-7`: a new leader repairs six inconsistent logs (§5.3, Figure 7). */

import type { NodeId, Term } from "../../../base/types.ts";
import type { Scenario, Script } from "../script.ts";

/** The terms in the logs of Figure 7: the leader, and then the followers (a) to (f). */
const LOGS = [
  "1 1 1 4 4 5 5 6 6 6",
  "1 1 1 4 4 5 5 6 6",
  "1 1 1 4",
  "1 1 1 4 4 5 5 6 6 6 6",
  "1 1 1 4 4 5 5 6 6 6 7 7",
  "1 1 1 4 4 4 4",
  "1 1 1 2 2 2 3 3 3 3 3",
];

/** The leaders of terms 1 to 7, each with the client entries that it appends after its no-op. */
const HISTORY: readonly (readonly [leader: NodeId, ...entries: string[]])[] = [
  [1, "ant", "bee"],
  [7, "cat", "dog"],
  [7, "eel", "elk", "emu", "fox"],
  [6, "gnu", "hen", "jay"],
  [1, "koi"],
  [4, "owl", "pig", "ram"],
  [5, "yak"],
];

/** Seven terms of elections and lost messages produce the logs, and term 8 repairs them. */
export const figure7: Scenario = {
  description:
    "Failures have left seven different logs, and all nodes have just restarted, so none knows what is committed. A new leader repairs the logs (§5.3).",
  nodes: 7,
  async run(script) {
    await runTerms1To7(script);
    script.deliverAll();
    script.favor(1);
    script.restartAll();
    await script.until("node 1 campaigns", () => script.hasRole(1, "candidate"));
    script.checkLogs(...LOGS);
    script.startRecording();

    script.note(
      "The voting rule",
      "Node 1 is a candidate, and a node votes for it only if its log is at least as up to date as the voter's own (§5.4.1).",
      "Compare the last entries of the two logs. The higher term wins. If the terms are equal, the longer log wins. Nodes 4 and 5 have newer logs, but node 1 needs only four votes.",
      { premises: ["up-to-date-log"] },
    );
    await script.untilLeader(1, 8);
    script.checkLogs(`${LOGS[0]} 8`, ...LOGS.slice(1));

    script.note(
      "The leader repairs the logs",
      "Node 1 leads term 8, and a leader makes every log match its own.",
      "Node 1 sends an empty entry, a no-op, with the index and term of the entry before it. If a follower lacks that entry, node 1 goes back. A follower deletes its entries from the first conflict on.",
      { premises: ["previous-entry"] },
    );
    await script.untilCommitted(1);
    script.checkLogs(...LOGS.map(() => `${LOGS[0]} 8`));

    script.note(
      "All logs match",
      "All logs now match that of the leader, which never changed its own entries (§5.3).",
      "No deleted entry was committed, because a node that lacks a committed entry cannot win an election. In the paper's Figure 7, nodes 2 to 7 are (a) to (f).",
      { premises: ["up-to-date-log"] },
    );
  },
};

/** Produces the logs of the figure with real elections, appends and lost messages. */
async function runTerms1To7(script: Script): Promise<void> {
  for (const [at, [leader, ...entries]] of HISTORY.entries()) {
    script.deliverAll();
    // Only the intended leader can campaign.
    script.drop(({ type }, from) => type === "preVote" && from !== leader);
    // A follower receives only those entries that it has in the figure.
    script.drop(
      (message, _from, to) =>
        message.type === "append" && termInFigure(to, message.lastIndex) !== message.term,
    );
    const previous = HISTORY[at - 1]?.[0];
    if (previous !== undefined) await endLeadership(script, previous);
    await script.untilLeader(leader, at + 1);
    await untilReplicated(script, leader);
    for (const text of entries) {
      await script.send(leader, text);
      await untilReplicated(script, leader);
    }
    await script.untilHeartbeat();
  }
}

/**
 * Restarts a leader. Partitions would lengthen the election timeouts to seconds, which the
 * playground would have to simulate for every action.
 */
async function endLeadership(script: Script, leader: NodeId): Promise<void> {
  // If node 1 restarted after term 5, it would repair the logs in two rounds instead of one.
  if (script.node(leader).term === 5) {
    script.isolate(leader);
    await script.until("node 1 steps down", () => !script.hasRole(leader, "leader"));
    script.reconnect(leader);
  } else {
    script.crash(leader);
    script.restart(leader);
  }
}

function termInFigure(id: NodeId, index: number): Term {
  return Number(LOGS[id - 1]?.split(" ")[index - 1]);
}

/** Waits until the leader's last entry is on the disk of each node that has it in the figure. */
function untilReplicated(script: Script, leader: NodeId): Promise<void> {
  const { lastIndex, term } = script.node(leader);
  const holders = script.ids.filter((id) => termInFigure(id, lastIndex) === term);
  return script.until(`entry ${lastIndex} of term ${term} is replicated`, () =>
    holders.every((id) => script.node(id).durableIndex === lastIndex),
  );
}
