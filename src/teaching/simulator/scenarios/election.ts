/** The scenario `election`: the leader crashes, and the other nodes elect a new one (§5.2). */

import type { Scenario } from "../script.ts";

/** Three nodes replace a crashed leader, and the old leader returns as a follower. */
export const election: Scenario = {
  description:
    "The leader of three nodes crashes. The other two elect a new leader, and no committed entry is lost (§5.2).",
  nodes: 3,
  async run(script) {
    script.favor(1);
    await script.untilLeader(1, 1);
    script.favor(2);
    await script.untilCommitted(1);
    await script.untilHeartbeat();
    script.startRecording();

    script.note(
      "Normal operation",
      `Node 1 leads term 1, and is about to receive the entry "ant" from a client.`,
      `A term is a numbered period with at most one leader, and each election begins a new one. The leader commits an entry once two of the three nodes have it. Entry 1, a no-op, is the leader's own.`,
    );
    await script.send(1, "ant");
    await script.untilCommitted(1);

    script.crash(1);
    script.note(
      "The leader has crashed",
      "Without a leader, no heartbeat resets the election timers of the followers.",
      "Each timeout is random, and that of node 2 is the shortest.",
      {
        next: "Next, its timer runs out. It checks that it could win, becomes a candidate, and asks for votes.",
      },
    );
    await script.until("node 2 campaigns", () => script.hasRole(2, "candidate"));

    script.note(
      "The voting rule",
      "A node votes only for a candidate whose log is at least as up to date as its own (§5.4.1).",
      "Compare the last entries of the two logs. The higher term wins. If the terms are equal, the longer log wins. Here both logs are the same, so node 3 can vote for node 2.",
      { premises: ["up-to-date-log"] },
    );
    await script.untilLeader(2, 2);

    script.note(
      "The new leader",
      `Node 2 leads term 2, and its log has the committed entry "ant".`,
      "A new leader begins its term with an empty entry, a no-op. Committing the no-op also commits any earlier entries that are not committed yet.",
    );
    await script.untilCommitted(2);

    script.note(
      "The old leader returns",
      "Two of three nodes are a majority, so the cluster works without node 1.",
      "A node always restarts as a follower. It learns of the new term from the leader, and receives the entries that it has missed.",
      { next: "Next, node 1 restarts." },
    );
    script.restart(1);
    await script.untilCommitted(2);
    script.checkLogs("1 1 2", "1 1 2", "1 1 2");

    script.note(
      "No entry was lost",
      "A committed entry survives a change of leader, because only a node that has it can win an election (§5.4.1).",
      `"ant" was committed on a majority, and a winner needs the votes of a majority. At least one node is in both, and it refuses a candidate that lacks "ant".`,
      { premises: ["up-to-date-log"] },
    );
  },
};
