/** The scenario `election`: the leader crashes, and the other nodes elect a new one (§5.2). */

import type { Scenario } from "../script.ts";

/** Three nodes replace a crashed leader, and the old leader returns as a follower. */
export const election: Scenario = {
  title: "Leader election",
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
      `Node 1 leads term 1. It appends "ant" and copies it to the followers. The entry is committed as soon as two of the three nodes have it on disk.`,
    );
    await script.send(1, "ant");
    await script.untilCommitted(1);

    script.note(
      "The leader crashes",
      "The heartbeats stop, so the election timers run down. Each timeout is random, and that of node 2 is the shortest. Node 2 first asks in a pre-vote whether it could win.",
    );
    script.crash(1);
    await script.until("node 2 campaigns", () => script.hasRole(2, "candidate"));

    script.note(
      "The election",
      "Node 2 starts term 2 and votes for itself. With the vote of node 3, it has a majority. As the new leader, it appends an empty entry, a no-op, and commits it.",
    );
    await script.untilLeader(2, 2);
    await script.untilCommitted(2);

    script.note(
      "The old leader returns",
      `Node 1 restarts as a follower. It learns of term 2 from the new leader, and receives the entry that it missed. "ant" is still in every log.`,
    );
    script.restart(1);
    await script.untilCommitted(2);
    script.checkLogs("1 1 2", "1 1 2", "1 1 2");
  },
};
