/** The scenario `partitioned-leader`: a leader loses contact with the other nodes (§5.1, §5.3). */

import type { Scenario } from "../script.ts";

/** An isolated leader accepts an entry that it cannot commit, and later has to delete it. */
export const partitionedLeader: Scenario = {
  title: "Partitioned leader",
  description:
    "The network cuts the leader off. Two nodes then act as leader for a moment, but only the one with a majority can commit (§5.1, §5.3).",
  nodes: 3,
  async run(script) {
    script.favor(1);
    await script.untilLeader(1, 1);
    script.favor(2);
    await script.send(1, "ant");
    await script.untilCommitted(1);
    await script.untilHeartbeat();
    script.startRecording();

    script.note(
      "The leader is cut off",
      `Node 1 does not know of the partition, and appends "bee". No follower receives the entry, so it is not committed, and its client gets no answer.`,
    );
    script.isolate(1);
    await script.send(1, "bee");
    script.check('"bee" is not acknowledged', (await script.outcome("bee")) === null);

    script.note(
      "The majority goes on",
      `Nodes 2 and 3 elect node 2 for term 2, and commit "cat". Node 1 still acts as the leader of term 1. That does no harm, because it cannot commit anything alone.`,
    );
    await script.untilLeader(2, 2);
    await script.until("node 2 commits its no-op", () => script.node(2).commitIndex === 3);
    await script.send(2, "cat");
    script.check('"cat" is acknowledged', (await script.outcome("cat")) === 4);
    await script.until('node 3 commits "cat"', () => script.node(3).commitIndex === 4);
    script.check("node 1 still acts as leader", script.hasRole(1, "leader"));

    script.note(
      "The partition ends",
      `Node 1 sees the higher term and becomes a follower. Its entry 3 conflicts with the log of the new leader, so it deletes "bee". No client was told that "bee" had been committed.`,
    );
    script.reconnect(1);
    await script.untilCommitted(2);
    script.checkLogs("1 1 2 2", "1 1 2 2", "1 1 2 2");
  },
};
